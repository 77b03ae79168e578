//! The lengths of the texts in a run of a BM25 index, by position. They are derived from the run's keys once, and cached.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, UInt8Array};
use arrow::buffer::Buffer;
use quire_segment::Block;
use quire_values::text_search::bm25::length_byte;

use crate::text_search::keys::KeyRange;

const HEADER_BYTES: usize = 2 * size_of::<u64>();

/// For consecutive rows: the number of those that have a text, the sum of their exact lengths, and then each row's rounded length. It is
/// one buffer, so that the page cache can hold it.
#[derive(Clone)]
pub(crate) struct Lengths(Buffer);

impl Lengths {
    /// Takes the bytes of [`Lengths::to_page`] back. Returns `None` if they are for another number of rows.
    pub(super) fn from_page(bytes: Buffer, rows: usize) -> Option<Lengths> {
        if bytes.len() == HEADER_BYTES + rows { Some(Lengths(bytes)) } else { None }
    }

    pub(super) fn to_page(&self) -> ArrayRef {
        Arc::new(UInt8Array::new(self.0.clone().into(), None))
    }

    pub(super) fn text_count(&self) -> u64 {
        self.header_number(0)
    }

    pub(super) fn length_sum(&self) -> u64 {
        self.header_number(1)
    }

    /// Returns the [`length_byte`] of each row, which is 0 for a row without a text.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.0.as_slice()[HEADER_BYTES..]
    }

    fn header_number(&self, at: usize) -> u64 {
        u64::from_le_bytes(self.0.as_slice().as_chunks::<8>().0[at])
    }
}

/// Collects the [`Lengths`] of some consecutive rows from a run's leaves.
pub(super) struct LengthsBuilder {
    first_position: u32,
    text_count: u64,
    length_sum: u64,
    bytes: Vec<u8>,
}

impl LengthsBuilder {
    pub(super) fn new(rows: Range<u32>) -> LengthsBuilder {
        LengthsBuilder { first_position: rows.start, text_count: 0, length_sum: 0, bytes: vec![0; rows.len()] }
    }

    pub(super) fn add_leaf(&mut self, leaf: &Block) {
        let keys = KeyRange::of_lengths();
        let mut positions = vec![];
        for (at, length) in keys.lengths(leaf) {
            let byte = length_byte(length);
            positions.clear();
            leaf.write_positions(at, &mut positions);
            for position in &positions {
                if let Some(of_row) = self.bytes.get_mut(position.wrapping_sub(self.first_position) as usize) {
                    *of_row = byte;
                    self.text_count += 1;
                    self.length_sum = self.length_sum.saturating_add(u64::from(length));
                }
            }
        }
    }

    pub(super) fn finish(self) -> Lengths {
        let header = [self.text_count.to_le_bytes(), self.length_sum.to_le_bytes()];
        Lengths(Buffer::from_vec([header.as_flattened(), self.bytes.as_slice()].concat()))
    }
}
