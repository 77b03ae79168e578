//! New rows in which a column reads the number that another has drawn: `INSERT INTO t (parent) VALUES (currval('t_id_seq'))`.
//!
//! PostgreSQL computes a row column by column, defaults among given values, and then the next row. Here all given values come first, and then
//! each default for many rows.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Ident, Insert, SetExpr};
use quire_types::{ColumnDef, Generated, TableDef};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::names::columns::named_columns;
use crate::names::sequence_defaults::sequences_of;
use crate::syntax::identifiers::fold;

/// The functions that read such a number.
const READING: [&str; 2] = ["currval", "lastval"];

/// Whether an expression calls one.
pub(super) fn reads(value: &Expr) -> bool {
    let is_reading = |name: &Ident| READING.contains(&fold(name).as_str());
    let found = visit_expressions(value, |expr| match expr {
        Expr::Function(call) if call.name.0.last().and_then(|part| part.as_ident()).is_some_and(is_reading) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

fn draws(column: &ColumnDef) -> bool {
    matches!(column.generated, Some(Generated::Identity { .. })) || column.default.as_ref().is_some_and(|sql| !sequences_of(sql).is_empty())
}

/// Whether a column that is not among `given` may read one. Such rows are to be completed one by one.
pub(super) fn are_read_by_defaults(table: &TableDef, given: &[usize]) -> bool {
    let may_read = |sql: &String| READING.iter().any(|name| sql.to_ascii_lowercase().contains(name));
    table.columns.iter().enumerate().any(|(at, column)| column.default.as_ref().is_some_and(may_read) && !given.contains(&at))
}

/// Gives the only row of VALUES, if it reads one, the order of the table's columns, and DEFAULT for those that draw.
pub(super) fn in_order_of_columns(insert: &mut Insert, table: &TableDef) -> Result<(), SqlError> {
    let Some(SetExpr::Values(values)) = insert.source.as_mut().map(|source| source.body.as_mut()) else { return Ok(()) };
    let [row] = values.rows.as_mut_slice() else { return Ok(()) };
    if row.len() != insert.columns.len() || !row.iter().any(reads) {
        return Ok(());
    }
    let given = named_columns(table, &insert.columns)?;
    let drawing = (0..table.columns.len()).filter(|at| !given.contains(at) && draws(&table.columns[*at]));
    let defaults = drawing.map(|at| (at, Expr::Identifier(Ident::new("DEFAULT"))));
    let mut values: Vec<(usize, Expr)> = given.iter().copied().zip(std::mem::take(&mut row.content)).chain(defaults).collect();
    values.sort_by_key(|(at, _)| *at);
    insert.columns = values.iter().map(|(at, _)| vec![Ident::with_quote('"', &table.columns[*at].name)].into()).collect();
    row.content = values.into_iter().map(|(_, value)| value).collect();
    Ok(())
}
