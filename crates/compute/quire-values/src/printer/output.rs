//! A buffer for the protocol messages that carry rows.
//!
//! The buffer keeps initialized spare space after its end. A short value is stored there in whole words, and the end then advances by the
//! value's length. That costs much less than a call of `memcpy`.

use quire_error::sqlstate;

use super::numerals::{ROOM_BYTES, Room, store};
use crate::ValueError;

/// The size at which an output buffer is sent. It fits the processor's cache, and handing it to the sending thread costs little compared
/// with filling it.
const FULL_BYTES: usize = 256 << 10;
/// Extra capacity of an output buffer for the last row, which passes [`FULL_BYTES`]. Few rows pass it by more, and so cause a reallocation.
const OVERRUN_BYTES: usize = 16 << 10;
/// A generous estimate of the size of one output value, used for the initial allocation.
const VALUE_BYTES: usize = 32;
/// The step in which an output buffer's spare space is initialized. It is small because [`Output::append`] discards that space.
const STEP_BYTES: usize = 512;

const LOW_BITS: u64 = 0x0101_0101_0101_0101;
const HIGH_BITS: u64 = LOW_BITS << 7;

/// A buffer in which protocol messages with rows are built.
#[derive(Default)]
pub struct Output {
    bytes: Vec<u8>,
    /// The length of the written data. The bytes after it are spare space.
    end: usize,
}

impl Output {
    /// The size of a protocol message's header: its type byte and its length.
    pub const HEADER_BYTES: usize = 5;

    /// Creates an output buffer sized for `count` column values, but no larger than the size at which a buffer is sent.
    pub fn for_values(count: usize) -> Output {
        Output::with_capacity((count * VALUE_BYTES).min(FULL_BYTES + OVERRUN_BYTES))
    }

    /// Creates a buffer that holds `bytes` bytes without reallocating.
    pub fn with_capacity(bytes: usize) -> Output {
        Output { bytes: Vec::with_capacity(bytes + STEP_BYTES), end: 0 }
    }

    /// Returns the offset at which the next byte will be written.
    #[inline]
    pub fn end(&self) -> usize {
        self.end
    }

    /// Whether the buffer should be sent before another row is written.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.end >= FULL_BYTES
    }

    /// Returns the written bytes as a vector.
    pub fn into_bytes(mut self) -> Vec<u8> {
        self.bytes.truncate(self.end);
        self.bytes
    }

    /// Calls `write` with the written bytes as a plain vector, to which it may append.
    #[inline]
    pub fn append<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        self.bytes.truncate(self.end);
        let result = write(&mut self.bytes);
        self.end = self.bytes.len();
        result
    }

    #[inline]
    pub(super) fn room(&mut self) -> &mut Room {
        if self.bytes.len() < self.end + ROOM_BYTES {
            self.grow();
        }
        self.bytes[self.end..].first_chunk_mut().expect("the buffer has grown")
    }

    #[cold]
    fn grow(&mut self) {
        self.bytes.resize(self.end + STEP_BYTES, 0);
    }

    /// Counts the first `length` bytes after the output buffer's written data as written.
    #[inline]
    pub(super) fn advance(&mut self, length: usize) {
        self.end += length;
    }

    /// Appends a short, fixed number of bytes to the buffer.
    #[inline]
    pub fn put<const N: usize>(&mut self, bytes: [u8; N]) {
        store(self.room(), 0, bytes);
        self.end += N;
    }

    /// Appends a byte slice of any length to the buffer.
    #[inline]
    pub fn put_slice(&mut self, bytes: &[u8]) {
        match self.bytes.get_mut(self.end..self.end + bytes.len()) {
            Some(room) => room.copy_from_slice(bytes),
            None => {
                self.bytes.truncate(self.end);
                self.bytes.reserve(bytes.len() + STEP_BYTES);
                self.bytes.extend_from_slice(bytes);
            }
        }
        self.end += bytes.len();
    }

    /// Begins a protocol message of the type `kind`, and returns the offset of its body.
    #[inline]
    pub fn begin_message(&mut self, kind: u8) -> usize {
        self.put([kind, 0, 0, 0, 0]);
        self.end
    }

    /// Fills in the length of the message whose body begins at `start`. Fails with 54000 if the message is too long for the protocol.
    #[inline]
    pub fn end_message(&mut self, start: usize) -> Result<(), ValueError> {
        let Ok(length) = i32::try_from(self.end - start + 4) else {
            return Err(ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "a row is larger than a message may be"));
        };
        store(&mut self.bytes, start - 4, length.to_be_bytes());
        Ok(())
    }

    /// Begins a length-prefixed value, and returns the value's offset. The value is NULL unless [`Output::end_value`] follows.
    #[inline]
    pub fn begin_value(&mut self) -> usize {
        self.put((-1i32).to_be_bytes());
        self.end
    }

    /// Fills in the length of the value that begins at `start`. If the value is too long, ending its message fails.
    #[inline]
    pub fn end_value(&mut self, start: usize) {
        store(&mut self.bytes, start - 4, ((self.end - start) as i32).to_be_bytes());
    }

    /// Whether the bytes from `start` on contain a control character or one of the two bytes `others`.
    #[inline]
    pub fn has_control_or(&mut self, start: usize, others: [u8; 2]) -> bool {
        let (first, second) = (LOW_BITS * u64::from(others[0]), LOW_BITS * u64::from(others[1]));
        let (mut at, mut found) = (start, 0);
        self.room();
        while at < self.end {
            let (word, written) = self.word(at);
            found |= (below(word, b' ') | below(word ^ first, 1) | below(word ^ second, 1)) & written;
            at += 8;
        }
        found != 0
    }

    /// Appends blanks until the UTF-8 text that begins at `start` has `width` characters.
    #[inline]
    pub(super) fn pad(&mut self, start: usize, width: usize) {
        let (mut at, mut padded_end) = (start, start + width);
        self.room();
        while at < self.end {
            let (word, written) = self.word(at);
            // Continuation bytes, `10xxxxxx`, have no width. The product sums their flags in its highest byte.
            padded_end += (((word & !(word << 1) & written) >> 7).wrapping_mul(LOW_BITS) >> 56) as usize;
            at += 8;
        }
        while self.end < padded_end {
            *self.room() = [b' '; ROOM_BYTES];
            self.end = padded_end.min(self.end + ROOM_BYTES);
        }
    }

    /// Reads eight bytes of the output buffer at an offset before the end of its data. Also returns a mask with the high bit of each byte
    /// that is written data and not spare space.
    #[inline]
    fn word(&self, at: usize) -> (u64, u64) {
        let word = u64::from_le_bytes(*self.bytes[at..].first_chunk().expect("the caller has made room"));
        (word, HIGH_BITS >> (8 * (at + 8).saturating_sub(self.end)))
    }
}

/// Sets the high bit of the word's first byte that is below `limit`, and of no earlier byte. The other bits of the result are meaningless.
#[inline]
fn below(word: u64, limit: u8) -> u64 {
    word.wrapping_sub(LOW_BITS * u64::from(limit)) & !word
}
