//! CREATE TABLE, CREATE VIEW, and CREATE and ALTER SCHEMA: the checks at the session's snapshot, and the catalog changes.

use std::sync::Arc;

use quire_binder::tree::Statement;
use quire_binder::{Binder, Options, Type, deparse, stored};
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::access::RoleName;
use quire_types::{
    Catalog, CatalogChange, ColumnDef, ColumnId, Rights, RightsTarget, SchemaDef, SchemaId, SqlType, TableDef, TableId, TypeId, ViewDef,
    ViewRead,
};
use sqlparser::ast::{self, CreateTable, CreateView, Ident, ObjectName, SchemaName, ViewColumnDef};

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::base::oids;
use crate::ddl::access::new_owner::transfer_ownership;
use crate::ddl::access::role_access::role_named;
use crate::ddl::collation_level::{fit_collations_to_level, fit_partition_key_to_level};
use crate::ddl::dropping::drop_tables::drop_tables;
use crate::ddl::dropping::object_dependents::drop_users_of_rows;
use crate::ddl::relation_checks::{check_creates_in, check_row_type};
use crate::ddl::tables::column_types::ColumnType;
use crate::ddl::tables::expressions::check_computable;
use crate::ddl::tables::not_null_constraints::fit_not_null_names_to_level;
use crate::ddl::tables::partition_bounds::{bound_of, check_partition_key};
use crate::ddl::tables::partitions::link_to_parents;
use crate::ddl::tables::row_type_columns::use_row_types;
use crate::ddl::tables::{plain_table, table_builder};
use crate::ddl::types::type_checks::check_column_type;
use crate::ddl::views;
use crate::dml::batches::insert::{insert_query, insert_stream};
use crate::dml::modifying_ctes::changes_rows;
use crate::dml::response::Response;
use crate::dml::write_context::WriteContext;
use crate::lower::definitions::if_still_valid;
use crate::lower::environment::SessionEnvironment;
use crate::lower::kernels::refuse_missing;
use crate::names::required_rights;
use crate::names::user_types::domain_default;
use crate::planner::query::{self, Query};
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;
use crate::transaction::temporary_tables::check_references;

const TABLE_AS: &str = "CREATE TABLE AS";

/// The bound query of a new view.
pub(crate) struct NewView {
    pub(super) sql: String,
    pub(super) reads: Vec<ViewRead>,
    columns: Vec<(String, Type)>,
}

