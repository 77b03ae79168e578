//! Floats that are equal and have different bits: 0 and -0, and NaN of either sign. Numerics that are equal with different digits: 1.5 and 1.50.
//!
//! Operators and comparisons tell floats apart by their bits. So when a plan is otherwise finished, what it groups, joins and orders by is made one
//! value for those that are equal ([`canonical`]), and so is what it compares. What is stored has one NaN only: beside a constant such a column
//! is compared as it is, which scans can look up and prune by, and the constant is chosen so that both zeros are on its right side.

use std::sync::Arc;

use arrow::datatypes::{DataType, Fields};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::functions_aggregate::expr_fn::min;
use datafusion::logical_expr::expr::{AggregateFunction, InList, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, Operator, SortExpr, lit, when};
use quire_functions::functions::{
    CANONICAL, canonical, canonical_array, equal_to, float_extreme, has_twin_items, has_twin_parts, has_twins, shows_digits,
};
use quire_optimizer::{contains_node, varies};
use quire_walk::{PlanWalk, Walk};

use crate::planner::compared_operands::{has_computed, input_schema};
use crate::planner::group_keys::GroupKey;
use crate::planner::sort_keys::SortKey;

const SORT_KEY: SortKey = SortKey { is_for: is_float, of: |expr, _| one(expr) };
/// Of equal numerics one is shown with the digits that it has.
const GROUP_KEY: GroupKey = GroupKey {
    name: "quire:equal",
    key: SORT_KEY,
    one_of: |value, schema| value.get_type(schema).is_ok_and(|ty| is_shown(&ty)).then(|| min(value)),
    typed: |chosen, _, _| chosen,
};

/// The plan with such keys and comparisons.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_floats = |fields: &Fields| fields.iter().any(|field| may_be_twins(field.data_type()));
    let filters_floats = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan) => !scan.filters.is_empty() && has_floats(scan.source.schema().fields()),
        _ => false,
    };
    if !contains_node(&plan, |node| Ok(has_floats(node.schema().fields()) || filters_floats(node) || has_computed(node, is_float)?))? {
        return Ok(plan);
    }
    plan.transform_up_throughout(|node| compared(node)?.transform_data(keyed)).map(|changed| changed.data)
}

/// Likewise the comparisons of an expression by itself, over these columns.
pub(super) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let stored = Stored { inputs: vec![], is_scan: false };
    Ok(expr.transform_up(|expr| with_one_value(expr, schema, &stored))?.data)
}

fn is_float(expr: &Expr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|ty| may_be_twins(&ty))
}

fn may_be_twins(ty: &DataType) -> bool {
    has_twins(ty) || has_twin_items(ty) || has_twin_parts(ty)
}

/// Whether a group has to show one of its values as it is.
fn is_shown(ty: &DataType) -> bool {
    shows_digits(ty) || has_twin_parts(ty)
}

/// One value for all that are equal. Constants are computed here.
fn one(expr: Expr) -> Expr {
    match &expr {
        Expr::Literal(ScalarValue::Float64(Some(value)), _) => lit(if value.is_nan() { f64::NAN } else { value + 0.0 }),
        Expr::Literal(ScalarValue::Float32(Some(value)), _) => lit(if value.is_nan() { f32::NAN } else { value + 0.0 }),
        Expr::Literal(value @ (ScalarValue::LargeBinary(Some(_)) | ScalarValue::Struct(_) | ScalarValue::List(_)), _) => {
            let one = value.to_array().and_then(|value| ScalarValue::try_from_array(&canonical_array(&value), 0));
            one.map_or(expr, |one| Expr::Literal(one, None))
        }
        Expr::Literal(..) => expr,
        Expr::ScalarFunction(call) if call.func.name() == CANONICAL => expr,
        _ => canonical(expr),
    }
}

/// What was made one value before it was known where it comes from.
fn bare(expr: Expr) -> Expr {
    match expr {
        Expr::ScalarFunction(mut call) if call.func.name() == CANONICAL && call.args.len() == 1 => call.args.remove(0),
        other => other,
    }
}

