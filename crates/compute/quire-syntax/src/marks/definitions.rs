//! Reads the marks in definitions of tables, indexes and functions, and in transaction modes.

use quire_error::SqlError;
use sqlparser::ast::{
    CheckConstraint, ColumnDef, ColumnOption, CreateIndex, DataType, Expr, ForeignKeyConstraint, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, IndexColumn, ObjectName, Query, SetExpr, TableFactor, TransactionIsolationLevel, TransactionMode, Value,
};

use super::{
    COLLATED, COLLATED_IN, EXECUTED, INCLUDED, INDEX_ON_ONLY, LIKE, NO_DATA, NOT_NULL, OWN_CHECK, OWN_NOT_NULL, RETURNED, RETYPED,
    SEQUENCE_NAME, SET_COLUMNS, UNTYPED,
};
use crate::identifiers::{fold, split};

/// Splits the parsed USING clause of ALTER COLUMN … TYPE into the COLLATE name and the USING expression that the user wrote.
pub fn collation_and_using(using: Option<Expr>) -> (Option<ObjectName>, Option<Expr>) {
    let (first, written) = match &using {
        Some(Expr::Nested(only)) => (Some(only.as_ref()), None),
        Some(Expr::Tuple(items)) => (items.first(), items.get(1)),
        _ => (None, None),
    };
    match first {
        Some(Expr::Collate { expr, collation }) if matches!(expr.as_ref(), Expr::Identifier(mark) if mark.value == RETYPED) => {
            (Some(collation.clone()), written.cloned())
        }
        _ => (None, using),
    }
}

/// Returns the defining query of CREATE … AS, without the `LIMIT 0` wrapper that stands for WITH NO DATA.
pub fn whole_query(query: Query) -> Box<Query> {
    let wrapped = without_data(&query).cloned();
    Box::new(wrapped.unwrap_or(query))
}

/// Whether a query is the wrapper that stands for WITH NO DATA.
pub fn is_without_data(query: &Query) -> bool {
    without_data(query).is_some()
}

/// Returns the query inside the wrapper that stands for WITH NO DATA, if `query` is that wrapper.
fn without_data(query: &Query) -> Option<&Query> {
    if let SetExpr::Select(select) = query.body.as_ref()
        && let [from] = select.from.as_slice()
        && let TableFactor::Derived { subquery, alias: Some(alias), .. } = &from.relation
        && alias.name.value == NO_DATA
    {
        return Some(subquery.as_ref());
    }
    None
}

/// Returns the name of the prepared statement and its arguments, if this is the query of a CREATE TABLE AS EXECUTE.
pub fn executed_in(query: &Query) -> Option<(ObjectName, &[Expr])> {
    let SetExpr::Values(values) = without_data(query).unwrap_or(query).body.as_ref() else { return None };
    let [Expr::Identifier(mark), Expr::Identifier(name), arguments @ ..] = values.rows.first()?.content.as_slice() else { return None };
    (mark.value == EXECUTED).then(|| (ObjectName::from(vec![name.clone()]), arguments))
}

/// Returns the query of a CREATE TABLE AS EXECUTE with the prepared query in the place of the EXECUTE.
pub fn with_executed(query: &Query, prepared: Box<Query>) -> Box<Query> {
    let mut wrapper = query.clone();
    if let SetExpr::Select(select) = wrapper.body.as_mut()
        && let [from] = select.from.as_mut_slice()
        && let TableFactor::Derived { subquery, .. } = &mut from.relation
    {
        *subquery = prepared;
        return Box::new(wrapper);
    }
    prepared
}

/// Returns the referenced columns of a foreign key, and the columns that its ON DELETE SET NULL or SET DEFAULT lists.
pub fn referenced_and_set(key: &ForeignKeyConstraint) -> (&[Ident], &[Ident]) {
    let mut lists = key.referred_columns.splitn(2, |name| name.value == SET_COLUMNS);
    (lists.next().unwrap_or_default(), lists.next().unwrap_or_default())
}

/// A NOT NULL constraint in a form that sqlparser lacks.
#[derive(Clone, Copy, Debug)]
pub struct NotNullClause<'a> {
    /// The folded name of the column; empty if the constraint stands among the column's options.
    pub column: &'a str,
    pub no_inherit: bool,
}