pub(crate) async fn create_table(cx: &mut WriteContext, create: CreateTable, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let (schema, name) = split(&create.name)?;
    let schema = match schema.as_deref() {
        Some(TEMP_ALIAS) => transaction.temp_schema(cx.options.backend_pid),
        None if create.temporary => transaction.temp_schema(cx.options.backend_pid),
        Some(_) if create.temporary => {
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "cannot create temporary relation in non-temporary schema"));
        }
        other => resolver.target_schema(other)?,
    };
    check_creates_in(cx, schema.id)?;
    if create.on_commit.is_some() && schema.id != TEMP_SCHEMA {
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "ON COMMIT can only be used on temporary tables"));
    }
    let replaced = cx.resolver(transaction, &path).replaced_by(&create);
    if replaced.is_none() && transaction.catalog().name_taken(schema.id, &name) {
        if create.if_not_exists {
            cx.notice("NOTICE", sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
            return Ok(Response::Complete(if create.query.is_some() { "CREATE TABLE AS" } else { "CREATE TABLE" }.into()));
        }
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
    }
    check_row_type(transaction.catalog(), schema.id, &name)?;
    if create.query.is_some() {
        return Box::pin(create_table_as(cx, create, schema.id, name, replaced, transaction)).await;
    }
    if let Some(old) = replaced {
        Box::pin(drop_replaced(cx, old, transaction)).await?;
        cx.cell.set(transaction.scope());
    }
    let resolver = cx.resolver(transaction, &path);
    let mut new = table_builder::create_table(&create, schema.id, name, &resolver, &cx.cell)?;
    fit_collations_to_level(cx, &mut new.def.columns).await?;
    fit_not_null_names_to_level(cx, &mut new.def.columns).await?;
    fit_partition_key_to_level(cx, new.def.inheritance.key.as_mut()).await?;
    if let (Some(bound), Some(parent)) = (&create.for_values, new.def.inheritance.parents.first()) {
        let parent = transaction.catalog().tables.get(parent).ok_or_else(|| SqlError::internal("a new partition has no table"))?;
        new.def.inheritance.bound = Some(bound_of(cx, parent, &new.def.name, bound, transaction.catalog())?);
    }

    check_partition_key(&new.def)?;
    for notice in std::mem::take(&mut new.notices) {
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, notice);
    }
    check_references(&new.def, transaction.catalog())?;
    use_row_types("CREATE TABLE", &new.def, transaction)?;
    check_computable(cx, &new.def, &[])?;
    if let Some(on_commit) = create.on_commit {
        transaction.on_commit(new.def.id, on_commit);
    }
    for sequence in new.sequences {
        transaction.change("CREATE TABLE", CatalogChange::CreateSequence(sequence))?;
    }
    transaction.touch_referenced("CREATE TABLE", &new.def, &new.def.constraints.iter().collect::<Vec<_>>())?;
    let (id, is_below) = (new.def.id, !new.def.inheritance.parents.is_empty());
    transaction.change("CREATE TABLE", CatalogChange::CreateTable(new.def))?;
    if is_below {
        for parent in transaction.catalog().tables.get(&id).map(|table| table.inheritance.parents.clone()).unwrap_or_default() {
            cx.require(RightsTarget::Relation(parent), Rights::OWNERSHIP, transaction)?;
        }
        link_to_parents(cx, "CREATE TABLE", id, transaction).await?;
    }
    transaction.restore_comments("CREATE TABLE", new.comments)?;
    Ok(Response::Complete("CREATE TABLE".into()))
}

/// Drops the old table of a CREATE OR REPLACE TABLE, as DROP TABLE does without CASCADE.
async fn drop_replaced(cx: &mut StatementContext, old: ObjectName, transaction: &mut Transaction) -> Result<(), SqlError> {
    let before = transaction.catalog().clone();
    drop_tables(cx, &[old], false, false, transaction)?;
    drop_users_of_rows(cx, &before, false, transaction).await
}

async fn create_table_as(
    cx: &mut WriteContext,
    create: CreateTable,
    schema: SchemaId,
    name: String,
    replaced: Option<ObjectName>,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let Some(source) = create.query else { return Err(SqlError::internal("CREATE TABLE AS without a query")) };
    let names: Vec<String> = create.columns.iter().map(|column| fold(&column.name)).collect();
    let (table, rows) = match replaced {
        None => table_of_query(cx, &source, &names, schema, name, TABLE_AS, transaction).await?,
        Some(old) => {
            let (def, query) = plan_table(cx, &source, &names, schema, name, TABLE_AS, transaction).await?;
            Box::pin(replace_by_query(cx, old, def, query, transaction)).await?
        }
    };
    if let Some(on_commit) = create.on_commit {
        transaction.on_commit(table.id, on_commit);
    }
    Ok(Response::Complete(format!("SELECT {rows}")))
}

/// Replaces the table `old` by one that holds a query's rows. Returns the new table and the number of rows.
///
/// The query starts before the drop. One that calls volatile functions has then run to its end, and any other reads the statement's scope.
/// So the query and its functions see the old table throughout.
async fn replace_by_query(
    cx: &mut WriteContext,
    old: ObjectName,
    def: TableDef,
    query: Query,
    transaction: &mut Transaction,
) -> Result<(Arc<TableDef>, u64), SqlError> {
    transaction.check_writable(TABLE_AS)?;
    let (plan, stream) = Box::pin(cx.start_distributed(&query, transaction)).await?;
    cx.work.plan = Some(plan);
    Box::pin(drop_replaced(cx, old, transaction)).await?;
    let table = add_table(cx, def, TABLE_AS, transaction)?;
    let order = (0..table.columns.len()).collect();
    let rows = insert_stream(cx, &table, order, stream, TABLE_AS, transaction).await?;
    Ok((table, rows))
}

