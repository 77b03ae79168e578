//! Adds up the parts of the scores of a run's rows.
//!
//! A row's parts are added to 0.0 in the order in which they come, as the operator `<@>` adds them. So both agree in each bit.

/// With more than one part for so many rows, clearing a sum for each row is faster than sorting the parts.
const ROWS_PER_LISTED_PART: usize = 64;
const WORD_BITS: usize = u64::BITS as usize;

/// Rows with their negative scores, by ascending position.
pub(super) struct ScoredRows {
    pub(super) positions: Vec<u32>,
    pub(super) scores: Vec<f32>,
}

impl ScoredRows {
    fn with_capacity(rows: usize) -> ScoredRows {
        ScoredRows { positions: Vec::with_capacity(rows), scores: Vec::with_capacity(rows) }
    }

    #[inline]
    fn push(&mut self, position: u32, sum: f32) {
        self.positions.push(position);
        self.scores.push(0.0 - sum);
    }
}

/// The sums of consecutive rows. Parts are listed while they are few, so that a search for rare words costs nothing for each row.
pub(super) struct Sums {
    rows: usize,
    listed: Vec<(u32, f32)>,
    dense: Option<DenseSums>,
}

impl Sums {
    pub(super) fn new(rows: usize) -> Sums {
        Sums { rows, listed: vec![], dense: None }
    }

    /// Adds parts, each with the offset of its row. The offsets are below the number of rows.
    #[inline]
    pub(super) fn add(&mut self, parts: impl Iterator<Item = (u32, f32)>) {
        if let Some(dense) = &mut self.dense {
            dense.add(parts);
            return;
        }
        self.listed.extend(parts);
        if self.listed.len() > self.rows / ROWS_PER_LISTED_PART {
            let mut dense = DenseSums { sums: vec![0.0; self.rows], has_part: vec![0; self.rows.div_ceil(WORD_BITS)] };
            dense.add(self.listed.drain(..));
            self.dense = Some(dense);
        }
    }

    /// Returns the rows that have any part. The row at offset 0 gets `first_position`.
    pub(super) fn finish(mut self, first_position: u32) -> ScoredRows {
        if let Some(dense) = self.dense {
            return dense.finish(first_position);
        }
        // A stable sort keeps the order of a row's parts, and merges the ascending lists that it is given.
        self.listed.sort_by_key(|part| part.0);
        let mut scored = ScoredRows::with_capacity(self.listed.len());
        for parts in self.listed.chunk_by(|one, next| one.0 == next.0) {
            scored.push(first_position + parts[0].0, parts.iter().fold(0.0, |sum, part| sum + part.1));
        }
        scored
    }
}

struct DenseSums {
    sums: Vec<f32>,
    /// A bit for each row, which spares reading all sums at the end.
    has_part: Vec<u64>,
}

impl DenseSums {
    #[inline]
    fn add(&mut self, parts: impl Iterator<Item = (u32, f32)>) {
        let sums = self.sums.as_mut_slice();
        let has_part = self.has_part.as_mut_slice();
        for (offset, part) in parts {
            let offset = offset as usize;
            sums[offset] += part;
            has_part[offset / WORD_BITS] |= 1 << (offset % WORD_BITS);
        }
    }

    fn finish(self, first_position: u32) -> ScoredRows {
        let mut scored = ScoredRows::with_capacity(self.has_part.iter().map(|bits| bits.count_ones() as usize).sum());
        for (number, mut bits) in self.has_part.into_iter().enumerate() {
            while bits != 0 {
                let offset = number * WORD_BITS + bits.trailing_zeros() as usize;
                scored.push(first_position + offset as u32, self.sums[offset]);
                bits &= bits - 1;
            }
        }
        scored
    }
}
