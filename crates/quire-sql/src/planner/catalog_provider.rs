//! Names to tables, for the planner: schemas, tables and views as the current statement sees them.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::catalog::{CatalogProvider, CatalogProviderList, SchemaProvider, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::ViewTable;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::Statement;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use quire_types::{PolicyCommand, ROW_ID_FIELD, SchemaDef, TableDef, ViewDef};

use crate::base::builtin::DATABASE;
use crate::names::materialized_views::plain_views;
use crate::names::planner_schema::{PlannerSchema, Within};
use crate::names::view_references;
use crate::planner::changed_views::ChangedViewRows;
use crate::planner::inherited_rows::{Beside, with_system_columns};
use crate::planner::locked_scans::{policy_commands, to_lock};
use crate::planner::query::with_true_relations;
use crate::planner::view_relations::Reads;
use crate::planner::{enum_order, locking_clauses};
use crate::syntax::parse;
use crate::syntax::tokens_locking::RowLock;
use crate::table::permits::Purpose;
use crate::transaction::scope::ScopeCell;

impl ScopeCell {
    /// A view's query, as a relation.
    pub(crate) async fn plan_view(&self, view: &ViewDef, within: &Within) -> Result<Arc<dyn TableProvider>> {
        self.plan_locked_view(view, within, None).await
    }

    /// A view's query under the locking clause of the query that reads the view, if that has one.
    pub(crate) async fn plan_locked_view(&self, view: &ViewDef, within: &Within, lock: Option<RowLock>) -> Result<Arc<dyn TableProvider>> {
        let mut query = parse::stored(&view.sql).map_err(|error| DataFusionError::SQL(Box::new(error), None))?;
        locking_clauses::push_into(&mut query, lock);
        let plan = self.plan_view_query(view, query, within).await?;
        Ok(Arc::new(ViewTable::new(plan, Some(view.sql.clone()))))
    }

    /// Likewise, of another query that names what the view's own does.
    pub(crate) async fn plan_view_query(&self, view: &ViewDef, mut query: Statement, within: &Within) -> Result<LogicalPlan> {
        let mut state = self.state().ok_or_else(gone)?.read().clone();
        view_references::pin(&mut query, &view.reads, &PlannerSchema::View { view: view.id, within: within.clone() });
        locking_clauses::rewrite(&mut query, &|name| state.aggregate_functions().contains_key(name))
            .map_err(quire_functions::functions::sql_error)?;
        crate::syntax::normalize::rewrite(&mut query, true).map_err(quire_functions::functions::sql_error)?;
        let plan = Box::pin(with_true_relations(&mut state, query)).await?;
        let plan = enum_order::apply(plan, &state)?;
        Ok(if view.options.security_barrier { quire_optimizer::guarded(plan) } else { plan })
    }
}

fn gone() -> DataFusionError {
    DataFusionError::Internal("the session of this view is gone".into())
}

/// The list of catalogs: just the database.
#[derive(Debug)]
pub(crate) struct Databases(pub(crate) Arc<Database>);

impl CatalogProviderList for Databases {
    fn register_catalog(&self, _: String, _: Arc<dyn CatalogProvider>) -> Option<Arc<dyn CatalogProvider>> {
        None
    }

    fn catalog_names(&self) -> Vec<String> {
        vec![DATABASE.to_string()]
    }

    fn catalog(&self, name: &str) -> Option<Arc<dyn CatalogProvider>> {
        (name == DATABASE).then(|| self.0.clone() as _)
    }
}

/// The database: user schemas from the scope, and Postgres' system schemas.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) cell: Arc<ScopeCell>,
    /// `pg_catalog` and whatever else is registered beside the users' schemas.
    pub(crate) system: RwLock<BTreeMap<String, Arc<dyn SchemaProvider>>>,
}

