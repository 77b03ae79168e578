//! Plain queries of a WITH whose other queries change rows, where they might give other rows the next time:
//! `WITH n AS (SELECT gen_random_uuid() AS id), p AS (INSERT INTO parent SELECT id FROM n) INSERT INTO child SELECT id FROM n`.
//!
//! Each change is a query of its own, and all are to read the same rows. So such a query runs to its end first, and its rows are kept in memory.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::catalog::MemTable;
use datafusion::sql::sqlparser::ast::{Cte, Expr, Ident, ObjectName, Query, Statement, With};
use quire_optimizer::is_varying;
use quire_types::Catalog;
use quire_walk::{Visit, visit_expressions, visit_relations};

use crate::SqlError;
use crate::dml::returning::in_memory;
use crate::planner::locking_clauses::has_locks;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::identifiers::{fold, split};
use crate::syntax::parse::parse;
use crate::syntax::queries;
use crate::syntax::user_calls::is_volatile_call;
use crate::transaction::state::Transaction;

/// How often queries of a WITH are named. In one that changes nothing it counts twice: it may be read by several itself.
pub(crate) struct Readers(HashMap<String, usize>);

impl Readers {
    /// `is_change` tells which of the parts change rows; `rest` is the statement without them.
    pub(crate) fn of(parts: &[Cte], rest: &Query, is_change: impl Fn(&Query) -> bool) -> Readers {
        let mut named = HashMap::new();
        let mut note = |query: &Query, times: usize| {
            let _: ControlFlow<()> = visit_relations(query, |name| {
                if let Ok((None, name)) = split(name) {
                    *named.entry(name).or_default() += times;
                }
                ControlFlow::Continue(())
            });
        };
        parts.iter().for_each(|part| note(&part.query, if is_change(&part.query) { 1 } else { 2 }));
        note(rest, 1);
        Readers(named)
    }

    fn are_several(&self, part: &Cte) -> bool {
        self.0.get(&fold(&part.alias.name)).is_some_and(|times| *times > 1)
    }
}

impl StatementContext {
    /// The rows of such a query; `None` for one that gives the same each time, or is read once. `with` are queries that it reads by name.
    pub(crate) async fn computed_part(
        &mut self,
        part: &Cte,
        readers: &Readers,
        with: Option<With>,
        transaction: &mut Transaction,
    ) -> Result<Option<MemTable>, SqlError> {
        if !readers.are_several(part) || !may_vary(part.query.as_ref(), &self.cell.get().catalog) {
            return Ok(None);
        }
        let planned = self.plan_part(part.query.clone(), with).await?;
        self.rows_of_part(&planned, transaction).await.map(Some)
    }

    pub(super) async fn plan_part(&self, part: Box<Query>, with: Option<With>) -> Result<query::Query, SqlError> {
        let rows = queries::derived(part, Ident::with_quote('"', "part"), vec![]);
        let mut query = queries::select(vec![queries::all_columns()], vec![rows], None);
        query.with = with;
        query::plan(&self.context, Statement::Query(query)).await
    }

    pub(super) async fn rows_of_part(&mut self, planned: &query::Query, transaction: &mut Transaction) -> Result<MemTable, SqlError> {
        let (_, rows) = self.start(planned, transaction).await?;
        in_memory(planned, rows, &self.engine.held_rows).await
    }
}

/// Whether a query locks rows or calls what differs from call to call, itself or in the text of a view.
fn may_vary(query: &impl Visit, catalog: &Catalog) -> bool {
    let calls = |expr: &Expr| match expr {
        Expr::Function(call) if call.name.0.last().and_then(|name| name.as_ident()).is_some_and(|name| is_varying(&fold(name))) => {
            ControlFlow::Break(())
        }
        _ if is_volatile_call(expr, catalog) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    let of_view = |name: &ObjectName| {
        let view = split(name).ok().and_then(|(schema, name)| catalog.view_by_name(catalog.schema_by_name(&schema?)?.id, &name));
        let text = view.and_then(|view| parse(&view.sql).ok()).unwrap_or_default();
        if text.iter().any(|statement| may_vary(statement, catalog)) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    has_locks(query) || visit_expressions(query, calls).is_break() || visit_relations(query, of_view).is_break()
}
