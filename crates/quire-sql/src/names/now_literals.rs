//! `now` and `today` in quotes: what they are is settled when a statement is analysed, as Postgres' input functions do it.
//!
//! A prepared statement, a view, a CHECK and a DEFAULT keep the moment of their analysis for ever there, and so they do here wherever the
//! text says of what type the literal is: beside a cast or a type's name, in a column's place in VALUES and SET, and as a DEFAULT. A
//! literal that takes its type from what it is compared with, or from a query's place in an INSERT, is read when the statement runs.
//!
//! A `timestamptz` literal in a definition gets its offset here too: it means one moment, whatever the time zone of the session that uses it.

mod zoned_columns;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, AssignmentTarget, BinaryOperator, CastKind, ColumnDef, ColumnOption, DataType, Expr,
    ObjectName, ObjectNamePart, SetExpr, Statement, TableFactor, TimezoneInfo, Value,
};
use quire_types::SqlType;
use quire_walk::{VisitMut, visit_expressions_mut};

use crate::SqlError;
use crate::names::columns::{inserted_relation, named_columns};
use crate::names::now_literals::zoned_columns::ZonedColumns;
use crate::names::resolver::Resolver;
use crate::syntax::expressions::taken;
use crate::syntax::identifiers::fold;
use crate::syntax::type_names::sql_type;
use crate::values::{self, Home, is_relative};