impl Database {
    /// A schema of users or a [`PlannerSchema`], for a query that may lock the rows of its relations.
    fn find_schema(&self, name: &str, lock: Option<RowLock>) -> Option<Arc<dyn SchemaProvider>> {
        let scope = self.cell.get();
        let of_user = |name: &str| scope.catalog.schema_by_name(name).cloned();
        let Some(special) = PlannerSchema::parse(name) else {
            return Some(Arc::new(UserSchema {
                schema: of_user(name)?,
                has_all_rows: false,
                only: false,
                system: false,
                lock,
                cell: self.cell.clone(),
            }));
        };
        let cell = self.cell.clone();
        Some(match special {
            PlannerSchema::AllRows { schema } => {
                Arc::new(UserSchema { schema: of_user(&schema)?, has_all_rows: true, only: false, system: false, lock, cell })
            }
            PlannerSchema::Shown { schema, only, system } => {
                Arc::new(UserSchema { schema: of_user(&schema)?, has_all_rows: false, only, system, lock, cell })
            }
            PlannerSchema::RowIds { schema, only, system, commands } => {
                Arc::new(RowIdSchema { schema: of_user(&schema)?, only, system, commands, cell })
            }
            PlannerSchema::Locked { schema, lock } => return self.find_schema(&schema, Some(lock)),
            PlannerSchema::Changed { view, base, rows } => Arc::new(ChangedViewRows::new(view, base, rows, &cell)?),
            PlannerSchema::Ephemeral => Arc::new(EphemeralSchema { cell }),
            PlannerSchema::View { view, within } => Arc::new(Reads::of_view(view, within, &cell)?.locked(lock)),
            PlannerSchema::Policy { table, policy, is_using, role, within } => {
                Arc::new(Reads::of_policy((table, policy), is_using, role, within, &cell)?)
            }
        })
    }
}

impl CatalogProvider for Database {
    fn schema_names(&self) -> Vec<String> {
        let scope = self.cell.get();
        let system = self.system.read().keys().cloned().collect::<Vec<_>>();
        scope.catalog.schemas.values().map(|s| s.name.clone()).chain(system).collect()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        if let Some(system) = self.system.read().get(name) {
            return Some(system.clone());
        }
        self.find_schema(name, None)
    }

    fn register_schema(&self, name: &str, schema: Arc<dyn SchemaProvider>) -> Result<Option<Arc<dyn SchemaProvider>>> {
        Ok(self.system.write().insert(name.to_string(), schema))
    }
}

/// Tables of one schema with their row ids.
#[derive(Debug)]
struct RowIdSchema {
    schema: Arc<SchemaDef>,
    /// Without what they show of others.
    only: bool,
    /// With the system columns.
    system: bool,
    /// For which of them policies choose the rows.
    commands: Vec<PolicyCommand>,
    cell: Arc<ScopeCell>,
}

impl RowIdSchema {
    fn find<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        async move {
            let catalog = self.cell.get().catalog;
            let Some(def) = catalog.table_by_name(self.schema.id, name) else { return Ok(None) };
            if !def.stands_alone() && !self.only {
                self.cell.refuse_policies(def)?;
                let beside = Beside { row_ids: Some(ROW_ID_FIELD), system: self.system };
                return self.cell.shown_table(def, false, beside, Purpose::Find).await.map(Some);
            }
            let Some(table) = self.cell.new_table(def.id, Purpose::Find).await? else { return Ok(None) };
            let table = table.with_row_ids(ROW_ID_FIELD);
            let rows = match self.commands.is_empty() {
                true => Arc::new(table) as Arc<dyn TableProvider>,
                false => self.cell.rows_for_session(table, &self.commands).await?,
            };
            Ok(Some(if self.system { with_system_columns(rows, def, ROW_ID_FIELD, true)? } else { rows }))
        }
        .boxed()
    }
}

impl SchemaProvider for RowIdSchema {
    fn table_names(&self) -> Vec<String> {
        vec![]
    }

    fn table<'s, 'n, 'f>(&'s self, name: &'n str) -> BoxFuture<'f, Result<Option<Arc<dyn TableProvider>>>>
    where
        's: 'f,
        'n: 'f,
    {
        self.find(name)
    }

    fn table_exist(&self, name: &str) -> bool {
        self.cell.get().catalog.table_by_name(self.schema.id, name).is_some()
    }
}

