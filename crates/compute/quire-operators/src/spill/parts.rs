//! Divides rows into spilled parts by their keys, so that each part can be joined or grouped alone. Each part keeps its rows in order.

use std::sync::Arc;

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::concat_batches;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use quire_simd::gather;
use quire_types::bytes_of_rows;

use super::{Spill, SpilledBatch};

/// The number of parts at the first level. More parts would have batches too small for their cost.
const PARTS: usize = 64;
/// The number of parts into which a part is divided again.
const FURTHER_PARTS: usize = 16;
/// The most bytes of rows that wait until they are divided. They give each part a batch of some thousand narrow rows.
const WAITING_BYTES_MAX: usize = 8 << 20;

/// The rows of one part.
pub(crate) type Part = Vec<SpilledBatch>;

pub(crate) struct PartWriter {
    spill: Arc<Spill>,
    /// How often the rows have been divided before. Each level divides by another hash.
    level: u64,
    waiting: Vec<RecordBatch>,
    waiting_bytes: usize,
    /// The part of each waiting row.
    places: Vec<u8>,
    parts: Vec<Part>,
    memory: MemoryReservation,
}

impl PartWriter {
    pub(crate) fn new(spill: Arc<Spill>, level: u64, memory: MemoryReservation) -> PartWriter {
        let parts = vec![vec![]; if level == 0 { PARTS } else { FURTHER_PARTS }];
        PartWriter { spill, level, waiting: vec![], waiting_bytes: 0, places: vec![], parts, memory }
    }

    /// Adds rows, with a code for each. Rows with equal codes go to the same part of all writers of a level.
    pub(crate) fn push(&mut self, batch: RecordBatch, codes: &[u64]) -> Result<()> {
        let mask = self.parts.len() - 1;
        let level = self.level;
        self.places.extend(codes.iter().map(|code| (mixed(*code, level) as usize & mask) as u8));
        self.waiting_bytes += bytes_of_rows(&batch);
        self.waiting.push(batch);
        // The rows are copied once before they are divided.
        if self.waiting_bytes >= WAITING_BYTES_MAX || self.memory.try_resize(2 * self.waiting_bytes).is_err() {
            self.write_waiting()?;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Vec<Part>> {
        self.write_waiting()?;
        Ok(self.parts)
    }

    fn write_waiting(&mut self) -> Result<()> {
        let Some(first) = self.waiting.first() else { return Ok(()) };
        let all = concat_batches(first.schema_ref(), &self.waiting)?;
        self.waiting.clear();
        self.waiting_bytes = 0;
        let mut rows_of_parts = vec![vec![]; self.parts.len()];
        for (place, row) in self.places.drain(..).zip(0_u32..) {
            rows_of_parts[usize::from(place)].push(row);
        }
        for (part, rows) in self.parts.iter_mut().zip(rows_of_parts).filter(|(_, rows)| !rows.is_empty()) {
            let rows = UInt32Array::from(rows);
            let columns = all.columns().iter().map(|column| gather(column, &rows)).collect::<Result<_, _>>()?;
            part.push(self.spill.write(&RecordBatch::try_new(all.schema(), columns)?)?);
        }
        Ok(())
    }
}

/// Hashes a code independently of the exchanges, of the hash tables and of other levels, with the steps of SplitMix64.
#[inline]
fn mixed(code: u64, level: u64) -> u64 {
    let bits = code.wrapping_add((level + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 32
}
