//! SET: which columns get which values. `SET (a, b) = (SELECT …)` gives several columns the values of one row.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::{
    Assignment, AssignmentTarget, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident, ObjectName, Query,
    SelectItem, SetExpr, Value,
};
use quire_functions::functions::{PART, ROW, present};
use quire_types::{SqlType, TableDef};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::dml::column_defaults::fill_default;
use crate::dml::generated_columns::check_assignment;
use crate::dml::subscript_assignments::{self, is_changed_in_part};
use crate::syntax::ast::{call, is_default, is_row};
use crate::syntax::identifiers::fold;
use crate::syntax::queries;

/// What the row of a subquery is called within.
const GIVEN: &str = "quire:given";

/// The columns that are set, by position, and their new values in the same order. A value that is a row is one for several columns. `alias` is
/// what the statement calls the table.
pub(crate) fn assigned(table: &TableDef, alias: &Ident, assignments: Vec<Assignment>) -> Result<(Vec<usize>, Vec<Expr>), SqlError> {
    let (columns, values): (Vec<Vec<usize>>, Vec<Expr>) = by_value(table, alias, assignments)?.into_iter().unzip();
    Ok((columns.concat(), values))
}

/// The types that an UPDATE's `SET column = $n` give to parameters.
pub(crate) fn assigned_parameters(table: &TableDef, assignments: &[Assignment]) -> Vec<(String, SqlType)> {
    let placeholder = |(value, ty): (&Expr, SqlType)| match value {
        Expr::Value(value) => match &value.value {
            Value::Placeholder(name) => Some((name.clone(), ty)),
            _ => None,
        },
        _ => None,
    };
    let mut found = vec![];
    for Assignment { target, value } in assignments {
        if let AssignmentTarget::ColumnName(name) = target
            && let Ok(position) = position_of(table, name)
        {
            found.extend(subscript_assignments::parameters(value, table.columns[position].ty).into_iter().filter_map(placeholder));
        }
    }
    let assigned = by_value(table, &Ident::with_quote('"', &table.name), assignments.to_vec()).unwrap_or_default();
    found.extend(assigned.iter().filter_map(|(positions, value)| placeholder((value, table.columns[*positions.first()?].ty))));
    found
}

/// Each value with the columns that it is for.
fn by_value(table: &TableDef, alias: &Ident, assignments: Vec<Assignment>) -> Result<Vec<(Vec<usize>, Expr)>, SqlError> {
    let mut out: Vec<(Vec<usize>, Expr)> = vec![];
    for Assignment { target, value } in assignments {
        match target {
            AssignmentTarget::ColumnName(name) => set_one(table, alias, &name, value, &mut out)?,
            AssignmentTarget::Tuple(names) => match without_parentheses(value) {
                Expr::Subquery(mut query) => {
                    if given_columns(&query.body).is_some_and(|given| given != names.len()) {
                        return Err(wrong_number());
                    }
                    if let Some(values) = bare_values(&mut query) {
                        for (name, value) in names.iter().zip(values) {
                            set_one(table, alias, name, value, &mut out)?;
                        }
                        continue;
                    }
                    let value = match names.len() {
                        1 => Expr::Subquery(query),
                        width => Expr::Subquery(as_rows(query, width)),
                    };
                    let mut positions = vec![];
                    for name in &names {
                        let position = unset_position(table, name, &out)?;
                        if positions.contains(&position) {
                            return Err(twice(&table.columns[position].name));
                        }
                        check_assignment(&table.columns[position], &value)?;
                        positions.push(position);
                    }
                    out.push((positions, value));
                }
                value => {
                    let values = row_values(value)?;
                    if values.len() != names.len() {
                        return Err(wrong_number());
                    }
                    for (name, value) in names.iter().zip(values) {
                        set_one(table, alias, name, value, &mut out)?;
                    }
                }
            },
        }
    }
    Ok(out)
}

