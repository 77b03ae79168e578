//! A text value that needs no allocation if it is short or shares an Arrow array.

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};

/// The maximum length of a text that is stored inline. With its length and tag, it is as large as a numeric `RowValue`.
const INLINE_BYTES_MAX: usize = 30;

/// An immutable text that is stored inline, on the heap, or in a shared Arrow array.
#[derive(Clone)]
pub struct Text(Storage);

#[derive(Clone)]
enum Storage {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Heap(Arc<str>),
    /// A text that is a row of a shared `Utf8View` array.
    Shared(ArrayRef, u32),
}

impl Text {
    /// Creates a `Text` by copying a string.
    #[inline]
    pub fn new(text: &str) -> Text {
        Text::inline(text.as_bytes(), &[]).unwrap_or_else(|| Text(Storage::Heap(text.into())))
    }

    /// Creates a `Text` for a row of an array, and shares the array unless the text is short. `text` must be that row's value.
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

    /// Returns the text as a string slice. [`Text::as_bytes`] is faster.
    #[inline]
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Storage::Inline(length, bytes) => str::from_utf8(&bytes[..usize::from(*length)]).expect("whole texts were copied"),
            Storage::Heap(text) => text,
            Storage::Shared(array, row) => array.as_string_view().value(*row as usize),
        }
    }

    /// Returns the text's UTF-8 bytes.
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
