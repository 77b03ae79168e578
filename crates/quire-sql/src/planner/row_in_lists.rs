//! `(a, b) IN ((1, 2), (3, 4), …)`, and `a = 1 AND b = 2 OR a = 3 AND b = 4 OR …`, which is the same: rows of constants, looked up at once.
//!
//! By themselves the planner's rules walk through each comparison some dozen times, and each row is compared with all constants. What is looked up is
//! NULL where a comparison of rows is: nothing listed is equal, and something would be if it or the row had other values for its NULLs.

use std::collections::{HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::datatypes::DataType;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::utils::{conjunction, merge_schema};
use datafusion::logical_expr::{
    BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use parking_lot::Mutex;
use quire_optimizer::{contains_node, has_expression};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

/// Fewer rows are compared one by one: scans look up keys that they name.
const ROWS_MIN: usize = 17;
/// As many columns as a set of them has bits.
const COLUMNS_MAX: usize = 64;

/// The plan, whose types are resolved, with such lists looked up.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    in_filters(plan, &|_| Ok(true))
}

/// Likewise a plan as it was written, before all else walks through the lists. Only columns of tables are sure of their types by then.
pub(crate) fn over_tables(plan: LogicalPlan) -> Result<LogicalPlan> {
    let computes = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Join(_) | LogicalPlan::Filter(_) => false,
        LogicalPlan::Projection(projection) => !projection.expr.iter().all(|expr| matches!(expr, Expr::Column(_))),
        _ => true,
    };
    in_filters(plan, &|filter| Ok(!filter.exists(|node| Ok(computes(node)))?))
}

fn in_filters(plan: LogicalPlan, has_types: &dyn Fn(&LogicalPlan) -> Result<bool>) -> Result<LogicalPlan> {
    let has_list = |expr: &Expr| has_rows(expr, &mut 0);
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Filter(_)) && has_expression(node, has_list)?))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Filter(_) if has_types(&node)? => {
            let schema = merge_schema(&node.inputs());
            node.map_own_expressions(|expr| expr.transform_down(|expr| looked_up(expr, &schema)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

/// Whether it is a chain of so many alternatives.
fn has_rows(expr: &Expr, count: &mut usize) -> bool {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => has_rows(left, count) || has_rows(right, count),
        _ => {
            *count += 1;
            *count >= ROWS_MIN
        }
    }
}

fn looked_up(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let is_chain = matches!(&expr, Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. })) && has_rows(&expr, &mut 0);
    let Some(Listed { columns, rows }) = is_chain.then(|| Listed::of(&expr, schema)).flatten() else { return Ok(Transformed::no(expr)) };
    let has_nulls = rows.iter().flatten().any(ScalarValue::is_null);
    // What scans can prune by, the column with the most values first.
    let mut among: Vec<Vec<Expr>> = vec![];
    for column in 0..columns.len() {
        let mut seen = HashSet::new();
        let values = rows.iter().map(|row| &row[column]).filter(|value| seen.insert(*value));
        among.push(values.map(|value| Expr::Literal(value.clone(), None)).collect());
    }
    let mut parts: Vec<(usize, Expr)> = match has_nulls {
        true => vec![],
        false => columns.iter().zip(among).map(|(column, values)| (values.len(), column.clone().in_list(values, false))).collect(),
    };
    parts.sort_by_key(|(values, _)| std::cmp::Reverse(*values));
    let call = match columns.len() {
        1 if !has_nulls => None,
        _ => Some(ScalarUDF::from(AmongRows::new(&rows)?).call(columns)),
    };
    let all = conjunction(parts.into_iter().map(|(_, part)| part).chain(call));
    let all = all.ok_or_else(|| DataFusionError::Internal("a list of rows has no column".into()))?;
    Ok(Transformed::new(all, true, TreeNodeRecursion::Jump))
}

/// Columns, and the rows of constants among which theirs is to be.
struct Listed {
    columns: Vec<Expr>,
    rows: Vec<Vec<ScalarValue>>,
}

impl Listed {
    fn of(expr: &Expr, schema: &DFSchema) -> Option<Listed> {
        let mut listed = Listed { columns: vec![], rows: vec![] };
        listed.add(expr)?;
        for (at, column) in listed.columns.iter().enumerate() {
            let (_, field) = column.to_field(schema).ok()?;
            SqlType::of_field(&field).filter(|ty| is_by_bytes(*ty))?;
            for row in &mut listed.rows {
                row[at] = same_value(&row[at], field.data_type())?;
            }
        }
        (listed.columns.len() <= COLUMNS_MAX).then_some(listed)
    }

