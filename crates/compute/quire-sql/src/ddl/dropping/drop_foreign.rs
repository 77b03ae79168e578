//! DROP FOREIGN TABLE and DROP SERVER.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{CatalogChange, Rights, ServerChange, TableDef};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::ddl::dropping::dependents::{dependent_objects_error, notice_cascade, relations_to_drop};
use crate::ddl::dropping::drop_tables::drop_found_tables;
use crate::names::resolver::Relation;
use crate::names::{dependencies, servers};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) fn drop_foreign_tables(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let of_kind = |relation| if let Relation::ForeignTable(table) = relation { Ok(table) } else { Err(relation) };
    let tables = relations_to_drop(cx, "foreign table", names, if_exists, of_kind, transaction)?;
    drop_found_tables(cx, &tables, cascade, transaction)
}

/// Drops servers. Without CASCADE, fails with 2BP01 if one has foreign tables.
pub(crate) fn drop_servers(
    cx: &mut StatementContext,
    names: &[String],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    let path = cx.search_path();
    for name in names {
        let server = match servers::named(name, &catalog) {
            Err(error) if if_exists => {
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.message));
                continue;
            }
            found => found?,
        };
        // The statement may name a server twice.
        if transaction.catalog().server(server.id).is_none() {
            continue;
        }
        cx.require(server.rights_target(), Rights::OWNERSHIP, transaction)?;
        let tables: Vec<Arc<TableDef>> = catalog.tables_of_server(server.database, server.id).cloned().collect();
        let described: Vec<String> = tables.iter().map(|table| dependencies::described(&catalog, &path, table.id)).collect();
        if !cascade && !tables.is_empty() {
            let lines: Vec<String> = described.iter().map(|table| format!("{table} depends on server {name}")).collect();
            return Err(dependent_objects_error(&format!("server {name}"), &lines));
        }
        notice_cascade(cx, &described);
        drop_found_tables(cx, &tables, cascade, transaction)?;
        transaction.change("DROP SERVER", CatalogChange::Server(ServerChange::Drop { database: server.database, id: server.id }))?;
    }
    Ok(())
}
