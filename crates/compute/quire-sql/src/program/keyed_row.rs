//! Queries that read one row by the key by which rows are locked. A session can lock that row before it takes a snapshot.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::{Constant, Expr, RowLock, Volatility};
use quire_types::TableDef;
use smallvec::SmallVec;

use super::expr::{Frame, RowExpr};
use super::plan::{Operator, QueryPlan};
use super::survey::Survey;
use crate::base::row_value::RowValue;
use crate::planner::statement_context::StatementContext;
use crate::transaction::locks::row_locks::row_key;
use crate::transaction::scope::ScopeCell;

/// A query that reads a single row by its locking key: the table, the lock mode and the key's expressions.
pub(crate) struct KeyedRow {
    pub(crate) table: Arc<TableDef>,
    pub(crate) lock: Option<RowLock>,
    /// Whether a condition, a policy or a limit may still reject the row.
    pub(crate) has_filter: bool,
    /// The expression for each key column, with whether trailing blanks are ignored.
    key: Vec<(RowExpr, bool)>,
}

impl KeyedRow {
    pub(super) fn of(query: &QueryPlan, survey: &Survey, cell: &ScopeCell) -> Option<KeyedRow> {
        let ([table], false, true) = (&survey.tables[..], survey.calls_users, query.subplans.is_empty()) else { return None };
        let (mut plan, mut lock, mut has_filter) = (&query.root, None, false);
        let scan = loop {
            match &plan.operator {
                Operator::Scan(scan) => break scan,
                Operator::Compute(_) => {}
                Operator::Filter(_) => has_filter = true,
                Operator::Limit(counts, _) => {
                    has_filter |= !matches!(&**counts, [None, Some(limit)] if matches!(limit.without_implicit_casts().as_constant(), Some(Constant::Integer(1..))));
                }
                Operator::Lock(targets, _) => lock = Some(targets[0].lock),
                _ => return None,
            }
            plan = &plan.inputs[0];
        };
        let path = scan.source.path.as_ref().filter(|path| path.keys.iter().all(|key| key.column.is_some()))?;
        if !plan.estimate.is_single || !table.has_only_own_rows() || Some(path.ordinal) != row_key(table) {
            return None;
        }
        // The key is computed before the statement begins, perhaps on a thread that serves clients.
        let catalog = cell.catalog();
        let compiled = |value: &Expr| {
            let compiled = RowExpr::over(cell, value, &[]).ok().filter(|_| value.volatility(&catalog) == Volatility::Immutable)?;
            compiled.is_cheap().then_some((compiled, value.ty.is(Type::BPCHAR)))
        };
        let key = scan.search.equal.iter().map(|value| compiled(value.as_ref()?)).collect::<Option<_>>()?;
        Some(KeyedRow { table: table.clone(), lock, has_filter, key })
    }

    /// Evaluates the key's columns. Returns `None` if a value is NULL or fails; running the query then reports the error. A number in the
    /// result may be out of range for its column.
    pub(crate) fn key(&self, context: &StatementContext, parameters: &[RowValue]) -> Option<SmallVec<RowValue, 4>> {
        let frame = Frame::new(&context.cell, &[], parameters);
        let value = |(expr, is_padded): &(RowExpr, bool)| {
            let value = expr.evaluate(&frame).ok().filter(|value| !value.is_null())?;
            Some(if *is_padded { RowValue::text(value.as_str()?.trim_end_matches(' ')) } else { value })
        };
        self.key.iter().map(value).collect()
    }
}
