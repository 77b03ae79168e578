//! Hides the ordering and equivalence properties that DataFusion infers wrongly.
//!
//! Rules drop sorts, sort keys and group keys if they believe that rows are sorted or a column is constant. They are wrong in ten cases:
//!
//! - A column that is constant in an input of an outer join counts as constant in the output, where it may also be NULL.
//! - The output of a window whose frame has a moving start (`count(*) OVER (ROWS 2 PRECEDING)`) counts as sorted by the aggregate.
//! - A column that is constant in a join's right input is not known to be constant in the output. A sort by it is pushed below the join and
//!   dropped there, and the plan is rejected.
//! - A union input with equal columns (`SELECT x AS a, x AS b`) that is sorted by both counts as sorted by the first. The union does not
//!   know that they are equal, so it is not sorted by both, and the plan is rejected.
//! - A column that is constant in each input of a union is dropped from the sort of its partitions. With a limit, the partitions then prune
//!   each other's rows by the remaining keys alone.
//! - A column counts as constant after a predicate that leaves one value between its statistical minimum and maximum, even if those are
//!   estimates. A cached plan may also meet other data or another predicate next time.
//! - The groups of grouping sets (`GROUP BY ROLLUP (x)`) inherit the order and constants of the input and of constant keys, and keys that
//!   are the same expression count as equal. But each set has NULL for the keys that it lacks.
//! - After a sort with a limit, rows count as sorted by expressions of its keys (`j <= 1`), until later rules move the limit. A window
//!   partitioned by such an expression then fails at startup.
//! - Group keys are a unique key of the groups, recorded by column position. After a projection or another grouping, whatever is at those
//!   positions counts as the key (`SELECT rank() OVER (…), g … GROUP BY g`), and rows sorted by it count as sorted by any further column.
//! - Rows sorted by a unique key count as sorted by the key and other columns when sorts are placed, but not for a window partitioned by
//!   those columns, which fails at startup.
//!
//! Each affected input, window, grouping or filter gets a pass-through operator above it that hides the property. That operator stays in
//! the plan, because other operators recompute their properties from their input whenever they are rebuilt.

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

/// The physical rule that hides wrongly inferred orders, constants and keys. It must run before any rule that looks at orders.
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

/// The physical rule that hides the constants inferred from filters. It must run after filters have their final positions and before
/// ordering requirements are enforced.
#[derive(Debug)]
pub(super) struct KnownConstants;

impl PhysicalOptimizerRule for KnownConstants {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(infers_constants(node)))? {
            return Ok(plan);
        }
        let hide = |node: Arc<dyn ExecutionPlan>| {
            Ok(match infers_constants(&node) {
                true => Transformed::yes(Arc::new(LessKnownExec::new(node, HiddenProperty::Constants)?) as Arc<dyn ExecutionPlan>),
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

/// Whether the operator is a filter with a conjunct other than `column = constant`, from which DataFusion may wrongly infer constants.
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

/// Hides from optimizer rules the orderings and equivalences that DataFusion infers wrongly for a plan node or its inputs. The inputs must
/// already have been processed.
fn hidden(node: Arc<dyn ExecutionPlan>, orders: Orders) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    if has_sets(&node) {
        let node = with_inputs_hidden(node, orders)?.data;
        return Ok(Transformed::yes(Arc::new(LessKnownExec::new(node, HiddenProperty::All)?) as Arc<dyn ExecutionPlan>));
    }
    if let Some(columns) = sliding(&node) {
        return Ok(Transformed::yes(Arc::new(LessKnownExec::new(node, HiddenProperty::From(columns))?) as Arc<dyn ExecutionPlan>));
    }
    with_inputs_hidden(node, orders)
}

fn has_sets(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<AggregateExec>().is_some_and(|groups| groups.group_expr().has_grouping_set())
}

fn with_inputs_hidden(node: Arc<dyn ExecutionPlan>, orders: Orders) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let inputs = node.children().into_iter().zip(to_hide(&node, orders));
    let hidden: Vec<Option<HiddenProperty>> = inputs.map(|(input, hidden)| known_of(input, hidden)).collect();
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

/// Returns `hidden`, a kind of plan property to hide from optimizer rules, if the input really has a property of that kind.
fn known_of(input: &Arc<dyn ExecutionPlan>, hidden: Option<HiddenProperty>) -> Option<HiddenProperty> {
    hidden.filter(|hidden| hidden.is_known(input.equivalence_properties()))
}

/// Returns which properties to hide for each input of a union, join, window, grouping or projection, and nothing for other nodes. An outer
/// join may return NULLs in place of an input's rows.
fn to_hide(node: &Arc<dyn ExecutionPlan>, orders: Orders) -> Vec<Option<HiddenProperty>> {
    let join_type = if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        *join.join_type()
    } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        *join.join_type()
    } else if let Some(join) = node.downcast_ref::<SortMergeJoinExec>() {
        join.join_type()
    } else if let Some(union) = node.downcast_ref::<UnionExec>() {
        let hidden = if orders.operators > 0 { HiddenProperty::ConstantsAndEqualities } else { HiddenProperty::Equalities };
        return vec![Some(hidden); union.inputs().len()];
    } else if let Some(groups) = node.downcast_ref::<AggregateExec>() {
        let keys = groups.group_expr().expr().iter().map(|(key, _)| key);
        return vec![has_sets(node).then_some(HiddenProperty::All).or_else(|| moved_keys(groups.input(), keys, orders))];
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        return vec![moved_keys(projection.input(), projection.expr().iter().map(|column| &column.expr), orders)];
    } else if let Some((functions, input)) = window_of(node) {
        let has_partitions = functions.iter().any(|function| !function.partition_by().is_empty());
        return vec![has_partitions.then(|| if is_limited(input) { HiddenProperty::All } else { HiddenProperty::Keys })];
    } else {
        return vec![];
    };
    let ordered = orders.are_required.then_some(HiddenProperty::Constants);
    match join_type {
        JoinType::Inner => vec![None, ordered],
        JoinType::Left => vec![None, Some(HiddenProperty::Constants)],
        JoinType::Right => vec![Some(HiddenProperty::Constants), ordered],
        JoinType::Full => vec![Some(HiddenProperty::Constants), Some(HiddenProperty::Constants)],
        _ => vec![],
    }
}

