//! Lowers aggregates, for groups and windows alike. Each becomes calls of DataFusion's aggregates and an expression over their results.

use std::sync::Arc;

use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::approx_distinct::approx_distinct_udaf;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, Sort};
use datafusion::logical_expr::{AggregateUDF, Expr, lit, when};
use quire_binder::collations::{KEY_FUNCTION, is_distinct_by_order};
use quire_binder::tree::{self, Aggregate, Function, SortKey};
use quire_binder::{Result, SqlError, Type};
use quire_error::sqlstate;
use quire_functions::functions::{self as kernels, INTERVAL_ADDEND, INTERVAL_AVERAGE, INTERVAL_INFINITY, INTERVAL_SUM};
use quire_operators::errors::datafusion_error;
use quire_optimizer::varies;
use quire_passes::IN_ORDER;
use quire_types::{KeyKind, SqlType};
use quire_walk::Walk;

use super::foreign::coerced;
use super::missing::described;
use super::record::Builtin;
use super::registry::{argument_field, unregistered};
use super::table::Kernel;
use crate::lower::value::{is_constant, is_repeatable, widened};
use crate::lower::{Lowering, Value};

/// How an aggregate is computed.
#[derive(Clone, Copy)]
pub(super) enum Aggregation {
    /// The aggregate is computed by the registered DataFusion aggregate of the same name, which applies DISTINCT itself.
    Registered,
    /// A variance or a standard deviation, which is a registered aggregate over doubles or decimals.
    Variance,
    Count,
    Sum,
    IntervalSum,
    VectorSum,
    Extreme,
    /// The aggregate returns its first argument from the row in which the second is least or greatest.
    AtExtreme,
    ApproximateCount,
    ApproximateQuantile,
    /// The aggregate is computed as `all(array_agg(each(arguments)))`, where the scalar functions `each` and `all` are optional.
    Gathered {
        each: Option<(&'static str, Type)>,
        all: Option<&'static str>,
    },
    Joined,
    OrderedSet,
    Hypothetical,
}

/// A callback that adds an aggregate call with its result's field to the plan, and returns the call's column.
type Emit<'e> = &'e mut dyn FnMut(AggregateFunction, FieldRef) -> Result<Expr>;

/// An aggregate call that is being lowered, with its lowered FILTER and the callback that adds calls to the plan.
struct Input<'a, 'e> {
    aggregate: &'a Aggregate,
    filter: Option<Expr>,
    emit: Emit<'e>,
}

impl Input<'_, '_> {
    fn emit(&mut self, function: Arc<AggregateUDF>, args: Vec<Expr>, distinct: bool, order: Vec<Sort>, field: FieldRef) -> Result<Expr> {
        let nulls = self.aggregate.ignores_nulls.then_some(NullTreatment::IgnoreNulls);
        (self.emit)(AggregateFunction::new_udf(function, args, distinct, self.filter.clone().map(Box::new), order, nulls), field)
    }

    /// Adds an aggregate call to the plan. The arguments must already have the types that the function takes. The result has the field
    /// that the function declares, and no SQL type yet.
    fn call(&mut self, function: Arc<AggregateUDF>, args: Vec<Value>, distinct: bool, order: Vec<Sort>) -> Result<Value> {
        let field = function.return_field(&args.iter().map(argument_field).collect::<Vec<_>>()).map_err(datafusion_error)?;
        let args = args.into_iter().map(|arg| arg.expr).collect();
        Ok(Value::new(self.emit(function, args, distinct, order, field.clone())?, Type::ANY, field))
    }

