//! The list and order of the logical optimizer rules, in two passes.
//!
//! The second pass works on the result of the first: predicates have reached joins and become keys, and outer joins above them have become
//! inner joins. Most of DataFusion's rules look for constructs that only the query text has (subqueries, DISTINCT, cross joins, unions),
//! and find them in the first pass or never. Running them all again took a seventh of the planning time, and `eliminate_cross_join` would
//! make our bushy orders left-deep. So the second pass has only the rules named in [`AGAIN`] and ours.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};
use quire_walk::{PlanWalk, Walk};

use crate::as_of_joins::LeftRowsOfAsOfJoins;
use crate::contains::contains_expression;
use crate::dependent_keys::DependentKeys;
use crate::distinct_counts::DistinctCounts;
use crate::eager_aggregation::{EagerAggregation, TotalsOfGroups};
use crate::early_measures::EarlyMeasures;
use crate::estimate::Estimator;
use crate::excluded_branches::ExcludedBranches;
use crate::existence_joins::ExistenceJoins;
use crate::merged_aggregates::MergedAggregates;
use crate::outer_joins::OuterJoins;
use crate::rule::contains;
use crate::semi_join::SemiJoinPushdown;
use crate::{
    JoinOrder, TableStatistics, conditions, cross_joins, dependencies, distinct_on, empty_queries, equal_windows, excluded_partitions,
    magic_set, not_in, null_keys, null_simplifications, single_distinct,
};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// The names of DataFusion's rules that run again in the logical optimizer's second pass, in order. Predicates are simplified before them.
const AGAIN: [&str; 6] = [
    "extract_equijoin_predicate",
    "eliminate_filter",
    "propagate_empty_relation",
    "eliminate_outer_join",
    "push_down_limit",
    PUSH_DOWN_FILTER,
];

/// The name of DataFusion's rule after which Quire's rules run, because estimates need each filter at its relation. DataFusion's later
/// rules, which eliminate common expressions and unused columns, need the final shape and run once.
const PUSH_DOWN_FILTER: &str = "push_down_filter";

/// Returns DataFusion's logical rules with Quire's among them. Both passes are in one list, for an optimizer with `max_passes = 1`.
pub fn optimizer_rules(defaults: Vec<Rule>, tables: Arc<dyn TableStatistics>) -> Vec<Rule> {
    let mut first: Vec<Rule> = defaults.into_iter().flat_map(on_true_grounds).map(|rule| in_our_terms(rule, &tables)).collect();
    let place = first.iter().position(|rule| rule.name() == "eliminate_outer_join").expect("DataFusion has this rule");
    first.insert(place + 1, Arc::new(OuterJoins));
    let place = first.iter().position(|rule| rule.name() == PUSH_DOWN_FILTER).expect("DataFusion has this rule");
    let last = first.split_off(place + 1);
    let named = |name: &str| first.iter().find(|rule| rule.name() == name).cloned();
    let simplified = named("simplify_expressions").map(|rule| Arc::new(OnlyOnConditions(rule)) as Rule);
    // For predicates that reach their joins only in the second pass.
    let keys = named("extract_equijoin_predicate");
    let again: Vec<Rule> = simplified.into_iter().chain(AGAIN.into_iter().filter_map(named)).collect();
    let own = own_rules(&tables);
    first.extend(own.iter().cloned());
    let all = first.iter().chain(&last).cloned().collect();
    first.push(Arc::new(RemainingSubqueries(Optimizer::with_rules(all))));
    let mut last = with_split_aggregates(last, &tables);
    let place = last.iter().position(|rule| rule.name() == "common_sub_expression_eliminate").expect("DataFusion has this rule");
    last.insert(place + 1, Arc::new(EarlyMeasures));
    let merged: Rule = Arc::new(MergedAggregates(Estimator::new(tables.clone())));
    let existence: Rule = Arc::new(ExistenceJoins(Estimator::new(tables)));
    first.into_iter().chain(again).chain(own).chain(keys).chain(last).chain([existence, merged]).collect()
}

/// Adds the optimizer rules that split an aggregate into two steps. They must run after joins are ordered, and before other rules take the
/// aggregates' arguments apart.
fn with_split_aggregates(mut last: Vec<Rule>, tables: &Arc<dyn TableStatistics>) -> Vec<Rule> {
    let place = last.iter().position(|rule| rule.name() == "eliminate_group_by_constant").expect("DataFusion has this rule");
    last.insert(place + 1, Arc::new(TotalsOfGroups(Estimator::new(tables.clone()))));
    last.insert(place + 2, Arc::new(DistinctCounts::new(tables.clone())));
    last.insert(place + 3, Arc::new(EagerAggregation::new(tables.clone())));
    last.insert(place + 4, Arc::new(DependentKeys(Estimator::new(tables.clone()))));
    last
}

