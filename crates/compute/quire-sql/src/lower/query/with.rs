//! WITH queries. Each is lowered once, and every reference gets a copy of the plan; the optimizer runs equal copies once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{LogicalPlan, RecursiveQuery};
use quire_binder::tree::{Body, Cte, Id, Query, Statement};
use quire_functions::functions::TERM;
use quire_operators::errors::datafusion_error;
use quire_optimizer::{copy_of, plan_size};
use quire_passes::correlation::plan_varies;

use super::limits::{fenced, is_fence};
use super::nodes::{self, List};
use super::select::labels;
use super::{Handles, Rows};
use crate::SqlError;
use crate::lower::value::pinned;
use crate::lower::{Lowering, Result, Value, too_many_copies};

/// The limit on the total size of the plan copies for repeated references to WITH queries. A chain of queries that each read the previous
/// one twice doubles at each link, and a plan of this size takes the optimizer several seconds.
const COPIED_SIZE_MAX: usize = 200_000;

impl Lowering<'_> {
    pub(super) fn with_queries(&mut self, queries: &[Cte]) -> Result<()> {
        static COPIES: AtomicU64 = AtomicU64::new(1);
        for cte in queries {
            let Statement::Query(query) = &cte.statement else { return Err(SqlError::internal("a change is left in a WITH clause")) };
            if !self.context.read.contains(&cte.id) {
                continue;
            }
            let rows = if cte.is_recursive { self.recursion(cte, query)? } else { self.query(query, Handles::Used)? };
            let Rows { mut plan, values } = self.materialized(rows, &labels(&query.columns))?;
            if (cte.materialized == Some(true) || is_fence(query)) && !cte.is_recursive {
                plan = fenced(plan)?;
            }
            if plan_varies(&plan).map_err(datafusion_error)? {
                plan = copy_of(COPIES.fetch_add(1, Ordering::Relaxed), plan);
            }
            self.context.with_queries.insert(cte.id, Rows { plan, values });
        }
        Ok(())
    }

    /// Returns a copy of a WITH query's plan for one reference. Fails if the copies grow too large.
    pub(super) fn with_query_rows(&mut self, id: Id) -> Result<Option<Rows>> {
        let Some(rows) = self.context.with_queries.get(&id) else { return Ok(None) };
        if !self.context.referenced.insert(id) {
            self.context.copied_size += plan_size(&rows.plan);
        }
        if self.context.copied_size > COPIED_SIZE_MAX { Err(too_many_copies("a WITH query")) } else { Ok(Some(rows.clone())) }
    }

    fn recursion(&mut self, cte: &Cte, query: &Query) -> Result<Rows> {
        let Body::SetOperation(union) = &query.body else { return Err(SqlError::internal("a recursive query is no UNION")) };
        self.with_queries(&query.with)?;
        let name = self.unique_name(&cte.name);
        let names: Vec<String> = query.columns.iter().map(|column| self.unique_name(&column.name)).collect();
        let first = self.term(&union.queries[0], query)?;
        let mut references = |qualifier: Option<TableReference>| -> Vec<Value> {
            names.iter().zip(&first.values).map(|(name, value)| self.reference(Column::new(qualifier.clone(), name), value)).collect()
        };
        let (values, of_step) = (references(None), references(Some(TableReference::bare(name.as_str()))));
        let first = term_plan(first, &names, &values)?;
        let table = Arc::new(CteWorkTable::new(&name, first.schema().inner().clone()));
        let step = Rows { plan: nodes::scan(TableReference::bare(name.as_str()), table, None)?, values: of_step };
        self.context.with_queries.insert(cte.id, step);
        let mut next = self.term(&union.queries[1], query)?;
        next.values =
            next.values.into_iter().zip(&values).map(|(value, column)| self.represent(value, &column.field)).collect::<Result<_>>()?;
        let next = term_plan(next, &names, &values)?;
        let recursion = RecursiveQuery::try_new(name, Arc::new(first), Arc::new(next), !union.all).map_err(datafusion_error)?;
        Ok(Rows { plan: LogicalPlan::RecursiveQuery(recursion), values })
    }

    /// Translates one term of a recursive query to a DataFusion plan, with columns widened to Arrow types that hold any value that an
    /// iteration may compute.
    fn term(&mut self, term: &Query, whole: &Query) -> Result<Rows> {
        let mut rows = self.query(term, Handles::Used)?;
        for (value, column) in rows.values.iter_mut().zip(&whole.columns) {
            let converted = self.convert(value.clone(), column.ty)?;
            *value = self.widest(converted)?;
        }
        Ok(rows)
    }
}

/// Projects one term of a recursive query to the common fields. DataFusion needs the fields of both terms equal, including metadata and
/// nullability.
fn term_plan(rows: Rows, names: &[String], columns: &[Value]) -> Result<LogicalPlan> {
    let mut list = List::new(rows.plan);
    for ((value, name), column) in rows.values.into_iter().zip(names).zip(columns) {
        list.push(pinned(TERM, vec![value], column.ty, Arc::new(column.field.as_ref().clone().with_nullable(true))), name);
    }
    list.build().map(LogicalPlan::Projection)
}