/// The column of `SET c.street = …`, and the names on the way to the part.
fn attribute_path(table: &TableDef, name: &ObjectName) -> Option<(usize, Vec<String>)> {
    let mut names = name.0.iter().filter_map(|part| part.as_ident()).map(fold);
    let column = table.column_index(&names.next()?)?;
    let path: Vec<String> = names.collect();
    (!path.is_empty()).then_some((column, path))
}

fn set_one(table: &TableDef, alias: &Ident, name: &ObjectName, mut value: Expr, out: &mut Vec<(Vec<usize>, Expr)>) -> Result<(), SqlError> {
    // What another assignment to a part of the column has made of it.
    let changed = |position: usize, out: &mut Vec<(Vec<usize>, Expr)>| {
        let before = out.iter().position(|(positions, before)| *positions == [position] && is_changed_in_part(before));
        before.map(|at| out.remove(at).1)
    };
    if let Some((position, path)) = attribute_path(table, name) {
        let (column, before) = (&table.columns[position], changed(position, out));
        if out.iter().any(|(positions, _)| positions.contains(&position)) {
            return Err(twice(&column.name));
        }
        check_assignment(column, &value)?;
        out.push((vec![position], subscript_assignments::with_attribute(value, column, path, alias, before)?));
        return Ok(());
    }
    if subscript_assignments::is_part(&value) {
        let position = position_of(table, name)?;
        let before = changed(position, out);
        unset_position(table, name, out)?;
        check_assignment(&table.columns[position], &value)?;
        subscript_assignments::set_within(&mut value, &table.columns[position], alias, before)?;
        out.push((vec![position], value));
        return Ok(());
    }
    let position = unset_position(table, name, out)?;
    check_assignment(&table.columns[position], &value)?;
    fill_default(&mut value, &table.columns[position])?;
    out.push((vec![position], value));
    Ok(())
}

fn position_of(table: &TableDef, name: &ObjectName) -> Result<usize, SqlError> {
    let name = name.0.first().and_then(|p| p.as_ident()).map(fold).unwrap_or_default();
    let missing = || SqlError::new("42703", format!("column \"{name}\" of relation \"{}\" does not exist", table.name));
    table.column_index(&name).ok_or_else(missing)
}

/// The column's position, if none of the assignments so far is to it.
fn unset_position(table: &TableDef, name: &ObjectName, set: &[(Vec<usize>, Expr)]) -> Result<usize, SqlError> {
    let position = position_of(table, name)?;
    if set.iter().any(|(positions, _)| positions.contains(&position)) {
        return Err(twice(&table.columns[position].name));
    }
    Ok(position)
}

fn twice(column: &str) -> SqlError {
    SqlError::new("42601", format!("multiple assignments to same column \"{column}\""))
}

fn wrong_number() -> SqlError {
    SqlError::syntax("number of columns does not match number of values")
}

/// `((SELECT 1, 2))` is a subquery as `(SELECT 1, 2)` is.
fn without_parentheses(value: Expr) -> Expr {
    match value {
        Expr::Nested(inner) if matches!(inner.as_ref(), Expr::Nested(_) | Expr::Subquery(_)) => without_parentheses(*inner),
        value => value,
    }
}

/// The values of `(1, 2)` or `ROW (1, 2)`. One value in parentheses is no row, as in Postgres.
fn row_values(value: Expr) -> Result<Vec<Expr>, SqlError> {
    match value {
        Expr::Tuple(values) => Ok(values),
        Expr::Nested(inner) => row_values(*inner),
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) if is_row(&name) => {
            let argument = |argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Ok(value),
                _ => Err(SqlError::unsupported("this form of ROW")),
            };
            list.args.into_iter().map(argument).collect()
        }
        _ => Err(SqlError::new("0A000", "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression")),
    }
}

