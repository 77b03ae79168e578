//! WITH queries. As in PostgreSQL, one that is read once and has no side effects is planned where it is read.

use std::sync::Arc;

use quire_binder::tree::{Body, Cte, Id, Query, Statement};

use super::query::{UNKNOWN_ROWS, references};
use super::{Goal, Planner, WithSource, is_volatile};
use crate::program::plan::{Operator, Plan, WithPlan};

/// The assumed number of iterations of a recursive query.
const ITERATIONS: f64 = 4.0;
const WORKING_ROWS: f64 = 4.0;

impl Planner<'_> {
    /// Plans WITH queries and brings them into scope. Returns the numbers of those that depend on outer columns.
    pub(super) fn with_queries(&mut self, queries: Vec<Cte>) -> Option<Vec<usize>> {
        let mut correlated = vec![];
        for Cte { id, name, materialized, is_recursive, statement, column_aliases: _ } in queries {
            let Statement::Query(query) = statement else { return None };
            let references = self.survey.with_references.iter().filter(|read| **read == id).count();
            if references <= usize::from(is_recursive) {
                continue;
            }
            self.with_sources.remove(&id);
            let reads = self.outer_columns(&|visit| query.walk(visit));
            if references == 1 && materialized != Some(true) && !is_volatile(&|visit| query.walk(visit)) {
                self.with_sources.insert(id, (WithSource::Inlined(Arc::from(query)), reads));
                continue;
            }
            let (number, outputs) = (self.with.len(), self.new_ids(query.columns.len()));
            self.with.push(WithPlan { name, plan: Plan::one_row(), outputs: outputs.clone() });
            let plan = if is_recursive { self.recursion(id, number, *query, &outputs) } else { self.query(*query, &outputs, Goal::ALL) };
            self.with[number].plan = plan.filter(|plan| self.is_small(plan, Goal::ALL))?;
            correlated.extend((!reads.is_empty()).then_some(number));
            self.with_sources.insert(id, (WithSource::Materialized(number), reads));
        }
        Some(correlated)
    }

    fn recursion(&mut self, id: Id, number: usize, query: Query, outputs: &[Id]) -> Option<Plan> {
        let Body::SetOperation(union) = query.body else { return None };
        let [first, next] = <[Query; 2]>::try_from(union.queries).ok().filter(|_| query.with.is_empty())?;
        let keys = references(outputs, &query.columns)?;
        let first = self.term(first, outputs, &query.columns)?;
        // Whatever reads the working table counts as correlated, so its rows are not kept from one iteration to the next.
        self.with_sources.insert(id, (WithSource::WorkingTable(number), vec![id]));
        let iterations = Plan::leaf(Operator::Iterations(number), ITERATIONS * (first.estimate.rows / UNKNOWN_ROWS).max(1.0));
        let next = self.term(next, outputs, &query.columns)?;
        let plan = Plan::append(vec![first, iterations.join(self.with_iteration_credit(next), false)]);
        Some(if union.all { plan } else { plan.then(Operator::Distinct(keys)) })
    }

    /// Plans a scan of a materialized WITH query into the columns `ids`.
    pub(super) fn with_scan(&self, id: Id, ids: Vec<Id>) -> Option<Plan> {
        match self.with_sources.get(&id)?.0 {
            WithSource::Inlined(_) => None,
            WithSource::WorkingTable(number) => Some(Plan::leaf(Operator::With { number, ids, is_working_table: true }, WORKING_ROWS)),
            WithSource::Materialized(number) => {
                let of_query = self.with[number].plan.estimate;
                let mut scan = Plan::leaf(Operator::With { number, ids, is_working_table: false }, of_query.rows);
                scan.estimate.credit = of_query.credit;
                Some(scan.estimated(|estimate| (estimate.is_single, estimate.has_effects) = (of_query.is_single, of_query.has_effects)))
            }
        }
    }
}
