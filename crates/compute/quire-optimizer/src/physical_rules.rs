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
use unsupported_plans::ReplaceUnsupported;
use written_order::WrittenOrder;

/// A shared physical optimizer rule.
pub type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// The name of the first physical optimizer rule that runs again for each execution of a plan. From this rule on, the plan's operators stay
/// the same.
const FIRST_OF_RUN: &str = "SharedSubplans";

/// Splits the result of [`physical_rules`] into the rules that build a plan's operators and those that prepare them for one execution, by
/// adding state that operators share while they run.
pub fn rules_of_run(rules: &[PhysicalRule]) -> (&[PhysicalRule], &[PhysicalRule]) {
    rules.split_at(rules.iter().position(|rule| rule.name() == FIRST_OF_RUN).unwrap_or(rules.len()))
}

/// Returns DataFusion's physical optimizer rules, with Quire's rules and wrappers inserted among them.
pub fn physical_rules(same_leaf: SameLeaf, leaf_in_order: LeafInOrder) -> Vec<PhysicalRule> {
    let mut rules = PhysicalOptimizer::new().rules;
    // Projections are pushed into joins before requirements are enforced, so that fewer operators are rebuilt. The second projection
    // pushdown handles what enforcement inserts.
    let is = |name: &'static str| move |rule: &PhysicalRule| rule.name() == name;
    let from = rules.iter().position(is("ProjectionPushdown")).expect("DataFusion has this rule, twice");
    let rule = rules.remove(from);
    let to = rules.iter().position(is("EnsureRequirements")).expect("DataFusion has this rule, before projections are pushed down");
    rules.insert(to, rule);
    for rule in rules.iter_mut().filter(|rule| is("ProjectionPushdown")(rule)) {
        *rule = Arc::new(BesideSortingJoins(rule.clone()));
    }
    let place = rules.iter().position(is("EnsureRequirements")).expect("it is where it was");
    rules[place] = Arc::new(OffsetSafeSorting(rules[place].clone()));
    rules.insert(place, Arc::new(KnownConstants));
    let place = rules.iter().position(is("FilterPushdown")).expect("DataFusion has this rule, before requirements are enforced");
    rules[place] = Arc::new(OnlyWithFilters(rules[place].clone()));
    let place = rules.iter().position(is("LimitAggregation")).expect("DataFusion has this rule, when requirements are enforced");
    rules[place] = Arc::new(LimitedGroups);
    let place = rules.iter().position(is("LimitPushPastWindows")).expect("DataFusion has this rule, behind that one");
    rules[place] = Arc::new(LimitedWindows(rules[place].clone()));
    let place = rules.iter().position(is("FilterPushdown(Post)")).expect("DataFusion has this rule, when the plan has its shape");
    rules[place] = Arc::new(RunningFilters(rules[place].clone()));
    let place = rules.iter().position(is("SanityCheckPlan")).expect("DataFusion has this rule, last");
    rules[place] = Arc::new(WrittenOrder);
    // At this point plans have their shape, and dynamic filters are not yet in the scans. Later, two equal subplans would differ by the
    // filters of the joins above them, and sharing one would lose rows.
    let place = rules.iter().position(is("EnsureCooperative")).expect("DataFusion has this rule, before dynamic filters");
    rules.insert(place, Arc::new(RaiseBarriers));
    rules.insert(place, Arc::new(SharedSubplans::new(same_leaf)));
    rules.insert(place, Arc::new(LateColumns));
    rules.insert(place, Arc::new(KeptOrder));
    // Last, because other rules do not recognize the operators that replace DataFusion's.
    rules.push(Arc::new(RemoveBarriers));
    rules.push(Arc::new(EqualColumns));
    rules.push(Arc::new(OrderedGrouping::new(leaf_in_order)));
    rules.push(Arc::new(ReplaceUnsupported));
    rules.insert(0, Arc::new(KeptSorts));
    // First, because other rules rely on the known properties.
    rules.insert(0, Arc::new(KnownOrder));
    rules
}

/// A wrapper that runs DataFusion's physical filter pushdown only on plans with a filter operator, and blocks it at operators where it
/// would be wrong. Logical rules leave few filters, and the rule rebuilds all that it visits.
#[derive(Debug)]
struct OnlyWithFilters(Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for OnlyWithFilters {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.is::<FilterExec>()))? {
            return Ok(plan);
        }
        // A predicate above an outer join would be applied to the other side's column of the same name.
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

/// A wrapper around DataFusion's rule that adds required sorts and removes needless ones. It protects OFFSETs and limits (see [`barrier`])
/// and completes merges (see [`merge_keys`]).
#[derive(Debug)]
struct OffsetSafeSorting(Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for OffsetSafeSorting {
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
