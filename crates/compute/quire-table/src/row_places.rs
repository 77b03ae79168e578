//! The system column `ctid`, computed from the row id. Its values are in the order of row ids, so conditions on `ctid` become conditions on
//! row ids, by which scans prune.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, FixedSizeBinaryBuilder};
use arrow::datatypes::{DataType, Field, FieldRef, Int64Type, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::{BinaryExpr, Column, InListExpr, Literal, lit};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_error::{SqlError, sqlstate};
use quire_functions::functions::sql_error;
use quire_scan::{OWN_BATCH_ROWS, OWN_SEGMENT_ROWS};
use quire_types::{RowId, SqlType, TID_BYTES, TableId, Xid, Xids};
use quire_values::{tid_of_place, tid_place};

/// The name of the function that computes `ctid` from a row id.
pub const ROW_PLACE: &str = "quire_row_place";
/// The number of rows in one block of `ctid`. Tools that read a table in parts take some thousand blocks at once, which are then several
/// row groups.
pub const BLOCK_ROWS: u64 = 1024;
/// The first `ctid` block and the first row id of each kind of row: committed rows, the transaction's own in segments, and its own in
/// memory.
const KINDS: [(u64, u64); 3] = [(0, 0), (1 << 31, OWN_SEGMENT_ROWS), (3 << 30, OWN_BATCH_ROWS)];

/// Returns the `ctid` of a row id, or `None` if the block number would overflow.
fn place(id: u64) -> Option<[u8; TID_BYTES as usize]> {
    let kind = KINDS.iter().rposition(|(_, first)| id >= *first)?;
    let (block, first) = KINDS[kind];
    let end = KINDS.get(kind + 1).map_or(1 << 32, |(block, _)| *block);
    let block = block + (id - first) / BLOCK_ROWS;
    let row = u16::try_from(1 + (id - first) % BLOCK_ROWS).ok()?;
    (block < end).then(|| u32::try_from(block).ok().map(|block| tid_of_place(block, row)))?
}

/// Returns the `ctid` of each row id.
pub fn places(ids: &[u64]) -> std::result::Result<ArrayRef, SqlError> {
    let mut out = FixedSizeBinaryBuilder::with_capacity(ids.len(), TID_BYTES);
    for id in ids {
        out.append_value(place(*id).ok_or_else(no_place)?).map_err(|error| SqlError::internal(error.to_string()))?;
    }
    Ok(Arc::new(out.finish()))
}

/// Returns the first row id at or after a `ctid`, and whether it is exactly at that `ctid`.
fn first_from(kept: &[u8]) -> (i64, bool) {
    let (block, row) = tid_place(kept);
    let (block, row) = (u64::from(block), u64::from(row));
    let (begin, first) = KINDS.into_iter().rfind(|(begin, _)| block >= *begin).unwrap_or_default();
    let id = first + (block - begin) * BLOCK_ROWS + row.saturating_sub(1).min(BLOCK_ROWS);
    (id as i64, (1..=BLOCK_ROWS).contains(&row))
}

/// Rewrites a condition on `ctid` to one on row ids. Other conditions are returned unchanged.
pub(crate) fn by_ids(condition: &Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
    rewritten(condition).unwrap_or_else(|| condition.clone())
}

/// Which rows a condition on `ctid` lets a scan skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlaceCondition {
    /// All but the listed rows.
    Listed,
    /// Those outside some ranges.
    Range,
}

impl PlaceCondition {
    /// Classifies a scan's filter. Returns `None` unless it only compares `ctid` with values that are known when the scan begins.
    #[recursive::recursive]
    pub fn of(condition: &Arc<dyn PhysicalExpr>) -> Option<PlaceCondition> {
        if let Some(list) = condition.downcast_ref::<InListExpr>() {
            let is_listed = !list.negated() && ids_of(list.expr()).is_some() && list.list().iter().all(is_known);
            return is_listed.then_some(PlaceCondition::Listed);
        }
        let binary = condition.downcast_ref::<BinaryExpr>()?;
        let [left, right] = [binary.left(), binary.right()];
        let compares = ids_of(left).is_some() && is_known(right) || ids_of(right).is_some() && is_known(left);
        match binary.op() {
            Operator::And | Operator::Or => Some(PlaceCondition::of(left)?.max(PlaceCondition::of(right)?)),
            Operator::Eq if compares => Some(PlaceCondition::Listed),
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq if compares => Some(PlaceCondition::Range),
            _ => None,
        }
    }
}

