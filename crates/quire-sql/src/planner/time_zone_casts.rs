//! The session's time zone, between the clock on the wall and a moment.
//!
//! Where a `timestamptz` meets a `timestamp` or a `date` (compared, in a list, in a join's key, in a CASE, in a UNION, as an argument), the planner
//! casts one of them, and its casts take UTC for everybody's zone. They are found here when types have been made common, and become casts of ours,
//! which know the session's. So do its casts of text, which it makes of literals in lists. Whoever wrote a cast has one of ours already.
//!
//! A scan cannot look behind such a cast of its column. So a comparison with a constant gets another one beside it, of the column as it is: no
//! clock of the world is a day off UTC's, and what is further off than that is excluded by bounds, as ever.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::{DataType, TimeUnit, TimestampMicrosecondType};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Between, BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable, Filter, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility, and, binary_expr, cast, lit,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use quire_functions::functions;
use quire_functions::values::DAY_MICROS;
use quire_optimizer::contains_expression;
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

/// The plan, whose types are resolved, with such casts in the session's time zone.
pub(crate) fn apply(plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
    if !contains_expression(&plan, is_to_time)? {
        return Ok(plan);
    }
    let is_utc = config.execution.time_zone.as_deref().is_none_or(|zone| zone == "UTC");
    let changed = plan.transform_up_throughout(|node| {
        let changed = crate::planner::node_expressions::rewritten(node, |expr, inputs| match is_to_time(&expr) {
            true => in_zone(expr, &columns_of(inputs)?),
            false => Ok(Transformed::no(expr)),
        })?;
        match changed {
            Transformed { data: LogicalPlan::Filter(filter), transformed: true, .. } => Ok(Transformed::yes(bounded(filter, is_utc)?)),
            other => Ok(other),
        }
    })?;
    Ok(changed.data)
}

/// An expression over some columns with its types resolved, likewise.
pub(crate) fn coerced(expr: Expr, schema: &DFSchema, config: &Arc<ConfigOptions>) -> Result<Expr> {
    let context = SimplifyContext::builder().with_schema(Arc::new(schema.clone())).with_config_options(config.clone()).build();
    let expr = ExprSimplifier::new(context).coerce(expr, schema)?;
    expr.transform_up(|expr| in_zone(expr, schema)).map(|changed| changed.data)
}

/// What the expressions of a node over these inputs can read.
pub(super) fn columns_of(inputs: &[Arc<DFSchema>]) -> Result<DFSchema> {
    match inputs {
        [] => Ok(DFSchema::empty()),
        [one] => Ok(one.as_ref().clone()),
        // Both sides may have columns of one name; then nothing names them but by their table.
        [first, others @ ..] => {
            let mut all = first.as_ref().clone();
            others.iter().for_each(|other| all.merge(other));
            Ok(all)
        }
    }
}

fn is_to_time(expr: &Expr) -> bool {
    let is_time = |ty: &DataType| matches!(ty, DataType::Date32 | DataType::Timestamp(..) | DataType::Time64(_) | DataType::Interval(_));
    let Expr::Cast(Cast { field, .. }) = expr else { return false };
    match field.data_type() {
        DataType::List(item) => is_time(item.data_type()),
        ty => is_time(ty),
    }
}

/// What a cast is to that the planner does otherwise than we.
fn between(from: &DataType, to: &DataType) -> Option<String> {
    let is_wall = |ty: &DataType| matches!(ty, DataType::Date32 | DataType::Timestamp(_, None));
    let is_moment = |ty: &DataType| matches!(ty, DataType::Timestamp(_, Some(_)));
    let is_text = matches!(from, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View);
    let ty = match (from, to) {
        (DataType::List(from), DataType::List(to)) => return between(from.data_type(), to.data_type()).map(|name| format!("{name}[]")),
        (from, to) if is_moment(to) && (is_text || is_wall(from)) => SqlType::Timestamptz,
        (from, DataType::Date32) if is_text || is_moment(from) => SqlType::Date,
        (from, DataType::Timestamp(_, None)) if is_text || is_moment(from) => SqlType::Timestamp,
        (_, DataType::Time64(_)) if is_text => SqlType::Time,
        (_, DataType::Interval(_)) if is_text => SqlType::Interval,
        _ => return None,
    };
    Some(ty.name())
}

fn in_zone(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let Expr::Cast(Cast { expr: inner, field }) = &expr else { return Ok(Transformed::no(expr)) };
    let from = inner.get_type(schema).ok();
    // The planner computes what has no columns, or may have none once it has chosen; other dates are for later: see `dates_and_times`.
    let may_be_computed = !reads_rows(inner) || inner.exists(|part| Ok(!crate::planner::node_expressions::chosen(part).is_empty()))?;
    let is_constant_date = from == Some(DataType::Date32) && matches!(field.data_type(), DataType::Timestamp(_, None)) && may_be_computed;
    let name = if is_constant_date { Some(SqlType::Timestamp.name()) } else { from.and_then(|from| between(&from, field.data_type())) };
    let Some(name) = name else { return Ok(Transformed::no(expr)) };
    let call = casted(inner.as_ref().clone(), &name);
    // The planner may have wanted finer units.
    let is_wanted = call.get_type(schema)? == *field.data_type();
    Ok(Transformed::yes(if is_wanted { call } else { cast(call, field.data_type().clone()) }))
}