/// The node with its comparisons of floats.
fn compared(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = input_schema(&node)?;
    let inputs: Vec<Arc<LogicalPlan>> = node.inputs().into_iter().cloned().map(Arc::new).collect();
    let stored = Stored { inputs, is_scan: matches!(node, LogicalPlan::TableScan(_)) };
    let names = NamePreserver::new(&node);
    node.map_own_expressions(|expr| {
        let name = names.save(&expr);
        let changed = expr.transform_up(|expr| with_one_value(expr, &schema, &stored))?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    })
}

fn with_one_value(expr: Expr, schema: &DFSchema, stored: &Stored) -> Result<Transformed<Expr>> {
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if op.supports_propagation() && is_float(&left, schema) && is_float(&right, schema) =>
        {
            let (left, right) = (Box::new(bare(*left)), Box::new(bare(*right)));
            Transformed::yes(match (&*left, &*right) {
                (Expr::Column(column), Expr::Literal(value, _)) if stored.has(column) => beside_constant(left, op, value.clone()),
                _ => Expr::BinaryExpr(BinaryExpr::new(Box::new(one(*left)), op, Box::new(one(*right)))),
            })
        }
        Expr::InList(InList { expr, list, negated }) if is_float(&expr, schema) => {
            let is_stored =
                expr.get_type(schema).is_ok_and(|ty| ty.is_floating()) && matches!(&*expr, Expr::Column(column) if stored.has(column));
            let mut list: Vec<Expr> = list.into_iter().map(one).collect();
            if is_stored {
                list.extend(list.iter().find_map(other_zero));
            }
            let expr = if is_stored { expr } else { Box::new(one(*expr)) };
            Transformed::yes(Expr::InList(InList { expr, list, negated }))
        }
        Expr::Case(Case { expr: Some(operand), when_then_expr, else_expr }) if is_float(&operand, schema) => {
            let when_then_expr = when_then_expr.into_iter().map(|(value, then)| (Box::new(one(*value)), then)).collect();
            Transformed::yes(Expr::Case(Case { expr: Some(Box::new(one(*operand))), when_then_expr, else_expr }))
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) if func.name() == "nullif" && args.iter().all(|arg| is_float(arg, schema)) => {
            let [value, other] =
                <[Expr; 2]>::try_from(args).map_err(|_| datafusion::error::DataFusionError::Internal("nullif has two arguments".into()))?;
            // CASE asks for the value twice.
            if varies(&value) {
                return Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction { func, args: vec![one(value), one(other)] })));
            }
            let null = Expr::Literal(ScalarValue::try_from(&value.get_type(schema)?)?, None);
            Transformed::yes(when(one(value.clone()).eq(one(other)), null).otherwise(value)?)
        }
        other => Transformed::no(other),
    })
}

/// The other zero of one.
fn other_zero(value: &Expr) -> Option<Expr> {
    match value {
        Expr::Literal(ScalarValue::Float64(Some(value)), _) if *value == 0.0 => Some(lit(-value)),
        Expr::Literal(ScalarValue::Float32(Some(value)), _) if *value == 0.0 => Some(lit(-value)),
        _ => None,
    }
}

/// A stored column compared with a constant. By their bits -0 is the value right before 0, and equal numerics are neighbours.
fn beside_constant(column: Box<Expr>, op: Operator, value: ScalarValue) -> Expr {
    if let ScalarValue::LargeBinary(Some(value)) = &value {
        return beside_numeric(column, op, value);
    }
    if matches!(value, ScalarValue::Struct(_) | ScalarValue::List(_)) {
        return Expr::BinaryExpr(BinaryExpr::new(Box::new(one(*column)), op, Box::new(one(Expr::Literal(value, None)))));
    }
    let positive = one(Expr::Literal(value, None));
    let Some(negative) = other_zero(&positive) else {
        return Expr::BinaryExpr(BinaryExpr::new(column, op, Box::new(positive)));
    };
    match op {
        Operator::Eq => column.in_list(vec![positive, negative], false),
        Operator::NotEq => column.in_list(vec![positive, negative], true),
        Operator::Lt | Operator::GtEq => Expr::BinaryExpr(BinaryExpr::new(column, op, Box::new(negative))),
        Operator::Gt | Operator::LtEq => Expr::BinaryExpr(BinaryExpr::new(column, op, Box::new(positive))),
        _ => Expr::BinaryExpr(BinaryExpr::new(Box::new(one(*column)), op, Box::new(positive))),
    }
}

