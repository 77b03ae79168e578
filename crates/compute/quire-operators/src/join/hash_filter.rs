//! A Bloom filter of the keys in one part of a join's build side.
//!
//! It uses the hash that assigns rows to the parts, so one hash of a probe row both chooses the filter and tests it. All bits of a key are
//! in one word, which costs at most one cache miss.

use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use datafusion::common::Result;
use datafusion::common::hash_utils::create_hashes;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;

use crate::sort::check_cancelled;

/// The number of keys for each word of a filter. With three bits for a key, about one absent key in a hundred passes.
const KEYS_PER_WORD: usize = 4;
/// The number of build rows that are hashed at once. Their hashes stay in the cache of a core.
const HASHED_ROWS: usize = 8192;

pub(super) struct HashFilter {
    words: Vec<u64>,
}

impl HashFilter {
    /// Builds the filter of key columns that have about `distinct` keys. Returns `None` if its memory is denied.
    pub(super) fn new(keys: &[ArrayRef], distinct: usize, memory: &MemoryReservation) -> Result<Option<HashFilter>> {
        let (rows, words) = (keys[0].len(), distinct / KEYS_PER_WORD + 1);
        if memory.try_grow(words * size_of::<u64>()).is_err() {
            return Ok(None);
        }
        let mut filter = HashFilter { words: vec![0; words] };
        for start in (0..rows).step_by(HASHED_ROWS) {
            check_cancelled()?;
            let keys: Vec<ArrayRef> = keys.iter().map(|key| key.slice(start, HASHED_ROWS.min(rows - start))).collect();
            for hash in hashes(&keys)? {
                let (word, bits) = filter.place(hash);
                filter.words[word] |= bits;
            }
        }
        Ok(Some(filter))
    }

    /// Returns the word and the bits of a hash. The hashes of a part may share their lowest bits, so those are not used.
    #[inline]
    fn place(&self, hash: u64) -> (usize, u64) {
        let word = ((hash >> 32) * self.words.len() as u64) >> 32;
        (word as usize, (1_u64 << ((hash >> 14) & 63)) | (1_u64 << ((hash >> 20) & 63)) | (1_u64 << ((hash >> 26) & 63)))
    }

    #[inline]
    fn has(&self, hash: u64) -> bool {
        let (word, bits) = self.place(hash);
        self.words[word] & bits == bits
    }
}

/// Returns the mask of the rows whose key may be in the filter of their part. `parts` has the filters of all parts, in their order.
pub(super) fn may_match(parts: &[HashFilter], keys: &[ArrayRef]) -> Result<BooleanBuffer> {
    let (hashes, count) = (hashes(keys)?, parts.len() as u64);
    // A division would take longer than the test.
    Ok(if count.is_power_of_two() {
        BooleanBuffer::collect_bool(hashes.len(), |row| parts[(hashes[row] & (count - 1)) as usize].has(hashes[row]))
    } else {
        BooleanBuffer::collect_bool(hashes.len(), |row| parts[(hashes[row] % count) as usize].has(hashes[row]))
    })
}

fn hashes(keys: &[ArrayRef]) -> Result<Vec<u64>> {
    let mut hashes = vec![0; keys[0].len()];
    create_hashes(keys, REPARTITION_RANDOM_STATE.random_state(), &mut hashes)?;
    Ok(hashes)
}