/// Creates a table with a query's columns and fills it with the query's rows. Returns the table and the number of rows.
pub(crate) async fn table_of_query(
    cx: &mut WriteContext,
    source: &ast::Query,
    names: &[String],
    schema: SchemaId,
    name: String,
    what: &str,
    transaction: &mut Transaction,
) -> Result<(Arc<TableDef>, u64), SqlError> {
    let (def, query) = plan_table(cx, source, names, schema, name, what, transaction).await?;
    let table = add_table(cx, def, what, transaction)?;
    let order = (0..table.columns.len()).collect();
    let rows = insert_query(cx, &table, order, query, what, transaction).await?;
    Ok((table, rows))
}

/// Plans a query, and builds the definition of a table with its columns.
async fn plan_table(
    cx: &mut WriteContext,
    source: &ast::Query,
    names: &[String],
    schema: SchemaId,
    name: String,
    what: &str,
    transaction: &mut Transaction,
) -> Result<(TableDef, Query), SqlError> {
    cx.fetch_rights(transaction).await?;
    let bound = cx.bind_query(source)?;
    if changes_rows(&bound.statement) {
        return Err(SqlError::unsupported(format!("{what} with a WITH query that changes rows")));
    }
    cx.admit_nested(&bound.findings, transaction).await?;
    let query = bound.into_query()?;
    if names.len() > query.columns.len() {
        return Err(SqlError::syntax("too many column names were specified"));
    }
    let mut columns = Vec::with_capacity(query.columns.len());
    for (i, column) in query.columns.iter().enumerate() {
        let name = names.get(i).unwrap_or(&column.name).clone();
        let declared = ColumnType::of(column.ty, transaction.catalog(), &cx.cell)?;
        let default = declared.domain.and_then(|id| domain_default(&transaction.catalog().types, id));
        let mut def = ColumnDef { default, ..ColumnDef::new(ColumnId(i as u32 + 1), name, declared.ty) };
        declared.give_to(&mut def);
        if def.ty != SqlType::Name {
            def.collation.clone_from(&column.collation);
        }
        columns.push(def);
    }
    fit_collations_to_level(cx, &mut columns).await?;
    let query = query::plan(&cx.context, &cx.cell, query).await?;
    Ok((plain_table::plain_table(schema, name, columns)?, query))
}

/// Adds the table of a query to the catalog, and permits the statement to fill it.
fn add_table(cx: &StatementContext, def: TableDef, what: &str, transaction: &mut Transaction) -> Result<Arc<TableDef>, SqlError> {
    use_row_types(what, &def, transaction)?;
    let id = def.id;
    transaction.change(what, CatalogChange::CreateTable(def))?;
    let table = transaction.catalog().tables.get(&id).cloned().ok_or_else(|| SqlError::internal("the new table is gone"))?;
    cx.cell.permits.add_owned(id);
    Ok(table)
}

/// Binds the query of a new view, and locks the relations that it reads. `kind` is `views` or `materialized views`.
pub(super) async fn new_view(
    cx: &StatementContext,
    written: &ast::Query,
    given: &[ViewColumnDef],
    kind: &str,
) -> Result<NewView, SqlError> {
    let (view, findings) = {
        let env = SessionEnvironment::new(&cx.cell);
        let mut binder = Binder::new(&env, Options::default(), vec![]);
        let statement = binder.statement(&ast::Statement::Query(Box::new(written.clone())))?;
        let (Statement::Query(query), false) = (&statement, changes_rows(&statement)) else {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("{kind} must not contain data-modifying statements in WITH"),
            ));
        };
        refuse_missing(query, &cx.cell.catalog())?;
        let names: Vec<String> = given
            .iter()
            .map(|column| fold(&column.name))
            .chain(query.columns.iter().skip(given.len()).map(|column| column.name.clone()))
            .collect();
        let (sql, reads) = deparse::stored_view(&env, query, &names, &[])?;
        (NewView { sql, reads, columns: names.into_iter().zip(query.columns.iter().map(|column| column.ty)).collect() }, binder.finish())
    };
    cx.lock_used_tables(&findings.privileges).await.map(|()| view)
}

