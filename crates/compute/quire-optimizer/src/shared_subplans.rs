//! Common subplan elimination: a subplan that occurs more than once in a physical plan is computed once, and each consumer reads its
//! result.
//!
//! DataFusion plans a CTE again for each reference. The rule finds the subplans that came out equal and puts a [`SharedExec`] on top of
//! each. It looks at the whole plan, including scalar subqueries, so it does not depend on how the query was written. A join is not shared
//! if the runtime filters that it would lose save more ([`cost`]).
//!
//! Copies of a volatile CTE ([`copy_of`](crate::copy_of)) are always shared, because correctness requires it.

mod batches;
mod cost;
mod exec;
mod run;
mod same;

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::expressions::UnKnownColumn;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateOutputMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning, replace_children_if_necessary};

use crate::OptimizerOptions;
use crate::eager_aggregation::is_partial;
use crate::filter_paths::{KeyFilter, at_inputs};
use crate::physical_rules::known_order::window_of;
use crate::volatile_expressions::{named_as, number_of};
use cost::Costs;
use exec::{Shared, SharedExec};
use same::{repeatable, same};

/// A callback that tells whether two scans return the same rows in the same partitions. In doubt it must return false.
pub type SameLeaf = Arc<dyn Fn(&dyn ExecutionPlan, &dyn ExecutionPlan) -> bool + Send + Sync>;

/// Whether the operator is a consumer of a shared subplan, which runs once for all its consumers.
pub fn is_shared(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<SharedExec>()
}

/// The physical rule that computes repeated subplans once. It must run before dynamic filters are pushed down; see
/// [`physical_rules`](crate::physical_rules).
pub struct SharedSubplans {
    same_leaf: SameLeaf,
}

impl SharedSubplans {
    pub fn new(same_leaf: SameLeaf) -> SharedSubplans {
        SharedSubplans { same_leaf }
    }
}

impl fmt::Debug for SharedSubplans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedSubplans")
    }
}

impl PhysicalOptimizerRule for SharedSubplans {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let is_off = config.extensions.get::<OptimizerOptions>().is_some_and(|options| !options.shared_subplans);
        let is_candidate = if is_off { is_copy } else { |plan: &Arc<dyn ExecutionPlan>| is_copy(plan) || costly(plan) };
        let mut candidates = vec![];
        find(&plan, is_candidate, &mut candidates);
        if candidates.len() < 2 {
            return Ok(plan);
        }
        let mut parts = Parts::of(candidates, &self.same_leaf);
        parts.choose(&plan, &Costs::new(config.execution.batch_size.get()))?;
        if parts.alike.iter().all(|part| part.uses < 2) {
            return Ok(plan);
        }
        parts.share(plan)
    }

    fn name(&self) -> &str {
        "SharedSubplans"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether the operator is a recursive query, which runs its subplans repeatedly on different rows.
fn runs_again(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<RecursiveQueryExec>()
}

/// Whether buffering this operator's output is cheaper than running it again.
fn costly(plan: &Arc<dyn ExecutionPlan>) -> bool {
    match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => matches!(aggregate.mode().output_mode(), AggregateOutputMode::Final) && !is_partial(aggregate),
        None => plan.is::<HashJoinExec>() || plan.is::<SortExec>() || window_of(plan).is_some(),
    }
}

/// Whether the operator is one of the copies of a volatile CTE, which must all return the same rows.
fn is_copy(plan: &Arc<dyn ExecutionPlan>) -> bool {
    number_of(plan.as_ref()).is_some()
}

/// Collects the subplans that may be shared, from the top down.
fn find(plan: &Arc<dyn ExecutionPlan>, is_candidate: fn(&Arc<dyn ExecutionPlan>) -> bool, found: &mut Vec<Arc<dyn ExecutionPlan>>) {
    if runs_again(plan) {
        return;
    }
    if is_candidate(plan) {
        found.push(plan.clone());
    }
    for child in plan.children() {
        find(child, is_candidate, found);
    }
}

/// Whether two subplans return the same rows.
fn alike(a: &Arc<dyn ExecutionPlan>, b: &Arc<dyn ExecutionPlan>, same_leaf: &SameLeaf) -> bool {
    match (number_of(a.as_ref()), number_of(b.as_ref())) {
        (None, None) => same(a, b, same_leaf) && repeatable(a),
        (a, b) => a == b,
    }
}

/// Repartitions and sorts shared `rows` to match the `copy` that they replace. Each copy was planned for its position, and the operators
/// above rely on its properties.
fn arranged_as(copy: &Arc<dyn ExecutionPlan>, rows: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let (wanted, given) = (copy.output_partitioning(), rows.output_partitioning());
    let rows: Arc<dyn ExecutionPlan> = match wanted {
        _ if wanted.partition_count() == 1 && given.partition_count() > 1 => Arc::new(CoalescePartitionsExec::new(rows)),
        // No operator above can use a hash key that is no longer a column.
        Partitioning::Hash(keys, _) if wanted != given && !keys.iter().any(|key| key.is::<UnKnownColumn>()) => {
            Arc::new(RepartitionExec::try_new(rows, wanted.clone())?)
        }
        _ => rows,
    };
    Ok(match copy.output_ordering() {
        Some(order) if !rows.equivalence_properties().ordering_satisfy(order.clone())? => {
            Arc::new(SortExec::new(order.clone(), rows).with_preserve_partitioning(true))
        }
        _ => rows,
    })
}

