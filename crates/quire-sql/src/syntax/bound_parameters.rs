//! Literals in the places of `$1`, `$2`, ….
//!
//! A bound statement is a statement like any other: values take the places of parameters in the syntax tree, as typed literals, so that there
//! is one path through planning whatever protocol a statement came by.

use std::ops::ControlFlow;

use arrow::array::{Array, AsArray};
use datafusion::sql::sqlparser::ast::{
    self, Delete, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Insert, SelectItem, Statement, Update, Value,
};
use quire_types::SqlType;
use quire_walk::{VisitMut, visit_expressions_mut};

use crate::SqlError;
use crate::base::result::{ParamValue, WireType};
use crate::syntax::casts::{cast_to, integer_literal, null_array, scalar_literal};
use crate::syntax::column_names::{column_name, is_column, name_columns};
use crate::syntax::identifiers::fold;
use crate::syntax::{bound_keys, window_frames};
use crate::values::{Shape, Style, write_array};

/// A longer array is one constant: to plan each of its items would take longer than most statements run.
const LISTED_ITEMS_MAX: usize = 128;

pub(crate) fn parameter_number(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::Placeholder(name) => name.strip_prefix('$')?.parse().ok(),
            _ => None,
        },
        Expr::Nested(inner) => parameter_number(inner),
        _ => None,
    }
}

/// The statement with typed NULLs for parameters: to learn the shape of its result.
pub(crate) fn with_nulls(mut statement: Statement, types: &[WireType]) -> Statement {
    if !types.is_empty() {
        name_columns(&mut statement);
        window_frames::without_parameters(&mut statement);
    }
    as_nulls(&mut statement, types);
    statement
}

/// Likewise a part of one.
pub(crate) fn as_nulls(part: &mut impl VisitMut, types: &[WireType]) {
    replace(part, |n| {
        let null = Expr::Value(Value::Null.into());
        match types.get(n - 1) {
            Some(WireType::Scalar(ty)) => cast_to(null, *ty),
            Some(WireType::Array(item)) => null_array(*item),
            Some(WireType::Oid) => cast_to(null, SqlType::Int8),
            Some(WireType::Oids) => null_array(SqlType::Int8),
            Some(WireType::Names) => null_array(SqlType::Text),
            _ => null,
        }
    });
}

/// Gives the items of a RETURNING the names that they have with their parameters: a cast in the place of one would have another.
pub(crate) fn name_returned(items: &mut [SelectItem]) {
    for item in items {
        if let SelectItem::UnnamedExpr(expr) = item
            && !is_column(expr)
        {
            *item = SelectItem::ExprWithAlias { alias: Ident::with_quote('"', column_name(expr)), expr: expr.clone() };
        }
    }
}

/// The statement with literals for parameters.
pub(crate) fn with_values(mut statement: Statement, types: &[WireType], given: &[ParamValue]) -> Result<Statement, SqlError> {
    if given.len() != types.len() {
        let message = format!("bind message supplies {} parameters, but prepared statement requires {}", given.len(), types.len());
        return Err(SqlError::new("08P01", message));
    }
    if !given.is_empty() {
        // A parameter has no name; the cast that takes its place would have one.
        name_columns(&mut statement);
        if let Statement::Insert(Insert { returning: Some(items), .. })
        | Statement::Update(Update { returning: Some(items), .. })
        | Statement::Delete(Delete { returning: Some(items), .. }) = &mut statement
        {
            name_returned(items);
        }
        keep_types(&mut statement);
        bound_keys::keep_values(&mut statement, types);
        let literals = given.iter().zip(types).map(|(v, t)| literal(v, *t)).collect::<Result<Vec<_>, _>>()?;
        replace(&mut statement, |n| literals[n - 1].clone());
    }
    Ok(statement)
}