    /// Guards an aggregate's argument that can fail with the FILTER condition, because DataFusion computes arguments before it applies
    /// FILTER.
    fn guarded(&self, value: Value) -> Result<Value> {
        let Some(filter) = &self.filter else { return Ok(value) };
        let refuses_infinity = |part: &Expr| Ok(matches!(part, Expr::ScalarFunction(call) if call.name() == "quire_timestamp_subtract"));
        let may_fail = quire_optimizer::may_fail(&value.expr) || value.expr.exists(refuses_infinity).map_err(datafusion_error)?;
        if !may_fail || is_constant(&value.expr) {
            return Ok(value);
        }
        Ok(Value { expr: when(filter.clone(), value.expr).end().map_err(datafusion_error)?, ..value })
    }
}

impl Lowering<'_> {
    pub(crate) fn aggregate(&mut self, aggregate: &Aggregate, emit: Emit<'_>) -> Result<Value> {
        let aggregation = match aggregate.call.function {
            Function::User(_) => return self.user_aggregate(aggregate, emit),
            Function::Foreign(..) => Aggregation::Registered,
            Function::Builtin(signature) => match Builtin::of(signature).kernel {
                Kernel::Aggregate(aggregation) => aggregation,
                _ => return Err(SqlError::unsupported(described(signature, &self.catalog))),
            },
        };
        let filter = aggregate.filter.as_ref().map(|filter| self.condition(filter)).transpose()?;
        let input = &mut Input { aggregate, filter, emit };
        let value = match aggregation {
            Aggregation::Registered => self.registered_aggregate(input),
            Aggregation::Variance => self.variance(input),
            Aggregation::Count => self.count_aggregate(input),
            Aggregation::Sum => self.sum_aggregate(input),
            Aggregation::IntervalSum => self.interval_sum(input),
            Aggregation::VectorSum => self.vector_sum(input),
            Aggregation::Extreme if aggregate.call.args.len() > 1 => self.collated_extreme(input),
            Aggregation::Extreme => self.min_or_max(input),
            Aggregation::AtExtreme => self.value_at_extreme(input),
            Aggregation::ApproximateCount => self.approximate_count(input),
            Aggregation::ApproximateQuantile => self.approximate_quantile(input),
            Aggregation::Gathered { each, all } => self.gathering_aggregate(input, each, all),
            Aggregation::Joined => self.string_agg(input),
            Aggregation::OrderedSet => self.ordered_set(input),
            Aggregation::Hypothetical => self.hypothetical(input),
        }?;
        if value.ty == Type::ANY { self.produced_value(value.expr, value.field.data_type(), aggregate.ty) } else { Ok(value) }
    }

    fn aggregate_named(&self, name: &str) -> Result<Arc<AggregateUDF>> {
        self.state.aggregate_functions().get(name).cloned().ok_or_else(|| unregistered(name))
    }

    fn aggregated_value(&mut self, input: &Input, expr: &tree::Expr) -> Result<Value> {
        input.guarded(self.expr(expr)?)
    }

    fn aggregated_values(&mut self, input: &Input) -> Result<Vec<Value>> {
        input.aggregate.call.args.iter().map(|arg| self.aggregated_value(input, arg)).collect()
    }

    /// Lowers the keys of an aggregate's ORDER BY, followed by its arguments if it has DISTINCT. Constant and repeated keys are dropped,
    /// because accumulators miscount them.
    fn aggregate_order(&mut self, input: &Input) -> Result<Vec<Sort>> {
        let Aggregate { call, order, distinct, .. } = input.aggregate;
        let adds_arguments = *distinct && !is_distinct_by_order(input.aggregate);
        let written = order.iter().map(|SortKey { key, descending, nulls_first }| (key, *descending, *nulls_first));
        let mut keys: Vec<Sort> = vec![];
        for (key, descending, nulls_first) in written.chain(call.args.iter().filter(|_| adds_arguments).map(|arg| (arg, false, false))) {
            let value = self.aggregated_value(input, key)?;
            let key = self.key(&value, KeyKind::Order)?.unwrap_or(value.expr);
            if !is_constant(&key) && keys.iter().all(|known| known.expr != key) {
                keys.push(key.sort(!descending, nulls_first));
            }
        }
        Ok(keys)
    }

