//! Compiles the expressions and predicates of indexes. The results are cached beside the tables' pages.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::DefaultTableSource;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Expr, Ident};
use quire_types::{IndexForm, KeyPart, TableDef};
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::planner::row_expressions::over_table;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::mentioned_columns::mentioned_columns;
use crate::table::key_form::{FormParts, KeyForm, searched_forms};
use crate::table::page_reader::PageColumns;
use crate::table::provider::QuireTable;

/// How the keys of a table's index are computed.
pub(crate) fn key_form(state: &SessionState, source: &PageColumns, table: &TableDef, index: &IndexForm) -> Result<Arc<KeyForm>, SqlError> {
    source.forms.get(table, index, || form_parts(state, table, index))
}

fn form_parts(state: &SessionState, table: &TableDef, index: &IndexForm) -> Result<FormParts, SqlError> {
    let mut exprs = vec![];
    let mut types = vec![];
    for key in &index.keys {
        let (expr, ty) = match &key.part {
            KeyPart::Column(id) => {
                let column = table.column(*id).ok_or_else(|| SqlError::internal("an index has a column that its table lacks"))?;
                (Expr::Identifier(Ident::with_quote('"', &column.name)), column.ty)
            }
            KeyPart::Expression { sql, ty } => (parse_sql_expression(sql)?, *ty),
        };
        exprs.push(expr);
        types.push(ty);
    }
    exprs.extend(index.predicate.as_deref().map(parse_sql_expression).transpose()?);
    let mentioned: Vec<String> = exprs.iter().flat_map(mentioned_columns).collect();
    let mut read = table.clone();
    read.columns.retain(|column| mentioned.contains(&column.name));
    let mut physical = over_table(state, &read, &exprs)?;
    let predicate = if index.predicate.is_some() { physical.pop() } else { None };
    Ok(FormParts {
        reads: read.columns.iter().map(|column| column.id).collect(),
        predicate,
        keys: physical.into_iter().zip(types).collect(),
    })
}

/// Makes the forms by which scans of a plan can look for rows. Without one a scan looks at all rows, so a failure costs no more than that: whoever
/// writes to the table is told of it.
pub(crate) fn make_searched(state: &SessionState, plan: &LogicalPlan) -> Result<()> {
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(source) = scan.source.downcast_ref::<DefaultTableSource>()
            && let Some(table) = source.table_provider.downcast_ref::<QuireTable>()
        {
            for form in table.def.constraints.iter().filter_map(|constraint| constraint.kind.index_form()).flat_map(searched_forms) {
                let _made = key_form(state, &table.source, &table.def, &form);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}
