//! Which of the physical rules run, and in which order: DataFusion's and ours.

mod equal_columns;
mod kept_order;
pub(crate) mod known_order;
mod late_columns;
mod limited_groups;
mod limited_windows;
mod merge_keys;
mod running_filters;
mod sorting_joins;
mod unsupported_plans;
mod written_order;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use quire_walk::Walk;

use crate::barrier::{self, RaiseBarriers, RemoveBarriers};
use crate::ordered_grouping::{LeafInOrder, OrderedGrouping};
use crate::shared_subplans::{SameLeaf, SharedSubplans};
use equal_columns::EqualColumns;
use kept_order::{KeptOrder, KeptSorts};
pub use known_order::is_less_known;
use known_order::{KnownConstants, KnownOrder};
use late_columns::LateColumns;
use limited_groups::LimitedGroups;
use limited_windows::LimitedWindows;
use running_filters::RunningFilters;
use sorting_joins::BesideSortingJoins;
use unsupported_plans::Refused;
use written_order::WrittenOrder;

/// A rule on operators.
pub type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// The first one behind which operators stay what they are.
const FIRST_OF_RUN: &str = "SharedSubplans";

/// Those of [`physical_rules`] that make a plan's operators, and those that fit them for one run: what they add is shared between operators
/// while the plan runs.
pub fn rules_of_run(rules: &[PhysicalRule]) -> (&[PhysicalRule], &[PhysicalRule]) {
    rules.split_at(rules.iter().position(|rule| rule.name() == FIRST_OF_RUN).unwrap_or(rules.len()))
}

/// DataFusion's physical rules with ours in their places among them.
pub fn physical_rules(same_leaf: SameLeaf, leaf_in_order: LeafInOrder) -> Vec<PhysicalRule> {
    let mut rules = PhysicalOptimizer::new().rules;
    // Joins take up the projections above them before the requirements are enforced, which makes operators anew: so there are fewer. What
    // enforcing puts between is moved by the second one.
    let is = |name: &'static str| move |rule: &PhysicalRule| rule.name() == name;
    let from = rules.iter().position(is("ProjectionPushdown")).expect("DataFusion has this rule, twice");
    let rule = rules.remove(from);
    let to = rules.iter().position(is("EnsureRequirements")).expect("DataFusion has this rule, before projections are pushed down");
    rules.insert(to, rule);
    for rule in rules.iter_mut().filter(|rule| is("ProjectionPushdown")(rule)) {
        *rule = Arc::new(BesideSortingJoins(rule.clone()));
    }
    let place = rules.iter().position(is("EnsureRequirements")).expect("it is where it was");
    rules[place] = Arc::new(OverOffsets(rules[place].clone()));
    rules.insert(place, Arc::new(KnownConstants));
    let place = rules.iter().position(is("FilterPushdown")).expect("DataFusion has this rule, before requirements are enforced");
    rules[place] = Arc::new(OfFilters(rules[place].clone()));
    let place = rules.iter().position(is("LimitAggregation")).expect("DataFusion has this rule, when requirements are enforced");
    rules[place] = Arc::new(LimitedGroups);
    let place = rules.iter().position(is("LimitPushPastWindows")).expect("DataFusion has this rule, behind that one");
    rules[place] = Arc::new(LimitedWindows(rules[place].clone()));
    let place = rules.iter().position(is("FilterPushdown(Post)")).expect("DataFusion has this rule, when the plan has its shape");
    rules[place] = Arc::new(RunningFilters(rules[place].clone()));
    let place = rules.iter().position(is("SanityCheckPlan")).expect("DataFusion has this rule, last");
    rules[place] = Arc::new(WrittenOrder);
    // Plans have their shape by then, and dynamic filters are not yet in the scans: later, two parts alike would differ by what the
    // joins above them filter, and sharing one would lose rows.
    let place = rules.iter().position(is("EnsureCooperative")).expect("DataFusion has this rule, before dynamic filters");
    rules.insert(place, Arc::new(RaiseBarriers));
    rules.insert(place, Arc::new(SharedSubplans::new(same_leaf)));
    rules.insert(place, Arc::new(LateColumns));
    rules.insert(place, Arc::new(KeptOrder));
    // Last: other rules know operators, not what stands for them.
    rules.push(Arc::new(RemoveBarriers));
    rules.push(Arc::new(EqualColumns));
    rules.push(Arc::new(OrderedGrouping::new(leaf_in_order)));
    rules.push(Arc::new(Refused));
    rules.insert(0, Arc::new(KeptSorts));
    // First: others go by what is known.
    rules.insert(0, Arc::new(KnownOrder));
    rules
}

/// DataFusion's rule that pushes operators' filters down, for plans that have such an operator: logical rules leave few, and it makes anew what it
/// looks at.
#[derive(Debug)]
struct OfFilters(Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for OfFilters {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.is::<FilterExec>()))? {
            return Ok(plan);
        }
        // A condition above an outer join would become one of the other side's column of that name.
        let pushed = self.0.optimize(RaiseBarriers.optimize(plan, config)?, config)?;
        RemoveBarriers.optimize(pushed, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// DataFusion's rule that puts sorts where an order is required, and leaves them out where they are not needed; for OFFSETs and limits, see
/// [`barrier`], and for merges [`merge_keys`].
#[derive(Debug)]
struct OverOffsets(Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for OverOffsets {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let ordered = barrier::before_offsets(plan.clone(), |plan| self.0.optimize(plan, config))?;
        let has_more = |count: fn(&Arc<dyn ExecutionPlan>) -> usize| count(&ordered) > count(&plan);
        merge_keys::completed(match has_more(barrier::limits_below) || has_more(barrier::unlimited) {
            true => barrier::before_limits(plan, |plan| self.0.optimize(plan, config))?,
            false => ordered,
        })
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}
