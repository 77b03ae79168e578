//! Hides what DataFusion takes for known of the order of an operator's rows, and is not so.
//!
//! Rules leave out sorts, and what is sorted or grouped by, where they hold rows for sorted or a column for constant. Ten times they are wrong:
//!
//! - A column that is constant in an input of an outer join counts as constant in what the join gives, where it may also be NULL.
//! - Of a window whose frame has a moving start (`count(*) OVER (ROWS 2 PRECEDING)`), rows count as sorted by the aggregate.
//! - A column that is constant in the right input of a join is not known for constant in what the join gives; where something needs rows sorted
//!   by it, the sort that is pushed below the join is left out there, and the plan is refused.
//! - An input of a union whose columns are equal (`SELECT x AS a, x AS b`) counts as sorted by the first of them when it is sorted by both, and
//!   the union, which does not know them for equal, then is not sorted by both: the plan is refused.
//! - A column that is constant in each input of a union is left out of a sort of its partitions. With a limit these tell each other which rows
//!   come too late, by the keys that are left.
//! - A column counts as constant behind a condition that leaves it one value between the least and the greatest of what is there by the statistics,
//!   also where these are estimates; and for a kept plan there may be others the next time, as there may be another condition.
//! - Of grouping sets (`GROUP BY ROLLUP (x)`), groups count as sorted as the rows are, and as constant where these are, or where the key is a constant;
//!   keys that have become the same expression count as equal. Each set has NULL for what it lacks.
//! - Behind a sort with a limit, rows count as sorted by what is computed of its keys (`j <= 1`), until later rules have moved the limit. A window
//!   whose partitions go by that then fails as it starts.
//! - What is grouped by is a key of the groups, by the places of its columns. Behind a projection or another grouping, whatever has come to those
//!   places counts as the key (`SELECT rank() OVER (…), g … GROUP BY g`), and rows that are sorted by it as sorted by anything after it.
//! - Rows that are sorted by a key count as sorted by the key and other columns when sorts are placed, but not to a window whose partitions go by
//!   these: it fails as it starts.
//!
//! Such an input of a join, union, grouping, projection or window, such a window, such sets and such a filter get an operator above them of which less is known. It stays in the
//! plan, since other operators decide by what they know of their input whenever they are made anew.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Constraint, JoinType, Result};
use datafusion::config::ConfigOptions;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Operator, SetMonotonicity};
use datafusion::physical_expr::equivalence::{EquivalenceClass, EquivalenceGroup, EquivalenceProperties};
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr::window::SlidingAggregateWindowExpr;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::filter_pushdown::{FilterDescription, FilterPushdownPhase};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec, WindowExpr};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties, replace_children_if_necessary,
};
use quire_walk::Walk;

/// The rule. It must run before any other that looks at orders.
#[derive(Debug)]
pub(super) struct KnownOrder;

