//! The functions that pick one value of the frame: `first_value`, `last_value`, `nth_value`, `lag` and `lead`.

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::interleave;
use datafusion::common::Result;

use super::backlog::Backlog;
use super::frames::{Bound, Frame, RowPosition};
use crate::sort::unshared;

#[derive(Clone, Copy, Debug)]
pub(super) enum Pick {
    /// Picks the row at this zero-based offset from the start of the frame.
    After(usize),
    Last,
}

/// Returns the value that `pick` selects from each row's window frame, or the single value of `default` if the frame has no such row.
pub(super) fn picked(pick: Pick, default: &ArrayRef, frame: Frame, places: &[RowPosition], arguments: &mut Backlog) -> Result<ArrayRef> {
    let mut sources = vec![default.clone()];
    let (mut picks, mut source_rows) = (Vec::with_capacity(places.len()), 0..0);
    for place in places {
        let row = match pick {
            Pick::After(skipped) => frame.rows(place).nth(skipped),
            Pick::Last => frame.rows(place).next_back(),
        };
        let Some(row) = row else {
            picks.push((0, 0));
            continue;
        };
        if row >= source_rows.end {
            let (rows, batch) = arguments.batch_of(row)?;
            sources.push(batch.column(0).clone());
            source_rows = rows;
        }
        picks.push((sources.len() - 1, row - source_rows.start));
    }
    let sources: Vec<&dyn Array> = sources.iter().map(AsRef::as_ref).collect();
    let picked = RecordBatch::try_from_iter([("picked", interleave(&sources, &picks)?)])?;
    if let Some(last) = places.last() {
        // Later frames may begin at the same row, however far back that is.
        let (bound, pinned) = match pick {
            Pick::After(skipped) => (frame.start, frame.rows(last).start.checked_add(skipped)),
            Pick::Last => (frame.end, None),
        };
        let reach = if let Bound::Rows(distance) = bound { distance.min(0) } else { 0 };
        arguments.release_before((last.row + 1).saturating_add_signed(reach), pinned);
    }
    Ok(unshared(picked)?.column(0).clone())
}