/// Returns the NOT NULL constraint that a parsed CHECK stands for, if it stands for one.
pub fn not_null(check: &CheckConstraint) -> Option<NotNullClause<'_>> {
    let Expr::Identifier(mark) = check.expr.as_ref() else { return None };
    let own = mark.value.strip_prefix(OWN_NOT_NULL);
    Some(NotNullClause { column: own.or_else(|| mark.value.strip_prefix(NOT_NULL))?, no_inherit: own.is_some() })
}

/// Returns the condition of a parsed CHECK, and whether the constraint is NO INHERIT.
pub fn condition_and_no_inherit(check: &CheckConstraint) -> (&Expr, bool) {
    if let Expr::Tuple(items) = check.expr.as_ref()
        && let [Expr::Identifier(mark), condition] = items.as_slice()
        && mark.value == OWN_CHECK
    {
        return (condition, true);
    }
    (check.expr.as_ref(), false)
}

/// Returns the SEQUENCE NAME option of an identity column, given the parsed name of the column's constraint.
pub fn sequence_name(constraint: &Ident) -> Option<&str> {
    constraint.value.strip_prefix(SEQUENCE_NAME)
}

/// Splits the parsed operator class of an index key into the COLLATE name and the operator class that the user wrote.
pub fn collation_and_class(written: Option<&ObjectName>) -> Result<(Option<ObjectName>, Option<String>), SqlError> {
    let Some(written) = written else { return Ok((None, None)) };
    let names: Vec<String> = written.0.iter().filter_map(|part| part.as_ident()).map(fold).collect();
    match names.as_slice() {
        [marker, _, class @ ..] if marker == COLLATED => Ok((Some(ObjectName(written.0[1..2].to_vec())), class.last().cloned())),
        [marker, _, _, class @ ..] if marker == COLLATED_IN => Ok((Some(ObjectName(written.0[1..3].to_vec())), class.last().cloned())),
        _ => Ok((None, Some(split(written)?.1))),
    }
}

/// Returns the source table and the INCLUDING keywords if a parsed column stands for a LIKE clause.
pub fn like_source(column: &ColumnDef) -> Option<(&ObjectName, Vec<&str>)> {
    if column.name.value != LIKE {
        return None;
    }
    let mut source = None;
    let mut included = vec![];
    for option in &column.options {
        match &option.option {
            ColumnOption::ForeignKey(key) => source = Some(&key.foreign_table),
            ColumnOption::Default(Expr::Value(value)) => {
                if let Value::SingleQuotedString(list) = &value.value {
                    included = list.split_whitespace().collect();
                }
            }
            _ => {}
        }
    }
    Some((source?, included))
}

/// Splits the parsed columns of a primary or unique key into the key columns and the INCLUDE columns.
pub fn key_and_included(columns: &[IndexColumn]) -> (Vec<&Expr>, Vec<&Expr>) {
    let mut key: Vec<&Expr> = columns.iter().map(|column| &column.column.expr).collect();
    let Some(Expr::Function(call)) = key.last().copied() else { return (key, vec![]) };
    let is_mark = call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| name.value == INCLUDED);
    let (true, FunctionArguments::List(list)) = (is_mark, &call.args) else { return (key, vec![]) };
    key.pop();
    let included = list.args.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(column)) => Some(column),
        _ => None,
    });
    (key, included.collect())
}

/// Returns the folded name of the index if CREATE INDEX was written with ON ONLY.
pub fn only_index_name(create: &CreateIndex) -> Option<String> {
    let (schema, name) = split(create.name.as_ref()?).ok()?;
    (schema? == INDEX_ON_ONLY).then_some(name)
}

/// Whether a column of PARTITION OF or CREATE TABLE AS was listed without a type.
pub fn is_untyped(column: &ColumnDef) -> bool {
    column.data_type == UNTYPED || column.data_type == DataType::Unspecified
}

/// Whether the only output column of a stored function body has the name that stands for `RETURN value`.
pub fn is_return_value(column: &str) -> bool {
    column == RETURNED
}

/// Returns whether a transaction is to be deferrable, if `mode` was written as DEFERRABLE or NOT DEFERRABLE. `modes` is the whole list
/// that contains `mode`.
pub fn deferrable(mode: &TransactionMode, modes: &[TransactionMode]) -> Option<bool> {
    let mark = TransactionMode::IsolationLevel(TransactionIsolationLevel::Snapshot);
    (*mode == mark).then(|| modes.iter().filter(|other| **other == mark).count() == 1)
}