pub(crate) async fn create_view(
    cx: &mut StatementContext,
    create: CreateView,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let (schema, name) = split(&create.name)?;
    let NewView { sql, reads, columns: results } = new_view(cx, &create.query, &create.columns, "views").await?;
    let is_over_temporary = reads.iter().any(|read| is_temporary(read, transaction.catalog()));
    let needed = required_rights::creation(&create.name, create.temporary || is_over_temporary, &cx.resolver(transaction, &path));
    needed.into_iter().try_for_each(|needed| cx.require(needed.on, needed.any_of, transaction))?;
    let schema = match schema.as_deref() {
        Some(TEMP_ALIAS) => transaction.temp_schema(cx.options.backend_pid),
        None if create.temporary || is_over_temporary => {
            if !create.temporary {
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("view \"{name}\" will be a temporary view"));
            }
            transaction.temp_schema(cx.options.backend_pid)
        }
        Some(_) if create.temporary || is_over_temporary => {
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "cannot create temporary relation in non-temporary schema"));
        }
        other => cx.resolver(transaction, &path).target_schema(other)?,
    };
    check_creates_in(cx, schema.id)?;
    let catalog = transaction.catalog();
    let existing = catalog.view_by_name(schema.id, &name).cloned();
    if catalog.name_taken(schema.id, &name) && !(create.or_replace && existing.is_some()) {
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
    }
    check_row_type(catalog, schema.id, &name)?;
    let options = views::created_with(&create.options)?;

    if create.columns.len() > results.len() {
        return Err(SqlError::syntax("CREATE VIEW specifies more column names than columns"));
    }
    let mut columns = vec![];
    for (name, ty) in results {
        let ty = ColumnType::of(ty, catalog, &cx.cell)?.ty;
        if columns.iter().any(|(n, _)| *n == name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
        }
        if ty == SqlType::Composite(TypeId::RECORD) {
            check_column_type(&name, ty)?;
        }
        columns.push((name, ty));
    }
    if let Some(old) = &existing {
        check_replacement(&cx.cell, old, &mut columns)?;
        if columns.len() > old.columns.len() {
            views::note_columns(old, transaction)?;
        }
    }

    let defaults = existing.as_ref().map(|old| old.defaults.clone()).unwrap_or_default();
    let id = existing.map_or_else(|| TableId(oids::new_oid()), |v| v.id);
    let view = ViewDef { id, schema: schema.id, name, sql, columns, reads, defaults, options, settings: None };
    views::check_options(&view, &cx.cell)?;
    transaction.change("CREATE VIEW", CatalogChange::CreateView { view, replace: create.or_replace })?;
    Ok(Response::Complete("CREATE VIEW".into()))
}

