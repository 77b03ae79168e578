//! A text argument that a function parses or compiles, such as a unit, a time zone or a separator. Nearly always all rows have the same text.

use arrow::array::StringViewArray;
use quire_error::SqlError;

/// A column of texts, with a cache of the parsed or compiled form of the most recently used text.
pub(crate) struct PreparedTexts<'a, T> {
    texts: &'a StringViewArray,
    views: &'a [u128],
    /// The most recently used text of a column: its Arrow view, the text itself, and the result of parsing or compiling it.
    last: Option<(u128, &'a str, T)>,
}

impl<'a, T> PreparedTexts<'a, T> {
    pub(crate) fn new(texts: &'a StringViewArray) -> PreparedTexts<'a, T> {
        PreparedTexts { texts, views: texts.views(), last: None }
    }

    /// Returns the cached result of parsing or compiling the text in a non-null row. `prepare` runs only when the text changes.
    #[inline(always)]
    pub(crate) fn at(&mut self, row: usize, prepare: impl FnOnce(&'a str) -> Result<T, SqlError>) -> Result<&mut T, SqlError> {
        let (texts, view) = (self.texts, self.views[row]);
        // All rows of a constant have one view, so their bytes are not read.
        let is_known = matches!(&self.last, Some(last) if last.0 == view || last.1 == texts.value(row));
        if !is_known {
            let text = texts.value(row);
            self.last = Some((view, text, prepare(text)?));
        }
        Ok(&mut self.last.as_mut().expect("the text was known or has just been prepared").2)
    }
}
