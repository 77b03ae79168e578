//! The types of a recursive query are those of its first term. The planner casts what the other term gives to them, and a number that loses its fraction
//! on the way may never come to an end.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::logical_plan::{Projection, RecursiveQuery};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, cast, lit};
use quire_functions::functions::{NEXT_TERM, canonical, cast_udf, exact, is_exact, sql_error, term, with_all_digits};
use quire_optimizer::contains_node;
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::planner::exact_operands::as_number;

/// The plan with PostgreSQL's casts to these types. 42804 for a term whose values they have no room for.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::RecursiveQuery(_))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::RecursiveQuery(query) => typed(query).map(LogicalPlan::RecursiveQuery).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

fn typed(mut query: RecursiveQuery) -> Result<RecursiveQuery> {
    let LogicalPlan::Projection(list) = query.recursive_term.as_ref() else { return Ok(query) };
    let (mut items, mut computed) = (vec![], vec![]);
    for (column, item) in list.expr.iter().enumerate() {
        let Some(value) = converted(&query, column, item.clone().unalias(), list.input.schema())? else {
            items.push(item.clone());
            continue;
        };
        // UNION tells rows apart by their bytes, and a product has more digits with each step.
        let is_computed =
            query.is_distinct && is_exact(query.static_term.schema().field(column).data_type()) && value.try_as_col().is_none();
        computed.extend(is_computed.then_some(column));
        let (relation, field) = list.schema.qualified_field(column);
        items.push(term(if is_computed { canonical(value) } else { value }).alias_qualified(relation.cloned(), field.name()));
    }
    query.recursive_term = Arc::new(LogicalPlan::Projection(Projection::try_new(items, list.input.clone())?));
    if !computed.is_empty() {
        let columns = query.static_term.schema().columns().into_iter().enumerate().map(|(at, column)| match computed.contains(&at) {
            true => canonical(Expr::Column(column.clone())).alias_qualified(column.relation, column.name),
            false => Expr::Column(column),
        });
        let columns: Vec<Expr> = columns.collect();
        query.static_term = Arc::new(LogicalPlanBuilder::from(query.static_term).project(columns)?.build()?);
    }
    Ok(query)
}

/// An item of the second term in the type of the first; `None` where the planner's cast does that.
fn converted(query: &RecursiveQuery, column: usize, item: Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let wanted = query.static_term.schema().field(column).data_type();
    let (item, is_cast) = match item {
        Expr::Cast(Cast { expr, .. }) => (*expr, true),
        item => (item, false),
    };
    // Of a literal nothing else says that it is a document, say.
    let noted = SqlType::of_field(query.static_term.schema().field(column)).filter(|ty| ty.is_noted_in_arrays());
    if let (Expr::Literal(ScalarValue::Utf8(_) | ScalarValue::Null, _), Some(ty)) = (&item, noted) {
        return Ok(Some(cast_udf().call(vec![item, lit(ty.name())])));
    }
    let (value, is_marked) = match item {
        Expr::ScalarFunction(ScalarFunction { func, mut args }) if func.name() == NEXT_TERM => (args.swap_remove(0), true),
        item if is_cast && with_all_digits(wanted).is_some() => (item, false),
        item => {
            let ty = other_object_id(query.static_term.schema().field(column), &item.to_field(schema)?.1);
            return Ok(ty.map(|ty| cast_udf().call(vec![item, lit(ty.name())])));
        }
    };
    let given = value.to_field(schema)?.1;
    // A literal in quotes is of any type.
    if is_marked || !matches!(value, Expr::Literal(..)) {
        check_column(query, column, &given)?;
    }
    if let Some(ty) = other_object_id(query.static_term.schema().field(column), &given) {
        return Ok(Some(cast_udf().call(vec![value, lit(ty.name())])));
    }
    if let Some(ty) = other_text(query, column, &given)? {
        let text = cast_udf().call(vec![value, lit(ty.name())]);
        return Ok(Some(if text.get_type(schema)? == *wanted { text } else { cast(text, wanted.clone()) }));
    }
    let given = given.data_type();
    let number = match with_all_digits(wanted).filter(|ty| ty.arrow() == *wanted) {
        Some(_) if given == wanted => value,
        // Arrow's cast would take its bytes.
        Some(SqlType::NUMERIC) => exact(value)?,
        Some(array) => cast_udf().call(vec![value, lit(array.name())]),
        None if is_marked && with_all_digits(given).is_some() => as_number(value, given, wanted)?,
        None => return Ok(None),
    };
    Ok(Some(if number.get_type(schema)? == *wanted { number } else { cast(number, wanted.clone()) }))
}

/// The first term's type, if the terms' types differ and one is `oid`, a type like `regclass`, or an array of these. Such types differ from
/// `bigint` only in their fields' metadata, which DataFusion does not convert.
fn other_object_id(first: &Field, given: &Field) -> Option<SqlType> {
    let is_object_id = |ty: SqlType| matches!(ty.element().unwrap_or(ty), SqlType::Oid | SqlType::Reg(_));
    let (first, given) = (SqlType::of_field(first)?, SqlType::of_field(given)?);
    (first != given && (is_object_id(first) || is_object_id(given))).then_some(first)
}

/// The first term's type, if the two are different types of texts, or of arrays of them: `name || '/'` is no `varchar`, as `name` is.
fn other_text(query: &RecursiveQuery, column: usize, given: &Field) -> Result<Option<SqlType>> {
    let item = |ty: SqlType| ty.element().unwrap_or(ty);
    let of_texts =
        |field| SqlType::of_field(field).filter(|ty| matches!(item(*ty), SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_)));
    match (of_texts(query.static_term.schema().field(column)), of_texts(given)) {
        (Some(first), Some(given)) if first != given && first.element().is_some() == given.element().is_some() => match item(first) {
            SqlType::Text | SqlType::Varchar(None) => Ok(Some(first)),
            _ => Err(sql_error(too_narrow(query, column, &first.name(), &given.name()))),
        },
        _ => Ok(None),
    }
}

fn too_narrow(query: &RecursiveQuery, column: usize, first: &str, given: &str) -> SqlError {
    let (name, column) = (&query.name, column + 1);
    let message = format!("recursive query \"{name}\" column {column} has type {first} in non-recursive term but type {given} overall");
    SqlError::new("42804", message).with_hint("Cast the output of the non-recursive term to the correct type.")
}

fn check_column(query: &RecursiveQuery, column: usize, given: &Field) -> Result<()> {
    let first = query.static_term.schema().field(column);
    let name = |field: &Field| SqlType::of_field(field).map_or_else(|| field.data_type().to_string(), without_digits);
    let error = match meet(first.data_type(), given.data_type()) {
        Meet::Fits => return Ok(()),
        Meet::Wider => too_narrow(query, column, &name(first), &name(given)),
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
        (DataType::List(first), DataType::List(given)) if with_all_digits(first.data_type()).is_some() => {
            meet(first.data_type(), given.data_type())
        }
        (DataType::Decimal128(_, scale), DataType::Decimal128(_, other)) if other > scale => Meet::Wider,
        (DataType::Decimal128(..), DataType::LargeBinary) => Meet::Wider,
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
            (DataType::LargeBinary, DataType::Decimal128(38, 20), Meet::Fits),
            (DataType::Decimal128(38, 10), DataType::Decimal128(38, 20), Meet::Wider),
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