#[recursive::recursive]
fn rewritten(condition: &Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>> {
    if let Some(list) = condition.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
        let ids = ids_of(list.expr())?;
        let places = list.list().iter().map(constant).collect::<Option<Vec<_>>>()?;
        let least = places.iter().map(|place| first_from(place).0).min()?;
        let most = places.iter().map(|place| first_from(place).0).max()?;
        let within = and(compared(&ids, Operator::GtEq, least), compared(&ids, Operator::LtEq, most));
        return Some(and(within, condition.clone()));
    }
    let binary = condition.downcast_ref::<BinaryExpr>()?;
    if matches!(binary.op(), Operator::And | Operator::Or) {
        let [left, right] = [binary.left(), binary.right()].map(by_ids);
        let is_same = Arc::ptr_eq(&left, binary.left()) && Arc::ptr_eq(&right, binary.right());
        return if is_same { None } else { Some(Arc::new(BinaryExpr::new(left, *binary.op(), right))) };
    }
    let (ids, place, op) = match ids_of(binary.left()) {
        Some(ids) => (ids, constant(binary.right())?, *binary.op()),
        None => (ids_of(binary.right())?, constant(binary.left())?, binary.op().swap()?),
    };
    let (id, is_there) = first_from(&place);
    Some(match op {
        Operator::Eq if is_there => compared(&ids, Operator::Eq, id),
        Operator::NotEq if is_there => compared(&ids, Operator::NotEq, id),
        Operator::Eq => lit(false),
        Operator::NotEq => lit(true),
        Operator::Lt | Operator::GtEq => compared(&ids, op, id),
        Operator::Gt if is_there => compared(&ids, Operator::Gt, id),
        Operator::LtEq if is_there => compared(&ids, Operator::LtEq, id),
        Operator::Gt => compared(&ids, Operator::GtEq, id),
        Operator::LtEq => compared(&ids, Operator::Lt, id),
        _ => return None,
    })
}

/// Returns the row id column from which an expression computes `ctid`, if it does.
fn ids_of(expr: &Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == ROW_PLACE)?;
    call.args().first().filter(|ids| ids.is::<Column>()).cloned()
}

/// Whether an expression has its value before the scan reads a row.
fn is_known(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.is::<Literal>() || expr.is::<ScalarSubqueryExpr>()
}

/// Returns the `ctid` that a literal or a subquery has as its value. Evaluating a subquery fails only until it has run.
fn constant(expr: &Arc<dyn PhysicalExpr>) -> Option<Vec<u8>> {
    if !is_known(expr) {
        return None;
    }
    match expr.evaluate(&RecordBatch::new_empty(Arc::new(Schema::empty()))) {
        Ok(ColumnarValue::Scalar(ScalarValue::FixedSizeBinary(TID_BYTES, kept))) => kept,
        _ => None,
    }
}

fn compared(ids: &Arc<dyn PhysicalExpr>, op: Operator, id: i64) -> Arc<dyn PhysicalExpr> {
    Arc::new(BinaryExpr::new(ids.clone(), op, lit(id)))
}

fn and(left: Arc<dyn PhysicalExpr>, right: Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
    Arc::new(BinaryExpr::new(left, Operator::And, right))
}

/// Returns the function that computes `ctid` from a row id.
pub fn udf() -> ScalarUDF {
    ScalarUDF::from(RowPlace(Signature::exact(vec![DataType::Int64], Volatility::Immutable)))
}

/// Returns the system column `xmin` of a row. Rows do not record their transactions, so the value grows with the row id. It is at least the
/// id of the transaction that has committed the row.
pub fn xmin(xids: &Xids, table: TableId, row: RowId) -> i64 {
    let first = KINDS.iter().map(|(_, first)| *first).rfind(|first| row.0 >= *first).unwrap_or_default();
    let offset = if first == 0 { xids.xmin_offset(table, row) } else { 0 };
    i64::from((Xid::FIRST.0 + 1 + row.0 - first + offset) as u32)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct RowPlace(Signature);

impl ScalarUDFImpl for RowPlace {
    fn name(&self) -> &str {
        ROW_PLACE
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(SqlType::Tid.arrow())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let is_nullable = args.arg_fields.iter().any(|field: &FieldRef| field.is_nullable());
        Ok(Arc::new(Field::new(ROW_PLACE, SqlType::Tid.arrow(), is_nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let ids = args.args[0].to_array(args.number_rows)?;
        let ids = ids.as_primitive::<Int64Type>();
        let mut out = FixedSizeBinaryBuilder::with_capacity(ids.len(), TID_BYTES);
        for id in ids {
            match id {
                Some(id) => out.append_value(place(id as u64).ok_or_else(|| sql_error(no_place()))?)?,
                None => out.append_null(),
            }
        }
        Ok(ColumnarValue::Array(Arc::new(out.finish()) as ArrayRef))
    }
}

fn no_place() -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the table has had more rows than ctid can number")
}

#[cfg(test)]
mod tests {
    use quire_scan::{OWN_BATCH_ROWS, OWN_SEGMENT_ROWS};
    use quire_values::tid_of_place;

    use super::{BLOCK_ROWS, first_from, place};

    #[test]
    fn places_come_in_the_order_of_ids() {
        let ids = [
            0,
            1,
            BLOCK_ROWS - 1,
            BLOCK_ROWS,
            1 << 40,
            OWN_SEGMENT_ROWS,
            OWN_SEGMENT_ROWS + 5,
            OWN_BATCH_ROWS,
            OWN_BATCH_ROWS + BLOCK_ROWS,
        ];
        let places: Vec<_> = ids.into_iter().map(|id| place(id).expect("they are few")).collect();
        assert!(places.is_sorted_by(|a, b| a < b), "{places:?}");
        for (id, place) in ids.into_iter().zip(&places) {
            assert_eq!(first_from(place), (id as i64, true));
        }
        assert_eq!(place(1 << 42), None);
        assert_eq!(first_from(&tid_of_place(1, 0)), (BLOCK_ROWS as i64, false));
        assert_eq!(first_from(&tid_of_place(0, u16::MAX)), (BLOCK_ROWS as i64, false));
    }
}