/// How many columns a query gives, where its text tells.
fn given_columns(body: &SetExpr) -> Option<usize> {
    match body {
        SetExpr::Select(select) if !select.projection.iter().any(is_wildcard) => Some(select.projection.len()),
        SetExpr::Query(query) => given_columns(&query.body),
        SetExpr::SetOperation { left, .. } => given_columns(left),
        SetExpr::Values(values) => values.rows.first().map(|row| row.len()),
        _ => None,
    }
}

fn is_wildcard(item: &SelectItem) -> bool {
    !matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })
}

/// The values of `SELECT a + 1, b`: of nothing but expressions over the row around it. The planner makes no join of such a query.
fn bare_values(query: &mut Query) -> Option<Vec<Expr>> {
    let nothing_else = match query.body.as_ref() {
        SetExpr::Select(select) => select.from.is_empty() && select.selection.is_none() && select.having.is_none(),
        _ => false,
    };
    if !nothing_else || query.with.is_some() {
        return None;
    }
    let items = plain_items(query)?;
    let expr = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr.clone()),
        _ => None,
    };
    // A call may be of an aggregate.
    let has_call = |expr: &Expr| {
        let found = visit_expressions(expr, |e| match e {
            Expr::Function(_) | Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        found.is_break()
    };
    let values: Vec<Expr> = items.iter().map(expr).collect::<Option<_>>()?;
    // The word DEFAULT is none here.
    (!values.iter().any(|value| has_call(value) || is_default(value))).then_some(values)
}

/// The query with one column, whose values are its rows.
fn as_rows(mut query: Box<Query>, width: usize) -> Box<Query> {
    if let Some(items) = plain_items(&mut query) {
        let values = std::mem::take(items).into_iter().filter_map(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        *items = vec![SelectItem::UnnamedExpr(call(ROW, values.collect()))];
        return query;
    }
    // ORDER BY and the like mean the columns as they are.
    let names: Vec<Ident> = (0..width).map(|i| Ident::with_quote('"', format!("{PART}{i}"))).collect();
    let column = |name: &Ident| Expr::CompoundIdentifier(vec![Ident::with_quote('"', GIVEN), name.clone()]);
    let row = SelectItem::UnnamedExpr(call(ROW, names.iter().map(column).collect()));
    queries::select(vec![row], vec![queries::derived(query, Ident::with_quote('"', GIVEN), names)], None)
}

/// The select list of a query in which nothing else depends on it.
fn plain_items(query: &mut Query) -> Option<&mut Vec<SelectItem>> {
    let ordered = query.order_by.is_some() || query.limit_clause.is_some() || query.fetch.is_some();
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    let grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let plain = !ordered && !grouped && select.distinct.is_none() && !select.projection.iter().any(is_wildcard);
    plain.then_some(&mut select.projection)
}

/// Columns of rows are columns again; NULL stands for a row of NULLs.
pub(crate) fn apart(batch: &RecordBatch) -> Result<RecordBatch, SqlError> {
    let schema = batch.schema();
    if !schema.fields().iter().any(|field| holds_rows(field)) {
        return Ok(batch.clone());
    }
    let internal = |e: arrow::error::ArrowError| SqlError::internal(e.to_string());
    let (mut fields, mut columns): (Vec<FieldRef>, Vec<ArrayRef>) = (vec![], vec![]);
    for (field, column) in schema.fields().iter().zip(batch.columns()) {
        match column.as_struct_opt() {
            Some(rows) if holds_rows(field) => {
                let present = present(rows);
                for (part, values) in rows.fields().iter().zip(rows.columns()) {
                    fields.push(part.clone());
                    columns.push(take(values, &present, None).map_err(internal)?);
                }
            }
            _ => {
                fields.push(field.clone());
                columns.push(column.clone());
            }
        }
    }
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(internal)
}

fn holds_rows(field: &Field) -> bool {
    match field.data_type() {
        DataType::Struct(parts) => parts.first().is_some_and(|part| part.name().starts_with(PART)),
        _ => false,
    }
}
