//! CREATE, REFRESH and DROP MATERIALIZED VIEW.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::marks;
use quire_syntax::statements::Refresh;
use quire_table::permits::Purpose;
use quire_types::{CatalogChange, ConstraintKind, TableDef, TableId, ViewDef, ViewOptions};
use sqlparser::ast::{CreateView, ObjectName};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::oids;
use crate::ddl::dropping::dependents::{drop_dependent_views, notice_cascade, relations_to_drop};
use crate::ddl::maintenance::require_to_maintain;
use crate::ddl::relations::{NewView, is_temporary, new_view, table_of_query};
use crate::ddl::views::{created_refresh_interval, settings_to_keep};
use crate::dml::batches::insert::insert_query;
use crate::dml::response::Response;
use crate::dml::view_changes::prepared::{PreparedView, notice_way};
use crate::dml::write_context::WriteContext;
use crate::names::dependencies;
use crate::names::materialized_views::query_of;
use crate::names::resolver::Relation;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) const REFRESH: &str = "REFRESH MATERIALIZED VIEW";

pub(crate) async fn create_materialized_view(
    cx: &mut StatementContext,
    create: CreateView,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const WHAT: &str = "CREATE MATERIALIZED VIEW";
    let path = cx.search_path();
    let (schema, name) = split(&create.name)?;
    let schema = cx.resolver(transaction, &path).target_schema(schema.as_deref())?.id;
    if transaction.catalog().name_taken(schema, &name) {
        if create.if_not_exists {
            cx.notice("NOTICE", sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
            return Ok(Response::Complete(WHAT.into()));
        }
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
    }
    let kept = marks::whole_query((*create.query).clone());
    let refresh_every_ms = created_refresh_interval(cx, &create.options)?;
    let options = ViewOptions { unpopulated: kept != create.query, refresh_every_ms, ..ViewOptions::default() };
    let NewView { sql, reads, .. } = new_view(cx, &kept, &create.columns, "materialized views").await?;
    if schema == TEMP_SCHEMA || reads.iter().any(|read| is_temporary(read, transaction.catalog())) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "materialized views must not use temporary tables or views"));
    }
    let names: Vec<String> = create.columns.iter().map(|column| fold(&column.name)).collect();
    let settings = settings_to_keep(cx, cx.cell.identity()?.current, transaction).await?;
    let mut operation = Box::new(WriteContext::new(*cx.restricted()?));
    operation.allow(&[], transaction).await?;
    let made = Box::pin(table_of_query(&mut operation, &create.query, &names, schema, name, WHAT, transaction)).await;
    cx.end_restricted(&mut operation);
    let (table, rows) = made?;
    resume_after_query(cx, transaction)?;
    let columns: Vec<_> = table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();

    let view = ViewDef {
        id: TableId(oids::new_oid()),
        schema,
        name: ViewDef::name_of_query(table.id),
        sql,
        columns,
        reads,
        defaults: Default::default(),
        options,
        settings,
    };
    transaction.change(WHAT, CatalogChange::CreateView { view, replace: false })?;
    notice_way(cx, table.id, transaction)?;
    Ok(Response::Complete(format!("SELECT {rows}")))
}