pub(crate) fn create_schema(
    cx: &mut StatementContext,
    name: &SchemaName,
    if_not_exists: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let (name, owner) = match name {
        SchemaName::Simple(name) => (split(name)?.1, None),
        SchemaName::NamedAuthorization(name, owner) => (split(name)?.1, Some(owner)),
        SchemaName::UnnamedAuthorization(owner) => (fold(owner), Some(owner)),
    };
    let owner = owner.map(|owner| role_named(cx, &RoleName::Named(owner.clone()), transaction.catalog())).transpose()?;
    match check_schema_name(&name, transaction.catalog()) {
        Err(error) if error.code == sqlstate::DUPLICATE_SCHEMA && if_not_exists => {
            cx.notice("NOTICE", sqlstate::DUPLICATE_SCHEMA, format!("{}, skipping", error.message));
            return Ok(Response::Complete("CREATE SCHEMA".into()));
        }
        // The node keeps usage in a system schema.
        Err(error) if error.code == sqlstate::RESERVED_NAME && cx.options.is_bookkeeping() => {}
        free => free?,
    }
    let id = SchemaId(oids::new_oid());
    transaction.change("CREATE SCHEMA", CatalogChange::CreateSchema(SchemaDef { id, name, database: transaction.catalog().database }))?;
    if let Some(owner) = owner {
        transfer_ownership(cx, "CREATE SCHEMA", RightsTarget::Schema(id), owner, transaction)?;
    }
    Ok(Response::Complete("CREATE SCHEMA".into()))
}

/// Runs ALTER SCHEMA … RENAME TO. The schema's objects refer to it by id and need no change.
pub(crate) fn rename_schema(
    cx: &mut StatementContext,
    name: &Ident,
    to: &Ident,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const WHAT: &str = "ALTER SCHEMA";
    let (from, to) = (fold(name), fold(to));
    let known = transaction.catalog().schema_by_name(&from).cloned();
    let known = known.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{from}\" does not exist")))?;
    cx.require(RightsTarget::Schema(known.id), Rights::OWNERSHIP, transaction)?;
    cx.require(RightsTarget::Database(transaction.catalog().database), Rights::CREATE, transaction)?;
    check_schema_name(&to, transaction.catalog())?;
    let schema = SchemaDef { name: to, ..known.as_ref().clone() };
    transaction.change(WHAT, CatalogChange::RenameSchema { schema, from })?;
    Ok(Response::Complete(WHAT.into()))
}

/// Whether a relation that a view reads is a temporary table or view.
pub(crate) fn is_temporary(read: &ViewRead, catalog: &Catalog) -> bool {
    let of_table = catalog.tables.get(&read.id).is_some_and(|table| table.schema == TEMP_SCHEMA);
    of_table || catalog.views.get(&read.id).is_some_and(|view| view.schema == TEMP_SCHEMA)
}

/// Checks the name of a new schema. Fails with 42P06 if it is taken, and with 42939 if it is reserved.
fn check_schema_name(name: &str, catalog: &Catalog) -> Result<(), SqlError> {
    if name.starts_with("pg_") {
        return Err(SqlError::new(sqlstate::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    match catalog.schema_by_name(name).is_some() || name == "information_schema" {
        true => Err(SqlError::new(sqlstate::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists"))),
        false => Ok(()),
    }
}

/// Checks that CREATE OR REPLACE VIEW only appends columns and changes none of the existing ones.
///
/// An earlier release may have stored another type than the old query has now. Such a column keeps the stored type. So does one that
/// changes between `text` and `bpchar`, which earlier releases stored alike.
fn check_replacement(cell: &ScopeCell, old: &ViewDef, new: &mut [(String, SqlType)]) -> Result<(), SqlError> {
    if new.len() < old.columns.len() {
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "cannot drop columns from view"));
    }
    let bound = if_still_valid(stored::view(&SessionEnvironment::new(cell), old))?.map(|(query, _)| query.columns).unwrap_or_default();
    for (at, ((old_name, old_type), (new_name, new_type))) in old.columns.iter().zip(new).enumerate() {
        let is_as_bound = bound.get(at).is_some_and(|column| column.ty.is_held_as(*new_type, &cell.catalog()));
        if is_as_bound || old_type.bpchar_as_text() == new_type.bpchar_as_text() {
            *new_type = *old_type;
        }
        if old_name != new_name {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                format!("cannot change name of view column \"{old_name}\" to \"{new_name}\""),
            )
            .with_hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
        }
        if old_type != new_type {
            let (from, to) = (old_type.name(), new_type.name());
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                format!("cannot change data type of view column \"{old_name}\" from {from} to {to}"),
            ));
        }
    }
    Ok(())
}
