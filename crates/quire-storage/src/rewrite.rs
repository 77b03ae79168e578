//! Steps shared by sealing and compaction: filtering, sorting and encoding rows with their ids. No clock, no IO.

use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use arrow::error::ArrowError;
use bytes::Bytes;
use quire_segment::{EncodeOptions, EncodedRun, Encoder, SegmentError};
use quire_types::{ROW_ID_FIELD, RowId, RowSet, SEGMENT_ROWS, SegmentId, SegmentMeta, TableDef, Term};

/// Returns the schema with the row id column appended.
pub(crate) fn with_row_ids(schema: &SchemaRef) -> SchemaRef {
    let mut fields: Vec<_> = schema.fields().iter().cloned().collect();
    fields.push(Arc::new(Field::new(ROW_ID_FIELD, DataType::Int64, false)));
    Arc::new(Schema::new(fields))
}

/// Filters out deleted rows and adds their ids to `dropped`. The last column of `rows` is the row id.
pub(crate) fn without_deleted(rows: RecordBatch, deleted: &RowSet, dropped: &mut RowSet) -> Result<RecordBatch, ArrowError> {
    let Some(last) = rows.num_columns().checked_sub(1).filter(|_| !deleted.is_empty()) else { return Ok(rows) };
    let ids = rows.column(last).as_primitive::<Int64Type>().values();
    let live = BooleanArray::new(deleted.absent_of(ids).collect(), None);
    if live.true_count() == live.len() {
        return Ok(rows);
    }
    dropped.extend(ids.iter().zip(live.values()).filter(|(_, live)| !live).map(|(id, _)| RowId(*id as u64)));
    filter_record_batch(&rows, &live)
}

/// A callback that builds those index runs (an index's sorted keys) of a segment's rows that the encoder cannot build itself.
type ExtraRunBuilder<'a> = dyn Fn(&RecordBatch) -> Result<Vec<EncodedRun>, SegmentError> + 'a;

/// Sorts rows by the clustering key and encodes them as full segments, or split into `parts` segments. No rows give no segment.
pub(crate) fn encode(
    def: &TableDef,
    rows: RecordBatch,
    (term, parts): (Term, usize),
    more_runs: &ExtraRunBuilder<'_>,
    mut segment_id: impl FnMut() -> u64,
) -> Result<Vec<(SegmentMeta, Bytes)>, SegmentError> {
    let (rows, _) = quire_segment::sort_by_clustering(def, rows)?;
    let mut segments = Vec::new();
    let step = rows.num_rows().div_ceil(parts).clamp(1, SEGMENT_ROWS);
    for start in (0..rows.num_rows()).step_by(step) {
        let part = rows.slice(start, step.min(rows.num_rows() - start));
        let encoder = Encoder::new(def, part.clone(), EncodeOptions { row_ids: true })?.with_runs(more_runs(&part)?);
        encoder.encode_columns()?;
        let encoded = encoder.finish(def, SegmentId(segment_id()))?;
        segments.push((SegmentMeta { term, ..encoded.meta }, encoded.bytes));
    }
    Ok(segments)
}