pub(crate) async fn refresh_view(cx: &mut StatementContext, asked: &Refresh, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let table = match resolver.find_relation(&asked.view)? {
        Some(Relation::MaterializedView(table)) => table,
        Some(_) => {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("\"{}\" is not a materialized view", split(&asked.view)?.1),
            ));
        }
        None => return Err(resolver.missing(&asked.view)),
    };
    let schema = transaction.catalog().schemas.get(&table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let tells_rows = |kind: &ConstraintKind| match kind {
        ConstraintKind::Index { unique: true, form, .. } => form.as_ref().is_none_or(|form| form.has_columns_only()),
        _ => false,
    };
    if asked.is_concurrent && !table.constraints.iter().any(|c| tells_rows(&c.kind)) {
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("cannot refresh materialized view \"{schema}.{}\" concurrently", table.name),
        )
        .with_hint("Create a unique index with no WHERE clause on one or more columns of the materialized view."));
    }
    require_to_maintain(cx, table.id, transaction)?;
    let mut operation = Box::new(WriteContext::new(*cx.as_owner_of(&table, transaction)?));
    let filled = Box::pin(refill(&mut operation, &table, asked.has_data, transaction)).await;
    cx.end_restricted(&mut operation);
    filled?;
    resume_after_query(cx, transaction)?;
    if let Some(query) = query_of(transaction.catalog(), table.id).filter(|query| query.options.unpopulated == asked.has_data) {
        let view = ViewDef { options: ViewOptions { unpopulated: !asked.has_data, ..query.options }, ..query.as_ref().clone() };
        transaction.change(REFRESH, CatalogChange::CreateView { view, replace: true })?;
    }
    Ok(Response::Complete(REFRESH.into()))
}

/// Restores the statement's snapshot and role after a materialized view's query, whose functions may have run as another role.
pub(crate) fn resume_after_query(cx: &StatementContext, transaction: &mut Transaction) -> Result<(), SqlError> {
    cx.cell.set(transaction.scope());
    transaction.set_role_and_needs(cx.cell.identity()?.current, []);
    Ok(())
}

/// Binds the query of a materialized view, checks its privileges and locks its tables. `cx` must act as the view's owner.
pub(crate) async fn bind_as_owner(
    cx: &mut WriteContext,
    table: &TableDef,
    transaction: &mut Transaction,
) -> Result<PreparedView, SqlError> {
    allow_owner(cx, table, transaction).await?;
    let prepared = PreparedView::bind(cx, table.id, transaction.catalog())?;
    cx.admit_nested(&prepared.findings, transaction).await?;
    Ok(prepared)
}

/// Begins a refresh with no permit but that for the view itself.
pub(crate) async fn allow_owner(cx: &WriteContext, table: &TableDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    cx.allow(&[], transaction).await?;
    cx.cell.permits.add_owned(table.id);
    Ok(())
}

/// Replaces the rows of a materialized view by its query's result. `cx` must act as the view's owner.
async fn refill(cx: &mut WriteContext, table: &Arc<TableDef>, has_data: bool, transaction: &mut Transaction) -> Result<(), SqlError> {
    let bound = bind_as_owner(cx, table, transaction).await?.bound;
    let permit = cx.cell.permits.table(table, Purpose::Write, transaction.catalog())?;
    transaction.truncate(REFRESH, permit)?;
    if has_data {
        let query = query::plan(&cx.context, &cx.cell, bound.query.clone()).await?;
        let order = (0..table.columns.len()).collect();
        insert_query(cx, table, order, query, REFRESH, transaction).await?;
    }
    Ok(())
}

pub(crate) fn drop_materialized_views(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const WHAT: &str = "DROP MATERIALIZED VIEW";
    let path = cx.search_path();
    let of_kind = |relation| if let Relation::MaterializedView(table) = relation { Ok(table) } else { Err(relation) };
    let tables = relations_to_drop(cx, "materialized view", names, if_exists, of_kind, transaction)?;
    let queries: Vec<TableId> = tables.iter().filter_map(|table| query_of(transaction.catalog(), table.id)).map(|view| view.id).collect();
    let ids: BTreeSet<TableId> = tables.iter().map(|table| table.id).chain(queries.iter().copied()).collect();
    let what = dependencies::described_all(transaction.catalog(), &path, tables.iter().map(|table| table.id));
    let dropped = drop_dependent_views(cx, &ids, &what, cascade, transaction)?;
    for query in queries {
        transaction.change(WHAT, CatalogChange::DropView(query))?;
    }
    for table in tables {
        transaction.change(WHAT, CatalogChange::DropTable { id: table.id, version: table.version })?;
    }
    notice_cascade(cx, &dropped);
    Ok(Response::Complete(WHAT.into()))
}
