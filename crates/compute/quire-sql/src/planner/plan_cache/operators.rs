//! Physical operators of a cached plan. Each run copies them and fills in its tables, constants and functions.
//!
//! They are cached as they are before the rules that create filters for a single run ([`rules_of_run`]). A copy reads the tables at the
//! run's snapshot, has the run's own constants and its session's clock, and has slots for the results of its scalar subqueries. Everything
//! else, such as the join order, was decided during planning and is valid as long as the plan: a scan has the same number of partitions
//! whatever its rows are, and claims no order.
//!
//! If the plan has an operator that is not known here, or a constant that cannot be replaced, each run plans its operators anew.

mod copies;

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NegativeExpr, NotExpr,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::{InterleaveExec, UnionExec};
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::work_table::WorkTableExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, StatisticsArgs, StatisticsContext};
use quire_optimizer::{is_less_known, rules_of_run};
use quire_table::provider::QuireTable;
use quire_table::scan_exec::ScanExec;
use quire_walk::{PlanWalk, Walk};

use crate::planner::plan_cache::open;
use crate::planner::plan_cache::operators::copies::Copies;
use crate::planner::plan_cache::plan_tables::with_tables;

/// The key of the field metadata that tags a literal in a cached plan with the number of the placeholder that it fills.
const NUMBER: &str = "quire:constant";

/// The physical operators of a cached plan, with the rows removed from their scans.
pub(super) struct Operators {
    plan: Arc<dyn ExecutionPlan>,
    /// The optimizer rules that remain to be applied for each execution of a cached plan.
    rules: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>>,
}

impl Operators {
    /// Plans reusable physical operators for a generic plan whose tables still have their rows, using `values` as sample constants. Returns
    /// `None` if later executions could not copy the operators.
    pub(super) async fn of(open: &LogicalPlan, values: &[Expr], state: &SessionState) -> Result<Option<Operators>> {
        let (kept, rules) = rules_of_run(state.physical_optimizers());
        let state = SessionStateBuilder::new_from_existing(state.clone()).with_physical_optimizer_rules(kept.to_vec()).build();
        let numbered: Vec<Expr> = values.iter().enumerate().map(|(number, value)| with_number(value, number)).collect();
        let plan = with_tables(open, &numbered, |table| Some(Arc::new(table.estimated())))?;
        let plan = state.query_planner().create_physical_plan(&plan, &state).await?;
        let is_whole = !lacks_scans(&plan, open)? && !lacks_constants(&plan, open, values.len())?;
        if !is_whole || !can_be_copied(&plan, !values.is_empty())? {
            return Ok(None);
        }
        without_rows(&plan).map(|plan| Some(Operators { plan, rules: rules.to_vec() }))
    }

    /// Copies a cached plan's operators for one execution over `tables`, and applies the remaining optimizer rules. Returns `None` if the
    /// scans must record the transaction's read set.
    pub(super) async fn run(
        &self,
        values: &[Expr],
        tables: &[Arc<QuireTable>],
        config: &Arc<ConfigOptions>,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if tables.iter().any(|table| table.reads.is_some()) {
            return Ok(None);
        }
        let copy = Copies::new(values, tables, config).await?.of(&self.plan)?;
        self.rules.iter().try_fold(copy, |plan, rule| rule.optimize(plan, config)).map(Some)
    }

    /// Returns the number of operators and the total number of their output columns.
    pub(super) fn size(&self) -> (usize, usize) {
        fn add(plan: &Arc<dyn ExecutionPlan>, (operators, columns): (usize, usize)) -> (usize, usize) {
            let size = (operators + 1, columns + plan.schema().fields().len());
            plan.children().into_iter().fold(size, |size, input| add(input, size))
        }
        add(&self.plan, (0, 0))
    }
}

fn with_number(value: &Expr, number: usize) -> Expr {
    let Expr::Literal(value, _) = value else { return value.clone() };
    let number = BTreeMap::from([(NUMBER.to_string(), number.to_string())]);
    Expr::Literal(value.clone(), Some(FieldMetadata::from(number)))
}

/// Returns the number of the generic plan's placeholder that a physical literal stands for, if any.
fn number_of(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    let literal = expr.downcast_ref::<Literal>()?;
    literal.return_field(&Schema::empty()).ok()?.metadata().get(NUMBER)?.parse().ok()
}