/// A summary of how much a plan depends on sort orders.
#[derive(Clone, Copy)]
struct Orders {
    /// Whether some operator of the plan requires sorted input.
    are_required: bool,
    /// The number of sorts, windows and operators that require sorted input.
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

/// Returns `HiddenProperty::Keys`, to hide the input's unique keys from DataFusion, if `columns` put something else at the position of a
/// key column. Such a key misleads the optimizer only if one sort order is known and another is required.
fn moved_keys<'a>(
    input: &Arc<dyn ExecutionPlan>,
    columns: impl Iterator<Item = &'a Arc<dyn PhysicalExpr>>,
    orders: Orders,
) -> Option<HiddenProperty> {
    let known = input.equivalence_properties();
    if orders.operators + usize::from(input.output_ordering().is_some()) < 2 {
        return None;
    }
    let is_key =
        |place: usize| known.constraints().iter().any(|(Constraint::PrimaryKey(key) | Constraint::Unique(key))| key.contains(&place));
    let mut in_their_places = columns.enumerate().filter(|(place, _)| is_key(*place));
    in_their_places
        .any(|(place, column)| column.downcast_ref::<Column>().is_none_or(|column| column.index() != place))
        .then_some(HiddenProperty::Keys)
}

type Functions = [Arc<dyn WindowExpr>];

/// Returns the functions and the input of a window operator, or `None` for any other operator.
pub(crate) fn window_of(node: &Arc<dyn ExecutionPlan>) -> Option<(&Functions, &Arc<dyn ExecutionPlan>)> {
    let bounded = node.downcast_ref::<BoundedWindowAggExec>().map(|window| (window.window_expr(), window.input()));
    bounded.or_else(|| node.downcast_ref::<WindowAggExec>().map(|window| (window.window_expr(), window.input())))
}

/// Whether the plan's rows come from a limit, possibly through filters and projections.
fn is_limited(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let passes = plan.is::<FilterExec>() || plan.is::<ProjectionExec>();
    plan.is::<GlobalLimitExec>() || plan.fetch().is_some() || passes && plan.children().into_iter().any(is_limited)
}

/// Returns the number of input columns of a window that has a monotonic aggregate over a sliding frame, which DataFusion may take for
/// sorted. Returns `None` for other nodes.
fn sliding(node: &Arc<dyn ExecutionPlan>) -> Option<usize> {
    let (functions, input) = window_of(node)?;
    functions.iter().any(is_sliding).then(|| input.schema().fields().len())
}

fn is_sliding(function: &Arc<dyn WindowExpr>) -> bool {
    let sliding = function.as_any().downcast_ref::<SlidingAggregateWindowExpr>();
    sliding.is_some_and(|function| function.get_aggregate_expr().set_monotonicity() != SetMonotonicity::NotMonotonic)
}