/// Rows of the statement itself.
#[derive(Debug)]
struct EphemeralSchema {
    cell: Arc<ScopeCell>,
}

impl EphemeralSchema {
    fn find(&self, name: &str) -> Option<Arc<dyn TableProvider>> {
        self.cell.ephemeral.get(name.parse().ok()?)
    }
}

impl SchemaProvider for EphemeralSchema {
    fn table_names(&self) -> Vec<String> {
        vec![]
    }

    fn table<'s, 'n, 'f>(&'s self, name: &'n str) -> BoxFuture<'f, Result<Option<Arc<dyn TableProvider>>>>
    where
        's: 'f,
        'n: 'f,
    {
        async move { Ok(self.find(name)) }.boxed()
    }

    fn table_exist(&self, name: &str) -> bool {
        self.find(name).is_some()
    }
}

#[derive(Debug)]
struct UserSchema {
    schema: Arc<SchemaDef>,
    has_all_rows: bool,
    /// Without what tables show of others.
    only: bool,
    /// With the system columns.
    system: bool,
    /// How the query locks the rows.
    lock: Option<RowLock>,
    cell: Arc<ScopeCell>,
}

impl UserSchema {
    async fn rows_of(&self, def: &Arc<TableDef>) -> Result<Option<Arc<dyn TableProvider>>> {
        let purpose = if self.has_all_rows { Purpose::Constraint } else { Purpose::Select };
        // All rows are a table's own, to foreign keys and to who alters it; a partitioned one has none.
        let shows_others = if self.has_all_rows { def.is_partitioned() } else { !def.stands_alone() };
        if shows_others && !self.only {
            if !self.has_all_rows {
                self.cell.refuse_policies(def)?;
            }
            return self.cell.shown_table(def, self.only, Beside { row_ids: None, system: self.system }, purpose).await.map(Some);
        }
        let Some(table) = self.cell.new_table(def.id, purpose).await? else { return Ok(None) };
        if self.system {
            let rows = self.cell.rows_for_session(table.with_row_ids(ROW_ID_FIELD), policy_commands(self.lock)).await?;
            return with_system_columns(rows, def, ROW_ID_FIELD, false).map(Some);
        }
        match self.has_all_rows {
            true => Ok(Some(Arc::new(table) as Arc<dyn TableProvider>)),
            false => self.cell.rows_for_session(table, policy_commands(self.lock)).await.map(Some),
        }
    }

    fn find<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        async move {
            let catalog = self.cell.get().catalog;
            if let Some(def) = catalog.table_by_name(self.schema.id, name) {
                let Some(rows) = self.rows_of(def).await? else { return Ok(None) };
                return to_lock(rows, def, self.lock, &self.cell).await.map(Some);
            }
            match catalog.view_by_name(self.schema.id, name) {
                Some(view) => Ok(Some(self.cell.plan_locked_view(view, &Within::default(), self.lock).await?)),
                None => match catalog.sequence_by_name(self.schema.id, name) {
                    Some(sequence) => crate::planner::sequence_relation::as_relation(&self.cell, sequence).map(Some),
                    None => Ok(None),
                },
            }
        }
        .boxed()
    }
}

impl SchemaProvider for UserSchema {
    fn table_names(&self) -> Vec<String> {
        let catalog = self.cell.get().catalog;
        let tables = catalog.tables.values().filter(|t| t.schema == self.schema.id).map(|t| t.name.clone());
        let views = plain_views(&catalog).filter(|v| v.schema == self.schema.id).map(|v| v.name.clone());
        let sequences = catalog.sequences.values().filter(|s| s.schema == self.schema.id).map(|s| s.name.clone());
        tables.chain(views).chain(sequences).collect()
    }

    fn table<'s, 'n, 'f>(&'s self, name: &'n str) -> BoxFuture<'f, Result<Option<Arc<dyn TableProvider>>>>
    where
        's: 'f,
        'n: 'f,
    {
        self.find(name)
    }

    fn table_exist(&self, name: &str) -> bool {
        self.cell.get().catalog.has_relation(self.schema.id, name)
    }
}