    /// Adds what is on both sides of OR.
    fn add(&mut self, expr: &Expr) -> Option<()> {
        if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) = expr {
            self.add(left)?;
            return self.add(right);
        }
        let mut equal = vec![];
        equalities(expr, &mut equal)?;
        if self.columns.is_empty() {
            self.columns = equal.iter().map(|(column, _)| (*column).clone()).collect();
        }
        if equal.len() != self.columns.len() {
            return None;
        }
        let value = |column: &Expr| equal.iter().find(|(other, _)| *other == column).map(|(_, value)| value.clone());
        self.rows.push(self.columns.iter().map(value).collect::<Option<_>>()?);
        Some(())
    }
}

/// Types whose values are equal if their bytes are.
fn is_by_bytes(ty: SqlType) -> bool {
    matches!(
        ty,
        SqlType::Int2
            | SqlType::Int4
            | SqlType::Int8
            | SqlType::Bool
            | SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Uuid
            | SqlType::Date
            | SqlType::Timestamp
            | SqlType::Timestamptz
    )
}

/// The columns that ANDs compare with constants; `None` where there is something else.
fn equalities<'a>(expr: &'a Expr, equal: &mut Vec<(&'a Expr, ScalarValue)>) -> Option<()> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else { return None };
    match op {
        Operator::And => {
            equalities(left, equal)?;
            equalities(right, equal)
        }
        Operator::Eq => {
            let (column, value) = match (left.as_ref(), right.as_ref()) {
                (column @ Expr::Column(_), value) | (value, column @ Expr::Column(_)) => (column, constant(value)?),
                _ => return None,
            };
            equal.push((column, value));
            Some(())
        }
        _ => None,
    }
}

fn constant(expr: &Expr) -> Option<ScalarValue> {
    match expr {
        Expr::Literal(value, _) => Some(value.clone()),
        Expr::Cast(Cast { expr, field }) => same_value(&constant(expr)?, field.data_type()),
        _ => None,
    }
}

/// A value in a type that only keeps it otherwise. What a cast computes, a moment of a date, say, is not Arrow's to tell.
fn same_value(value: &ScalarValue, to: &DataType) -> Option<ScalarValue> {
    let from = value.data_type();
    if from == *to {
        return Some(value.clone());
    }
    let is_alike = from.is_null() || from.is_integer() && to.is_integer() || from.is_string() && to.is_string();
    is_alike.then(|| value.cast_to(to).ok()).flatten()
}

/// Whether a row is one of some constant ones.
#[derive(Debug, Clone)]
struct AmongRows {
    signature: Signature,
    rows: Arc<ListedRows>,
}

impl AmongRows {
    fn new(rows: &[Vec<ScalarValue>]) -> Result<AmongRows> {
        let width = rows.first().map_or(0, Vec::len);
        let column = |column: usize| ScalarValue::iter_to_array(rows.iter().map(|row| row[column].clone()));
        let columns = (0..width).map(column).collect::<Result<Vec<ArrayRef>>>()?;
        let sorted = columns.iter().map(|column| RowConverter::new(vec![SortField::new(column.data_type().clone())]));
        let converters = sorted.collect::<Result<Vec<_>, _>>()?;
        let bytes = bytes_of(&converters, &columns)?;
        let nulls = (0..rows.len()).map(|row| nulls_of(&columns, row)).collect();
        let rows = ListedRows { columns, converters, bytes, nulls, sets: Mutex::default() };
        Ok(AmongRows { signature: Signature::any(width, Volatility::Immutable), rows: Arc::new(rows) })
    }
}

impl PartialEq for AmongRows {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.rows, &other.rows) || self.rows.columns == other.rows.columns
    }
}

impl Eq for AmongRows {}

impl Hash for AmongRows {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.rows.nulls.hash(state);
    }
}

impl ScalarUDFImpl for AmongRows {
    fn name(&self) -> &str {
        "quire_among_rows"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let found = self.rows.have(&ColumnarValue::values_to_arrays(&args.args)?)?;
        match args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
            true => ScalarValue::try_from_array(&found, 0).map(ColumnarValue::Scalar),
            false => Ok(ColumnarValue::Array(Arc::new(found))),
        }
    }
}

