//! Turns delta rows with their ids into segments: filters, sorts and encodes them. No clock, no IO.

use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use arrow::error::ArrowError;
use bytes::Bytes;
use quire_segment::{EncodeOptions, SegmentError};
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

/// Sorts rows by the clustering key and encodes them as full segments, or split into `parts` segments. No rows give no segment.
pub(crate) fn encode(
    def: &TableDef,
    rows: RecordBatch,
    (term, parts): (Term, usize),
    mut segment_id: impl FnMut() -> u64,
) -> Result<Vec<(SegmentMeta, Bytes)>, SegmentError> {
    let (rows, was_sorted) = quire_segment::sort_by_clustering(def, rows)?;
    let options = EncodeOptions { row_ids: true, is_scattered: !was_sorted, generation: 0 };
    let mut segments = Vec::new();
    let step = rows.num_rows().div_ceil(parts).clamp(1, SEGMENT_ROWS);
    for start in (0..rows.num_rows()).step_by(step) {
        let encoded = quire_segment::encode(def, &rows.slice(start, step.min(rows.num_rows() - start)), SegmentId(segment_id()), options)?;
        segments.push((SegmentMeta { term, ..encoded.meta }, encoded.bytes));
    }
    Ok(segments)
}
