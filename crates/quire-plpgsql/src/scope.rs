//! What names mean at a place of a function: its variables and labels, innermost first.

use std::sync::Arc;

use crate::error::Error;
use crate::scanner::{Kind, tokens};

/// A variable of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VariableId(pub(crate) usize);

/// A variable that SQL names, or a field of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// Which.
    pub variable: VariableId,
    /// Of a row.
    pub field: Option<Arc<str>>,
    /// How many of the names say it; what follows are parts of its value.
    pub names: usize,
}

/// The names in sight at one place. Cheap to clone: an inner one shares the outer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope(Option<Arc<Item>>);

#[derive(Debug)]
struct Item {
    name: Option<Arc<str>>,
    means: Means,
    outer: Scope,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Means {
    /// The beginning of a block, whose variables come after it.
    Block,
    /// Likewise of a loop.
    Loop,
    Scalar(VariableId),
    /// One with fields.
    Row(VariableId),
}

impl Means {
    fn is_label(self) -> bool {
        matches!(self, Means::Block | Means::Loop)
    }
}

impl Drop for Item {
    /// Long chains are let go of one by one, not each within the one before.
    fn drop(&mut self) {
        let mut next = self.outer.0.take();
        while let Some(mut item) = next.and_then(Arc::into_inner) {
            next = item.outer.0.take();
        }
    }
}

impl Scope {
    pub(crate) fn with(&self, name: Option<&str>, means: Means) -> Scope {
        Scope(Some(Arc::new(Item { name: name.map(Arc::from), means, outer: self.clone() })))
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        std::iter::successors(self.0.as_deref(), |item| item.outer.0.as_deref())
    }

    /// The variable that names mean, parts of a qualified one in order. `None` when there is none.
    pub(crate) fn find(&self, names: &[&str]) -> Option<Reference> {
        let (first, rest) = names.split_first()?;
        let mut level = self.clone();
        loop {
            if let Some(found) = level.in_block(first, rest) {
                return Some(found);
            }
            let label = level.items().find(|item| item.means.is_label())?;
            if let (true, Some((second, rest))) = (label.name.as_deref() == Some(first), rest.split_first())
                && let Some(found) = level.in_block(second, rest)
            {
                return Some(Reference { names: found.names + 1, ..found });
            }
            level = label.outer.clone();
        }
    }

    /// The dotted names in SQL that variables have, each once.
    pub(crate) fn mentioned_in(&self, sql: &str) -> Result<Vec<(Vec<String>, Reference)>, Error> {
        let (mut found, mut name, mut follows_dot): (Vec<(Vec<String>, Reference)>, Vec<&str>, _) = (vec![], vec![], false);
        let tokens = tokens(sql)?;
        for token in &tokens {
            let text = &sql[token.start..token.end];
            let part = match &token.kind {
                Kind::Word(word) | Kind::Quoted(word) => Some(word.as_str()),
                Kind::Parameter(_) => Some(text),
                _ => None,
            };
            if text != "." && !(follows_dot && part.is_some()) {
                // The whole of `$1` is needed for `$1.a`, which is no dotted name to SQL.
                let parts = if name.first().is_some_and(|first| first.starts_with('$')) { &name[..1] } else { &name[..] };
                if let Some(reference) = self.find(parts)
                    && !found.iter().any(|(known, _)| known[..] == parts[..reference.names])
                {
                    found.push((parts[..reference.names].iter().map(|part| part.to_string()).collect(), reference));
                }
                name.clear();
            }
            name.extend(part);
            follows_dot = text == ".";
        }
        Ok(found)
    }

    /// A variable of the innermost block. One without fields is meant by its name alone.
    fn in_block(&self, name: &str, rest: &[&str]) -> Option<Reference> {
        for item in self.items().take_while(|item| !item.means.is_label()) {
            if item.name.as_deref() != Some(name) {
                continue;
            }
            match (item.means, rest.first()) {
                (Means::Scalar(variable) | Means::Row(variable), None) => {
                    return Some(Reference { variable, field: None, names: 1 });
                }
                (Means::Row(variable), Some(field)) => {
                    return Some(Reference { variable, field: Some(Arc::from(*field)), names: 2 });
                }
                _ => {}
            }
        }
        None
    }

    /// Whether the innermost block has declared the name.
    pub(crate) fn declares(&self, name: &str) -> bool {
        self.items().take_while(|item| !item.means.is_label()).any(|item| item.name.as_deref() == Some(name))
    }

    /// What kind of label the nearest one of that name is.
    pub(crate) fn label(&self, name: &str) -> Option<Means> {
        self.items().find(|item| item.means.is_label() && item.name.as_deref() == Some(name)).map(|item| item.means)
    }

    pub(crate) fn is_in_loop(&self) -> bool {
        self.items().any(|item| item.means == Means::Loop)
    }

    /// What lies around the innermost block or loop.
    pub(crate) fn outer(&self) -> Scope {
        self.items().find(|item| item.means.is_label()).map(|item| item.outer.clone()).unwrap_or_default()
    }
}
