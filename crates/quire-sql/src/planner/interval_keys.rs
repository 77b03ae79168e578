//! Intervals that are as long are equal: `1 day` and `24:00:00`, `1 month` and `30 days`.
//!
//! Operators tell them apart by their months, days and nanoseconds, and order them so. What a plan groups, sorts and looks up by is therefore the
//! length. What is shown of a group is the interval that came first, and so are the least and the greatest. It is done before types are resolved,
//! since windows over intervals have none for the planner, and once more when DISTINCT has become a group.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{AggregateFunction, InList, NullTreatment};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, WindowFunctionDefinition, binary_expr, when,
};
use quire_functions::functions::{extreme_by_key, first_value, interval_length, over_frames};
use quire_optimizer::{contains_node, varies};
use quire_walk::{PlanWalk, Walk};

use crate::planner::compared_operands::{has_computed, input_schema, is_extreme};
use crate::planner::node_expressions::rewritten;
use crate::planner::sort_keys::SortKey;

/// What the first interval of a group is called until it has the name of its key.
const SHOWN: &str = "quire:shown_";

/// Tells by which keys a row was grouped.
const GROUPING: &str = "grouping";

const SORT_KEY: SortKey = SortKey { is_for: is_key, of: |expr, _| interval_length(expr) };

/// The plan with such keys.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_column = |node: &LogicalPlan| node.schema().fields().iter().any(|field| is_interval(field.data_type()));
    if !contains_node(&plan, |node| Ok(has_column(node) || has_computed(node, is_key)?))? {
        return Ok(plan);
    }
    plan.transform_up_throughout(|node| {
        let schema = input_schema(&node)?;
        rewritten(node, |expr, _| looked_up(expr, &schema))?.transform_data(keyed)
    })
    .map(|changed| changed.data)
}

/// Likewise an expression by itself, over these columns.
pub(super) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|expr| looked_up(expr, schema))?.data)
}

/// Or an array of them.
fn is_interval(ty: &DataType) -> bool {
    match ty {
        DataType::List(item) => is_interval(item.data_type()),
        ty => matches!(ty, DataType::Interval(_)),
    }
}

fn is_key(expr: &Expr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|ty| is_interval(&ty))
}

/// `x IN (…)`, ANY and ALL, `CASE x WHEN …`, `nullif`, the extremes of a window, and comparisons that the planner has made: those that a query writes have the lengths from
/// the start.
fn looked_up(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if op.supports_propagation() && is_key(&left, schema) && is_key(&right, schema) =>
        {
            Transformed::yes(binary_expr(interval_length(*left), op, interval_length(*right)))
        }
        Expr::SetComparison(mut compared) if is_key(&compared.expr, schema) => {
            let rows = compared.subquery.subquery.clone();
            let lengths: Vec<Expr> = rows.schema().columns().into_iter().map(|column| by_length(column.into(), rows.schema())).collect();
            compared.subquery.subquery = Arc::new(LogicalPlanBuilder::from(rows).project(lengths)?.build()?);
            *compared.expr = interval_length(std::mem::take(compared.expr.as_mut()));
            Transformed::yes(Expr::SetComparison(compared))
        }
        Expr::InList(InList { expr, list, negated }) if is_key(&expr, schema) => Transformed::yes(Expr::InList(InList {
            expr: Box::new(interval_length(*expr)),
            list: list.into_iter().map(interval_length).collect(),
            negated,
        })),
        Expr::Case(Case { expr: Some(operand), when_then_expr, else_expr }) if is_key(&operand, schema) => {
            let when_then_expr = when_then_expr.into_iter().map(|(value, then)| (Box::new(interval_length(*value)), then)).collect();
            Transformed::yes(Expr::Case(Case { expr: Some(Box::new(interval_length(*operand))), when_then_expr, else_expr }))
        }
        Expr::ScalarFunction(call) if call.func.name() == "nullif" && call.args.iter().all(|arg| is_key(arg, schema) && !varies(arg)) => {
            let [value, other] = call.args.as_slice() else { return Ok(Transformed::no(Expr::ScalarFunction(call))) };
            let null = Expr::Literal(ScalarValue::try_from(&value.get_type(schema)?)?, None);
            let is_same = interval_length(value.clone()).eq(interval_length(other.clone()));
            Transformed::yes(when(is_same, null).otherwise(value.clone())?)
        }
        Expr::WindowFunction(mut window) if is_extreme(window.fun.name()) && window.params.args.iter().all(|arg| is_key(arg, schema)) => {
            window.fun = WindowFunctionDefinition::AggregateUDF(over_frames(extreme_by_key(window.fun.name() == "max")));
            Transformed::yes(Expr::WindowFunction(window))
        }
        other => Transformed::no(other),
    })
}

fn keyed(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Sort(mut sort) => {
            let is_changed = SORT_KEY.order(&mut sort.expr, sort.input.schema());
            Ok(Transformed::new_transformed(LogicalPlan::Sort(sort), is_changed))
        }
        // EXCEPT and INTERSECT; conditions that a query writes have lengths.
        LogicalPlan::Join(mut join) => {
            let (left, right) = (join.left.schema().clone(), join.right.schema().clone());
            let mut is_changed = false;
            for (of_left, of_right) in &mut join.on {
                if is_key(of_left, &left) && is_key(of_right, &right) {
                    (*of_left, *of_right) = (interval_length(std::mem::take(of_left)), interval_length(std::mem::take(of_right)));
                    is_changed = true;
                }
            }
            Ok(Transformed::new_transformed(LogicalPlan::Join(join), is_changed))
        }
        LogicalPlan::Window(_) => SORT_KEY.windows(node),
        LogicalPlan::Aggregate(aggregate) => grouped(aggregate),
        other => Ok(Transformed::no(other)),
    }
}