fn beside_numeric(column: Box<Expr>, op: Operator, value: &[u8]) -> Expr {
    let [first, last] = equal_to(value).map(|bytes| lit(ScalarValue::LargeBinary(Some(bytes))));
    let compared = |op: Operator, bound: Expr| Expr::BinaryExpr(BinaryExpr::new(column.clone(), op, Box::new(bound)));
    match op {
        Operator::Eq => compared(Operator::GtEq, first).and(compared(Operator::LtEq, last)),
        Operator::NotEq => compared(Operator::Lt, first).or(compared(Operator::Gt, last)),
        Operator::Lt | Operator::GtEq => compared(op, first),
        Operator::Gt | Operator::LtEq => compared(op, last),
        _ => Expr::BinaryExpr(BinaryExpr::new(
            Box::new(one(*column)),
            op,
            Box::new(one(lit(ScalarValue::LargeBinary(Some(value.to_vec()))))),
        )),
    }
}

/// What a node's columns are.
struct Stored {
    inputs: Vec<Arc<LogicalPlan>>,
    is_scan: bool,
}

impl Stored {
    /// Whether a column's values are those of a table.
    fn has(&self, column: &Column) -> bool {
        self.is_scan || self.inputs.iter().any(|input| is_stored(input, column))
    }
}

fn is_stored(plan: &LogicalPlan, column: &Column) -> bool {
    let Some(place) = plan.schema().maybe_index_of_column(column) else { return false };
    let at = |input: &LogicalPlan, place: usize| is_stored(input, &input.schema().columns()[place]);
    match plan {
        LogicalPlan::TableScan(_) => true,
        LogicalPlan::SubqueryAlias(alias) => at(&alias.input, place),
        LogicalPlan::Filter(filter) => is_stored(&filter.input, column),
        LogicalPlan::Sort(sort) => is_stored(&sort.input, column),
        LogicalPlan::Limit(limit) => is_stored(&limit.input, column),
        LogicalPlan::Join(join) => is_stored(&join.left, column) || is_stored(&join.right, column),
        LogicalPlan::Projection(projection) => {
            projection.expr[place].clone().unalias().try_as_col().is_some_and(|column| is_stored(&projection.input, column))
        }
        _ => false,
    }
}