impl PhysicalOptimizerRule for KnownOrder {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let orders = Orders::of(&plan)?;
        if !plan.exists(|node| Ok(to_hide(node, orders).iter().any(Option::is_some) || sliding(node).is_some()))? {
            return Ok(plan);
        }
        plan.transform_up(|node| hidden(node, orders)).data()
    }

    fn name(&self) -> &str {
        "KnownOrder"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The rule for filters. It must run when they are where they stay, and before orders are required.
#[derive(Debug)]
pub(super) struct KnownConstants;

impl PhysicalOptimizerRule for KnownConstants {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(infers_constants(node)))? {
            return Ok(plan);
        }
        let hide = |node: Arc<dyn ExecutionPlan>| {
            Ok(match infers_constants(&node) {
                true => Transformed::yes(Arc::new(LessKnownExec::new(node, Hidden::Constants)?) as Arc<dyn ExecutionPlan>),
                false => Transformed::no(node),
            })
        };
        plan.transform_up(hide).data()
    }

    fn name(&self) -> &str {
        "KnownConstants"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether it is a filter with more to it than `column = constant`.
fn infers_constants(node: &Arc<dyn ExecutionPlan>) -> bool {
    let is_constant = |condition: &&Arc<dyn PhysicalExpr>| {
        condition.downcast_ref::<BinaryExpr>().is_some_and(|compared| {
            let (left, right) = (compared.left(), compared.right());
            *compared.op() == Operator::Eq
                && ((left.is::<Column>() && right.is::<Literal>()) || (left.is::<Literal>() && right.is::<Column>()))
        })
    };
    node.downcast_ref::<FilterExec>().is_some_and(|filter| !split_conjunction(filter.predicate()).iter().all(is_constant))
}

/// The node with less known of it, or of its inputs. These have been looked at before.
fn hidden(node: Arc<dyn ExecutionPlan>, orders: Orders) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    if has_sets(&node) {
        let node = with_inputs_hidden(node, orders)?.data;
        return Ok(Transformed::yes(Arc::new(LessKnownExec::new(node, Hidden::All)?) as Arc<dyn ExecutionPlan>));
    }
    if let Some(columns) = sliding(&node) {
        return Ok(Transformed::yes(Arc::new(LessKnownExec::new(node, Hidden::From(columns))?) as Arc<dyn ExecutionPlan>));
    }
    with_inputs_hidden(node, orders)
}

fn has_sets(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<AggregateExec>().is_some_and(|groups| groups.group_expr().has_grouping_set())
}

fn with_inputs_hidden(node: Arc<dyn ExecutionPlan>, orders: Orders) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let inputs = node.children().into_iter().zip(to_hide(&node, orders));
    let hidden: Vec<Option<Hidden>> = inputs.map(|(input, hidden)| known_of(input, hidden)).collect();
    if hidden.iter().all(Option::is_none) {
        return Ok(Transformed::no(node));
    }
    let inputs = node.children().into_iter().cloned().zip(hidden).map(|(input, hidden)| {
        Ok(match hidden {
            Some(hidden) => Arc::new(LessKnownExec::new(input, hidden)?) as Arc<dyn ExecutionPlan>,
            None => input,
        })
    });
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    replace_children_if_necessary(node, inputs).map(Transformed::yes)
}

/// What is to be hidden of an input, if something of that is known.
fn known_of(input: &Arc<dyn ExecutionPlan>, hidden: Option<Hidden>) -> Option<Hidden> {
    hidden.filter(|hidden| hidden.is_known(input.equivalence_properties()))
}

/// For each input of a union, a join, a window, a grouping or a projection: what is not to be known of it. Nothing of another node. An outer join may give NULLs
/// instead of an input's rows.
fn to_hide(node: &Arc<dyn ExecutionPlan>, orders: Orders) -> Vec<Option<Hidden>> {
    let join_type = if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        *join.join_type()
    } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        *join.join_type()
    } else if let Some(join) = node.downcast_ref::<SortMergeJoinExec>() {
        join.join_type()
    } else if let Some(union) = node.downcast_ref::<UnionExec>() {
        let hidden = if orders.operators > 0 { Hidden::ConstantsAndEqualities } else { Hidden::Equalities };
        return vec![Some(hidden); union.inputs().len()];
    } else if let Some(groups) = node.downcast_ref::<AggregateExec>() {
        let keys = groups.group_expr().expr().iter().map(|(key, _)| key);
        return vec![has_sets(node).then_some(Hidden::All).or_else(|| moved_keys(groups.input(), keys, orders))];
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        return vec![moved_keys(projection.input(), projection.expr().iter().map(|column| &column.expr), orders)];
    } else if let Some((functions, input)) = window_of(node) {
        let has_partitions = functions.iter().any(|function| !function.partition_by().is_empty());
        return vec![has_partitions.then(|| if is_limited(input) { Hidden::All } else { Hidden::Keys })];
    } else {
        return vec![];
    };
    let ordered = orders.are_required.then_some(Hidden::Constants);
    match join_type {
        JoinType::Inner => vec![None, ordered],
        JoinType::Left => vec![None, Some(Hidden::Constants)],
        JoinType::Right => vec![Some(Hidden::Constants), ordered],
        JoinType::Full => vec![Some(Hidden::Constants), Some(Hidden::Constants)],
        _ => vec![],
    }
}

