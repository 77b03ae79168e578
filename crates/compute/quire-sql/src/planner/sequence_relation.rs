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

/// The columns of a sequence when it is read as a relation.
pub(crate) const COLUMNS: [(&str, SqlType); 3] = [("last_value", SqlType::Int8), ("log_cnt", SqlType::Int8), ("is_called", SqlType::Bool)];

/// Returns a one-row table with a sequence's state, for `SELECT * FROM s`.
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
            // `log_cnt` counts the values that PostgreSQL has logged ahead. A node's cached values are not visible to other nodes.
            Arc::new(Int64Array::from(vec![0])),
            Arc::new(BooleanArray::from(vec![position.called])),
        ],
    )?;
    Ok(Arc::new(MemTable::try_new(schema, vec![vec![batch]])?))
}
