//! Columns whose type is the row type of another table.
//!
//! Such a value is stored as a row's text, with the fields by position. So the other table keeps its columns while its row type is in use.

use std::collections::BTreeSet;

use quire_error::sqlstate;
use quire_types::{Catalog, ColumnDef, TableDef, TableId};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::names::materialized_views::query_of;
use crate::names::user_types::row_relation;
use crate::transaction::state::Transaction;

/// Checks the row types that a new or altered table begins to use. Their tables get a new version, so that a concurrent change of their
/// columns conflicts with this transaction.
pub(crate) fn use_row_types(what: &str, table: &TableDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    let used_by = |def: &TableDef| def.columns.iter().filter_map(|column| row_relation(column.ty)).collect::<BTreeSet<TableId>>();
    let before = transaction.catalog().tables.get(&table.id).map(|old| used_by(old)).unwrap_or_default();
    let now = used_by(table);
    for id in now.difference(&before) {
        check_usable(*id, table, transaction.catalog())?;
        transaction.touch(what, *id)?;
    }
    Ok(())
}

/// Checks that a column of `table` may have the row type of the relation `id`.
fn check_usable(id: TableId, table: &TableDef, catalog: &Catalog) -> Result<(), SqlError> {
    if id == table.id {
        let message = format!("composite type {} cannot be made a member of itself", table.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    // Changes of user-defined types do not look for their values inside the rows of tables.
    let is_of_user = |column: &ColumnDef| column.domain.is_some() || column.ty.of_user().is_some();
    let refused = match catalog.tables.get(&id).filter(|_| query_of(catalog, id).is_none()) {
        None => "a column of a view's row type",
        // Other sessions cannot see that a temporary table uses the type.
        Some(_) if table.schema == TEMP_SCHEMA => "a column of a table's row type in a temporary table",
        Some(rows) if rows.schema == TEMP_SCHEMA => "a column of a temporary table's row type",
        Some(rows) if rows.columns.iter().any(is_of_user) => "a column of the row type of a table that has user-defined types",
        Some(_) => return Ok(()),
    };
    Err(SqlError::unsupported(refused).with_hint("Make a composite type of the same columns: CREATE TYPE."))
}

/// Fails with 0A000 if a table's new definition changes its row type, and a column has that type.
pub(super) fn check_row_type_kept(old: &TableDef, new: &TableDef, catalog: &Catalog) -> Result<(), SqlError> {
    let is_same = |(a, b): (&ColumnDef, &ColumnDef)| (a.id, &a.name, a.ty, a.domain, a.digits) == (b.id, &b.name, b.ty, b.domain, b.digits);
    if old.columns.len() == new.columns.len() && old.columns.iter().zip(&new.columns).all(is_same) {
        return Ok(());
    }
    for user in catalog.tables.values() {
        if let Some(column) = user.columns.iter().find(|column| row_relation(column.ty) == Some(old.id)) {
            let message = format!("cannot alter table \"{}\" because column \"{}.{}\" uses its row type", old.name, user.name, column.name);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(())
}
