//! The index runs of a rewritten segment, beyond those that the encoder builds. No clock, no IO.
//!
//! Storage cannot evaluate expression keys. It carries a computed run over if all inputs have that run.

use arrow::array::ArrayRef;
use bytes::Bytes;
use quire_segment::{EncodedRun, Footer, KeySpan, PlainRun, RUN_ROWS_MIN, Run, RunBuilder, RunId, SegmentError, are_dense};
use quire_types::{ColumnId, Datum, ROW_ID_COLUMN, SegmentMeta, SqlType, TableDef};

/// The index runs (an index's sorted keys) that a compute node has built for a segment, because they need SQL evaluation.
#[derive(Clone)]
pub(crate) struct NewRuns {
    pub(crate) runs: Vec<EncodedRun>,
    /// The ids of all index runs (per-segment sorted keys) that the table's indexes use.
    pub(crate) used: Vec<RunId>,
}

/// Returns the span of a segment's keys, if the segment is in the order of a clustered table.
pub(super) fn span_in_order<'f>(def: &TableDef, segment: &SegmentMeta, footer: &'f Footer) -> Option<&'f KeySpan> {
    footer.key_span().filter(|span| span.columns == stored_order(def, segment))
}

fn stored_order(def: &TableDef, segment: &SegmentMeta) -> Vec<ColumnId> {
    def.clustering.iter().copied().filter(|id| def.is_clustered() && segment.column_ordinal(*id).is_some()).collect()
}

/// Whether a segment lacks the table's order, Bloom filters, or the sorted keys of an index over bare columns.
pub(super) fn lacks_keys(def: &TableDef, segment: &SegmentMeta, footer: &Footer) -> bool {
    let lacks_order = || !stored_order(def, segment).is_empty() && span_in_order(def, segment, footer).is_none();
    let lacks_run = || PlainRun::wanted(def, segment.rows, footer.sorted_by()).iter().any(|run| footer.run(segment, run.id).is_none());
    segment.rows >= RUN_ROWS_MIN && (lacks_order() || lacks_run() || lacks_filters(def, segment, footer))
}

/// Whether a segment was written without Bloom filters, and has an index whose bounds cannot stand in for one.
fn lacks_filters(def: &TableDef, segment: &SegmentMeta, footer: &Footer) -> bool {
    let needs_filter = |index: PlainRun| !has_dense_integers(segment, index.columns[0].0.id);
    !footer.knows_filters() && (footer.run_ids().any(RunId::is_computed) || PlainRun::of_indexes(def).flatten().any(needs_filter))
}

fn has_dense_integers(segment: &SegmentMeta, column: ColumnId) -> bool {
    let Some(ordinal) = segment.column_ordinal(column) else { return false };
    let pages = segment.row_groups.iter().filter_map(|group| group.pages.get(ordinal));
    let integers = pages.flat_map(|page| [&page.min, &page.max]).filter_map(|bound| match bound {
        Some(Datum::Int(bound)) => Some(*bound),
        _ => None,
    });
    integers.clone().min().zip(integers.max()).is_some_and(|(least, greatest)| are_dense(least, greatest, segment.rows))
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
    let has_keys = |ordinal: u32| def.constraints[ordinal as usize].kind.index_form().is_none_or(|form| !form.method.is_for_vectors());
    let has_text = |run: PlainRun| run.columns.iter().any(|(column, _)| column.ty.is_read_as_text());
    def.indexes().zip(PlainRun::of_indexes(def)).any(|((ordinal, ..), run)| has_keys(ordinal) && run.is_none_or(has_text))
}

/// Builds the runs that have a key column which was added after the rows were written, and which the encoder therefore does not know.
/// `load` returns the output's values of a column of `narrow`.
pub(super) fn of_added_columns(
    def: &TableDef,
    narrow: &TableDef,
    rows: usize,
    load: &dyn Fn((ColumnId, SqlType)) -> Result<ArrayRef, SegmentError>,
) -> Result<Vec<EncodedRun>, SegmentError> {
    let mut runs = vec![];
    for run in PlainRun::wanted(def, rows as u64, &[]) {
        let mut stored: Vec<_> = run.columns.iter().filter_map(|(column, _)| narrow.column(column.id)).map(|c| (c.id, c.ty)).collect();
        if stored.len() < run.columns.len() {
            // The row ids tell the number of rows, if no key column is stored.
            stored.push((ROW_ID_COLUMN, SqlType::Int8));
            let values: Vec<_> = stored.iter().map(|column| load(*column)).collect::<Result<_, _>>()?;
            runs.push(run.encode(&stored.iter().map(|(id, _)| *id).collect::<Vec<_>>(), &values)?);
        }
    }
    Ok(runs)
}

/// Builds an output's computed runs from those that all inputs have. `moved` returns the position in the output of each input's rows.
pub(super) fn carried_over(inputs: &[&[EncodedRun]], moved: &dyn Fn() -> Vec<Vec<Option<u32>>>) -> Result<Vec<EncodedRun>, SegmentError> {
    let of_all = |id: RunId| inputs.iter().map(|runs| runs.iter().find(|run| run.id == id)).collect::<Option<Vec<_>>>();
    let shared: Vec<Vec<&EncodedRun>> = inputs.iter().take(1).copied().flatten().filter_map(|run| of_all(run.id)).collect();
    if shared.is_empty() {
        return Ok(vec![]);
    }
    let (moved, mut runs) = (moved(), vec![]);
    for parts in shared {
        let mut builder = if Run::in_memory(parts[0].bytes.clone())?.has_terms() { RunBuilder::of_terms() } else { RunBuilder::of_keys() };
        parts.iter().zip(&moved).try_for_each(|(part, moved)| builder.push_moved(part, moved))?;
        runs.push(builder.finish(parts[0].id));
    }
    Ok(runs)
}
