//! A text that needs no allocation if it is short or part of an array.

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};

/// With its length and its tag, a text of so many bytes is as large as a numeric.
const INLINE_BYTES_MAX: usize = 30;

/// An immutable text.
#[derive(Clone)]
pub struct Text(Storage);

#[derive(Clone)]
enum Storage {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Heap(Arc<str>),
    /// A row of a `Utf8View` array.
    Shared(ArrayRef, u32),
}

impl Text {
    /// A copy of a text.
    #[inline]
    pub fn new(text: &str) -> Text {
        Text::inline(text.as_bytes(), &[]).unwrap_or_else(|| Text(Storage::Heap(text.into())))
    }

    /// `text` is the array's value in that row.
    #[inline]
    pub fn within(array: &ArrayRef, row: usize, text: &str) -> Text {
        Text::inline(text.as_bytes(), &[]).unwrap_or_else(|| Text(Storage::Shared(array.clone(), row as u32)))
    }

    #[inline]
    fn inline(first: &[u8], second: &[u8]) -> Option<Text> {
        let (mut bytes, length) = ([0; INLINE_BYTES_MAX], first.len() + second.len());
        let (start, end) = bytes.get_mut(..length)?.split_at_mut(first.len());
        start.copy_from_slice(first);
        end.copy_from_slice(second);
        Some(Text(Storage::Inline(length as u8, bytes)))
    }

    pub fn followed_by(&self, other: &Text) -> Text {
        Text::inline(self.as_bytes(), other.as_bytes()).unwrap_or_else(|| Text::new(&[self.as_str(), other.as_str()].concat()))
    }

    /// The characters. [`Text::as_bytes`] is quicker.
    #[inline]
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Storage::Inline(length, bytes) => str::from_utf8(&bytes[..usize::from(*length)]).expect("whole texts were copied"),
            Storage::Heap(text) => text,
            Storage::Shared(array, row) => array.as_string_view().value(*row as usize),
        }
    }

    /// The bytes, in UTF-8.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Storage::Inline(length, bytes) => &bytes[..usize::from(*length)],
            _ => self.as_str().as_bytes(),
        }
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        if matches!(self.0, Storage::Inline(..)) { 0 } else { self.as_str().len() }
    }

    #[inline]
    pub(super) fn is_shared(&self) -> bool {
        matches!(self.0, Storage::Shared(..))
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}