fn grouped(aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let schema = aggregate.input.schema().clone();
    let given_keys: Vec<Expr> = match aggregate.group_expr.as_slice() {
        [Expr::GroupingSet(sets)] => sets.distinct_expr().into_iter().cloned().collect(),
        keys => keys.to_vec(),
    };
    let has_keys = given_keys.iter().any(|key| is_key(key, &schema));
    let Aggregate { input, group_expr, aggr_expr, schema: given, .. } = aggregate;
    let functions: Vec<Transformed<Expr>> = aggr_expr.into_iter().map(|function| chosen(function, &schema)).collect();
    if !has_keys && !functions.iter().any(|function| function.transformed) {
        let functions = functions.into_iter().map(|function| function.data).collect();
        return Ok(Transformed::no(LogicalPlan::Aggregate(Aggregate::try_new_with_schema(input, group_expr, functions, given)?)));
    }
    let mut functions: Vec<Expr> = functions.into_iter().map(|function| function.data).collect();
    if !has_keys {
        return Aggregate::try_new(input, group_expr, functions).map(LogicalPlan::Aggregate).map(Transformed::yes);
    }
    // What `grouping` tells is read from a column that is gone then.
    let is_grouping = |expr: &Expr| matches!(expr, Expr::AggregateFunction(call) if call.func.name() == GROUPING);
    let is_told = functions.iter().any(|function| function.exists(|expr| Ok(is_grouping(expr))).unwrap_or(false));
    let mut shown = vec![];
    for (at, key) in given_keys.into_iter().enumerate() {
        if !is_key(&key, &schema) {
            shown.push(None);
            continue;
        }
        let name = format!("{SHOWN}{at}");
        let first = AggregateFunction::new_udf(first_value(), vec![key.unalias()], false, None, vec![], None);
        functions.push(Expr::AggregateFunction(first).alias(&name));
        shown.push(Some(Expr::Column(name.into())));
    }
    let has_sets = matches!(group_expr.as_slice(), [Expr::GroupingSet(_)]);
    let keys = group_expr.into_iter().map(|key| match key {
        Expr::GroupingSet(_) => key.map_children(|key| Ok(Transformed::yes(by_length(key, &schema)))).map(|sets| sets.data),
        key => Ok(by_length(key, &schema)),
    });
    let plan = LogicalPlan::Aggregate(Aggregate::try_new(input, keys.collect::<Result<_>>()?, functions)?);
    let made = plan.schema().columns();
    let left = given.columns().into_iter().enumerate().filter(|(_, column)| !is_told || column.name != Aggregate::INTERNAL_GROUPING_ID);
    let columns = left.map(|(at, column)| {
        let own = Expr::Column(made[at].clone());
        let shown = match shown.get(at) {
            // Sets without the key have NULL for it.
            Some(Some(first)) if has_sets => {
                let null = Expr::Literal(ScalarValue::try_from(given.field(at).data_type())?, None);
                when(own.is_null(), null).otherwise(first.clone())?
            }
            Some(Some(first)) => first.clone(),
            _ => return Ok(own),
        };
        Ok(shown.alias_qualified(column.relation, column.name))
    });
    let columns = columns.collect::<Result<Vec<Expr>>>()?;
    Ok(Transformed::yes(LogicalPlanBuilder::from(plan).project(columns)?.build()?))
}

fn by_length(key: Expr, schema: &DFSchema) -> Expr {
    if is_key(&key, schema) { interval_length(key.unalias()) } else { key }
}

/// What an aggregate is ordered by; the least or greatest interval is the first by length, and of different ones the lengths are counted. `grouping` names keys as they are grouped by.
fn chosen(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let (relation, name) = expr.qualified_name();
    let Expr::AggregateFunction(AggregateFunction { func, mut params }) = expr.clone().unalias() else { return Transformed::no(expr) };
    if func.name() == GROUPING && params.args.iter().any(|arg| is_key(arg, schema)) {
        params.args = params.args.into_iter().map(|arg| by_length(arg, schema)).collect();
        return Transformed::yes(Expr::AggregateFunction(AggregateFunction { func, params }).alias_qualified(relation, name));
    }
    // With DISTINCT an order has to be by the arguments.
    let is_ordered = !params.distinct && SORT_KEY.order(&mut params.order_by, schema);
    let interval = match params.args.as_slice() {
        [arg] if is_key(arg, schema) => Some(arg.clone()),
        _ => None,
    };
    let changed = match (func.name(), interval) {
        ("min" | "max", Some(interval)) => {
            params.order_by = vec![interval_length(interval).sort(func.name() == "min", false)];
            params.null_treatment = Some(NullTreatment::IgnoreNulls);
            params.distinct = false;
            AggregateFunction { func: first_value(), params }
        }
        ("count", Some(interval)) if params.distinct => {
            params.args = vec![interval_length(interval)];
            AggregateFunction { func: Arc::clone(&func), params }
        }
        _ if is_ordered => AggregateFunction { func: Arc::clone(&func), params },
        _ => return Transformed::no(expr),
    };
    Transformed::yes(Expr::AggregateFunction(changed).alias_qualified(relation, name))
}
