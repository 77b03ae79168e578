//! Reads the marks in queries and expressions, and prints the marks that stored queries contain.

use quire_error::SqlError;
use quire_types::LockMode;
use sqlparser::ast::{Cte, DataType, Expr, FunctionArg, FunctionArgExpr, Ident, LockClause, LockType, ObjectName, SetExpr, TableFactor};

use super::{
    ALL_FIELDS, BREADTH_FIRST, CYCLE, DEFINITION_LIST, DEPTH_FIRST, DISTINCT_SETS, ESCAPED, KEY_LOCK, ROWS_FROM, SEEDED, USING_ALIAS,
    VARIADIC, WITH_TIES,
};
use crate::calls::{arguments_of, plain_argument};
use crate::identifiers::{fold, idents, is_named, syntax_error};

/// Whether a table in FROM, or the target of a data-modifying statement, was written with ONLY.
pub fn is_only(table: &TableFactor) -> bool {
    matches!(table, TableFactor::Table { args: None, with_ordinality: true, .. })
}

/// Prints `ONLY table` in the form that sqlparser reads without a rewrite.
pub fn print_only(table: &str) -> String {
    format!("{table} WITH ORDINALITY")
}

/// Whether a function argument was written with VARIADIC.
pub fn is_variadic(argument: &FunctionArg) -> bool {
    matches!(argument, FunctionArg::Named { name, .. } if name.value == VARIADIC)
}

/// Prints `VARIADIC value` in the form that sqlparser reads without a rewrite.
pub fn print_variadic(value: &str) -> String {
    format!("\"{VARIADIC}\" => {value}")
}

/// Whether a field name is the star of `(row).*`.
pub fn is_all_fields(field: &Ident) -> bool {
    field.value == ALL_FIELDS
}

/// Splits the right operand of LIKE, ILIKE or SIMILAR TO into the pattern and the expression after ESCAPE.
pub fn pattern_and_escape(operand: &Expr) -> (&Expr, Option<&Expr>) {
    value_and_option(operand, ESCAPED)
}

/// Whether a call stands for an ESCAPE. It is a syntax error anywhere but in the right operand of a pattern match.
pub fn is_escape(function: &ObjectName) -> bool {
    is_named(function, ESCAPED)
}

/// Splits the argument of TABLESAMPLE into the percentage and the expression of REPEATABLE. sqlparser's tree has a seed that is a number.
pub fn percentage_and_seed(argument: &Expr) -> (&Expr, Option<&Expr>) {
    value_and_option(argument, SEEDED)
}

fn value_and_option<'e>(expr: &'e Expr, mark: &str) -> (&'e Expr, Option<&'e Expr>) {
    match arguments_of(expr, mark) {
        Some([value, option]) => (plain_argument(value).unwrap_or(expr), plain_argument(option)),
        _ => (expr, None),
    }
}

/// Returns the row count of a LIMIT, and whether the clause was written as FETCH FIRST … WITH TIES.
pub fn limit_count(limit: &Expr) -> (Option<&Expr>, bool) {
    match arguments_of(limit, WITH_TIES) {
        Some([count]) => (plain_argument(count), true),
        _ => (Some(limit), false),
    }
}

/// Prints `FETCH FIRST (count) ROWS WITH TIES` in the form that sqlparser reads without a rewrite.
pub fn print_limit_with_ties(count: &str) -> String {
    format!("LIMIT {WITH_TIES}({count})")
}

/// Returns the lock mode of a locking clause, and the parts of the name after its OF.
pub fn row_lock(clause: &LockClause) -> (LockMode, Vec<&Ident>) {
    let (mark, name): (Vec<_>, Vec<_>) = clause.of.iter().flat_map(idents).partition(|ident| ident.value == KEY_LOCK);
    let mode = match (&clause.lock_type, mark.is_empty()) {
        (LockType::Update, true) => LockMode::ForUpdate,
        (LockType::Update, false) => LockMode::ForNoKeyUpdate,
        (LockType::Share, true) => LockMode::ForShare,
        (LockType::Share, false) => LockMode::ForKeyShare,
    };
    (mode, name)
}

