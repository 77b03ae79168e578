//! Changes to a list of tokens that are collected first and then applied in one pass. Each change in place would move all later tokens.

use std::collections::BTreeMap;
use std::ops::Range;

use sqlparser::tokenizer::TokenWithSpan;

/// The new tokens for each range of the unchanged list, by the range's start and end.
#[derive(Default)]
pub(crate) struct Edits(BTreeMap<(usize, usize), Vec<TokenWithSpan>>);

impl Edits {
    pub(crate) fn replace(&mut self, range: Range<usize>, new: impl IntoIterator<Item = TokenWithSpan>) {
        self.0.entry((range.start, range.end)).or_default().extend(new);
    }

    /// Inserts tokens before the token at `index`, and after those that are already inserted there.
    pub(crate) fn insert(&mut self, index: usize, new: impl IntoIterator<Item = TokenWithSpan>) {
        self.replace(index..index, new);
    }

    pub(crate) fn remove(&mut self, range: Range<usize>) {
        self.replace(range, []);
    }

    /// Whether the token at `index` is replaced or removed.
    pub(crate) fn covers(&self, index: usize) -> bool {
        self.0.range(..(index + 1, 0)).next_back().is_some_and(|((_, end), _)| *end > index)
    }

    /// Applies the changes. A change that begins within the range of another is left out.
    pub(crate) fn apply(self, tokens: &mut Vec<TokenWithSpan>) {
        if self.0.is_empty() {
            return;
        }
        let mut old = std::mem::take(tokens).into_iter();
        tokens.reserve(old.len() + self.0.values().map(Vec::len).sum::<usize>());
        let mut read = 0;
        for ((start, end), new) in self.0 {
            if start >= read {
                tokens.extend(old.by_ref().take(start - read));
                old.by_ref().take(end - start).for_each(drop);
                tokens.extend(new);
                read = end;
            }
        }
        tokens.extend(old);
    }
}