/// Returns one of DataFusion's optimizer rules, preceded by Quire's rule that establishes its preconditions, if it needs one.
fn on_true_grounds(rule: Rule) -> impl Iterator<Item = Rule> {
    let before: Option<Rule> = match rule.name() {
        "decorrelate_predicate_subquery" => Some(Arc::new(not_in::SoughtColumns)),
        "common_sub_expression_eliminate" => Some(Arc::new(equal_windows::EqualWindows)),
        name if dependencies::RELY_ON_THEM.contains(&name) => Some(Arc::new(dependencies::TrueDependencies)),
        _ => None,
    };
    before.into_iter().chain([rule])
}

fn in_our_terms(rule: Rule, tables: &Arc<dyn TableStatistics>) -> Rule {
    match rule.name() {
        "simplify_expressions" => Arc::new(null_simplifications::NullSafeSimplifier(rule)),
        "decorrelate_lateral_join" => Arc::new(LateralJoins(rule)),
        "rewrite_set_comparison" => Arc::new(OnSetComparisons(rule)),
        "extract_equijoin_predicate" => Arc::new(null_keys::OrdinaryKeys(rule)),
        "eliminate_cross_join" => Arc::new(cross_joins::ListedJoins(rule)),
        "replace_distinct_aggregate" => Arc::new(distinct_on::PlainKeys(rule)),
        "propagate_empty_relation" => Arc::new(empty_queries::EmptyRelationsByPosition(rule)),
        "single_distinct_aggregation_to_group_by" => Arc::new(single_distinct::ThroughAliases(rule, Estimator::new(tables.clone()))),
        PUSH_DOWN_FILTER => Arc::new(conditions::PushedConditions(rule)),
        _ => rule,
    }
}

/// Returns Quire's join rules in order: a pushed-down semi join leaves one relation less to restrict, and a magic set adds one to order.
fn own_rules(tables: &Arc<dyn TableStatistics>) -> Vec<Rule> {
    vec![
        Arc::new(LeftRowsOfAsOfJoins),
        Arc::new(excluded_partitions::ExcludedTables(tables.clone())),
        Arc::new(ExcludedBranches),
        Arc::new(SemiJoinPushdown::new(tables.clone())),
        Arc::new(magic_set::MagicSet::new(tables.clone())),
        Arc::new(JoinOrder::new(tables.clone())),
    ]
}

/// A rule that runs all rules again if the first pass has left correlated subqueries. Nested subqueries may need one pass each.
#[derive(Debug)]
struct RemainingSubqueries(Optimizer);

impl OptimizerRule for RemainingSubqueries {
    fn name(&self) -> &str {
        "left_over_subqueries"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !has_dependent_query(&plan)? {
            return Ok(Transformed::no(plan));
        }
        self.0.optimize(plan, config, |_, _| {}).map(Transformed::yes)
    }
}

/// Whether the plan has a subquery that still needs decorrelation: one with outer references, or an EXISTS, IN or set comparison.
fn has_dependent_query(plan: &LogicalPlan) -> Result<bool> {
    contains_expression(plan, |expr| match expr {
        Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) | Expr::OuterReferenceColumn(..) => true,
        Expr::ScalarSubquery(query) => !query.outer_ref_columns.is_empty(),
        _ => false,
    })
}

/// A wrapper that applies a rule only to filters, joins and scans with filters. Other nodes' expressions are unchanged since the first
/// pass.
#[derive(Debug)]
struct OnlyOnConditions(Rule);

impl OptimizerRule for OnlyOnConditions {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match &plan {
            LogicalPlan::Filter(_) | LogicalPlan::Join(_) => self.0.rewrite(plan, config),
            LogicalPlan::TableScan(scan) if !scan.filters.is_empty() => self.0.rewrite(plan, config),
            _ => Ok(Transformed::no(plan)),
        }
    }
}

/// A wrapper around DataFusion's LATERAL decorrelation that recomputes the schemas above each new join. Such a join also returns the
/// columns that its condition reads, and other rules find columns by position.
#[derive(Debug)]
struct LateralJoins(Rule);

impl OptimizerRule for LateralJoins {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match contains(&plan, |node| matches!(node, LogicalPlan::Subquery(_))) {
            true => self.joined(plan, config),
            false => Ok(Transformed::no(plan)),
        }
    }
}

impl LateralJoins {
    /// Decorrelates the plan's LATERAL joins and recomputes the schemas above them. The rule does not descend below a join that it has
    /// made.
    fn joined(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let joined = self.0.rewrite(plan, config)?;
        if joined.transformed {
            return Ok(Transformed::yes(joined.data));
        }
        let below = joined.data.map_own_subqueries(|query| self.joined(query, config))?;
        let below = below.transform_sibling(|plan| plan.map_children(|input| self.joined(input, config)))?;
        if below.transformed { below.map_data(LogicalPlan::recompute_schema) } else { Ok(below) }
    }
}

/// A wrapper that runs DataFusion's rewrite of `= ANY (SELECT …)` only on plans that contain one, because the rule builds a schema for each
/// node before it looks.
#[derive(Debug)]
struct OnSetComparisons(Rule);

impl OptimizerRule for OnSetComparisons {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match contains_expression(&plan, |expr| matches!(expr, Expr::SetComparison(_)))? {
            true => self.0.rewrite(plan, config),
            false => Ok(Transformed::no(plan)),
        }
    }
}