/// Prints the text between FOR and the table's name of a locking clause, in the encoding that sqlparser can parse. Returns `None` for a
/// lock mode that sqlparser supports directly.
pub fn print_key_lock(mode: LockMode) -> Option<String> {
    match mode {
        LockMode::ForKeyShare => Some(format!("SHARE OF \"{KEY_LOCK}\".")),
        LockMode::ForNoKeyUpdate => Some(format!("UPDATE OF \"{KEY_LOCK}\".")),
        _ => None,
    }
}

/// Returns whether a GROUP BY was written with DISTINCT, and its keys.
pub fn grouping_keys(items: &[Expr]) -> (bool, &[Expr]) {
    match items {
        [Expr::Identifier(mark), keys @ ..] if mark.value == DISTINCT_SETS => (true, keys),
        keys => (false, keys),
    }
}

/// Returns the folded column names of a join's USING list, and the alias after its AS.
pub fn using_columns(list: &[ObjectName]) -> (Vec<String>, Option<String>) {
    match list.iter().flat_map(idents).map(fold).collect::<Vec<_>>().as_slice() {
        [columns @ .., mark, alias] if mark == USING_ALIAS => (columns.to_vec(), Some(alias.clone())),
        columns => (columns.to_vec(), None),
    }
}

/// Whether a table function with this name stands for ROWS FROM. Its arguments are then read with [`rows_from_function`].
pub fn is_rows_from(function: &ObjectName) -> bool {
    is_named(function, ROWS_FROM)
}

/// Splits an item of ROWS FROM into the function call and the name and type of each column in its definition list.
pub fn rows_from_function(item: &Expr) -> (&Expr, Vec<Result<(String, &DataType), SqlError>>) {
    match arguments_of(item, DEFINITION_LIST) {
        Some([call, columns @ ..]) => (plain_argument(call).unwrap_or(item), columns.iter().map(defined_column).collect()),
        _ => (item, vec![]),
    }
}

fn defined_column(column: &FunctionArg) -> Result<(String, &DataType), SqlError> {
    match column {
        FunctionArg::Named { name, arg: FunctionArgExpr::Expr(Expr::Cast { data_type, .. }), .. } => Ok((fold(name), data_type)),
        other => Err(syntax_error(other)),
    }
}

/// The SEARCH or CYCLE clause of a recursive WITH query.
pub struct TraversalClause<'a> {
    pub kind: TraversalClauseKind<'a>,
    /// The columns after BY or CYCLE in a recursive query's SEARCH or CYCLE clause, which identify a row.
    pub keys: Vec<String>,
    /// The columns that a SEARCH or CYCLE clause adds to a recursive query, named after SET and USING.
    pub added: Vec<String>,
}

/// Tells SEARCH DEPTH FIRST, SEARCH BREADTH FIRST and CYCLE apart.
pub enum TraversalClauseKind<'a> {
    DepthFirst,
    BreadthFirst,
    /// CYCLE, with the values after TO and DEFAULT.
    Cycle(&'a [Expr]),
}

/// Whether an entry of a WITH list is a SEARCH or CYCLE clause of the query before it.
pub fn is_traversal(entry: &Cte) -> bool {
    [DEPTH_FIRST, BREADTH_FIRST, CYCLE].contains(&entry.alias.name.value.as_str())
}

/// Reads the SEARCH or CYCLE clause from an entry for which [`is_traversal`] holds. Returns `None` if the clause is malformed.
pub fn traversal(entry: &Cte) -> Option<TraversalClause<'_>> {
    let columns = &entry.alias.columns;
    let (kind, added) = match (entry.alias.name.value.as_str(), entry.query.body.as_ref(), columns.len()) {
        (DEPTH_FIRST, _, 2..) => (TraversalClauseKind::DepthFirst, 1),
        (BREADTH_FIRST, _, 2..) => (TraversalClauseKind::BreadthFirst, 1),
        (_, SetExpr::Values(values), 3..) if values.rows.first().is_some_and(|row| row.content.len() == 2) => {
            (TraversalClauseKind::Cycle(&values.rows[0].content), 2)
        }
        _ => return None,
    };
    let mut keys: Vec<String> = columns.iter().map(|column| fold(&column.name)).collect();
    let added = keys.split_off(columns.len() - added);
    Some(TraversalClause { kind, keys, added })
}
