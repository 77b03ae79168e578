//! DROP TABLE.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_types::{CatalogChange, TableDef, TableId};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::ddl::dropping::dependent_foreign_keys::drop_references;
use crate::ddl::dropping::dependents::{dependent_objects_error, drop_dependent_views, notice_cascade, relations_to_drop};
use crate::ddl::sequences::{drop_foreign_users, drop_owned_sequences};
use crate::ddl::tables::inheritance::{inheriting_tables, with_partitions};
use crate::ddl::tables::partitions::remove_from_parents;
use crate::dml::response::Response;
use crate::names::dependencies;
use crate::names::resolver::Relation;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) fn drop_tables(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let of_kind = |relation| if let Relation::Table(table) = relation { Ok(table) } else { Err(relation) };
    let tables = relations_to_drop(cx, "table", names, if_exists, of_kind, transaction)?;
    drop_found_tables(cx, &tables, cascade, transaction)?;
    Ok(Response::Complete("DROP TABLE".into()))
}

/// Drops tables with their partitions.
pub(super) fn drop_found_tables(
    cx: &mut StatementContext,
    tables: &[Arc<TableDef>],
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let path = cx.search_path();
    let what = dependencies::described_all(transaction.catalog(), &path, tables.iter().map(|table| table.id));
    let mut tables = with_partitions(tables, transaction);
    let heirs = inheriting_tables(&tables, transaction);
    let described = |id: TableId| dependencies::described(transaction.catalog(), &path, id);
    if !heirs.is_empty() && !cascade {
        let lines = heirs.iter().map(|(heir, parent)| format!("{} depends on {}", described(heir.id), described(*parent)));
        return Err(dependent_objects_error(&what, &lines.collect::<Vec<_>>()));
    }
    let with_heirs: Vec<String> = heirs.iter().map(|(heir, _)| described(heir.id)).collect();
    tables.extend(heirs.into_iter().map(|(heir, _)| heir));
    let ids: BTreeSet<TableId> = tables.iter().map(|t| t.id).collect();
    let mut dropped = with_heirs;
    dropped.extend(drop_dependent_views(cx, &ids, &what, cascade, transaction)?);
    for table in &tables {
        dropped.extend(drop_references(table, &ids, cascade, transaction)?);
    }
    let owners: Vec<_> = tables.iter().map(|t| (t.id, None)).collect();
    dropped.extend(drop_foreign_users(cx, &owners, &what, cascade, transaction)?);
    drop_owned_sequences(&owners, transaction)?;
    remove_from_parents(transaction, "DROP TABLE", &ids)?;
    for table in &tables {
        let version = transaction.catalog().tables.get(&table.id).map_or(table.version, |t| t.version);
        transaction.change("DROP TABLE", CatalogChange::DropTable { id: table.id, version })?;
    }
    notice_cascade(cx, &dropped);
    Ok(())
}