/// The node with keys that are one value for what is equal.
fn keyed(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Join(mut join) => {
            let (left, right) = (join.left.schema().clone(), join.right.schema().clone());
            let mut is_changed = false;
            for (of_left, of_right) in &mut join.on {
                if is_float(of_left, &left) && is_float(of_right, &right) {
                    (*of_left, *of_right) = (one(std::mem::take(of_left)), one(std::mem::take(of_right)));
                    is_changed = true;
                }
            }
            Ok(Transformed::new_transformed(LogicalPlan::Join(join), is_changed))
        }
        LogicalPlan::Sort(mut sort) => {
            let schema = sort.input.schema().clone();
            // Which of the equal ones comes first is all the same, if nothing else orders them: as the next item of an array does.
            let is_alone = |sorted: &SortExpr| {
                matches!(&sorted.expr, Expr::Column(column) if is_stored(&sort.input, column))
                    && sorted.expr.get_type(&schema).is_ok_and(|ty| !ty.is_nested())
            };
            if matches!(sort.expr.as_slice(), [sorted] if is_alone(sorted)) {
                return Ok(Transformed::no(LogicalPlan::Sort(sort)));
            }
            let is_changed = SORT_KEY.order(&mut sort.expr, &schema);
            Ok(Transformed::new_transformed(LogicalPlan::Sort(sort), is_changed))
        }
        LogicalPlan::Window(_) => SORT_KEY.windows(node),
        LogicalPlan::Aggregate(aggregate) => {
            let Transformed { data, transformed, .. } = with_ties(with_extremes(aggregate)?);
            grouped(data).map(|node| Transformed::new_transformed(node.data, node.transformed || transformed))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Groups with the `min` and `max` that know NaN and infinities. They have the names and types that they had.
fn with_extremes(mut aggregate: Aggregate) -> Result<Aggregate> {
    let is_of_floats = |call: &AggregateFunction| {
        matches!(call.func.name(), "min" | "max") && call.params.args[0].get_type(aggregate.input.schema()).is_ok_and(|ty| ty.is_floating())
    };
    let ours = |expr: Expr| match expr {
        Expr::AggregateFunction(call) if is_of_floats(&call) => {
            Ok(Transformed::yes(Expr::AggregateFunction(AggregateFunction { func: float_extreme(call.func), ..call })))
        }
        other => Ok(Transformed::no(other)),
    };
    if !aggregate.group_expr.is_empty() {
        let functions = aggregate.aggr_expr.iter().map(|expr| Ok(expr.clone().transform_up(ours)?.data));
        aggregate.aggr_expr = functions.collect::<Result<_>>()?;
    }
    Ok(aggregate)
}

/// Aggregates with several keys to order by, of which a later one decides between equal values of one before. DISTINCT ON is such, too.
fn with_ties(mut aggregate: Aggregate) -> Transformed<Aggregate> {
    let names = NamePreserver::new_for_projection();
    let is_nested = |key: &SortExpr| key.expr.get_type(aggregate.input.schema()).is_ok_and(|ty| ty.is_nested());
    let mut is_changed = false;
    for function in &mut aggregate.aggr_expr {
        if let Expr::AggregateFunction(mut call) = function.clone().unalias()
            && !call.params.distinct
            && (call.params.order_by.len() > 1 || call.params.order_by.iter().any(is_nested))
            && SORT_KEY.order(&mut call.params.order_by, aggregate.input.schema())
        {
            (*function, is_changed) = (names.save(function).restore(Expr::AggregateFunction(call)), true);
        }
    }
    Transformed::new_transformed(aggregate, is_changed)
}

fn grouped(mut aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let schema = aggregate.input.schema().clone();
    let is_distinct = |expr: &&mut Expr| match Expr::clone(expr).unalias() {
        Expr::AggregateFunction(call) if call.params.distinct => {
            // Others show the rows.
            let is_plain = |arg: &Expr| call.func.name() == "count" || !arg.get_type(&schema).is_ok_and(|ty| has_twin_parts(&ty));
            call.params.args.iter().any(|arg| is_float(arg, &schema) && is_plain(arg))
        }
        _ => false,
    };
    let names = NamePreserver::new_for_projection();
    let mut is_changed = false;
    for function in aggregate.aggr_expr.iter_mut().filter(is_distinct) {
        (*function, is_changed) = (names.save(function).restore(of_different(function.clone())), true);
    }
    let grouped = GROUP_KEY.groups(aggregate)?;
    Ok(Transformed::new_transformed(grouped.data, grouped.transformed || is_changed))
}

/// `count(DISTINCT x)`.
fn of_different(function: Expr) -> Expr {
    match function.unalias() {
        Expr::AggregateFunction(AggregateFunction { func, mut params }) => {
            params.args = params.args.into_iter().map(one).collect();
            // They can be ordered by nothing but themselves.
            params.order_by.iter_mut().for_each(|key| key.expr = one(std::mem::take(&mut key.expr)));
            Expr::AggregateFunction(AggregateFunction { func, params })
        }
        other => other,
    }
}

/// Whether a constant is a zero of floats: of a plan that is kept for any constants, comparisons with it would be others.
pub(crate) fn is_float_zero(value: &ScalarValue) -> bool {
    match value.data_type() {
        DataType::Float64 | DataType::Float32 => other_zero(&Expr::Literal(value.clone(), None)).is_some(),
        _ => false,
    }
}