/// What a plan has to do with orders.
#[derive(Clone, Copy)]
struct Orders {
    /// Whether an operator needs its input sorted.
    are_required: bool,
    /// Such operators, sorts and windows.
    operators: usize,
}

impl Orders {
    fn of(plan: &Arc<dyn ExecutionPlan>) -> Result<Orders> {
        let mut orders = Orders { are_required: false, operators: 0 };
        plan.apply(|node| {
            let is_required = node.required_input_ordering().iter().any(Option::is_some);
            orders.are_required |= is_required;
            orders.operators += usize::from(is_required || node.is::<SortExec>() || window_of(node).is_some());
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(orders)
    }
}

/// An input's keys, if `columns` have something else in one of their places. They mislead only where one order is known and another is wanted.
fn moved_keys<'a>(
    input: &Arc<dyn ExecutionPlan>,
    columns: impl Iterator<Item = &'a Arc<dyn PhysicalExpr>>,
    orders: Orders,
) -> Option<Hidden> {
    let known = input.equivalence_properties();
    if orders.operators + usize::from(input.output_ordering().is_some()) < 2 {
        return None;
    }
    let is_key =
        |place: usize| known.constraints().iter().any(|(Constraint::PrimaryKey(key) | Constraint::Unique(key))| key.contains(&place));
    let mut in_their_places = columns.enumerate().filter(|(place, _)| is_key(*place));
    in_their_places
        .any(|(place, column)| column.downcast_ref::<Column>().is_none_or(|column| column.index() != place))
        .then_some(Hidden::Keys)
}

type Functions = [Arc<dyn WindowExpr>];

/// A window's functions and its input.
pub(crate) fn window_of(node: &Arc<dyn ExecutionPlan>) -> Option<(&Functions, &Arc<dyn ExecutionPlan>)> {
    let bounded = node.downcast_ref::<BoundedWindowAggExec>().map(|window| (window.window_expr(), window.input()));
    bounded.or_else(|| node.downcast_ref::<WindowAggExec>().map(|window| (window.window_expr(), window.input())))
}

/// Whether its rows are those of a limit, or some of them.
fn is_limited(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let passes = plan.is::<FilterExec>() || plan.is::<ProjectionExec>();
    plan.is::<GlobalLimitExec>() || plan.fetch().is_some() || passes && plan.children().into_iter().any(is_limited)
}

/// Of a window with an aggregate over a moving frame that might count as sorted: how many columns come from its input.
fn sliding(node: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    let (functions, input) = window_of(node)?;
    functions.iter().any(is_sliding).then(|| input.schema().fields().len())
}

fn is_sliding(function: &Arc<dyn WindowExpr>) -> bool {
    let sliding = function.as_any().downcast_ref::<SlidingAggregateWindowExpr>();
    sliding.is_some_and(|function| function.get_aggregate_expr().set_monotonicity() != SetMonotonicity::NotMonotonic)
}

/// What is not to be known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Hidden {
    /// That columns are constant.
    Constants,
    /// That columns which are not constant are equal.
    Equalities,
    ConstantsAndEqualities,
    /// In what order columns are, from this one on.
    From(usize),
    /// Which columns tell a row.
    Keys,
    All,
}

impl Hidden {
    /// Whether something of that is known.
    fn is_known(self, known: &EquivalenceProperties) -> bool {
        match self {
            Hidden::Constants => !known.constants().is_empty(),
            Hidden::Equalities => known.eq_group().iter().any(|class| class.len() > 1 && !is_constant(known, class)),
            Hidden::ConstantsAndEqualities => Hidden::Constants.is_known(known) || Hidden::Equalities.is_known(known),
            Hidden::From(_) => true,
            Hidden::Keys => !known.constraints().is_empty(),
            Hidden::All => {
                known.eq_group().iter().next().is_some() || known.oeq_class().iter().next().is_some() || Hidden::Keys.is_known(known)
            }
        }
    }

