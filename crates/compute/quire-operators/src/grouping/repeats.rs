//! Rows that repeat the keys of the row before them, as in clustered input or in a column that is mostly empty. Only the first row of such
//! a run is hashed and looked up.

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::buffer::BooleanBuffer;
use datafusion::common::Result;
use quire_simd::Integers;

/// The runs of equal keys in a batch. Adjacent runs may still have equal keys.
pub(super) struct Repeats {
    /// For each row but the last, whether the next row starts a run.
    changes: BooleanBuffer,
}

impl Repeats {
    /// Finds the runs in the keys of a batch that is not empty. Returns `None` unless half of the rows are repeats, because copying the
    /// other rows' keys would then cost more than it saves.
    pub(super) fn of(keys: &[ArrayRef]) -> Option<Repeats> {
        let mut all: Option<BooleanBuffer> = None;
        for key in keys {
            let own = changes(key)?;
            let changes = all.as_ref().map_or_else(|| own.clone(), |all| all | &own);
            if 2 * quire_simd::count(&changes) >= changes.len() {
                return None;
            }
            all = Some(changes);
        }
        all.map(|changes| Repeats { changes })
    }

    /// Returns the keys of each run.
    pub(super) fn keys(&self, keys: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        let mut starts = vec![0_u32];
        starts.extend(quire_simd::positions(&self.changes).values().iter().map(|row| row + 1));
        let starts = UInt32Array::from(starts);
        keys.iter().map(|key| Ok(quire_simd::gather(key, &starts)?)).collect()
    }

    /// Returns the group of each row, given the group of each run.
    pub(super) fn groups(&self, of_runs: &[usize]) -> Vec<usize> {
        let (mut groups, mut run) = (vec![of_runs[0]; self.changes.len() + 1], 0);
        for (groups, bits) in groups[1..].chunks_mut(64).zip(self.changes.bit_chunks().iter_padded()) {
            for (at, group) in groups.iter_mut().enumerate() {
                run += ((bits >> at) & 1) as usize;
                *group = of_runs[run];
            }
        }
        groups
    }
}

/// Returns, for each row but the last, whether the next row's key may be another. Returns `None` for keys with NULLs, and for those that
/// are neither integers nor texts.
fn changes(key: &ArrayRef) -> Option<BooleanBuffer> {
    if key.null_count() > 0 {
        return None;
    }
    let Some(texts) = key.as_string_view_opt() else { return Integers::of(key.as_ref()).map(Integers::changes) };
    let views = &texts.views()[..];
    Some(BooleanBuffer::collect_bool(views.len() - 1, |row| views[row] != views[row + 1]))
}