/// A cast of ours.
pub(super) fn casted(expr: Expr, name: &str) -> Expr {
    let name = Expr::Literal(ScalarValue::Utf8(Some(name.to_string())), None);
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![expr, name]))
}

/// A filter with what its comparisons of moments say of clocks on the wall. In UTC that is all they say.
fn bounded(filter: Filter, is_utc: bool) -> Result<LogicalPlan> {
    let mut conditions = vec![];
    for condition in split_conjunction_owned(filter.predicate) {
        let bounds = bounds_of(&condition, filter.input.schema(), is_utc);
        conditions.extend(Some(condition).filter(|_| bounds.is_none() || !is_utc));
        conditions.extend(bounds);
    }
    let predicate = conjunction(conditions).ok_or_else(|| DataFusionError::Internal("a filter has no condition".into()))?;
    Filter::try_new(predicate, filter.input).map(LogicalPlan::Filter)
}

fn bounds_of(condition: &Expr, schema: &DFSchema, is_utc: bool) -> Option<Expr> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (wall_column(left), wall_column(right)) {
            (Some(column), None) => bounds(column, *op, right, (schema, is_utc)),
            (None, Some(column)) => bounds(column, op.swap()?, left, (schema, is_utc)),
            _ => None,
        },
        Expr::Between(Between { expr, negated: false, low, high }) => {
            let column = wall_column(expr)?;
            let both = [bounds(column, Operator::GtEq, low, (schema, is_utc)), bounds(column, Operator::LtEq, high, (schema, is_utc))];
            match both {
                [Some(low), Some(high)] => Some(and(low, high)),
                [low, high] => low.or(high).filter(|_| !is_utc),
            }
        }
        _ => None,
    }
}

/// The column that is cast to a moment.
fn wall_column(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    let [column @ Expr::Column(_), Expr::Literal(name, _)] = args.as_slice() else { return None };
    let is_cast = func.name() == functions::CAST && name.try_as_str().flatten() == Some(SqlType::Timestamptz.name().as_str());
    is_cast.then_some(column)
}

/// Whether it may differ between rows, or has to wait for some.
fn reads_rows(expr: &Expr) -> bool {
    let reads = |expr: &Expr| matches!(expr, Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_));
    expr.exists(|expr| Ok(reads(expr))).unwrap_or(true)
}

fn bounds(column: &Expr, op: Operator, moment: &Expr, (schema, is_utc): (&DFSchema, bool)) -> Option<Expr> {
    if moment.is_volatile() || reads_rows(moment) {
        return None;
    }
    let day_off =
        |days: i64| Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(ScalarUDF::from(Off::new())), vec![moment.clone(), lit(days)]));
    let is_date = match column.get_type(schema).ok()? {
        DataType::Date32 => true,
        DataType::Timestamp(_, None) => false,
        // Text that the statement itself casts.
        _ => return None,
    };
    let column = || if is_date { cast(column.clone(), DataType::Timestamp(TimeUnit::Microsecond, None)) } else { column.clone() };
    if is_utc {
        return op.supports_propagation().then(|| binary_expr(column(), op, casted(moment.clone(), &SqlType::Timestamp.name())));
    }
    let earliest = || binary_expr(column(), Operator::GtEq, day_off(-1));
    let latest = || binary_expr(column(), Operator::LtEq, day_off(1));
    match op {
        Operator::Eq => Some(and(earliest(), latest())),
        Operator::Gt | Operator::GtEq => Some(earliest()),
        Operator::Lt | Operator::LtEq => Some(latest()),
        _ => None,
    }
}

/// What a clock shows that is so many days off UTC's; before all times and after them it shows the same.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Off {
    signature: Signature,
}

impl Off {
    fn new() -> Off {
        Off { signature: Signature::any(2, Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for Off {
    fn name(&self) -> &str {
        "quire_days_off"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(SqlType::Timestamp.arrow())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let moments = args.args[0].cast_to(&SqlType::Timestamptz.arrow(), None)?.into_array(args.number_rows)?;
        let days = match &args.args[1] {
            ColumnarValue::Scalar(ScalarValue::Int64(Some(days))) => *days,
            _ => return Err(DataFusionError::Internal("the days are a constant".into())),
        };
        let shifted = moments
            .as_primitive::<TimestampMicrosecondType>()
            .unary::<_, TimestampMicrosecondType>(|at| at.saturating_add(days * DAY_MICROS));
        match shifted.len() {
            1 => Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&shifted, 0)?)),
            _ => Ok(ColumnarValue::Array(Arc::new(shifted))),
        }
    }
}
