//! CREATE FOREIGN TABLE and IMPORT FOREIGN SCHEMA.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_lake::options::{self, tables};
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::foreign::{CreateForeignTable, ImportSchema};
use quire_syntax::statements::generic_options::apply_changes;
use quire_types::{CatalogChange, ForeignSource, ForeignTable, Rights, SchemaId, ServerDef, TableDef};

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::ddl::foreign::servers::asks_lake;
use crate::ddl::relation_checks::{check_relation_name_free, check_row_type};
use crate::ddl::tables::plain_table::{COLUMNS_MAX, plain_table};
use crate::ddl::tables::row_type_columns::use_row_types;
use crate::ddl::tables::table_builder;
use crate::names::servers;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

const CREATE: &str = "CREATE FOREIGN TABLE";

pub(super) async fn create_foreign_table(
    cx: &mut StatementContext,
    create: &CreateForeignTable,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (schema, name) = split(&create.name)?;
    let schema = target_schema(cx, schema.as_deref(), transaction)?;
    if create.if_not_exists && transaction.catalog().name_taken(schema, &name) {
        cx.notice("NOTICE", sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
        return Ok(());
    }
    let server = usable_server(cx, &create.server, transaction)?;
    let source = options::parse_source(&apply_changes(vec![], &create.options)?)?;
    let Some(declared) = &create.declared else { return create_from_files(cx, &server, source, schema, name, transaction).await };
    check_name_free(schema, &name, transaction)?;
    let path = cx.search_path();
    let new = table_builder::create_table(declared, schema, name, &cx.resolver(transaction, &path), &cx.cell)?;
    let mut foreign = ForeignTable { server: server.id, source, columns: BTreeMap::new() };
    for clause in &create.column_options {
        let column = new.def.columns.iter().find(|column| column.name == fold(&clause.column));
        let column = column.ok_or_else(|| SqlError::syntax("syntax error at or near \"OPTIONS\""))?;
        foreign.columns.insert(column.id, options::parse_column(&apply_changes(vec![], &clause.changes)?)?);
    }
    let def = TableDef { foreign: Some(Arc::new(foreign.clone())), ..new.def };
    tables::check_definition(&def)?;
    if asks_lake(cx)? {
        let inferred = Box::pin(cx.engine.lake.inferred_columns(&server.location, &foreign.source)).await?;
        tables::check_declared(&def.columns, &foreign, &inferred)?;
    }
    use_row_types(CREATE, &def, transaction)?;
    transaction.change(CREATE, CatalogChange::CreateTable(def))?;
    transaction.restore_comments(CREATE, new.comments)
}

/// Creates a foreign table for each chosen table of a namespace in the location's Iceberg catalog.
pub(super) async fn import_schema(cx: &mut StatementContext, import: &ImportSchema, transaction: &mut Transaction) -> Result<(), SqlError> {
    let server = usable_server(cx, &import.server, transaction)?;
    let schema = target_schema(cx, Some(&import.local_schema), transaction)?;
    options::check_import(&apply_changes(vec![], &import.options)?)?;
    let remote = Box::pin(cx.engine.lake.catalog_tables(&server.location, &import.remote_schema)).await?;
    for table in remote {
        let name = tables::imported_name(&table);
        if import.takes(&[table.as_str(), name.as_str()]) {
            let context = format!("importing foreign table \"{table}\"");
            let source = ForeignSource::IcebergCatalog { namespace: import.remote_schema.clone(), table };
            create_from_files(cx, &server, source, schema, name, transaction).await.map_err(|error| error.with_context(context))?;
        }
    }
    Ok(())
}

/// Creates a foreign table with the columns that its files have now.
async fn create_from_files(
    cx: &StatementContext,
    server: &ServerDef,
    source: ForeignSource,
    schema: SchemaId,
    name: String,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    check_name_free(schema, &name, transaction)?;
    let inferred = Box::pin(cx.engine.lake.inferred_columns(&server.location, &source)).await?;
    if inferred.is_empty() {
        return Err(SqlError::unsupported("a table without columns"));
    }
    if inferred.len() > COLUMNS_MAX {
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("tables can have at most {COLUMNS_MAX} columns"))
            .with_hint("Declare the columns that are needed."));
    }
    let made = tables::columns_of_files(&inferred);
    let mut def = plain_table(schema, name, made.columns)?;
    def.foreign = Some(Arc::new(ForeignTable { server: server.id, source, columns: made.options }));
    transaction.change(CREATE, CatalogChange::CreateTable(def))
}

/// Finds a server, and fails with 42501 unless the current role has USAGE on it.
fn usable_server(cx: &StatementContext, name: &str, transaction: &mut Transaction) -> Result<Arc<ServerDef>, SqlError> {
    let server = servers::named(name, transaction.catalog())?;
    cx.require(server.rights_target(), Rights::USAGE, transaction).map(|()| server)
}

/// Returns the schema of a new foreign table. It cannot be temporary, because other sessions must see what depends on a server.
fn target_schema(cx: &StatementContext, name: Option<&str>, transaction: &Transaction) -> Result<SchemaId, SqlError> {
    let path = cx.search_path();
    let schema = if name == Some(TEMP_ALIAS) { TEMP_SCHEMA } else { cx.resolver(transaction, &path).target_schema(name)?.id };
    if schema == TEMP_SCHEMA { Err(SqlError::unsupported("a temporary foreign table")) } else { Ok(schema) }
}

fn check_name_free(schema: SchemaId, name: &str, transaction: &Transaction) -> Result<(), SqlError> {
    check_relation_name_free(transaction, schema, name)?;
    check_row_type(transaction.catalog(), schema, name)
}
