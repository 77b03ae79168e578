//! Compiles the expressions and predicates of indexes. The results are cached beside the tables' pages.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::DefaultTableSource;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use quire_binder::Clause;
use quire_types::{IndexForm, KeyPart, TableDef};
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::lower::definitions::bind_over;
use crate::table::key_form::{FormParts, KeyForm, searched_forms};
use crate::table::page_reader::PageColumns;
use crate::table::provider::QuireTable;
use crate::transaction::scope::ScopeCell;

/// How the keys of a table's index are computed.
pub(crate) fn key_form(
    state: &SessionState,
    cell: &ScopeCell,
    source: &PageColumns,
    table: &TableDef,
    index: &IndexForm,
) -> Result<Arc<KeyForm>, SqlError> {
    source.forms.get(table, index, || form_parts(state, cell, table, index))
}

fn form_parts(state: &SessionState, cell: &ScopeCell, table: &TableDef, index: &IndexForm) -> Result<FormParts, SqlError> {
    let clauses = index.keys.iter().filter(|key| matches!(key.part, KeyPart::Expression { .. })).map(|_| Clause::IndexExpression);
    let mut row = bind_over(cell, table, &index.texts().zip(clauses.chain([Clause::IndexPredicate])).collect::<Vec<_>>())?;
    let mut types = vec![];
    for (at, key) in index.keys.iter().enumerate() {
        types.push(match &key.part {
            KeyPart::Column(id) => {
                let place = table.columns.iter().position(|column| column.id == *id);
                let place = place.ok_or_else(|| SqlError::internal("an index has a column that its table lacks"))?;
                row.exprs.insert(at, row.columns[place].expr());
                table.columns[place].ty
            }
            KeyPart::Expression { ty, .. } => *ty,
        });
    }
    let reads = row.reads();
    row.columns = reads.iter().map(|place| row.columns[*place].clone()).collect();
    let mut physical = row.compile(state, cell)?;
    let predicate = if index.predicate.is_some() { physical.pop() } else { None };
    Ok(FormParts {
        reads: reads.into_iter().map(|place| table.columns[place].id).collect(),
        predicate,
        keys: physical.into_iter().zip(types).collect(),
    })
}

/// Makes the forms by which scans of a plan can look for rows. Without one a scan looks at all rows, so a failure costs no more than that: whoever
/// writes to the table is told of it.
pub(crate) fn make_searched(state: &SessionState, cell: &ScopeCell, plan: &LogicalPlan) -> Result<()> {
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(source) = scan.source.downcast_ref::<DefaultTableSource>()
            && let Some(table) = source.table_provider.downcast_ref::<QuireTable>()
        {
            for form in table.def.constraints.iter().filter_map(|constraint| constraint.kind.index_form()).flat_map(searched_forms) {
                let _made = key_form(state, cell, &table.source, &table.def, &form);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}
