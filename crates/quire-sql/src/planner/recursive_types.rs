//! The types of a recursive query are those of its first term. The planner casts what the other term gives to them, and a number that loses its fraction
//! on the way may never come to an end.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Alias, Cast, ScalarFunction};
use datafusion::logical_expr::logical_plan::RecursiveQuery;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use quire_functions::functions::{TERM, sql_error};
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::SqlError;

/// 42804 for a term whose values the first one's types have no room for.
pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    plan.apply_throughout(|node| {
        if let LogicalPlan::RecursiveQuery(query) = node
            && let LogicalPlan::Projection(term) = query.recursive_term.as_ref()
        {
            let schema = term.input.schema();
            for (column, expr) in term.expr.iter().enumerate() {
                if let Some(given) = given(expr, schema)? {
                    check_column(query, column, &given)?;
                }
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// What the term gives by itself, where the planner casts that.
fn given(expr: &Expr, schema: &DFSchema) -> Result<Option<Arc<Field>>> {
    Ok(match expr {
        Expr::Alias(Alias { expr, .. }) => given(expr, schema)?,
        Expr::Cast(Cast { expr, .. }) => match expr.as_ref() {
            Expr::ScalarFunction(ScalarFunction { func, .. }) if func.name() == TERM => Some(expr.to_field(schema)?.1),
            _ => None,
        },
        _ => None,
    })
}

fn check_column(query: &RecursiveQuery, column: usize, given: &Field) -> Result<()> {
    let first = query.static_term.schema().field(column);
    let name = |field: &Field| SqlType::of_field(field).map_or_else(|| field.data_type().to_string(), without_digits);
    let error = match meet(first.data_type(), given.data_type()) {
        Meet::Fits => return Ok(()),
        Meet::Wider => {
            let (name, column, first, given) = (&query.name, column + 1, name(first), name(given));
            let message =
                format!("recursive query \"{name}\" column {column} has type {first} in non-recursive term but type {given} overall");
            SqlError::new("42804", message).with_hint("Cast the output of the non-recursive term to the correct type.")
        }
        Meet::Never => SqlError::new("42804", format!("UNION types {} and {} cannot be matched", name(first), name(given))),
    };
    Err(sql_error(error))
}

fn without_digits(ty: SqlType) -> String {
    if matches!(ty, SqlType::Numeric { .. } | SqlType::Exact(_)) { "numeric".to_string() } else { ty.name() }
}

#[derive(Debug, PartialEq, Eq)]
enum Meet {
    Fits,
    /// The two have a common type, which is not the first one's.
    Wider,
    Never,
}

/// The place of a type among those that values go up to: numbers, moments, texts.
fn rank(ty: &DataType) -> Option<(u8, u8)> {
    Some(match ty {
        DataType::Int16 => (0, 0),
        DataType::Int32 => (0, 1),
        DataType::Int64 => (0, 2),
        DataType::Decimal128(..) | DataType::LargeBinary => (0, 3),
        DataType::Float32 => (0, 4),
        DataType::Float64 => (0, 5),
        DataType::Date32 => (1, 0),
        DataType::Timestamp(_, None) => (1, 1),
        DataType::Timestamp(_, Some(_)) => (1, 2),
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => (2, 0),
        DataType::Boolean => (3, 0),
        _ => return None,
    })
}

fn meet(first: &DataType, given: &DataType) -> Meet {
    match (first, given) {
        // A numeric without a precision has all digits that there are.
        (DataType::Decimal128(precision, scale), DataType::Decimal128(_, other)) if *precision < 38 && other > scale => Meet::Wider,
        _ => match (rank(first), rank(given)) {
            (Some((family, _)), Some((other, _))) if family != other => Meet::Never,
            (Some(first), Some(given)) if given > first => Meet::Wider,
            _ => Meet::Fits,
        },
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, TimeUnit};

    use super::{Meet, meet};

    #[test]
    fn the_first_term_has_room_for_the_other() {
        let timestamp = DataType::Timestamp(TimeUnit::Microsecond, None);
        let cases = [
            (DataType::Int32, DataType::Int16, Meet::Fits),
            (DataType::Int32, DataType::Int64, Meet::Wider),
            (DataType::Int64, DataType::Decimal128(10, 2), Meet::Wider),
            (DataType::Decimal128(38, 10), DataType::Decimal128(38, 20), Meet::Fits),
            (DataType::Decimal128(3, 2), DataType::Decimal128(5, 4), Meet::Wider),
            (DataType::Date32, timestamp.clone(), Meet::Wider),
            (timestamp, DataType::Date32, Meet::Fits),
            (DataType::Utf8View, DataType::Utf8, Meet::Fits),
            (DataType::Utf8View, DataType::Int32, Meet::Never),
            (DataType::Int32, DataType::Null, Meet::Fits),
        ];
        for (first, given, expected) in cases {
            assert_eq!(meet(&first, &given), expected, "{first} {given}");
        }
    }
}
