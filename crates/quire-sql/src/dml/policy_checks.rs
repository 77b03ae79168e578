//! WITH CHECK of row-level security policies.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use futures::StreamExt;
use quire_types::{PolicyCommand, TableDef, TableId};

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::names::planner_schema::Within;
use crate::names::updatable_views::ChangedView;
use crate::planner::query;
use crate::planner::row_security::RowCheck;
use crate::planner::statement_context::StatementContext;

/// Which rows are looked at.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checked {
    /// Those that are written.
    New,
    /// Those that MERGE changes.
    Target,
    /// Those that ON CONFLICT changes.
    Conflicting,
}

/// Conditions that rows of a table have to satisfy.
pub(crate) struct PolicyChecks {
    table: String,
    rows: Checked,
    checks: Vec<RowCheck>,
}

impl PolicyChecks {
    fn violation(&self, policy: Option<&String>) -> SqlError {
        let (row, using) = match self.rows {
            Checked::New => ("new", ""),
            Checked::Target => ("target", " (USING expression)"),
            Checked::Conflicting => ("new", " (USING expression)"),
        };
        let policy = policy.map(|name| format!(" \"{name}\"")).unwrap_or_default();
        let table = &self.table;
        SqlError::new("42501", format!("{row} row violates row-level security policy{policy}{using} for table \"{table}\""))
    }
}

impl StatementContext {
    /// Whether the statement under way reads columns of a table, be it that it changes.
    pub(crate) fn selects_from(&self, table: TableId) -> bool {
        self.selected.contains(&table)
    }

    /// What policies ask of rows for a command of the session's role, or of whose rights a view has; `None` where none counts. Who also reads the
    /// table may not write, or change, what SELECT would not show.
    pub(crate) async fn policy_checks(
        &self,
        (table, view): (&Arc<TableDef>, Option<&ChangedView>),
        command: PolicyCommand,
        rows: Checked,
    ) -> Result<Option<PolicyChecks>, SqlError> {
        if view.is_none() && !self.cell.is_restricted(table) {
            return Ok(None);
        }
        let current = self.cell.identity()?.current;
        let role = view.map_or(current, |view| view.role(current, &self.cell.catalog()));
        let Some(restricted) = self.cell.restriction(table.id, role, &Within::default())? else { return Ok(None) };
        let mut checks = self.cell.conditions(&restricted, table, command, rows != Checked::New).await.map_err(datafusion_error)?;
        if (view.is_some() || self.selects_from(table.id)) && rows != Checked::Target {
            checks.extend(self.cell.conditions(&restricted, table, PolicyCommand::Select, true).await.map_err(datafusion_error)?);
        }
        Ok(Some(PolicyChecks { table: table.name.clone(), rows, checks }))
    }

    /// 42501 for rows of a table that do not satisfy them.
    pub(crate) async fn check_policies(&self, checks: Option<&PolicyChecks>, rows: &RecordBatch) -> Result<(), SqlError> {
        let Some(checks) = checks.filter(|_| rows.num_rows() > 0) else { return Ok(()) };
        for check in &checks.checks {
            if Box::pin(self.count_of(&checks.table, rows, check.condition.clone())).await? < rows.num_rows() {
                return Err(checks.violation(check.policy.as_ref()));
            }
        }
        Ok(())
    }

    /// How many rows satisfy a condition. A policy may look into other tables, so that it takes a plan.
    async fn count_of(&self, table: &str, rows: &RecordBatch, condition: Expr) -> Result<usize, SqlError> {
        let rows = MemTable::try_new(rows.schema(), vec![vec![rows.clone()]]).map_err(datafusion_error)?;
        let plan = LogicalPlanBuilder::scan(TableReference::bare(table), provider_as_source(Arc::new(rows)), None)
            .and_then(|rows| rows.filter(condition)?.build())
            .map_err(datafusion_error)?;
        let query = query::of_plan(&self.context, plan)?;
        let (_, mut found) = query::start(&self.context, &query).await?;
        let mut count = 0;
        while let Some(batch) = found.next().await {
            count += batch.map_err(datafusion_error)?.num_rows();
        }
        Ok(count)
    }
}