    fn registered_aggregate(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, distinct, order, .. } = input.aggregate;
        let (function, mut args) = (self.aggregate_named(call.function.name())?, self.aggregated_values(input)?);
        if let Some(by) = order.first().filter(|_| function.supports_within_group_clause()) {
            args.insert(0, self.aggregated_value(input, &by.key)?);
        }
        let is_foreign = matches!(call.function, Function::Foreign(..));
        // The aggregates that pick a value keep a numeric's digits.
        if is_foreign && !IN_ORDER.contains(&function.name()) {
            args = self.foreign_arguments(args)?;
        }
        // DataFusion turns a DISTINCT of equal arguments into groups, and then expects a single argument.
        if *distinct && matches!(args.as_slice(), [x, y] if x.expr == y.expr && y.ty == Type::FLOAT8) {
            args[1].expr = args[0].expr.clone() + lit(0.0);
        }
        let order = if function.supports_within_group_clause() || IN_ORDER.contains(&function.name()) {
            self.aggregate_order(input)?
        } else {
            vec![]
        };
        let args = if is_foreign { coerced(function.as_ref(), args)? } else { args };
        input.call(function, args, *distinct, order)
    }

    fn variance(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, distinct, .. } = input.aggregate;
        let value = self.aggregated_value(input, &call.args[0])?;
        let value = match value.data_type() {
            DataType::Float32 => widened(value, DataType::Float64),
            DataType::Int16 | DataType::Int32 | DataType::Int64 => widened(value, DataType::Decimal128(20, 0)),
            _ => value,
        };
        input.call(self.aggregate_named(call.function.name())?, vec![value], *distinct, vec![])
    }

    fn count_aggregate(&mut self, input: &mut Input) -> Result<Value> {
        let counted = match self.aggregated_values(input)?.pop() {
            Some(value) if input.aggregate.distinct => self.key_value(&value, KeyKind::Equality)?.unwrap_or(value),
            Some(value) => value,
            None => Value::scalar(1_i64.into(), Type::INT8),
        };
        let function = if input.aggregate.distinct { kernels::distinct_count() } else { count_udaf() };
        input.call(function, vec![counted], input.aggregate.distinct, vec![])
    }

    fn sum_aggregate(&mut self, input: &mut Input) -> Result<Value> {
        let aggregate = input.aggregate;
        let value = input.guarded(self.addend(&aggregate.call.args[0])?)?;
        // DataFusion's DISTINCT compares bytes.
        let needs_keys = aggregate.distinct && *value.data_type() == DataType::LargeBinary;
        self.sum_or_average(aggregate, value, &mut |function, arg, field| {
            let function = if needs_keys { kernels::of_distinct(function, SortOptions::default()) } else { function };
            input.emit(function, vec![arg], aggregate.distinct && !needs_keys, vec![], field)
        })
    }

    fn interval_sum(&mut self, input: &mut Input) -> Result<Value> {
        let (aggregate, args) = (input.aggregate, self.aggregated_values(input)?);
        let addend = self.unconverted(INTERVAL_ADDEND, args.clone(), Type::ANY)?;
        let infinity = self.unconverted(INTERVAL_INFINITY, args, Type::ANY)?;
        let mut total = |function: Arc<AggregateUDF>, packed: &Value| {
            let function = if aggregate.distinct { kernels::of_distinct_intervals(function) } else { function };
            input.call(function, vec![packed.clone()], false, vec![])
        };
        let mut totals = vec![total(kernels::sum(), &addend)?, total(kernels::sum(), &infinity)?];
        if aggregate.call.function.name() == "sum" {
            return self.kernel(INTERVAL_SUM, totals, aggregate.ty);
        }
        totals.push(total(count_udaf(), &addend)?);
        self.kernel(INTERVAL_AVERAGE, totals, aggregate.ty)
    }

    /// Lowers `sum` or `avg` of vectors. With DISTINCT or ORDER BY, the vectors are collected first and added up in their order.
    fn vector_sum(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, ty, distinct, order, .. } = input.aggregate;
        let (name, value) = (call.function.name(), self.aggregated_value(input, &call.args[0])?);
        if *distinct || !order.is_empty() {
            let vectors = self.gathered(input, value)?;
            return self.kernel(&format!("quire_{name}_of_vectors"), vec![vectors], *ty);
        }
        let kind = if ty.is(Type::HALFVEC) { "halfvec" } else { "vector" };
        input.call(self.aggregate_named(&format!("quire_{name}_{kind}"))?, vec![value], false, vec![])
    }

    fn min_or_max(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, ty, .. } = input.aggregate;
        let (plain, value) = (self.aggregate_named(call.function.name())?, self.aggregated_value(input, &call.args[0])?);
        let (function, key) = match value.data_type() {
            DataType::Float32 | DataType::Float64 => (kernels::float_extreme(plain), None),
            // The bytes of numerics are in the order of their values.
            DataType::LargeBinary => (plain, None),
            _ => match self.key(&value, KeyKind::Order)? {
                Some(key) => (kernels::extreme_by_key(plain.name() == "max"), Some(key)),
                None => (plain, None),
            },
        };
        let found = input.emit(function, [value.expr.clone()].into_iter().chain(key).collect(), false, vec![], value.field.clone())?;
        self.convert(value.with_expr(found), *ty)
    }

    /// Lowers `min` or `max` under the collation that the further arguments name.
    fn collated_extreme(&mut self, input: &mut Input) -> Result<Value> {
        let (Aggregate { call, ty, .. }, mut args) = (input.aggregate, self.aggregated_values(input)?);
        let value = self.once(args.remove(0))?;
        let [text, bytes] =
            [SqlType::Text, SqlType::Bytea].map(|held| Type::of(if value.data_type().is_nested() { held.array() } else { held }));
        // A list of collations is for the texts within rows or `jsonb`, and gives the whole value one key.
        let is_nested = args.len() == 1;
        args.insert(0, if is_nested { value.clone() } else { self.convert(value.clone(), text)? });
        let bytes = if is_nested { Type::BYTEA } else { bytes };
        let (key, function) = (self.kernel(KEY_FUNCTION, args, bytes)?, kernels::extreme_by_key(call.function.name() == "quire_max_by"));
        let key = self.key(&key, KeyKind::Order)?.unwrap_or(key.expr);
        let found = input.emit(function, vec![value.expr.clone(), key], false, vec![], value.field.clone())?;
        self.convert(value.with_expr(found), *ty)
    }

    /// Lowers `arg_min` or `arg_max`, whose result DISTINCT cannot change.
    fn value_at_extreme(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, ty, .. } = input.aggregate;
        let value = self.aggregated_value(input, &call.args[0])?;
        let by = self.aggregated_value(input, &call.args[1])?;
        let key = self.key(&by, KeyKind::Order)?.unwrap_or(by.expr);
        let function = kernels::extreme_by_key(call.function.name() == "arg_max");
        let found = input.emit(function, vec![value.expr.clone(), key], false, vec![], value.field.clone())?;
        self.convert(value.with_expr(found), *ty)
    }

    /// Lowers `approx_count_distinct`, whose result DISTINCT cannot change.
    fn approximate_count(&mut self, input: &mut Input) -> Result<Value> {
        let value = self.aggregated_values(input)?.remove(0);
        let key = self.key_value(&value, KeyKind::Equality)?.unwrap_or(value);
        let hash = self.kernel(kernels::VALUE_HASH, vec![key], Type::INT8)?;
        input.call(approx_distinct_udaf(), vec![hash], false, vec![])
    }

    /// Lowers `approx_quantile`. Numerics are summarized as floats, and the result is rounded to their declared scale.
    fn approximate_quantile(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, ty, distinct, .. } = input.aggregate;
        let fraction = checked_fraction(call.function.name(), self.evaluate(&call.args[1])?)?;
        let value = self.expr(&call.args[0])?;
        let value = input.guarded(if ty.is(Type::NUMERIC) { self.convert(value, Type::FLOAT8)? } else { value })?;
        let function = self.aggregate_named(kernels::APPROXIMATE_QUANTILE)?;
        let function = if *distinct { kernels::of_distinct(function, SortOptions::default()) } else { function };
        let found = input.call(function, vec![value, fraction], false, vec![])?;
        let Some(SqlType::Numeric { scale, .. }) = call.args[0].ty.sql_type(&self.catalog) else { return Ok(found) };
        let number = self.produced_value(found.expr, &DataType::Float64, *ty)?;
        self.kernel("round", vec![number, Value::int4(scale.into())], *ty)
    }

    /// Collects a value over the aggregate's rows into an array, in the aggregate's order. With DISTINCT, rows with equal sort keys count
    /// once.
    fn gathered(&mut self, input: &mut Input, value: Value) -> Result<Value> {
        let (order, distinct) = (self.aggregate_order(input)?, input.aggregate.distinct);
        if distinct && order.iter().any(|key| key.expr != value.expr) {
            return input.call(kernels::array_agg_once(), vec![value], false, order);
        }
        input.call(self.aggregate_named("array_agg")?, vec![value], distinct, order)
    }

    fn gathering_aggregate(&mut self, input: &mut Input, each: Option<(&str, Type)>, all: Option<&str>) -> Result<Value> {
        let mut args = self.aggregated_values(input)?;
        let value = match each {
            Some((function, ty)) => self.kernel(function, args, ty)?,
            None => self.with_blanks(args.remove(0))?,
        };
        let array = self.gathered(input, value)?;
        if let Some(function) = all { self.kernel(function, vec![array], input.aggregate.ty) } else { Ok(array) }
    }

    /// Lowers `string_agg`. The registered aggregate takes only texts and a constant delimiter; other calls collect arrays and join them.
    fn string_agg(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, ty, distinct, .. } = input.aggregate;
        let (value, delimiter) = (self.aggregated_value(input, &call.args[0])?, self.aggregated_value(input, &call.args[1])?);
        let delimiters =
            match delimiter.as_literal().and_then(|constant| constant.try_as_str()).map(|text| Value::text(text.unwrap_or_default())) {
                Some(constant) if !*distinct => {
                    let order = self.aggregate_order(input)?;
                    return input.call(self.aggregate_named("string_agg")?, vec![value, constant], false, order);
                }
                Some(constant) => constant,
                None => self.gathered(input, delimiter)?,
            };
        let values = self.gathered(input, value)?;
        self.kernel("quire_joined", vec![values, delimiters], *ty)
    }

    /// Lowers a percentile or `mode`. Among numbers, dates, times and texts without a collation, the result is selected without sorting.
    fn ordered_set(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, ty, order, .. } = input.aggregate;
        let (value, mut args) = (self.aggregated_value(input, &order[order.len() - 1].key)?, self.exprs(&call.args)?);
        let is_selected =
            value.ty.is_number() || matches!(value.ty.plain(), Type::BOOL | Type::DATE | Type::TIME | Type::TIMESTAMP | Type::TIMESTAMPTZ);
        if is_selected || order.len() == 1 && matches!(value.ty.plain(), Type::TEXT | Type::VARCHAR) {
            let args = unsorted_arguments(input, value, args)?;
            return self.kernel(&format!("quire_{}_unsorted", call.function.name()), args, *ty);
        }
        let value = self.with_blanks(value)?;
        args.insert(0, self.gathered(input, value)?);
        self.kernel(&format!("quire_{}", call.function.name()), args, *ty)
    }

    /// Lowers a hypothetical-set aggregate. The hypothetical row may read group keys, so it is compared with the collected rows after
    /// aggregation.
    fn hypothetical(&mut self, input: &mut Input) -> Result<Value> {
        let Aggregate { call, ty, order, .. } = input.aggregate;
        let (mut columns, mut args) = (vec![], vec![]);
        for (by, direct) in order.iter().zip(&call.args) {
            let pair = vec![self.aggregated_value(input, &by.key)?, self.expr(direct)?];
            let keys = self.unify(pair, by.key.ty.plain())?.into_iter().map(|value| {
                let value = self.widest(value)?;
                Ok(self.key_value(&value, KeyKind::Order)?.unwrap_or(value))
            });
            let mut keys = keys.collect::<Result<Vec<_>>>()?;
            columns.push((format!("f{}", columns.len() + 1), keys.remove(0)));
            args.extend(keys.into_iter().chain([by.descending, by.nulls_first].map(|flag| Value::boolean(lit(flag)))));
        }
        args.insert(0, input.call(kernels::array_agg_unordered(), vec![self.row(columns, Type::RECORD)?], false, vec![])?);
        self.kernel(&format!("quire_{}", call.function.name()), args, *ty)
    }
}

