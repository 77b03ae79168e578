//! The rows of a table that a locking clause names: its scans also compute row handles, for `lock_placement` to find.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DataFusionError, Result, TableReference};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ScalarUDF, TableScan};
use quire_functions::functions::sql_error;
use quire_types::{PolicyCommand, ROW_ID_FIELD, TableDef};
use quire_walk::Walk;

use crate::base::builtin::DATABASE;
use crate::planner::plan_cache::plan_tables::table_of;
use crate::syntax::tokens_locking::RowLock;
use crate::table::permits::Purpose;
use crate::table::provider::QuireTable;
use crate::transaction::row_handles::{HANDLE_COLUMN, MakeHandles, RowLocker, locking_key};
use crate::transaction::scope::ScopeCell;

/// The commands whose policies choose the rows that a query reads, or reads and locks.
pub(super) fn policy_commands(lock: Option<RowLock>) -> &'static [PolicyCommand] {
    if lock.is_some() { &[PolicyCommand::Select, PolicyCommand::Update] } else { &[PolicyCommand::Select] }
}

/// The rows that a table shows, with hidden handles if they are to be locked.
pub(super) async fn to_lock(
    rows: Arc<dyn TableProvider>,
    table: &TableDef,
    lock: Option<RowLock>,
    cell: &Arc<ScopeCell>,
) -> Result<Arc<dyn TableProvider>> {
    let Some(lock) = lock else { return Ok(rows) };
    let schema = cell.catalog().schemas.get(&table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let name = TableReference::full(DATABASE, schema, table.name.as_str());
    let plan = LogicalPlanBuilder::scan(name, provider_as_source(rows), None)?.build()?;
    let mut scanned = vec![];
    plan.apply(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            scanned.extend(table_of(scan).map(|table| table.def.id));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    // A view knows a table by the columns that it had then, which need not include its key.
    let mut current = HashMap::new();
    for id in scanned {
        current.extend(cell.new_table(id, Purpose::Find).await?.map(|table| (id, table)));
    }
    let locker = RowLocker::new(lock, cell);
    let changed = plan.transform_up(|node| {
        let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
        let gone = || DataFusionError::Internal(format!("table {} cannot be locked", scan.table_name));
        let known = table_of(scan).ok_or_else(gone)?;
        let now = current.remove(&known.def.id).ok_or_else(gone)?;
        with_hidden_handles(scan, known, now, &locker).map(Transformed::yes)
    })?;
    Ok(Arc::new(ViewTable::new(changed.data, None)))
}

/// The columns of a scan of all that is `known` of a table, over a projection that also has handles.
fn with_hidden_handles(scan: &TableScan, known: &QuireTable, now: QuireTable, locker: &RowLocker) -> Result<LogicalPlan> {
    let (table, shown) = (now.def.clone(), scan.projected_schema.columns());
    let own = |name: &str| Expr::Column(Column::new(Some(scan.table_name.clone()), name));
    let mut items = vec![];
    for (at, column) in shown.iter().enumerate() {
        // The row ids may follow the table's columns.
        let name = known.def.columns.get(at).and_then(|then| table.column(then.id)).map_or(ROW_ID_FIELD, |now| now.name.as_str());
        items.push(if name == column.name { own(name) } else { own(name).alias_qualified(column.relation.clone(), &column.name) });
    }
    let key = locking_key(&table).map_err(sql_error)?.map(|key| key.positions).unwrap_or_default();
    let arguments = std::iter::once(own(ROW_ID_FIELD)).chain(key.iter().map(|at| own(&table.columns[*at].name))).collect();
    items.push(ScalarUDF::from(MakeHandles::new(table.id, locker.clone())).call(arguments).alias(HANDLE_COLUMN));
    let source = provider_as_source(Arc::new(now.in_place_of(known).with_row_ids(ROW_ID_FIELD)));
    LogicalPlanBuilder::scan(scan.table_name.clone(), source, None)?.project(items)?.project(shown.into_iter().map(Expr::Column))?.build()
}