/// The candidate subplans of a plan, grouped into classes of equal subplans.
#[derive(Default)]
struct Parts {
    /// Maps the address of each subplan that may be shared to the index of its class of equal subplans in `alike`.
    of: HashMap<*const (), usize>,
    alike: Vec<EqualSubplans>,
}

/// A class of equal subplans.
struct EqualSubplans {
    first: Arc<dyn ExecutionPlan>,
    /// The number of equal subplans in this class. After [`Parts::choose`], the number that read the shared result.
    uses: usize,
    /// The shared state and the subplan that computes it, set when the first of several equal subplans is rewritten.
    shared: Option<(Arc<Shared>, Arc<dyn ExecutionPlan>)>,
}

fn address(plan: &Arc<dyn ExecutionPlan>) -> *const () {
    Arc::as_ptr(plan).cast()
}

impl Parts {
    fn of(candidates: Vec<Arc<dyn ExecutionPlan>>, same_leaf: &SameLeaf) -> Parts {
        let mut parts = Parts::default();
        for plan in candidates {
            let known = parts.alike.iter().position(|known| alike(&known.first, &plan, same_leaf));
            parts.of.insert(address(&plan), known.unwrap_or(parts.alike.len()));
            match known {
                Some(known) => parts.alike[known].uses += 1,
                None => parts.alike.push(EqualSubplans { first: plan, uses: 1, shared: None }),
            }
        }
        parts
    }

    /// Decides which subplans are shared. Each round unshares the outermost subplan that is cheaper as separate copies, whose inner
    /// subplans then have more consumers.
    fn choose(&mut self, plan: &Arc<dyn ExecutionPlan>, costs: &Costs) -> Result<()> {
        'rounds: while self.alike.iter().any(|part| part.uses > 1) {
            let mut places = vec![vec![]; self.alike.len()];
            self.find_places(plan, vec![], &mut places);
            for (part, places) in self.alike.iter_mut().zip(&places) {
                if places.len() > 1 && costs.is_cheaper_apart(&part.first, places)? {
                    part.uses = 0;
                    continue 'rounds;
                }
            }
            for (part, places) in self.alike.iter_mut().zip(&places) {
                part.uses = places.len();
            }
            break;
        }
        Ok(())
    }

    /// Records, for each occurrence of a repeated subplan, the runtime filters that reach it. The contents of second and later occurrences
    /// will not run and are skipped.
    fn find_places<'a>(&self, plan: &'a Arc<dyn ExecutionPlan>, mut filters: Vec<KeyFilter<'a>>, places: &mut [Vec<Vec<KeyFilter<'a>>>]) {
        if runs_again(plan) {
            return;
        }
        if let Some(part) = self.repeated(plan) {
            places[part].push(std::mem::take(&mut filters));
            if places[part].len() > 1 {
                return;
            }
        }
        for (input, filters) in at_inputs(plan, &filters) {
            self.find_places(input, filters, places);
        }
    }

    /// Returns the index of the class of subplans equal to this one, if that class has several uses.
    fn repeated(&self, plan: &Arc<dyn ExecutionPlan>) -> Option<usize> {
        self.of.get(&address(plan)).copied().filter(|&part| self.alike[part].uses > 1)
    }

    /// Rewrites the plan so that equal subplans are shared. All get the first one's input, so that nested shared subplans have the same
    /// consumers whichever copy runs.
    fn share(&mut self, plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        if runs_again(&plan) {
            return Ok(plan);
        }
        let part = self.repeated(&plan);
        if let Some((shared, input)) = part.and_then(|part| self.alike[part].shared.as_ref()) {
            let shared = Arc::new(SharedExec::new(shared.clone(), input.clone()));
            return if is_copy(&plan) { arranged_as(&plan, shared) } else { named_as(shared, &plan.schema()) };
        }
        let children: Vec<_> = plan.children().into_iter().cloned().collect();
        let children = children.into_iter().map(|child| self.share(child)).collect::<Result<Vec<_>>>()?;
        let plan = replace_children_if_necessary(plan, children)?;
        let Some(part) = part else { return Ok(plan) };
        let id = 1 + self.alike.iter().filter(|alike| alike.shared.is_some()).count();
        let shared = Arc::new(Shared::new(id));
        self.alike[part].shared = Some((shared.clone(), plan.clone()));
        Ok(Arc::new(SharedExec::new(shared, plan)))
    }
}