/// `pg_typeof($1)`: a text in a parameter's place is one, where a literal has no type yet. In parentheses it is no literal.
pub(crate) fn keep_types(statement: &mut Statement) {
    let _: ControlFlow<()> = visit_expressions_mut(statement, |expr| {
        if let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr
            && name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| fold(name) == "pg_typeof")
        {
            for argument in &mut list.args {
                if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument
                    && parameter_number(value).is_some()
                {
                    *value = Expr::Nested(Box::new(value.clone()));
                }
            }
        }
        ControlFlow::Continue(())
    });
}

pub(crate) fn replace(statement: &mut impl VisitMut, with: impl Fn(usize) -> Expr) {
    let _: ControlFlow<()> = visit_expressions_mut(statement, |expr| {
        if let Expr::Value(_) = expr
            && let Some(n) = parameter_number(expr)
        {
            *expr = with(n);
        }
        ControlFlow::Continue(())
    });
}

/// The statement with casts around the parameters that are arrays of rows: what columns `unnest($1)` has is found before they are bound.
pub(crate) fn with_row_types(mut statement: Statement, types: &[Option<WireType>]) -> Statement {
    let row = |ty: &Option<WireType>| if let Some(WireType::Array(row @ SqlType::Composite(_))) = ty { Some(*row) } else { None };
    if types.iter().any(|ty| row(ty).is_some()) {
        let _: ControlFlow<()> = visit_expressions_mut(&mut statement, |expr| {
            if let (Expr::Value(_), Some(row)) = (&*expr, parameter_number(expr).and_then(|n| row(types.get(n.checked_sub(1)?)?))) {
                *expr = cast_to(expr.clone(), row.array());
            }
            ControlFlow::Continue(())
        });
    }
    statement
}

pub(crate) fn literal(value: &ParamValue, ty: WireType) -> Result<Expr, SqlError> {
    let scalar = match ty {
        WireType::Scalar(ty) => ty,
        WireType::Oid => SqlType::Int8,
        WireType::Name | WireType::QuotedChar | WireType::Unknown => SqlType::Text,
        WireType::Oids => return literal(value, WireType::Array(SqlType::Int8)),
        WireType::Names => return literal(value, WireType::Array(SqlType::Text)),
        WireType::Array(item) | WireType::Vector(item) => {
            if value.is_null(0) {
                return Ok(null_array(item));
            }
            let items = value.as_list_opt::<i32>().map(|l| l.value(0));
            let items = items.ok_or_else(|| SqlError::internal("an array parameter is no array"))?;
            let is_listed = !items.is_empty() && (items.len() <= LISTED_ITEMS_MAX || matches!(item, SqlType::Composite(_)));
            if !is_listed || matches!(item, SqlType::QuotedChar | SqlType::NUMERIC) || !Shape::split(&items).0.is_plain() {
                // Nothing else would say of what it is, or with what its dimensions begin; and numerics would be of a kind that depends on their digits.
                let mut text = vec![];
                write_array(&items, item, Style::default(), &mut text);
                let text = String::from_utf8_lossy(&text).into_owned();
                return Ok(cast_to(Expr::Value(Value::SingleQuotedString(text).into()), item.array()));
            }
            let elements = (0..items.len()).map(|i| parameter_literal(&items, i, item)).collect();
            return Ok(Expr::Array(ast::Array { elem: elements, named: true }));
        }
    };
    Ok(parameter_literal(value, 0, scalar))
}

/// A parameter's value. Digits by themselves would be an int4, whatever the parameter is, unless they are more than that can have:
/// as those of the least int4 are behind a minus.
pub(crate) fn parameter_literal(array: &arrow::array::ArrayRef, row: usize, ty: SqlType) -> Expr {
    let literal = scalar_literal(array, row, ty);
    let needs_type = matches!(ty, SqlType::Int2 | SqlType::Int8) || ty == SqlType::Int4 && integer_literal(&literal) == Some(i32::MIN);
    if array.is_valid(row) && needs_type { cast_to(literal, ty) } else { literal }
}
