//! Views through which statements change rows.
//!
//! To the planner such a view has, beside its own columns, those of the table below it under names that no user can write ([`own_name`]), and the
//! row ids. So a statement's expressions mean what they mean to a reader of the view, and its rows can be changed all the same. What a statement
//! has written is shown by the same text, over those rows: for RETURNING, `excluded` and CHECK OPTION.

use std::fmt;
use std::sync::Arc;

use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use datafusion::sql::sqlparser::ast::{Ident, Statement, TableAlias, TableWithJoins};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_functions::functions::sql_error;
use quire_types::{PolicyCommand, ROW_ID_FIELD, TableId, ViewDef};

use crate::names::planner_schema::{PlannerSchema, ViewRows, Within};
use crate::names::updatable_views::{ChangedView, PlainView, role_within};
use crate::planner::row_security;
use crate::syntax::expressions::{self, column_of};
use crate::syntax::queries;
use crate::table::permits::Purpose;
use crate::transaction::scope::ScopeCell;

/// The view there, and the relation that its text reads.
const VIEW: &str = "view";
const BELOW: &str = "below";

/// What a column of the table is called beside those of the view.
pub(crate) fn own_name(column: &str) -> String {
    format!("quire:own:{column}")
}

/// A view's rows, with those of the table below it, under a name.
pub(crate) fn rows_of_view(view: &ChangedView, rows: ViewRows, alias: Ident) -> TableWithJoins {
    queries::table(PlannerSchema::Changed { view: view.def.id, base: view.table.id, rows }.relation(VIEW), Some(alias))
}

/// The schema in which the planner finds a view through which a statement changes rows of `base`.
pub(crate) struct ChangedViewRows {
    view: Arc<ViewDef>,
    base: TableId,
    rows: ViewRows,
    cell: Arc<ScopeCell>,
}

impl ChangedViewRows {
    pub(crate) fn new(view: TableId, base: TableId, rows: ViewRows, cell: &Arc<ScopeCell>) -> Option<ChangedViewRows> {
        let view = cell.catalog().views.get(&view)?.clone();
        Some(ChangedViewRows { view, base, rows, cell: cell.clone() })
    }

    /// The view with the columns below it.
    async fn shown(&self) -> Result<LogicalPlan> {
        if self.view.id == self.base {
            return self.below().await;
        }
        let catalog = self.cell.catalog();
        let plain = PlainView::of(&self.view, &catalog).map_err(|why| DataFusionError::Internal(why.into()))?;
        let rows = match &self.rows {
            ViewRows::Found(commands) => ViewRows::Found(commands.clone()),
            ViewRows::Written(relation) | ViewRows::Shown(relation) => ViewRows::Written(*relation),
        };
        // Further views show their own columns, the last one the table's as this view knows them.
        let (view, relation) = match catalog.views.contains_key(&plain.from.id) && plain.from.id != self.base {
            true => (plain.from.id, VIEW),
            false => (self.view.id, BELOW),
        };
        let relation = PlannerSchema::Changed { view, base: self.base, rows }.relation(relation);
        let beside = self.beside()?;
        let TableAlias { name: alias, columns, .. } = &plain.alias;
        let from = if columns.is_empty() {
            queries::table(relation, Some(alias.clone()))
        } else {
            let own = beside.iter().map(|name| (name.clone(), name.clone()));
            let named = own.chain(plain.columns(&catalog).into_iter().zip(plain.names(&catalog)));
            let items = named.map(|(column, name)| queries::item(expressions::column(column), name)).collect();
            queries::derived(queries::select(items, vec![queries::table(relation, None)], None), alias.clone(), vec![])
        };
        let own = beside.iter().map(|name| queries::item(column_of(alias, name), name));
        let named = plain.items.into_iter().zip(&self.view.columns).map(|(item, (name, _))| queries::item(item, name));
        let condition = plain.condition.filter(|_| !matches!(self.rows, ViewRows::Written(_)));
        let query = queries::select(own.chain(named).collect(), vec![from], condition);
        Box::pin(self.cell.plan_view_query(&self.view, Statement::Query(query), &Within::default())).await
    }

