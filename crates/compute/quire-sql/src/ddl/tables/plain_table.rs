//! Builds the definition of a table without constraints, for CREATE TABLE AS.

use std::collections::BTreeSet;

use quire_error::sqlstate;
use quire_types::{ColumnDef, ColumnId, TableDef, TableId};

use crate::SqlError;
use crate::base::oids::new_oid;
use crate::ddl::types::type_checks::check_column_type;

/// The most columns that a table may have, as in PostgreSQL.
pub(crate) const COLUMNS_MAX: usize = 1600;

/// Builds the definition of a table without constraints, for CREATE TABLE AS. The columns' ids must count from 1.
pub(crate) fn plain_table(schema: quire_types::SchemaId, name: String, columns: Vec<ColumnDef>) -> Result<TableDef, SqlError> {
    let mut seen = BTreeSet::new();
    for column in &columns {
        check_column_type(&column.name, column.ty)?;
        if !seen.insert(column.name.as_str()) {
            return Err(duplicate_column(&column.name));
        }
    }
    Ok(TableDef {
        id: TableId(new_oid()),
        schema,
        name,
        version: 1,
        next_column_id: ColumnId(columns.len() as u32 + 1),
        earlier: Default::default(),
        columns,
        constraints: vec![],
        clustering: vec![],
        row_security: Default::default(),
        inheritance: Default::default(),
        replica_identity: Default::default(),
        foreign: None,
        arrow: Default::default(),
    })
}

pub(crate) fn duplicate_column(name: &str) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once"))
}