/// The constant rows.
#[derive(Debug)]
struct ListedRows {
    columns: Vec<ArrayRef>,
    converters: Vec<RowConverter>,
    /// Of each column.
    bytes: Vec<Rows>,
    /// Of each row, the columns that are NULL.
    nulls: Vec<u64>,
    /// By the columns that are NULL in a row that is looked for: made when the first such row comes.
    sets: Mutex<HashMap<u64, Arc<Sets>>>,
}

/// Listed rows by the columns that can be compared, each as the bytes that it has there.
type Sets = Vec<(u64, HashSet<Vec<u8>>)>;

fn bytes_of(converters: &[RowConverter], columns: &[ArrayRef]) -> Result<Vec<Rows>> {
    let of = |(converter, column): (&RowConverter, &ArrayRef)| converter.convert_columns(std::slice::from_ref(column));
    Ok(converters.iter().zip(columns).map(of).collect::<Result<Vec<_>, _>>()?)
}

fn nulls_of(columns: &[ArrayRef], row: usize) -> u64 {
    columns.iter().enumerate().filter(|(_, column)| column.is_null(row)).fold(0, |nulls, (at, _)| nulls | 1 << at)
}

/// A row's bytes in the columns that are not left out.
fn key(bytes: &[Rows], row: usize, left_out: u64, key: &mut Vec<u8>) {
    key.clear();
    for (_, rows) in bytes.iter().enumerate().filter(|(at, _)| left_out & 1 << at == 0) {
        key.extend_from_slice(rows.row(row).as_ref());
    }
}

impl ListedRows {
    fn have(&self, columns: &[ArrayRef]) -> Result<BooleanArray> {
        let count = columns.first().map_or(0, |column| column.len());
        let bytes = bytes_of(&self.converters, columns)?;
        let (mut buffer, mut last) = (vec![], (0, self.sets(0)));
        let found = (0..count).map(|row| {
            let nulls = nulls_of(columns, row);
            if nulls != last.0 {
                last = (nulls, self.sets(nulls));
            }
            let mut answer = Some(false);
            for (left_out, rows) in last.1.iter() {
                key(&bytes, row, *left_out, &mut buffer);
                if rows.contains(buffer.as_slice()) {
                    answer = (*left_out == 0).then_some(true);
                    if answer == Some(true) {
                        break;
                    }
                }
            }
            answer
        });
        Ok(found.collect())
    }

    /// What a row with such NULLs is looked for in; what is compared as a whole comes first.
    fn sets(&self, nulls: u64) -> Arc<Sets> {
        let make = || {
            let mut sets: Sets = vec![];
            let mut buffer = vec![];
            for (row, own) in self.nulls.iter().enumerate() {
                let left_out = own | nulls;
                key(&self.bytes, row, left_out, &mut buffer);
                match sets.iter_mut().find(|(other, _)| *other == left_out) {
                    Some((_, rows)) => {
                        rows.insert(buffer.clone());
                    }
                    None => sets.push((left_out, HashSet::from([buffer.clone()]))),
                }
            }
            sets.sort_by_key(|(left_out, _)| *left_out);
            Arc::new(sets)
        };
        self.sets.lock().entry(nulls).or_insert_with(make).clone()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{Int32Array, StringViewArray};

    use super::*;

    fn row(number: Option<i32>, text: Option<&str>) -> Vec<ScalarValue> {
        vec![ScalarValue::Int32(number), ScalarValue::Utf8View(text.map(Into::into))]
    }

    #[test]
    fn rows_are_found_or_may_be() {
        let listed = AmongRows::new(&[row(Some(1), Some("a")), row(Some(2), None), row(Some(12), Some("b"))]).unwrap();
        let numbers: ArrayRef = Arc::new(Int32Array::from(vec![Some(1), Some(1), Some(2), Some(3), None, None, Some(12), None]));
        let texts = vec![Some("a"), Some("b"), Some("x"), Some("a"), Some("a"), Some("c"), None, None];
        let texts: ArrayRef = Arc::new(StringViewArray::from(texts));
        let found = listed.rows.have(&[numbers, texts]).unwrap();
        let expected = vec![Some(true), Some(false), None, Some(false), None, None, None, None];
        assert_eq!(found, BooleanArray::from(expected));
    }
}