    /// The names of the columns that are there beside the view's.
    fn beside(&self) -> Result<Vec<String>> {
        let catalog = self.cell.catalog();
        let own: Vec<String> = match (catalog.tables.get(&self.base), catalog.views.get(&self.base)) {
            (Some(table), _) => table.columns.iter().map(|column| column.name.clone()).collect(),
            (None, Some(view)) => view.columns.iter().map(|(name, _)| name.clone()).collect(),
            (None, None) => return Err(gone()),
        };
        let first: Vec<String> = match &self.rows {
            ViewRows::Found(_) => vec![ROW_ID_FIELD.to_string()],
            // What was written may have a number beside the table's columns.
            ViewRows::Written(relation) | ViewRows::Shown(relation) => {
                let rows = self.cell.ephemeral.get(*relation).ok_or_else(gone)?.schema();
                rows.fields().iter().map(|field| field.name().clone()).filter(|name| !own.contains(name)).collect()
            }
        };
        Ok(first.into_iter().chain(own.iter().map(|name| own_name(name))).collect())
    }

    /// The table's rows, with its columns twice: as they are called now, and as the view's text calls them.
    async fn below(&self) -> Result<LogicalPlan> {
        let catalog = self.cell.catalog();
        let rows: Arc<dyn TableProvider> = match &self.rows {
            ViewRows::Found(commands) => self.found(commands).await?,
            ViewRows::Written(relation) | ViewRows::Shown(relation) => self.cell.ephemeral.get(*relation).ok_or_else(gone)?,
        };
        let names: Vec<(String, String)> = match (catalog.tables.get(&self.base), catalog.views.get(&self.base)) {
            (Some(table), _) => {
                let read = self.view.reads.iter().find(|read| read.id == self.base).ok_or_else(gone)?;
                read.columns.iter().filter_map(|(id, then)| Some((table.column(*id)?.name.clone(), then.clone()))).collect()
            }
            (None, Some(view)) => view.columns.iter().map(|(name, _)| (name.clone(), name.clone())).collect(),
            (None, None) => return Err(gone()),
        };
        let column = |name: &str| Expr::Column(row_security::column_of(BELOW, name));
        let schema = rows.schema();
        let given: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        let mut items = vec![];
        if matches!(self.rows, ViewRows::Found(_)) && !given.contains(&ROW_ID_FIELD) {
            // The rows of a view have none.
            items.push(lit(0_i64).alias(ROW_ID_FIELD));
        }
        for name in self.beside()? {
            let own = name.strip_prefix(&own_name("")).unwrap_or(&name).to_string();
            if given.contains(&own.as_str()) {
                items.push(column(&own).alias(name));
            }
        }
        items.extend(names.iter().map(|(now, then)| column(now).alias(then.as_str())));
        LogicalPlanBuilder::scan(BELOW, provider_as_source(rows), None)?.project(items)?.build()
    }

    /// The rows that are there. Policies count as they do for who reads through the view.
    async fn found(&self, commands: &[PolicyCommand]) -> Result<Arc<dyn TableProvider>> {
        let catalog = self.cell.catalog();
        if let Some(view) = catalog.views.get(&self.base) {
            return self.cell.plan_view(view, &Within::default()).await;
        }
        let table = self.cell.new_table(self.base, Purpose::Find).await?.ok_or_else(gone)?.with_row_ids(ROW_ID_FIELD);
        let role = role_within(&self.view, self.cell.identity().map_err(sql_error)?.current, &catalog);
        match self.cell.restriction(self.base, role, &Within::default()).map_err(sql_error)? {
            None => Ok(Arc::new(table)),
            Some(restricted) => Ok(Arc::new(ViewTable::new(self.cell.rows_left(table, &restricted, commands).await?, None))),
        }
    }
}

fn gone() -> DataFusionError {
    DataFusionError::Internal("what a view shows that takes changes is gone".into())
}

impl fmt::Debug for ChangedViewRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ChangedViewRows")
    }
}

impl ChangedViewRows {
    fn find<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        async move {
            let plan = match name {
                VIEW => self.shown().await?,
                BELOW => self.below().await?,
                _ => return Ok(None),
            };
            Ok(Some(Arc::new(ViewTable::new(plan, None)) as Arc<dyn TableProvider>))
        }
        .boxed()
    }
}

impl SchemaProvider for ChangedViewRows {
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
        [VIEW, BELOW].contains(&name)
    }
}
