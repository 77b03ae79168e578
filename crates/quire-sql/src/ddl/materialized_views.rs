//! CREATE, REFRESH and DROP MATERIALIZED VIEW.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_binder::tree::Statement;
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::rewrite::create_table_as;
use quire_syntax::statements::Refresh;
use quire_types::{CatalogChange, ConstraintKind, Rights, RightsTarget, TableDef, TableId, ViewDef, ViewOptions};
use sqlparser::ast::{CreateView, ObjectName};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::oids;
use crate::ddl::relations::{NewView, is_temporary};
use crate::dml::response::Response;
use crate::names::dependencies;
use crate::names::materialized_views::query_of;
use crate::names::resolver::Relation;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::table::permits::Purpose;
use crate::transaction::state::Transaction;

const REFRESH: &str = "REFRESH MATERIALIZED VIEW";

impl StatementContext {
    pub(crate) async fn create_materialized_view(
        &mut self,
        create: CreateView,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        const WHAT: &str = "CREATE MATERIALIZED VIEW";
        let path = self.search_path();
        let (schema, name) = split(&create.name)?;
        let schema = self.resolver(transaction, &path).target_schema(schema.as_deref())?.id;
        if transaction.catalog().name_taken(schema, &name) {
            if create.if_not_exists {
                self.notice("NOTICE", sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
                return Ok(Response::Complete(WHAT.into()));
            }
            return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
        }
        let kept = create_table_as::whole_query((*create.query).clone());
        let options = ViewOptions { unpopulated: kept != create.query, ..ViewOptions::default() };
        let NewView { sql, reads, .. } = self.new_view(&kept, &create.columns, "materialized views").await?;
        if schema == TEMP_SCHEMA || reads.iter().any(|read| is_temporary(read, transaction.catalog())) {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "materialized views must not use temporary tables or views"));
        }
        let names: Vec<String> = create.columns.iter().map(|column| fold(&column.name)).collect();
        let mut operation = self.restricted()?;
        operation.allow(&[], transaction).await?;
        let made = Box::pin(operation.table_of_query(&create.query, &names, schema, name, WHAT, transaction)).await;
        self.end_restricted(&mut operation);
        let (table, rows) = made?;
        self.resume_after_query(transaction)?;
        let columns: Vec<_> = table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();

        let view = ViewDef { id: TableId(oids::new_oid()), schema, name: ViewDef::name_of_query(table.id), sql, columns, reads, options };
        transaction.change(WHAT, CatalogChange::CreateView { view, replace: false })?;
        Ok(Response::Complete(format!("SELECT {rows}")))
    }

    pub(crate) async fn refresh(&mut self, asked: &Refresh, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let path = self.search_path();
        let resolver = self.resolver(transaction, &path);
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
        self.require(RightsTarget::Relation(table.id), Rights::OWNERSHIP, transaction)?;
        let mut operation = self.as_owner_of(table.id, transaction)?;
        let filled = Box::pin(operation.refill(&table, asked.has_data, transaction)).await;
        self.end_restricted(&mut operation);
        filled?;
        self.resume_after_query(transaction)?;
        if let Some(query) = query_of(transaction.catalog(), table.id).filter(|query| query.options.unpopulated == asked.has_data) {
            let view = ViewDef { options: ViewOptions { unpopulated: !asked.has_data, ..query.options }, ..query.as_ref().clone() };
            transaction.change(REFRESH, CatalogChange::CreateView { view, replace: true })?;
        }
        Ok(Response::Complete(REFRESH.into()))
    }

    /// The statement goes on in the transaction's present scope and as its own role, whatever the view's functions ran as.
    fn resume_after_query(&self, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.cell.set(transaction.scope());
        transaction.acts_as(self.cell.identity()?.current, []);
        Ok(())
    }

    /// Replaces the rows of a materialized view, in a context of its owner.
    async fn refill(&mut self, table: &Arc<TableDef>, has_data: bool, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.allow(&[], transaction).await?;
        self.cell.permits.add_owned(table.id);
        let view =
            query_of(transaction.catalog(), table.id).cloned().ok_or_else(|| SqlError::internal("a materialized view has no query"))?;
        let bound = self.bind_with(&self.parameters, &mut |binder| Ok(Statement::Query(Box::new(binder.view_query(&view)?))))?;
        self.admit_also(&bound.findings, transaction).await?;
        let permit = self.cell.permits.table(table, Purpose::Write, transaction.catalog())?;
        transaction.truncate(REFRESH, permit)?;
        if has_data {
            let query = query::plan(&self.context, &self.cell, bound.into_query()?).await?;
            let order = (0..table.columns.len()).collect();
            self.insert_query(table, order, query, REFRESH, transaction).await?;
        }
        Ok(())
    }

    pub(crate) fn drop_materialized_views(
        &mut self,
        names: &[ObjectName],
        if_exists: bool,
        cascade: bool,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        const WHAT: &str = "DROP MATERIALIZED VIEW";
        let path = self.search_path();
        let of_kind = |relation| if let Relation::MaterializedView(table) = relation { Ok(table) } else { Err(relation) };
        let tables = self.dropped("materialized view", names, if_exists, of_kind, transaction)?;
        let queries: Vec<TableId> =
            tables.iter().filter_map(|table| query_of(transaction.catalog(), table.id)).map(|view| view.id).collect();
        let ids: BTreeSet<TableId> = tables.iter().map(|table| table.id).chain(queries.iter().copied()).collect();
        let what = dependencies::described_all(transaction.catalog(), &path, tables.iter().map(|table| table.id));
        let dropped = self.drop_dependent_views(&ids, &what, cascade, transaction)?;
        for query in queries {
            transaction.change(WHAT, CatalogChange::DropView(query))?;
        }
        for table in tables {
            transaction.change(WHAT, CatalogChange::DropTable { id: table.id, version: table.version })?;
        }
        self.notice_cascade(&dropped);
        Ok(Response::Complete(WHAT.into()))
    }
}
