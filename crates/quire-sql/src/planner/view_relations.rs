//! Relations as the text of a view, or of a policy, names them.

use std::fmt;
use std::sync::Arc;

use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::ViewTable;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_functions::functions::sql_error;
use quire_types::{RoleId, TableDef, TableId, ViewRead};

use crate::names::planner_schema::Within;
use crate::names::updatable_views::role_within;
use crate::names::view_references::as_read;
use crate::planner::inherited_rows::Beside;
use crate::planner::locked_scans::{policy_commands, to_lock};
use crate::planner::row_security::column_of;
use crate::syntax::tokens_locking::RowLock;
use crate::table::permits::Purpose;
use crate::transaction::scope::ScopeCell;

/// A policy's own table there, with all of its rows.
pub(crate) const OWN_TABLE: &str = "own";

/// What one text reads, by position.
pub(crate) struct Reads {
    reads: Vec<ViewRead>,
    /// Whose rights count.
    role: RoleId,
    within: Within,
    is_policy: bool,
    /// How the text locks the rows.
    lock: Option<RowLock>,
    cell: Arc<ScopeCell>,
}

impl Reads {
    pub(crate) fn of_view(view: TableId, within: Within, cell: &Arc<ScopeCell>) -> Option<Reads> {
        let catalog = cell.catalog();
        let view = catalog.views.get(&view)?;
        let role = role_within(view, cell.identity().ok()?.current, &catalog);
        Some(Reads { reads: view.reads.clone(), role, within, is_policy: false, lock: None, cell: cell.clone() })
    }

    /// Of the condition for rows that are there (USING), or for new ones.
    pub(crate) fn of_policy(
        (table, policy): (TableId, u32),
        is_using: bool,
        role: RoleId,
        within: Within,
        cell: &Arc<ScopeCell>,
    ) -> Option<Reads> {
        let (_, table) = cell.defined_now(table)?;
        let policy = table.row_security.policies.iter().find(|found| found.id == policy)?;
        let expr = if is_using { policy.using.as_ref()? } else { policy.check.as_ref()? };
        Some(Reads { reads: expr.reads.clone(), role, within, is_policy: true, lock: None, cell: cell.clone() })
    }

    pub(crate) fn locked(self, lock: Option<RowLock>) -> Reads {
        Reads { lock, ..self }
    }

    fn read(&self, position: &str) -> Option<&ViewRead> {
        if self.is_policy && position == OWN_TABLE {
            return self.reads.first();
        }
        self.reads.get(position.parse::<usize>().ok()?)
    }
}

impl fmt::Debug for Reads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reads")
    }
}

impl Reads {
    fn find<'a>(&'a self, position: &'a str) -> BoxFuture<'a, Result<Option<Arc<dyn TableProvider>>>> {
        async move {
            let Some(read) = self.read(position) else { return Ok(None) };
            let catalog = self.cell.get().catalog;
            let Some(table) = catalog.tables.get(&read.id) else {
                let Some(view) = catalog.views.get(&read.id) else { return Ok(None) };
                let whole = self.cell.plan_locked_view(view, &self.within, self.lock).await?;
                // It has got more columns since, if any are noted.
                let Some(rows) = whole.get_logical_plan().filter(|_| !read.columns.is_empty()) else { return Ok(Some(whole)) };
                let known: Vec<Expr> = rows.schema().columns().into_iter().take(read.columns.len()).map(Expr::Column).collect();
                let rows = LogicalPlanBuilder::from(rows.into_owned()).project(known)?.build()?;
                return Ok(Some(Arc::new(ViewTable::new(rows, None)) as Arc<dyn TableProvider>));
            };
            let Some(rows) = self.rows_of(table, read, position).await? else { return Ok(None) };
            to_lock(rows, table, self.lock, &self.cell).await.map(Some)
        }
        .boxed()
    }

    async fn rows_of(&self, table: &Arc<TableDef>, read: &ViewRead, position: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        if !table.stands_alone() {
            self.cell.refuse_policies(table)?;
            let known = read.columns.iter().filter_map(|(id, then)| Some((table.column(*id)?.name.clone(), then.clone())));
            let rows = self.cell.shown_rows(table, false, &known.collect::<Vec<_>>(), Beside::default(), Purpose::Find).await?;
            return Ok(Some(Arc::new(ViewTable::new(rows, None)) as Arc<dyn TableProvider>));
        }
        let restriction = match position {
            OWN_TABLE => None,
            _ => self.cell.restriction(read.id, self.role, &self.within).map_err(sql_error)?,
        };
        let Some(restricted) = restriction else {
            return Ok(Some(Arc::new(self.cell.table_as(as_read(table, read)).await?) as _));
        };
        // Policies may be about columns that the text does not know.
        let Some(rows) = self.cell.new_table(read.id, Purpose::Find).await? else { return Ok(None) };
        let rows = self.cell.rows_left(rows, &restricted, policy_commands(self.lock)).await?;
        let known = read.columns.iter().filter_map(|(id, then)| {
            let now = table.column(*id)?;
            Some(Expr::Column(column_of(&table.name, &now.name)).alias(then.as_str()))
        });
        Ok(Some(Arc::new(ViewTable::new(LogicalPlanBuilder::from(rows).project(known)?.build()?, None))))
    }
}

impl SchemaProvider for Reads {
    fn table_names(&self) -> Vec<String> {
        vec![]
    }

    fn table<'s, 'n, 'f>(&'s self, position: &'n str) -> BoxFuture<'f, Result<Option<Arc<dyn TableProvider>>>>
    where
        's: 'f,
        'n: 'f,
    {
        self.find(position)
    }

    fn table_exist(&self, position: &str) -> bool {
        let catalog = self.cell.get().catalog;
        self.read(position).is_some_and(|read| catalog.tables.contains_key(&read.id) || catalog.views.contains_key(&read.id))
    }
}
