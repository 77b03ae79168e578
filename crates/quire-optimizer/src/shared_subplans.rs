//! A part that occurs more than once in a physical plan is computed once, and each place reads what it gave.
//!
//! DataFusion plans a CTE again for each place that names it. The rule finds the parts that came out alike and puts a [`SharedExec`] on
//! top of each. It looks at the whole plan, scalar sub-queries included, so it does not matter how the query said it. A join is not
//! shared where the running filters that it would lose save more ([`cost`]).
//!
//! Copies of a CTE whose values differ from call to call ([`copy_of`](crate::copy_of)) are shared in any case: there it is no matter of speed.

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

/// Whether two leaves of a plan (scans) give the same rows in the same partitions. Only their maker can tell; in doubt, they do not.
pub type SameLeaf = Arc<dyn Fn(&dyn ExecutionPlan, &dyn ExecutionPlan) -> bool + Send + Sync>;

/// Whether what is below is run for several places, by one of them.
pub fn is_shared(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<SharedExec>()
}

/// The rule. It must run before dynamic filters are pushed down; see [`physical_rules`](crate::physical_rules).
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

/// The iterations of a recursive query run its parts again and again, each time on other rows.
fn runs_again(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<RecursiveQueryExec>()
}

/// Whether to keep what this operator gives is cheaper than to run it once more.
fn costly(plan: &Arc<dyn ExecutionPlan>) -> bool {
    match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => matches!(aggregate.mode().output_mode(), AggregateOutputMode::Final) && !is_partial(aggregate),
        None => plan.is::<HashJoinExec>() || plan.is::<SortExec>() || window_of(plan).is_some(),
    }
}

/// Whether it is one of several that have to give the same rows.
fn is_copy(plan: &Arc<dyn ExecutionPlan>) -> bool {
    number_of(plan.as_ref()).is_some()
}

/// Parts that may be shared, from the top down.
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

/// Whether two parts give the same rows.
fn alike(a: &Arc<dyn ExecutionPlan>, b: &Arc<dyn ExecutionPlan>, same_leaf: &SameLeaf) -> bool {
    match (number_of(a.as_ref()), number_of(b.as_ref())) {
        (None, None) => same(a, b, same_leaf) && repeatable(a),
        (a, b) => a == b,
    }
}

/// The rows in the partitions and the order of a copy that they stand for. Each copy was planned for its place, and what is above relies on it.
fn arranged_as(copy: &Arc<dyn ExecutionPlan>, rows: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let (wanted, given) = (copy.output_partitioning(), rows.output_partitioning());
    let rows: Arc<dyn ExecutionPlan> = match wanted {
        _ if wanted.partition_count() == 1 && given.partition_count() > 1 => Arc::new(CoalescePartitionsExec::new(rows)),
        // A key that is no column any more is of no use to anybody above.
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

/// Which parts of a plan are alike.
#[derive(Default)]
struct Parts {
    /// By address: the place in `alike`.
    of: HashMap<*const (), usize>,
    alike: Vec<Alike>,
}

/// Parts that are alike.
struct Alike {
    first: Arc<dyn ExecutionPlan>,
    /// How many of them there are; after [`Parts::choose`], how many read the shared rows.
    uses: usize,
    /// Set at the first of them.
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
                None => parts.alike.push(Alike { first: plan, uses: 1, shared: None }),
            }
        }
        parts
    }

    /// Decides which parts are shared. Each round gives up the outermost one that is cheaper apart, whose inner parts then have more places.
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

    /// Notes each part's places, as the filters that arrive there. What is in the second and later of parts alike will not run, and does not count.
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

    /// The place in `alike` of a part that has several uses.
    fn repeated(&self, plan: &Arc<dyn ExecutionPlan>) -> Option<usize> {
        self.of.get(&address(plan)).copied().filter(|&part| self.alike[part].uses > 1)
    }

    /// The plan in which parts alike are shared. All of them get the first one's input, so that the readers of a part within them are
    /// the same whichever of them runs.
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