    /// What is known of the rows besides; never their keys.
    fn rest(self, known: &EquivalenceProperties) -> Result<EquivalenceProperties> {
        let is_known = |sorted: &PhysicalSortExpr| match self {
            Hidden::Constants | Hidden::Equalities | Hidden::ConstantsAndEqualities | Hidden::Keys => true,
            Hidden::All => false,
            Hidden::From(first) => collect_columns(&sorted.expr).iter().all(|column| column.index() < first),
        };
        // Rows that are sorted by several columns are so by the first of them.
        let orders = known.oeq_class().iter().map(|order| order.iter().take_while(|sorted| is_known(sorted)).cloned().collect::<Vec<_>>());
        let mut rest = EquivalenceProperties::new_with_orderings(known.schema().clone(), orders);
        let kept = known.eq_group().iter().filter(|class| match self {
            Hidden::Constants => !is_constant(known, class),
            Hidden::Equalities => is_constant(known, class),
            Hidden::From(_) | Hidden::Keys => true,
            Hidden::ConstantsAndEqualities | Hidden::All => false,
        });
        rest.add_equivalence_group(EquivalenceGroup::new(kept.cloned()))?;
        Ok(rest)
    }
}

/// Whether what is equal is constant, too.
fn is_constant(known: &EquivalenceProperties, class: &EquivalenceClass) -> bool {
    class.iter().any(|expr| known.eq_group().is_expr_constant(expr).is_some())
}

/// Whether an operator gives its input's rows, and stands there only to hide what is known of them.
pub fn is_less_known(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<LessKnownExec>()
}

/// What the operator hides, if it is such a one.
pub(crate) fn hidden_by(plan: &dyn ExecutionPlan) -> Option<Hidden> {
    plan.downcast_ref::<LessKnownExec>().map(|less| less.hidden)
}

pub(crate) fn hiding(input: Arc<dyn ExecutionPlan>, hidden: Hidden) -> Result<Arc<dyn ExecutionPlan>> {
    Ok(Arc::new(LessKnownExec::new(input, hidden)?))
}

/// Gives its input's rows.
#[derive(Debug)]
struct LessKnownExec {
    input: Arc<dyn ExecutionPlan>,
    hidden: Hidden,
    properties: Arc<PlanProperties>,
}

impl LessKnownExec {
    fn new(input: Arc<dyn ExecutionPlan>, hidden: Hidden) -> Result<LessKnownExec> {
        let rest = hidden.rest(input.equivalence_properties())?;
        let properties = Arc::new(input.properties().as_ref().clone().with_eq_properties(rest));
        Ok(LessKnownExec { input, hidden, properties })
    }
}

impl DisplayAs for LessKnownExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LessKnownExec")
    }
}

impl LessKnownExec {
    fn over(&self, input: Arc<dyn ExecutionPlan>) -> Result<LessKnownExec> {
        // New properties would have every operator above compute its own again.
        if Arc::ptr_eq(input.properties(), self.input.properties()) {
            return Ok(LessKnownExec { input, hidden: self.hidden, properties: self.properties.clone() });
        }
        LessKnownExec::new(input, self.hidden)
    }
}

impl ExecutionPlan for LessKnownExec {
    crate::has_one_input!("LessKnownExec");

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    /// It does, but a sort that is to be below would be left out there. Not for keys, which hold below; and those may be hidden above a query's own sort.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![matches!(self.hidden, Hidden::Keys)]
    }

    crate::gives_every_row!();

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }

    fn gather_filters_for_pushdown(
        &self,
        _: FilterPushdownPhase,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        _: &ConfigOptions,
    ) -> Result<FilterDescription> {
        FilterDescription::from_children(filters, &self.children())
    }
}