/// Whether a function call may parse a date or time from text, such as `'yesterday'`.
fn reads_moments(call: &ScalarFunctionExpr, schema: &Schema) -> Result<bool> {
    if quire_optimizer::is_enclosed(call) {
        return Ok(true);
    }
    let is_plain = |data_type: &DataType| data_type.is_primitive() || *data_type == DataType::Boolean;
    if matches!(call.return_type(), DataType::Utf8 | DataType::Utf8View | DataType::Binary | DataType::BinaryView | DataType::Boolean)
        || call.return_type().is_numeric()
        // A numeric of any length.
        || *call.return_type() == DataType::LargeBinary
    {
        return Ok(false);
    }
    for argument in call.args() {
        if !argument.is::<Literal>() && !is_plain(&argument.data_type(schema)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// An expression that a physical operator evaluates, with its input schema.
struct OperatorExpr {
    expr: Arc<dyn PhysicalExpr>,
    /// The schema of the rows that the expression is evaluated on.
    schema: SchemaRef,
    /// Whether this expression can be replaced when its operator is copied for a new run of a cached plan.
    is_copied: bool,
}

fn evaluated(node: &Arc<dyn ExecutionPlan>) -> Result<Vec<OperatorExpr>> {
    let copied =
        |expr: &Arc<dyn PhysicalExpr>, schema: &SchemaRef| OperatorExpr { expr: expr.clone(), schema: schema.clone(), is_copied: true };
    let shared = |expr: &Arc<dyn PhysicalExpr>, schema: &SchemaRef| OperatorExpr { is_copied: false, ..copied(expr, schema) };
    let of_join = |filter: Option<&JoinFilter>| filter.map(|filter| copied(filter.expression(), filter.schema()));
    if let Some(scan) = node.downcast_ref::<ScanExec>() {
        let (filters, schema) = scan.filters();
        return Ok(filters.iter().map(|filter| copied(filter, schema)).collect());
    }
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return Ok(vec![copied(filter.predicate(), &filter.input().schema())]);
    }
    if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        let schema = projection.input().schema();
        return Ok(projection.expr().iter().map(|item| copied(&item.expr, &schema)).collect());
    }
    if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        return Ok(of_join(join.filter()).into_iter().collect());
    }
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        let (left, right) = (join.left().schema(), join.right().schema());
        let keys = join.on().iter().flat_map(|(of_left, of_right)| [shared(of_left, &left), shared(of_right, &right)]);
        return Ok(keys.chain(of_join(join.filter())).collect());
    }
    let schema = match (node.downcast_ref::<AggregateExec>(), node.children().first()) {
        (Some(aggregate), _) => aggregate.input_schema(),
        (None, Some(input)) => input.schema(),
        (None, None) => return Ok(vec![]),
    };
    let mut found = vec![];
    node.apply_expressions(&mut |expr| {
        found.push(shared(expr, &schema));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Whether an execution of a cached plan can share a physical expression or needs its own copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ExprSharing {
    /// All executions of the cached plan share the expression.
    Shared,
    /// The expression has a part that differs between executions of the cached plan, so each execution needs a copy.
    Own,
    /// The expression has a part that differs between executions of the cached plan, inside a node that is not known to be safe to rebuild.
    Unknown,
}

impl ExprSharing {
    fn of(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<ExprSharing> {
        let call = expr.downcast_ref::<ScalarFunctionExpr>();
        let is_own =
            number_of(expr).is_some() || expr.is::<ScalarSubqueryExpr>() || matches!(call, Some(call) if reads_moments(call, schema)?);
        let mut copied = if is_own { ExprSharing::Own } else { ExprSharing::Shared };
        for part in expr.children() {
            // A function's result type may depend on its constants.
            let is_known = if call.is_some() { number_of(part).is_none() } else { is_plain(expr) };
            copied = copied.max(match ExprSharing::of(part, schema)? {
                ExprSharing::Own if !is_known => ExprSharing::Unknown,
                of_part => of_part,
            });
        }
        Ok(copied)
    }
}

/// Whether an expression node has no state but its children, or rebuilds that state when they change.
fn is_plain(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.is::<BinaryExpr>()
        || expr.is::<CaseExpr>()
        || expr.is::<CastExpr>()
        || expr.is::<InListExpr>()
        || expr.is::<IsNotNullExpr>()
        || expr.is::<IsNullExpr>()
        || expr.is::<LikeExpr>()
        || expr.is::<NegativeExpr>()
        || expr.is::<NotExpr>()
}

/// Whether a physical plan's operators can be cached and copied for later executions.
fn can_be_copied(plan: &Arc<dyn ExecutionPlan>, has_constants: bool) -> Result<bool> {
    let is_union = plan.is::<UnionExec>() || plan.is::<InterleaveExec>();
    let has_constant_column = |input: &Arc<dyn ExecutionPlan>| !input.equivalence_properties().constants().is_empty();
    let is_known = plan.is::<ScanExec>()
        || plan.is::<AggregateExec>()
        || plan.is::<BoundedWindowAggExec>()
        || plan.is::<CoalescePartitionsExec>()
        || plan.is::<CrossJoinExec>()
        || plan.is::<EmptyExec>()
        || plan.is::<FilterExec>()
        || plan.is::<GlobalLimitExec>()
        || plan.is::<HashJoinExec>()
        || plan.is::<LocalLimitExec>()
        || plan.is::<NestedLoopJoinExec>()
        || plan.is::<PlaceholderRowExec>()
        || plan.is::<ProjectionExec>()
        || plan.is::<RecursiveQueryExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<ScalarSubqueryExec>()
        || plan.is::<SortExec>()
        || plan.is::<SortPreservingMergeExec>()
        || plan.is::<WindowAggExec>()
        // The copy of its recursion makes it anew.
        || plan.is::<WorkTableExec>()
        || is_less_known(plan.as_ref())
        // A column that is the same constant in all inputs counts as sorted, and other constants may differ.
        || (is_union && !(has_constants && plan.children().into_iter().any(has_constant_column)));
    if !is_known || is_in_statistics(plan) || is_never_true(plan)? {
        return Ok(false);
    }
    for OperatorExpr { expr, schema, is_copied } in evaluated(plan)? {
        match ExprSharing::of(&expr, &schema)? {
            ExprSharing::Shared => {}
            ExprSharing::Own if is_copied => {}
            _ => return Ok(false),
        }
    }
    for input in plan.children() {
        if !can_be_copied(input, has_constants)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether an operator is a filter that statistics prove to return no rows. Such a plan is unsafe to reuse: no limit is planned above the
/// filter, though it may return rows in later executions.
fn is_never_true(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    if !plan.is::<FilterExec>() {
        return Ok(false);
    }
    let statistics = StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new())?;
    Ok(statistics.num_rows == Precision::Exact(0))
}

/// Whether an operator aggregates whole tables without grouping, so that statistics may answer it, now or in a later execution of the
/// cached plan.
fn is_in_statistics(plan: &Arc<dyn ExecutionPlan>) -> bool {
    fn gives_whole_tables(plan: &Arc<dyn ExecutionPlan>) -> bool {
        let keeps_rows =
            plan.is::<ProjectionExec>() || plan.is::<CoalescePartitionsExec>() || plan.is::<RepartitionExec>() || plan.is::<UnionExec>();
        match plan.downcast_ref::<ScanExec>() {
            Some(scan) => scan.filters().0.is_empty(),
            None => keeps_rows && plan.children().into_iter().all(gives_whole_tables),
        }
    }
    plan.downcast_ref::<AggregateExec>().is_some_and(|aggregate| aggregate.group_expr().is_empty() && gives_whole_tables(aggregate.input()))
}

/// Visits the logical nodes that become physical operators. Equal scalar subqueries of one query are visited once.
fn for_each_planned(plan: &LogicalPlan, see: &mut dyn FnMut(&LogicalPlan) -> Result<TreeNodeRecursion>) -> Result<()> {
    let mut subqueries: Vec<Subquery> = vec![];
    let mut note = |expr: &Expr| {
        if let Expr::ScalarSubquery(subquery) = expr
            && !subqueries.contains(subquery)
        {
            subqueries.push(subquery.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply(|node| {
        node.apply_own_expressions(|expr| expr.apply(&mut note))?;
        see(node)
    })?;
    subqueries.iter().try_for_each(|subquery| for_each_planned(&subquery.subquery, see))
}

/// Whether the physical plan omits some of the logical plan's scans, because their results were taken from statistics.
fn lacks_scans(operators: &Arc<dyn ExecutionPlan>, plan: &LogicalPlan) -> Result<bool> {
    fn scans(plan: &Arc<dyn ExecutionPlan>) -> usize {
        usize::from(plan.is::<ScanExec>() || plan.is::<WorkTableExec>()) + plan.children().into_iter().map(scans).sum::<usize>()
    }
    let mut wanted = 0;
    for_each_planned(plan, &mut |node| {
        wanted += usize::from(matches!(node, LogicalPlan::TableScan(_)));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(scans(operators) != wanted)
}

/// Whether the value of a generic plan's placeholder has been built into an operator: it occurs less often in the operators' expressions
/// than in the logical plan.
fn lacks_constants(operators: &Arc<dyn ExecutionPlan>, plan: &LogicalPlan, constants: usize) -> Result<bool> {
    let (mut wanted, mut found) = (vec![0; constants], vec![0; constants]);
    let mut count = |expr: &Expr| {
        if let Expr::Placeholder(placeholder) = expr
            && let Some(number) = open::number(placeholder)
        {
            wanted[number] += 1;
        }
        Ok(TreeNodeRecursion::Continue)
    };
    for_each_planned(plan, &mut |node| node.apply_own_expressions(|expr| expr.apply(&mut count)))?;
    count_constants(operators, &mut found)?;
    Ok(wanted.iter().zip(&found).any(|(wanted, found)| found < wanted))
}

fn count_constants(plan: &Arc<dyn ExecutionPlan>, found: &mut [usize]) -> Result<()> {
    for OperatorExpr { expr, .. } in evaluated(plan)? {
        expr.apply(|expr| {
            if let Some(number) = number_of(expr) {
                found[number] += 1;
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    plan.children().into_iter().try_for_each(|input| count_constants(input, found))
}

fn without_rows(plan: &Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let changed = plan.clone().transform_up(|node| {
        Ok(match node.downcast_ref::<ScanExec>() {
            Some(scan) => Transformed::yes(Arc::new(scan.without_rows()) as Arc<dyn ExecutionPlan>),
            None => Transformed::no(node),
        })
    })?;
    Ok(changed.data)
}