/// Replaces what says `now` or the like by what it is at `home`, as the resolver knows tables.
pub(crate) fn settle(statement: &mut Statement, home: &Home<'_>, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    settle_casts(statement, home)?;
    if is_kept(statement) {
        let columns = ZonedColumns::of(statement, resolver);
        settle_zones(statement, &|name| columns.has(name), home)?;
    }
    match statement {
        Statement::CreateTable(create) => create.columns.iter_mut().try_for_each(|column| settle_default(column, home)),
        Statement::AlterTable(alter) => {
            let name = alter.name.clone();
            for operation in &mut alter.operations {
                match operation {
                    AlterTableOperation::AddColumn { column_def, .. } => settle_default(column_def, home)?,
                    AlterTableOperation::AlterColumn { column_name, op: AlterColumnOperation::SetDefault { value } } => {
                        if let Some(ty) = column_type(resolver, &name, &fold(column_name)) {
                            settle_kept(value, ty, home)?;
                        }
                    }
                    _ => {}
                }
            }
            Ok(())
        }
        Statement::Insert(insert) => {
            let Ok(relation) = inserted_relation(insert, resolver) else { return Ok(()) };
            let table = relation.shown();
            let Ok(targets) = named_columns(table, &insert.columns) else { return Ok(()) };
            let Some(SetExpr::Values(rows)) = insert.source.as_mut().map(|source| source.body.as_mut()) else { return Ok(()) };
            for row in &mut rows.rows {
                for (expr, &target) in row.iter_mut().zip(&targets) {
                    settle_literal(expr, table.columns[target].ty, home)?;
                }
            }
            Ok(())
        }
        Statement::Update(update) => {
            let TableFactor::Table { name, .. } = &update.table.relation else { return Ok(()) };
            for assignment in &mut update.assignments {
                let AssignmentTarget::ColumnName(column) = &assignment.target else { continue };
                // What is assigned to a part of the column is read by that.
                let [ObjectNamePart::Identifier(column)] = column.0.as_slice() else { continue };
                let column = fold(column);
                if let Some(ty) = column_type(resolver, name, &column) {
                    settle_literal(&mut assignment.value, ty, home)?;
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Likewise for the value of a DEFAULT of that type.
pub(crate) fn settle_value(value: &mut Expr, ty: SqlType, home: &Home<'_>) -> Result<(), SqlError> {
    settle_casts(value, home)?;
    settle_zones(value, &|_| false, home)?;
    settle_kept(value, ty, home)
}

/// What says so in a cast, or behind a type's name.
pub(crate) fn settle_casts(tree: &mut impl VisitMut, home: &Home<'_>) -> Result<(), SqlError> {
    let casts = visit_expressions_mut(tree, |expr| match settle_cast(expr, home) {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => ControlFlow::Break(error),
    });
    match casts {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Gives an offset to the literals of a definition that are cast to a type with a time zone, or compared with a `timestamptz` column.
pub(crate) fn settle_zones(tree: &mut impl VisitMut, is_zoned: &dyn Fn(&str) -> bool, home: &Home<'_>) -> Result<(), SqlError> {
    let settle = |expr: &mut Expr| {
        // With its type written out, the catalogs can show the literal in the reader's zone.
        for operand in compared_with_zoned(expr, is_zoned) {
            if literal(operand).is_some() {
                let data_type = DataType::Timestamp(None, TimezoneInfo::WithTimeZone);
                *operand =
                    Expr::Cast { kind: CastKind::DoubleColon, expr: Box::new(taken(operand)), data_type, array: false, format: None };
                settle_zone(operand, home)?;
            }
        }
        settle_zone(expr, home)
    };
    let walked = visit_expressions_mut(tree, |expr| settle(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue));
    walked.break_value().map_or(Ok(()), Err)
}

/// Gives an offset to a literal that is cast to a type with a time zone.
fn settle_zone(expr: &mut Expr, home: &Home<'_>) -> Result<(), SqlError> {
    let (data_type, text) = match expr {
        Expr::Cast { expr, data_type, .. } => (&*data_type, literal(expr)),
        Expr::TypedString(typed) => {
            (&typed.data_type, if let Value::SingleQuotedString(text) = &mut typed.value.value { Some(text) } else { None })
        }
        _ => return Ok(()),
    };
    if let Some((text, ty)) = text.zip(sql_type(data_type).ok().filter(|ty| has_zone(*ty))) {
        *text = settled(text, ty, home)?;
    }
    Ok(())
}

/// The operands of a comparison in which a `timestamptz` column takes part.
fn compared_with_zoned<'e>(expr: &'e mut Expr, is_zoned: &dyn Fn(&str) -> bool) -> Vec<&'e mut Expr> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let operands: Vec<&mut Expr> = match expr {
        Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => vec![left, right],
        Expr::Between { expr, low, high, .. } => vec![expr, low, high],
        Expr::InList { expr, list, .. } => std::iter::once(expr.as_mut()).chain(list).collect(),
        _ => vec![],
    };
    let is_column = |operand: &&mut Expr| match &**operand {
        Expr::Identifier(name) => is_zoned(&fold(name)),
        Expr::CompoundIdentifier(parts) => parts.last().is_some_and(|name| is_zoned(&fold(name))),
        _ => false,
    };
    if operands.iter().any(is_column) { operands } else { vec![] }
}

fn has_zone(ty: SqlType) -> bool {
    let element = ty.element().unwrap_or(ty);
    matches!(element.range_over().map_or(element, |over| over.element()), SqlType::Timestamptz | SqlType::Timetz)
}

fn column_type(resolver: &Resolver<'_>, table: &ObjectName, column: &str) -> Option<SqlType> {
    let table = resolver.find_table(table).ok().flatten()?;
    table.column_index(column).map(|position| table.columns[position].ty)
}

/// Whether a statement is kept to be run later, by whatever name.
pub(crate) fn is_kept(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::CreateTable(_)
            | Statement::CreateView(_)
            | Statement::AlterTable(_)
            | Statement::CreatePolicy(_)
            | Statement::AlterPolicy(_)
    )
}

fn settle_cast(expr: &mut Expr, home: &Home<'_>) -> Result<(), SqlError> {
    match expr {
        Expr::Cast { expr, data_type, .. } => match sql_type(data_type) {
            Ok(ty) => settle_literal(expr, ty, home),
            Err(_) => Ok(()),
        },
        Expr::TypedString(typed) => {
            if let (Ok(ty), Value::SingleQuotedString(text)) = (sql_type(&typed.data_type), &mut typed.value.value)
                && is_temporal(ty)
                && is_relative(text)
            {
                *text = settled(text, ty, home)?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn settle_literal(expr: &mut Expr, ty: SqlType, home: &Home<'_>) -> Result<(), SqlError> {
    match literal(expr) {
        Some(text) if is_temporal(ty) && is_relative(text) => {
            *text = settled(text, ty, home)?;
            Ok(())
        }
        _ => Ok(()),
    }
}

fn settle_default(column: &mut ColumnDef, home: &Home<'_>) -> Result<(), SqlError> {
    let Ok(ty) = sql_type(&column.data_type) else { return Ok(()) };
    for option in &mut column.options {
        if let ColumnOption::Default(expr) = &mut option.option {
            settle_kept(expr, ty, home)?;
        }
    }
    Ok(())
}

/// A literal that stays: its moment is not to depend on the time zone of who uses it.
fn settle_kept(expr: &mut Expr, ty: SqlType, home: &Home<'_>) -> Result<(), SqlError> {
    match literal(expr) {
        Some(text) if has_zone(ty) => {
            *text = settled(text, ty, home)?;
            Ok(())
        }
        _ => settle_literal(expr, ty, home),
    }
}

fn literal(expr: &mut Expr) -> Option<&mut String> {
    match expr {
        Expr::Nested(inner) => literal(inner),
        Expr::Value(value) => match &mut value.value {
            Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

fn is_temporal(ty: SqlType) -> bool {
    matches!(ty, SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz)
}

/// A literal's value, as text that says all by itself.
fn settled(text: &str, ty: SqlType, home: &Home<'_>) -> Result<String, SqlError> {
    let value = values::parse_text(ty, text, home)?;
    let mut out = vec![];
    values::write_text(&value, 0, ty, &mut out);
    Ok(String::from_utf8_lossy(&out).into_owned())
}
