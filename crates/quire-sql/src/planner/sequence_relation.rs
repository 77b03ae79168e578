//! A sequence as a relation: `SELECT last_value FROM s`.

use std::sync::Arc;

use arrow::array::{BooleanArray, Int64Array};
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::Result;
use quire_types::{SequenceDef, SqlType};

use crate::planner::refused_relation::RefusedRelation;
use crate::transaction::scope::ScopeCell;

/// What a sequence has as a relation.
pub(crate) const COLUMNS: [(&str, SqlType); 3] = [("last_value", SqlType::Int8), ("log_cnt", SqlType::Int8), ("is_called", SqlType::Bool)];

/// `SELECT * FROM s`.
pub(crate) fn as_relation(cell: &ScopeCell, sequence: &SequenceDef) -> Result<Arc<dyn TableProvider>> {
    let schema = Arc::new(Schema::new(COLUMNS.iter().map(|(name, ty)| Field::new(*name, ty.arrow(), false)).collect::<Vec<_>>()));
    if let Err(refusal) = cell.permits.sequence(sequence.id, &cell.catalog()) {
        return Ok(Arc::new(RefusedRelation { schema, refusal }));
    }
    let position = cell.sequence_position(sequence);
    let batch = RecordBatch::try_new(
        schema.clone(),
        vec![
            Arc::new(Int64Array::from(vec![position.last])),
            // Values that Postgres has logged ahead; what a node has taken is not for others to see.
            Arc::new(Int64Array::from(vec![0])),
            Arc::new(BooleanArray::from(vec![position.called])),
        ],
    )?;
    Ok(Arc::new(MemTable::try_new(schema, vec![vec![batch]])?))
}
