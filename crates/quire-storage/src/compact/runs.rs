//! The index runs of a rewritten segment, beyond those that the encoder builds. No clock, no IO.
//!
//! Storage cannot evaluate expression keys. It carries a computed run over by row id if all inputs have that run.

use std::collections::HashMap;

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use bytes::Bytes;
use quire_segment::{EncodedRun, Footer, PlainRun, Run, RunBuilder, RunId, SegmentError};
use quire_types::{ColumnId, SegmentMeta, TableDef};

/// The index runs (an index's sorted keys) that a compute node has built for a segment, because they need SQL evaluation.
pub(crate) struct NewRuns {
    pub(crate) runs: Vec<EncodedRun>,
    /// The ids of all index runs (per-segment sorted keys) that the table's indexes use.
    pub(crate) used: Vec<RunId>,
}

/// The row ids of a compaction's input segment, and its index runs that need SQL evaluation, the newest first.
pub(super) struct InputRuns {
    pub(super) runs: Vec<EncodedRun>,
    pub(super) row_ids: Vec<i64>,
}

/// Whether a segment lacks the sorted keys of an index over bare columns, which a storage node can build itself.
pub(super) fn lacks_plain_run(def: &TableDef, segment: &SegmentMeta) -> Result<bool, SegmentError> {
    let footer = Footer::parse(segment)?;
    Ok(PlainRun::wanted(def, segment.rows, footer.sorted_by()).iter().any(|run| footer.run(segment, run.id).is_none()))
}

/// Returns a segment's index runs (sorted keys) that need SQL evaluation and that a rewrite keeps. A damaged run is dropped, and a compute
/// node rebuilds it.
pub(super) fn computed_runs(
    def: &TableDef,
    segment: &SegmentMeta,
    footer: &Footer,
    file: &Bytes,
    new: Option<&NewRuns>,
) -> Vec<EncodedRun> {
    let mut runs = new.map(|new| new.runs.clone()).unwrap_or_default();
    // Compute nodes of two versions may use different runs for one index. Keep one unused run for each new run, or they would replace each
    // other's forever.
    let mut spared = 0..if new.is_none() && may_compute(def) { usize::MAX } else { runs.len() };
    for id in footer.run_ids().filter(|id| id.is_computed()) {
        let is_kept = runs.iter().all(|run| run.id != id) && (new.is_some_and(|new| new.used.contains(&id)) || spared.next().is_some());
        match footer.run(segment, id).filter(|_| is_kept).map(|run| run.cut_from(file, segment.rows)).transpose() {
            Ok(run) => runs.extend(run),
            Err(error) => tracing::warn!(segment = %segment.id, %error, "a run of an index is damaged, and is left out"),
        }
    }
    runs
}

/// Whether the keys of one of the table's indexes may need SQL evaluation on a compute node. A text may get a collation from its domain or
/// its database.
fn may_compute(def: &TableDef) -> bool {
    PlainRun::of_indexes(def).any(|run| run.is_none_or(|run| run.columns.iter().any(|(column, _)| column.ty.is_read_as_text())))
}

/// Builds the index runs (sorted keys) of a compaction's output segment that the encoder cannot build. The rows have the `stored` columns
/// followed by their ids.
pub(super) fn of_output(
    def: &TableDef,
    stored: &[ColumnId],
    inputs: &[InputRuns],
    rows: &RecordBatch,
) -> Result<Vec<EncodedRun>, SegmentError> {
    let mut runs = carried_over(inputs, rows.column(stored.len()).as_primitive::<Int64Type>().values())?;
    // The encoder does not know the columns that were added to the table after the inputs were written.
    for run in PlainRun::wanted(def, rows.num_rows() as u64, &[]) {
        if run.columns.iter().any(|(column, _)| !stored.contains(&column.id)) {
            runs.push(run.encode(stored, rows.columns())?);
        }
    }
    Ok(runs)
}

fn carried_over(inputs: &[InputRuns], row_ids: &[i64]) -> Result<Vec<EncodedRun>, SegmentError> {
    let of_all = |id: RunId| inputs.iter().map(|input| input.runs.iter().find(|run| run.id == id)).collect::<Option<Vec<_>>>();
    let shared: Vec<Vec<&EncodedRun>> = inputs.iter().take(1).flat_map(|input| &input.runs).filter_map(|run| of_all(run.id)).collect();
    if shared.is_empty() {
        return Ok(vec![]);
    }
    let positions: HashMap<i64, u32> = row_ids.iter().copied().zip(0..).collect();
    let moved: Vec<Vec<_>> = inputs.iter().map(|input| input.row_ids.iter().map(|id| positions.get(id).copied()).collect()).collect();
    let mut runs = vec![];
    for parts in shared {
        let mut builder = if Run::in_memory(parts[0].bytes.clone())?.has_terms() { RunBuilder::of_terms() } else { RunBuilder::of_keys() };
        parts.iter().zip(&moved).try_for_each(|(part, moved)| builder.push_moved(part, moved))?;
        runs.push(builder.finish(parts[0].id));
    }
    Ok(runs)
}