/// The kind of plan property that is hidden from optimizer rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum HiddenProperty {
    /// Hides from optimizer rules that columns are constant.
    Constants,
    /// Hides from optimizer rules that non-constant columns are equal.
    Equalities,
    ConstantsAndEqualities,
    /// Hides from optimizer rules the sort order of the columns from this index on.
    From(usize),
    /// Hides from optimizer rules which columns form a unique key.
    Keys,
    All,
}

impl HiddenProperty {
    /// Whether `known` contains a plan property of this kind, which is to be hidden from optimizer rules.
    fn is_known(self, known: &EquivalenceProperties) -> bool {
        match self {
            HiddenProperty::Constants => !known.constants().is_empty(),
            HiddenProperty::Equalities => known.eq_group().iter().any(|class| class.len() > 1 && !is_constant(known, class)),
            HiddenProperty::ConstantsAndEqualities => {
                HiddenProperty::Constants.is_known(known) || HiddenProperty::Equalities.is_known(known)
            }
            HiddenProperty::From(_) => true,
            HiddenProperty::Keys => !known.constraints().is_empty(),
            HiddenProperty::All => {
                known.eq_group().iter().next().is_some()
                    || known.oeq_class().iter().next().is_some()
                    || HiddenProperty::Keys.is_known(known)
            }
        }
    }

    /// Returns the equivalence properties that remain once this kind of property is hidden from optimizer rules. Unique keys are always
    /// removed.
    fn rest(self, known: &EquivalenceProperties) -> Result<EquivalenceProperties> {
        let is_known = |sorted: &PhysicalSortExpr| match self {
            HiddenProperty::Constants | HiddenProperty::Equalities | HiddenProperty::ConstantsAndEqualities | HiddenProperty::Keys => true,
            HiddenProperty::All => false,
            HiddenProperty::From(first) => collect_columns(&sorted.expr).iter().all(|column| column.index() < first),
        };
        // Rows sorted by several columns are also sorted by any prefix of them.
        let orders = known.oeq_class().iter().map(|order| order.iter().take_while(|sorted| is_known(sorted)).cloned().collect::<Vec<_>>());
        let mut rest = EquivalenceProperties::new_with_orderings(known.schema().clone(), orders);
        let kept = known.eq_group().iter().filter(|class| match self {
            HiddenProperty::Constants => !is_constant(known, class),
            HiddenProperty::Equalities => is_constant(known, class),
            HiddenProperty::From(_) | HiddenProperty::Keys => true,
            HiddenProperty::ConstantsAndEqualities | HiddenProperty::All => false,
        });
        rest.add_equivalence_group(EquivalenceGroup::new(kept.cloned()))?;
        Ok(rest)
    }
}

/// Whether the members of an equivalence class are constant.
fn is_constant(known: &EquivalenceProperties, class: &EquivalenceClass) -> bool {
    class.iter().any(|expr| known.eq_group().is_expr_constant(expr).is_some())
}

/// Whether an operator is the pass-through that only hides properties of its input from optimizer rules.
pub fn is_less_known(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<LessKnownExec>()
}

/// If `plan` is the pass-through operator that hides its input's ordering or equivalences from the optimizer, returns which of them it
/// hides.
pub(crate) fn hidden_by(plan: &dyn ExecutionPlan) -> Option<HiddenProperty> {
    plan.downcast_ref::<LessKnownExec>().map(|less| less.hidden)
}

pub(crate) fn hiding(input: Arc<dyn ExecutionPlan>, hidden: HiddenProperty) -> Result<Arc<dyn ExecutionPlan>> {
    Ok(Arc::new(LessKnownExec::new(input, hidden)?))
}

/// A pass-through operator that hides those sort orders or equivalences of its input from which DataFusion's optimizer would infer
/// something wrong.
#[derive(Debug)]
struct LessKnownExec {
    input: Arc<dyn ExecutionPlan>,
    hidden: HiddenProperty,
    properties: Arc<PlanProperties>,
}

impl LessKnownExec {
    fn new(input: Arc<dyn ExecutionPlan>, hidden: HiddenProperty) -> Result<LessKnownExec> {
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

    /// Claims to preserve its input's order only when this operator hides unique keys from the optimizer. Otherwise a sort would be pushed
    /// below it and dropped there. Unique keys do hold below, and may be hidden above a query's own sort.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![matches!(self.hidden, HiddenProperty::Keys)]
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