/// Returns the fraction of an approximate quantile as a literal. `constant` is its value, or `None` if it is not constant.
fn checked_fraction(function: &str, constant: Option<ScalarValue>) -> Result<Value> {
    let (code, problem) = match constant {
        Some(ScalarValue::Float64(Some(fraction))) if (0.0..=1.0).contains(&fraction) => {
            return Ok(Value::scalar(ScalarValue::Float64(Some(fraction)), Type::FLOAT8));
        }
        Some(fraction) if fraction.is_null() => (sqlstate::NULL_VALUE_NOT_ALLOWED, "must not be null"),
        Some(_) => (sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "must be between 0 and 1"),
        None => (sqlstate::INVALID_PARAMETER_VALUE, "must be a constant or a parameter"),
    };
    Err(SqlError::new(code, format!("the fraction of {function} {problem}")))
}

/// Gathers the values of a percentile or `mode`, and returns the arguments of its kernel. If the fractions are constant, the aggregation
/// may omit the values that are not needed. A percentile then needs their count, which evaluates the value again.
fn unsorted_arguments(input: &mut Input, value: Value, mut args: Vec<Value>) -> Result<Vec<Value>> {
    let is_mode = args.is_empty();
    let is_ranked = is_mode || is_constant(&args[0].expr) && is_repeatable(&value.expr) && !varies(&args[0].expr) && !varies(&value.expr);
    args.push(Value::boolean(lit(input.aggregate.order[0].descending)));
    let mut gathered = vec![value.clone()];
    if is_ranked {
        gathered.extend(args.iter().rev().cloned());
    }
    if is_ranked && !is_mode {
        args.push(input.call(count_udaf(), vec![value], false, vec![])?);
    }
    let function = if is_ranked { kernels::ranked_values() } else { kernels::array_agg_unordered() };
    args.insert(0, input.call(function, gathered, false, vec![])?);
    Ok(args)
}
