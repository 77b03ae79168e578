//! Operators and aggregates in Postgres' types: what an operator means is decided here, where its operands' types are known.
//!
//! A literal in quotes has no type of its own and takes the other operand's; an integer literal is an integer when it fits.
//! Comparisons of plain numbers, dates and text are left to the planner: nothing is added to what a scan evaluates per row.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef, TimeUnit};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_nested::expr_fn::make_array;
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction, WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawWindowExpr};
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, ExprSchemable, Operator, WindowFunctionDefinition, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use quire_functions::functions::{
    self, CAST, LISTED, STACKED, canonical, cast_scalar, common, enum_place, enum_value, is_exact, is_regression, kindred, operator_call,
    over_frames, sql_error, written_scale,
};
use quire_types::SqlType;

use crate::SqlError;
use crate::planner::constant_types::quotient;
use crate::planner::operands::{
    Kind, Planned, Side, is_of_session, is_untyped, left_to_planner, no_choice, no_operator, of_type, operand_field, operator_of,
    parameter, regex_function, typed,
};
use crate::planner::{
    citext, composites, exact_operands, geometry_operators, hstore_operators, jsonb_operators, range_operators, text_search_operators,
    type_coercion, unnested_arrays, untyped_literals, window_counts, window_keys,
};
use crate::syntax::array_forms::{ARRAY, DISTINCT, NOT_DISTINCT};
use crate::syntax::type_names::roomy;
use crate::syntax::type_operators::{AVERAGED, CHOSEN, INTEGER, ITEMS, RANKED, SUMMED, UNNESTED, UNNOTED};
use crate::values::{DAY_MICROS, Home, MARKED_MIN};

/// Aggregates whose result depends on the order of rows.
pub(crate) const IN_ORDER: [&str; 5] = ["array_agg", "string_agg", "first_value", "last_value", "nth_value"];

/// Our say in planning expressions; it comes before the planner's own.
#[derive(Debug)]
pub(crate) struct PgOperators;

impl ExprPlanner for PgOperators {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let RawBinaryExpr { op, left, right } = raw;
        if matches!(&op, BinaryOperator::PGCustomBinaryOperator(name) if *name == INTEGER) {
            return Ok(PlannerResult::Planned(narrowed(Side::of(left, DataType::Int64)).expr));
        }
        if matches!(&op, BinaryOperator::PGCustomBinaryOperator(name) if *name == UNNOTED) {
            return jsonb_operators::unnoted(left, schema).map(PlannerResult::Planned);
        }
        if matches!(&op, BinaryOperator::PGCustomBinaryOperator(name) if *name == CHOSEN) {
            let left = untyped_literals::in_results(left, schema)?;
            return Ok(PlannerResult::Planned(type_coercion::settled(jsonb_operators::chosen(left, schema), schema)?));
        }
        if let BinaryOperator::PGCustomBinaryOperator(name) = &op
            && let Some(planned) = self.array_form(name, &left, &right, schema)?
        {
            return Ok(PlannerResult::Planned(planned));
        }
        if matches!(&op, BinaryOperator::PGCustomBinaryOperator(name) if *name == UNNESTED) {
            let is_multirange = |field: FieldRef| matches!(SqlType::of_field(&field), Some(SqlType::Multirange(_)));
            let ranges = operand_field(&left, schema).is_ok_and(is_multirange);
            return Ok(PlannerResult::Planned(if ranges { operator_call(functions::RANGES_OF, vec![left]) } else { left }));
        }
        if matches!(&op, BinaryOperator::PGCustomBinaryOperator(name) if *name == RANKED) {
            return Ok(PlannerResult::Planned(without_sort(&left, schema).unwrap_or(left)));
        }
        if matches!(&op, BinaryOperator::PGCustomBinaryOperator(name) if *name == ITEMS) {
            return Ok(PlannerResult::Planned(unnested_arrays::typed_call(left, schema)));
        }
        if let BinaryOperator::PGCustomBinaryOperator(name) = &op
            && (*name == SUMMED || *name == AVERAGED)
        {
            return Ok(PlannerResult::Planned(match operand_field(&left, schema).as_ref().map(|field| field.data_type()) {
                Ok(DataType::Float32) if *name == SUMMED => operator_call(functions::OF_REALS, vec![left]),
                Ok(DataType::Interval(_)) => operator_call(functions::INTERVAL_ADDEND, vec![left]),
                Ok(DataType::Time64(_)) => operator_call(functions::INTERVAL_ADDEND, vec![as_type(left, SqlType::Interval)]),
                _ => left,
            }));
        }
        if let Some((function, is_negated)) = regex_function(&op, [&left, &right], schema) {
            let matches = operator_call(function, vec![left, right]);
            return Ok(PlannerResult::Planned(if is_negated { !matches } else { matches }));
        }
        let Some(kind) = Kind::of(&op) else { return left_to_planner(RawBinaryExpr { op, left, right }, schema) };
        let (left, right) = (folded(left)?, folded(right)?);
        let (Ok(left_field), Ok(right_field)) = (operand_field(&left, schema), operand_field(&right, schema)) else {
            return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }));
        };
        let left = Side { ty: left_field.data_type().clone(), sql: SqlType::of_field(&left_field), expr: left };
        let right = Side { ty: right_field.data_type().clone(), sql: SqlType::of_field(&right_field), expr: right };
        let (left, right) = resolve_literals(kind, &op, jsonb_operators::asked(&op, left), right)?;
        let (left, right) = if kind == Kind::Comparison { (left.with_one_zero(), right.with_one_zero()) } else { (left, right) };
        if let Some(planned) = geometry_operators::plan(&op, &left, &right, &|name, args| operator_call(name, args))? {
            return Ok(PlannerResult::Planned(planned));
        }
        let (left, right) = exact_operands::met(&op, left, right)?;
        if let Some(compared) = composites::compared(kind, &op, &left, &right)? {
            return Ok(PlannerResult::Planned(compared));
        }
        let (left, right) = citext::arrays(kind, left, right);
        if let Some(compared) = citext::compared(kind, &op, &left, &right) {
            return Ok(PlannerResult::Planned(compared));
        }
        if let Some(call) = hstore_operators::plan(kind, &op, &left, &right, &|name, args| operator_call(name, args))? {
            return Ok(PlannerResult::Planned(call));
        }
        if let Some(planned) = text_search_operators::plan(kind, &op, &left, &right, &|name, args| operator_call(name, args))? {
            return Ok(PlannerResult::Planned(planned));
        }
        if let Some(planned) = self.bit_strings(kind, &op, &left, &right)? {
            return Ok(PlannerResult::Planned(planned));
        }
        let planned = match range_operators::plan(kind, &op, &left, &right)? {
            None => jsonb_operators::plan(kind, &op, &left, &right)?,
            planned => planned,
        };
        match planned {
            Some(Planned::Call(name, args)) => return Ok(PlannerResult::Planned(operator_call(name, args))),
            Some(Planned::Expr(expr)) => return Ok(PlannerResult::Planned(expr)),
            None => {}
        }
        match self.plan(kind, &op, &left, &right)? {
            Some(expr) => Ok(PlannerResult::Planned(expr)),
            None => match typed_zero(&op, &left, &right, schema) {
                Some(expr) => Ok(PlannerResult::Planned(expr)),
                None => left_to_planner(RawBinaryExpr { op, left: left.expr, right: right.expr }, schema),
            },
        }
    }

    fn plan_array_literal(&self, items: Vec<Expr>, schema: &DFSchema) -> Result<PlannerResult<Vec<Expr>>> {
        let Some(ty) = noted_item(&items, schema) else { return self.array_of(untyped_literals::among_numerics(items, schema)?, schema) };
        let ty = if items.iter().any(is_text_literal) { roomy(ty) } else { ty };
        let items = items.into_iter().map(|item| if is_text_literal(&item) { as_type(item, ty) } else { item }).collect();
        let array = match self.array_of(items, schema)? {
            PlannerResult::Planned(array) => array,
            PlannerResult::Original(items) => make_array(items),
        };
        Ok(PlannerResult::Planned(enum_value(array, ty.array())))
    }

    fn plan_aggregate(&self, mut raw: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        // What is repeated orders nothing, and the accumulators count what rows are ordered by in two ways.
        let mut seen = HashSet::new();
        raw.order_by.retain(|sorted| seen.insert(sorted.expr.clone()));
        let name = raw.func.name().to_string();
        // Others give the same in any order, and some of their accumulators take what rows are ordered by for an argument.
        if !IN_ORDER.contains(&name.as_str()) && !raw.func.supports_within_group_clause() {
            raw.order_by.clear();
        }
        match (name.as_str(), raw.args.len()) {
            ("sum", 1) => Ok(PlannerResult::Planned(self.sum(&raw))),
            // `json_agg(DISTINCT x)` and its kind, as `syntax::aggregates` writes them.
            ("array_agg", 1) if raw.distinct && is_json_of_keys(&raw) => {
                (raw.func, raw.distinct) = (functions::array_agg_once(), false);
                Ok(PlannerResult::Original(raw))
            }
            ("avg", 1) => {
                let count = aggregate(&raw, count_udaf(), raw.args.iter().map(counted).collect());
                Ok(PlannerResult::Planned(self.average(&raw.args, |addend| aggregate(&raw, functions::sum(), vec![addend]), count)))
            }
            (name, 2) if is_regression(name) => {
                raw.args = raw.args.into_iter().map(as_float).collect();
                // DataFusion makes groups of the arguments of a DISTINCT that are all the same, and then wants there to be one.
                if raw.distinct && raw.args[0] == raw.args[1] {
                    raw.args[1] = raw.args[0].clone() + lit(0.0);
                }
                Ok(PlannerResult::Original(raw))
            }
            _ => Ok(PlannerResult::Original(raw)),
        }
    }

    fn plan_window(&self, mut raw: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        let name = raw.func_def.name().to_string();
        raw.partition_by = window_keys::dividing(raw.partition_by)?;
        if let WindowFunctionDefinition::AggregateUDF(function) = raw.func_def {
            raw.func_def = WindowFunctionDefinition::AggregateUDF(over_frames(function));
        }
        raw.func_def = window_counts::for_arguments(raw.func_def, &raw.args);
        match (name.as_str(), raw.args.len()) {
            ("sum", 1) => Ok(PlannerResult::Planned(self.window_sum(&raw))),
            ("avg", 1) => {
                let count = window(&raw, WindowFunctionDefinition::AggregateUDF(over_frames(count_udaf())), raw.args.clone());
                raw.func_def = WindowFunctionDefinition::AggregateUDF(over_frames(functions::sum()));
                Ok(PlannerResult::Planned(self.average(&raw.args, |addend| window(&raw, raw.func_def.clone(), vec![addend]), count)))
            }
            ("row_number" | "rank" | "dense_rank", _) => {
                let number = window(&raw, raw.func_def.clone(), raw.args.clone());
                Ok(PlannerResult::Planned(Expr::Cast(Cast::new(Box::new(number), DataType::Int64))))
            }
            (name, 2) if is_regression(name) => {
                raw.args = raw.args.into_iter().map(as_float).collect();
                Ok(PlannerResult::Original(raw))
            }
            ("ntile", _) => {
                let number = window(&raw, raw.func_def.clone(), raw.args.clone());
                Ok(PlannerResult::Planned(Expr::Cast(Cast::new(Box::new(number), DataType::Int32))))
            }
            _ => Ok(PlannerResult::Original(raw)),
        }
    }
}

/// A percentile or mode as `syntax::aggregates` writes it, changed to select among unsorted values. `None` for types that later passes may give
/// another sort key, as they do for intervals and for whatever is kept as text.
fn without_sort(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    use SqlType::{Bool, Date, Exact, Float4, Float8, Int2, Int4, Int8, Numeric, Time, Timestamp, Timestamptz};
    let Expr::ScalarFunction(call) = expr else { return None };
    let ("quire_percentile_cont" | "quire_percentile_disc" | "quire_mode") = call.name() else { return None };
    let [Expr::AggregateFunction(AggregateFunction { params, .. }), fractions @ ..] = call.args.as_slice() else { return None };
    let ([value], [key], false) = (params.args.as_slice(), params.order_by.as_slice(), params.distinct) else { return None };
    let ty = SqlType::of_field(operand_field(value, schema).ok()?.as_ref())?;
    let is_own_key =
        matches!(ty, Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Numeric { .. } | Exact(_) | Date | Time | Timestamp | Timestamptz);
    // A call with wrong arguments is refused as it is written.
    if !is_own_key || params.filter.is_some() || key.expr != *value || operand_field(expr, schema).is_err() {
        return None;
    }
    let mut gathered = AggregateFunction { func: functions::array_agg_unordered(), params: params.clone() };
    gathered.params.order_by.clear();
    let mut args = vec![Expr::AggregateFunction(gathered)];
    args.extend_from_slice(fractions);
    args.push(lit(!key.asc));
    Some(operator_call(&format!("{}_unsorted", call.name()), args))
}

fn is_json_of_keys(raw: &RawAggregateExpr) -> bool {
    matches!(&raw.args[0], Expr::ScalarFunction(call) if functions::JSON_GATHERED.contains(&call.name()))
        && raw.order_by.first().is_some_and(|key| key.expr != raw.args[0])
}

fn is_interval_addend(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.name() == functions::INTERVAL_ADDEND)
}

/// What an average counts. To the planner `count(1)` is `count(*)` under a name that it has given already.
fn counted(value: &Expr) -> Expr {
    match value {
        Expr::Literal(ScalarValue::Int64(Some(1)), _) => Expr::Literal(ScalarValue::Boolean(Some(true)), None),
        // A cast is not part of a name.
        Expr::Cast(cast) if matches!(cast.expr.as_ref(), Expr::Literal(ScalarValue::Int64(Some(1)), _)) => counted(&cast.expr),
        other => other.clone(),
    }
}

/// The type in which numbers keep the digits that each of them shows, if these differ.
pub(super) fn digits_of_each(types: &[DataType]) -> Option<DataType> {
    let scales = types.iter().filter_map(|ty| match ty {
        DataType::Decimal128(_, scale) => Some(*scale),
        ty => ty.is_integer().then_some(0),
    });
    let scales: HashSet<i8> = scales.collect();
    let are_exact = types.iter().all(|ty| !ty.is_floating());
    (scales.len() > 1 && are_exact).then_some(DataType::LargeBinary)
}

/// The type of an array's items, if they are kept as text and only their fields say which it is.
fn noted_item(items: &[Expr], schema: &DFSchema) -> Option<SqlType> {
    let is_typed = |item: &&Expr| !is_text_literal(item) && !matches!(item, Expr::Literal(value, None) if value.is_null());
    let type_of = |item: &Expr| SqlType::of_field(operand_field(item, schema).ok()?.as_ref()).map(|ty| ty.element().unwrap_or(ty));
    let mut types = items.iter().filter(is_typed).map(type_of);
    let first = types.next()??;
    (first.is_noted_in_arrays() && types.all(|ty| ty == Some(first))).then_some(first)
}

fn is_text_literal(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Utf8(Some(_)), None))
}

fn as_type(expr: Expr, ty: SqlType) -> Expr {
    functions::cast_udf().call(vec![expr, Expr::Literal(ScalarValue::Utf8(Some(ty.name())), None)])
}

/// The items of an array, with constants in quotes beside dates, ranges and their kind being of that type.
fn with_typed_literals(items: Vec<Expr>, types: &[DataType]) -> Vec<Expr> {
    let is_plain = |ty: &DataType| ty.is_null() || ty.is_string() || ty.is_numeric() || *ty == DataType::LargeBinary;
    let mut others = types.iter().filter(|ty| !is_plain(ty));
    let Some(ty) = others.next().filter(|ty| others.all(|other| other == *ty)).and_then(SqlType::of_arrow) else { return items };
    items.into_iter().map(|item| if is_text_literal(&item) { as_type(item, ty) } else { item }).collect()
}

fn aggregate(raw: &RawAggregateExpr, function: Arc<datafusion::logical_expr::AggregateUDF>, args: Vec<Expr>) -> Expr {
    let (function, distinct, order) = match args.as_slice() {
        [spans] if raw.distinct && is_interval_addend(spans) => (functions::of_distinct_intervals(function), false, vec![]),
        _ => (function, raw.distinct, raw.order_by.clone()),
    };
    Expr::AggregateFunction(AggregateFunction::new_udf(function, args, distinct, raw.filter.clone(), order, raw.null_treatment))
}

fn as_float(value: Expr) -> Expr {
    operator_call("quire_float", vec![value])
}

fn window(raw: &RawWindowExpr, fun: WindowFunctionDefinition, args: Vec<Expr>) -> Expr {
    let params = WindowFunctionParams {
        args,
        partition_by: raw.partition_by.clone(),
        order_by: raw.order_by.clone(),
        window_frame: raw.window_frame.clone(),
        filter: raw.filter.clone(),
        null_treatment: raw.null_treatment,
        distinct: raw.distinct,
    };
    Expr::WindowFunction(Box::new(WindowFunction { fun, params }))
}

/// A product of numerics that is zero, or a remainder, which may be: the planner takes the zero as it was written, whose type has other digits than
/// that of the operation, by which all around it was planned. A cast to that type keeps it. `None` of all other operations.
fn typed_zero(op: &BinaryOperator, left: &Side, right: &Side, schema: &DFSchema) -> Option<Expr> {
    // What has no columns is a literal in the end.
    let may_be_zero = |side: &Side| match &side.expr {
        Expr::Literal(ScalarValue::Decimal128(value, ..), _) => value.is_none_or(|value| value == 0),
        Expr::Literal(ScalarValue::Int32(value), _) => value.is_none_or(|value| value == 0),
        Expr::Literal(ScalarValue::Int64(value), _) => value.is_none_or(|value| value == 0),
        expr => expr.column_refs().is_empty(),
    };
    let operator = match op {
        BinaryOperator::Multiply if may_be_zero(left) || may_be_zero(right) => Operator::Multiply,
        BinaryOperator::Modulo => Operator::Modulo,
        _ => return None,
    };
    if ![left, right].iter().any(|side| matches!(side.ty, DataType::Decimal128(..))) {
        return None;
    }
    let operation = Expr::BinaryExpr(BinaryExpr::new(Box::new(left.expr.clone()), operator, Box::new(right.expr.clone())));
    match operation.get_type(schema) {
        Ok(ty @ DataType::Decimal128(..)) => Some(Expr::Cast(Cast::new(Box::new(operation), ty))),
        _ => None,
    }
}

/// A cast of a constant, evaluated: so that `date '1998-12-01' - interval '90 days'` is a constant too.
fn folded(expr: Expr) -> Result<Expr> {
    let Expr::ScalarFunction(call) = &expr else { return Ok(expr) };
    if let (CAST, [operand, Expr::Literal(name, _)]) = (call.func.name(), call.args.as_slice())
        && name.try_as_str().flatten() == Some("numeric")
    {
        return Ok(numeric_constant(operand)?.unwrap_or(expr));
    }
    let (CAST, [Expr::Literal(value, _), Expr::Literal(name, _)]) = (call.func.name(), call.args.as_slice()) else { return Ok(expr) };
    let ty = name.try_as_str().flatten().and_then(SqlType::parse_name);
    match ty {
        // What depends on the session or carries more than its Arrow type stays a call.
        Some(ty @ (SqlType::Date | SqlType::Timestamp | SqlType::Interval | SqlType::Time))
            if matches!(value, ScalarValue::Utf8(_)) && !is_of_session(value, ty) =>
        {
            // A parameter's text that is no such value is an error where it is asked for, which may be nowhere.
            let constant = cast_scalar(value, ty, &Home::unknown());
            Ok(constant.map_or(expr, |value| Expr::Literal(value, None)))
        }
        _ => Ok(expr),
    }
}

/// A constant as a numeric of 128 bits, if it fits: then the digits of a quotient are known while planning.
fn numeric_constant(operand: &Expr) -> Result<Option<Expr>> {
    let Expr::Literal(value, _) = narrowed(Side::of(operand.clone(), DataType::Int64)).expr else { return Ok(None) };
    let scale = match &value {
        ScalarValue::Int32(Some(_)) | ScalarValue::Int64(Some(_)) => Some(0),
        ScalarValue::Decimal128(Some(_), _, scale) => Some(*scale),
        value => value.try_as_str().flatten().and_then(written_scale),
    };
    let constant = |scale| cast_scalar(&value, SqlType::Numeric { precision: 38, scale }, &Home::unknown());
    Ok(scale.map(constant).transpose()?.map(|value| Expr::Literal(value, None)))
}

/// An integer literal that fits is an integer, as the grammar makes it.
fn narrowed(side: Side) -> Side {
    match &side.expr {
        Expr::Literal(ScalarValue::Int64(Some(value)), None) => match i32::try_from(*value) {
            Ok(value) => Side::of(Expr::Literal(ScalarValue::Int32(Some(value)), None), DataType::Int32),
            Err(_) => side,
        },
        Expr::Negative(inner) => match narrowed(Side::of(inner.as_ref().clone(), DataType::Int64)).expr {
            Expr::Literal(ScalarValue::Int32(Some(value)), None) if value != i32::MIN && side.ty == DataType::Int64 => {
                Side::of(Expr::Literal(ScalarValue::Int32(Some(-value)), None), DataType::Int32)
            }
            _ => side,
        },
        Expr::Cast(cast) if cast.field.data_type() == &DataType::Int32 => match cast.expr.as_ref() {
            Expr::Literal(ScalarValue::Int64(Some(value)), None) => match i32::try_from(*value) {
                Ok(value) => Side::of(Expr::Literal(ScalarValue::Int32(Some(value)), None), DataType::Int32),
                Err(_) => side,
            },
            _ => side,
        },
        _ => side,
    }
}

fn resolve_literals(kind: Kind, op: &BinaryOperator, left: Side, right: Side) -> Result<(Side, Side)> {
    let (left, right) = (narrowed(left), narrowed(right));
    let left = with_parameter_type(kind, op, left, (&right, true));
    let right = with_parameter_type(kind, op, right, (&left, false));
    let (left_unknown, right_unknown) = (left.unknown().is_some(), right.unknown().is_some());
    if left_unknown == right_unknown {
        return Ok((left, right));
    }
    let (unknown, known) = if left_unknown { (&left, &right) } else { (&right, &left) };
    let Some(wanted) = literal_type(kind, op, known, left_unknown) else { return Ok((left, right)) };
    let Some(value) = unknown.unknown() else { return Ok((left, right)) };
    let typed = match wanted {
        // Trailing blanks do not count.
        SqlType::Char(_) => {
            let text = value.try_as_str().flatten().unwrap_or_default().trim_end_matches(' ').to_string();
            Side::of(Expr::Literal(ScalarValue::Utf8(Some(text)), None), DataType::Utf8)
        }
        // A call, evaluated where the session is known.
        _ if is_of_session(value, wanted) => {
            let name = Expr::Literal(ScalarValue::Utf8(Some(wanted.name())), None);
            let call = ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![unknown.expr.clone(), name]);
            Side { sql: Some(wanted), ..Side::of(Expr::ScalarFunction(call), wanted.arrow()) }
        }
        SqlType::Uuid => {
            let value = cast_scalar(value, wanted, &Home::unknown())?;
            Side { ty: value.data_type(), sql: Some(SqlType::Uuid), expr: Expr::Literal(value, None) }
        }
        _ => {
            let written = value.try_as_str().flatten().and_then(written_scale);
            let wanted = match (wanted, written) {
                (SqlType::NUMERIC, Some(scale)) => SqlType::Numeric { precision: 38, scale },
                _ => wanted,
            };
            let value = cast_scalar(value, wanted, &Home::unknown())?;
            Side::of(Expr::Literal(value, None), wanted.arrow())
        }
    };
    Ok(if left_unknown { (typed, right) } else { (left, typed) })
}

/// A parameter without a type gets that of a literal in its place, where the planner would not see what it stands beside, or would give it that type.
fn with_parameter_type(kind: Kind, op: &BinaryOperator, side: Side, (other, is_first): (&Side, bool)) -> Side {
    use SqlType as Ty;
    let ty = match other.sql.filter(|_| matches!(side.expr, Expr::Placeholder(_)) && side.ty.is_null()) {
        Some(Ty::Array(_)) if matches!(kind, Kind::Nested | Kind::Concatenation) => literal_type(kind, op, other, is_first),
        Some(Ty::Timetz | Ty::Json | Ty::Inet | Ty::Cidr | Ty::Macaddr | Ty::Macaddr8 | Ty::Money | Ty::Enum(_) | Ty::Composite(_))
            if kind == Kind::Concatenation =>
        {
            Some(Ty::Text)
        }
        Some(Ty::Char(_)) if kind == Kind::Concatenation => Some(Ty::Text),
        Some(Ty::Interval) if kind == Kind::Arithmetic && matches!(op, BinaryOperator::Multiply | BinaryOperator::Divide) => {
            Some(Ty::Float8)
        }
        Some(Ty::Timestamp | Ty::Timestamptz | Ty::Time | Ty::Timetz) if *op == BinaryOperator::Plus => Some(Ty::Interval),
        Some(ty @ (Ty::Timestamp | Ty::Timestamptz | Ty::Date)) if *op == BinaryOperator::Minus => Some(ty),
        Some(Ty::Inet | Ty::Cidr) if *op == BinaryOperator::Plus => Some(Ty::Int8),
        Some(Ty::Exact(_) | Ty::Money | Ty::Inet | Ty::Cidr) => literal_type(kind, op, other, is_first),
        _ => None,
    };
    match ty {
        Some(ty) => Side { sql: Some(ty), ty: ty.arrow(), expr: of_type(side.expr, ty.field("", true)) },
        None => side,
    }
}

/// The type that an untyped literal takes beside a typed operand. `None` leaves it text.
fn literal_type(kind: Kind, op: &BinaryOperator, known: &Side, literal_first: bool) -> Option<SqlType> {
    let ty = known.sql?;
    match ty {
        // A network is an address to all operators, and may be moved by a number.
        SqlType::Inet | SqlType::Cidr if kind == Kind::Concatenation => None,
        SqlType::Inet | SqlType::Cidr => Some(SqlType::Inet),
        SqlType::Range(_) | SqlType::Multirange(_) => (kind != Kind::Concatenation).then_some(ty),
        // Nothing is cut or rounded to what a column has room for.
        SqlType::Array(_) => Some(roomy(ty)),
        _ if kind == Kind::Nested => None,
        SqlType::Text | SqlType::Varchar(_) | SqlType::Citext => None,
        SqlType::Json | SqlType::Jsonb | SqlType::Jsonpath | SqlType::Hstore | SqlType::Bit(_) | SqlType::Varbit(_) => None,
        SqlType::Tsvector | SqlType::Tsquery | SqlType::Figure(_) => None,
        SqlType::Name | SqlType::QuotedChar | SqlType::Composite(_) => None,
        _ if kind == Kind::Concatenation => (ty == SqlType::Bytea).then_some(ty),
        // The literal may have digits that the column has not.
        SqlType::Numeric { .. } | SqlType::Exact(_) => Some(SqlType::NUMERIC),
        SqlType::Timestamp | SqlType::Timestamptz | SqlType::Time | SqlType::Timetz if kind == Kind::Arithmetic && !literal_first => {
            let is_moment = !matches!(ty, SqlType::Time | SqlType::Timetz);
            Some(if *op == BinaryOperator::Minus && is_moment { ty } else { SqlType::Interval })
        }
        SqlType::Date if kind == Kind::Arithmetic && *op == BinaryOperator::Plus => Some(SqlType::Int4),
        SqlType::Interval if matches!(op, BinaryOperator::Multiply | BinaryOperator::Divide) => Some(SqlType::Float8),
        SqlType::Money if *op == BinaryOperator::Multiply => Some(SqlType::Float8),
        other => Some(other),
    }
}

impl PgOperators {
    fn array_of(&self, items: Vec<Expr>, schema: &DFSchema) -> Result<PlannerResult<Vec<Expr>>> {
        let types = items.iter().map(|item| item.get_type(schema)).collect::<Result<Vec<_>>>()?;
        if types.iter().any(|ty| matches!(ty, DataType::List(_))) {
            return Ok(PlannerResult::Planned(operator_call(STACKED, items)));
        }
        let items = crate::planner::composites::of_one_type(items, &types);
        let items = match exact_operands::number(&types).or_else(|| digits_of_each(&types)) {
            _ if let Some(float) = type_coercion::float(&types) => items.into_iter().map(|item| as_type(item, float)).collect(),
            _ if let Some(ty) = type_coercion::moment_among(&types).or_else(|| kindred(&types)) => {
                items.into_iter().map(|item| as_type(item, ty)).collect()
            }
            Some(number) => {
                // NULL has no type to meet them in.
                let given = types.iter().map(|ty| if ty.is_null() { &DataType::Int32 } else { ty });
                let items = items.into_iter().zip(given).map(|(item, given)| exact_operands::as_number(item, given, &number));
                items.collect::<Result<_>>()?
            }
            None => with_typed_literals(items, &types),
        };
        let ends_with_value = matches!(items.last(), Some(Expr::Literal(value, _)) if !value.is_null());
        if items.len() < MARKED_MIN || ends_with_value {
            return Ok(PlannerResult::Original(items));
        }
        Ok(PlannerResult::Planned(operator_call(LISTED, vec![make_array(items)])))
    }

    /// What `array_forms` has written as operators.
    fn array_form(&self, name: &[String], left: &Expr, right: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
        if *name == ARRAY {
            let Expr::ScalarFunction(items) = left else { return Err(sql_error(SqlError::internal("an array has items"))) };
            return Ok(Some(match self.plan_array_literal(items.args.clone(), schema)? {
                PlannerResult::Planned(array) => array,
                PlannerResult::Original(items) => make_array(items),
            }));
        }
        let operator = match name {
            name if *name == DISTINCT => Operator::IsDistinctFrom,
            name if *name == NOT_DISTINCT => Operator::IsNotDistinctFrom,
            _ => return Ok(None),
        };
        let side = |expr: &Expr| -> Result<Side> {
            let field = operand_field(expr, schema)?;
            Ok(Side { ty: field.data_type().clone(), sql: SqlType::of_field(&field), expr: expr.clone() })
        };
        let (mut left, mut right) = (side(left)?, side(right)?);
        // Literals beside others are read later, by `untyped_literals`; beside these the planner would not get so far.
        let is_read_now = |side: &Side| !(side.is_number() || side.ty.is_string() || side.ty.is_null());
        if is_read_now(&left) || is_read_now(&right) {
            (left, right) = resolve_literals(Kind::Comparison, &BinaryOperator::Eq, left, right)?;
        }
        if let Some(ty) = kindred(&[left.ty.clone(), right.ty.clone()]) {
            (left.expr, right.expr) = (as_type(left.expr, ty), as_type(right.expr, ty));
        }
        (left, right) = exact_operands::met(&BinaryOperator::Eq, left, right)?;
        Ok(Some(Expr::BinaryExpr(BinaryExpr::new(Box::new(left.expr), operator, Box::new(right.expr)))))
    }

    fn sum(&self, raw: &RawAggregateExpr) -> Expr {
        self.total(&raw.args, |addend| aggregate(raw, functions::sum(), vec![addend]))
    }

    fn window_sum(&self, raw: &RawWindowExpr) -> Expr {
        self.total(&raw.args, |addend| window(raw, raw.func_def.clone(), vec![addend]))
    }

    /// A sum of what `sum` adds up for its argument. That of `real` is made in double precision, as its average is, and is `real` in the end.
    fn total(&self, args: &[Expr], sum: impl Fn(Expr) -> Expr) -> Expr {
        match args {
            [spans] if is_interval_addend(spans) => operator_call(functions::INTERVAL_SUM, vec![sum(spans.clone())]),
            [Expr::ScalarFunction(reals)] if reals.func.name() == functions::OF_REALS => {
                let name = Expr::Literal(ScalarValue::Utf8(Some(SqlType::Float4.name())), None);
                let sum = sum(operator_call("quire_addend", reals.args.clone()));
                Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![sum, name]))
            }
            args => sum(operator_call("quire_addend", args.to_vec())),
        }
    }

    /// An average of what `sum` adds up for its argument.
    fn average(&self, args: &[Expr], sum: impl Fn(Expr) -> Expr, count: Expr) -> Expr {
        match args {
            [spans] if is_interval_addend(spans) => operator_call(functions::INTERVAL_AVERAGE, vec![sum(spans.clone()), count]),
            args => operator_call("quire_average", vec![self.total(args, sum), count]),
        }
    }

    fn plan(&self, kind: Kind, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
        if let Some(planned) = self.networks(op, left, right) {
            return Ok(Some(planned));
        }
        if are_hardware_addresses(left, right) {
            return Err(no_choice(op, left, right));
        }
        if let Some(planned) = self.amounts(kind, op, left, right)? {
            return Ok(Some(planned));
        }
        if let Some(planned) = self.zoned_times(op, left, right)? {
            return Ok(Some(planned));
        }
        match kind {
            Kind::Spans => Err(no_operator(op, left, right)),
            Kind::Arithmetic => self.arithmetic(op, left, right),
            Kind::Comparison => self.comparison(op, left, right),
            Kind::Concatenation => match self.joined_arrays(left, right) {
                None => concatenation(op, left, right),
                joined => Ok(joined),
            },
            Kind::Bits => self.bits(op, left, right),
            Kind::Nested => Ok(self.nested(op, left, right)),
        }
    }

    /// Functions of ours: of its own operators the planner knows rules that do not hold (`x # x` is 0 for NULL, too; `x & -x` is 0), and it moves
    /// bits by a number of the same type, which makes a `smallint` an integer.
    fn bits(&self, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
        let (name, is_shift) = match op {
            BinaryOperator::BitwiseAnd => ("quire_and_bits", false),
            BinaryOperator::BitwiseOr => ("quire_or_bits", false),
            BinaryOperator::PGBitwiseXor => ("quire_xor_bits", false),
            BinaryOperator::PGBitwiseShiftLeft => ("quire_bits_left", true),
            BinaryOperator::PGBitwiseShiftRight => ("quire_bits_right", true),
            _ => return Ok(None),
        };
        let is_hardware = |side: &Side| matches!(side.sql, Some(SqlType::Macaddr | SqlType::Macaddr8));
        if is_hardware(left) && is_hardware(right) && !is_shift {
            return Ok(Some(operator_call(name, vec![left.expr.clone(), right.expr.clone()])));
        }
        if !left.ty.is_signed_integer() || !right.ty.is_signed_integer() {
            return Ok(None);
        }
        if is_shift && right.ty == DataType::Int64 {
            return Err(no_operator(op, left, right));
        }
        Ok(Some(operator_call(name, vec![left.expr.clone(), right.expr.clone()])))
    }

    /// Operators where one side is a bit string; beside it a literal in quotes is one.
    fn bit_strings(&self, kind: Kind, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
        use BinaryOperator as Op;
        let is_bits = |side: &Side| side.sql.is_some_and(SqlType::is_bits);
        if !is_bits(left) && !is_bits(right) || kind == Kind::Nested {
            return Ok(None);
        }
        let are_both = [left, right].into_iter().all(|side| is_bits(side) || is_untyped(side));
        let both = || [left, right].map(|side| typed(side, SqlType::Bit(None))).to_vec();
        let call = match op {
            _ if are_both && kind == Kind::Comparison => {
                let [left, right] = [left, right].map(|side| Box::new(typed(side, SqlType::Bit(None))));
                Expr::BinaryExpr(BinaryExpr::new(left, operator_of(op), right))
            }
            Op::BitwiseAnd if are_both => operator_call("quire_and_bits", both()),
            Op::BitwiseOr if are_both => operator_call("quire_or_bits", both()),
            Op::PGBitwiseXor if are_both => operator_call("quire_xor_bits", both()),
            Op::StringConcat if are_both => operator_call("quire_join_bits", both()),
            Op::StringConcat => return Ok(None),
            Op::PGBitwiseShiftLeft if right.ty.is_integer() => {
                operator_call("quire_shift_bits", vec![left.expr.clone(), right.expr.clone()])
            }
            Op::PGBitwiseShiftRight if right.ty.is_integer() => {
                let back = operator_call("quire_negative", vec![right.expr.clone()]);
                operator_call("quire_shift_bits", vec![left.expr.clone(), back])
            }
            _ => return Err(no_operator(op, left, right)),
        };
        Ok(Some(call))
    }

    fn arithmetic(&self, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
        use BinaryOperator as Op;
        let both = || vec![left.expr.clone(), right.expr.clone()];
        let swapped = || vec![right.expr.clone(), left.expr.clone()];
        if left.is_number() && right.is_number() {
            if *op == Op::Modulo && (left.ty.is_floating() || right.ty.is_floating()) {
                return Err(no_operator(op, left, right));
            }
            return Ok(self.numbers(op, left, right));
        }
        if left.is_text() && right.is_text() {
            // Of pg_trgm.
            match op {
                Op::Modulo => return Ok(Some(operator_call(functions::SIMILAR, both()))),
                Op::LtDashGt => return Ok(Some(operator_call(functions::DISTANCE, both()))),
                Op::Custom(name) => {
                    if let Some((function, is_swapped)) = functions::word_operator(name) {
                        return Ok(Some(operator_call(function, if is_swapped { swapped() } else { both() })));
                    }
                }
                _ => {}
            }
        }
        match (op, left.is_interval(), right.is_interval()) {
            (Op::Multiply, true, false) if right.is_number() => return Ok(Some(operator_call("quire_interval_multiply", both()))),
            (Op::Multiply, false, true) if left.is_number() => return Ok(Some(operator_call("quire_interval_multiply", swapped()))),
            (Op::Divide, true, false) if right.is_number() => return Ok(Some(operator_call("quire_interval_divide", both()))),
            _ => {}
        }
        // A date and an interval make a timestamp; of constants it is computed here.
        let as_timestamp = |side: &Side| -> Result<Expr> {
            match &side.expr {
                Expr::Literal(ScalarValue::Date32(Some(day)), _) if i64::from(*day).checked_mul(DAY_MICROS).is_some() => {
                    Ok(Expr::Literal(ScalarValue::Date32(Some(*day)).cast_to(&SqlType::Timestamp.arrow())?, None))
                }
                expr => Ok(Expr::Cast(Cast::new(Box::new(expr.clone()), SqlType::Timestamp.arrow()))),
            }
        };
        let operator = match op {
            Op::Plus => Operator::Plus,
            Op::Minus => Operator::Minus,
            _ => {
                let known = |side: &Side| side.is_number() || side.ty.is_temporal() || side.is_interval() || side.is_text();
                return if known(left) && known(right) { Err(no_operator(op, left, right)) } else { Ok(None) };
            }
        };
        let has_zone = |side: &Side| matches!(side.ty, DataType::Timestamp(_, Some(_)));
        match op {
            Op::Plus if has_zone(left) && right.is_interval() => return Ok(Some(operator_call(functions::MOMENT_PLUS, both()))),
            Op::Plus if left.is_interval() && has_zone(right) => return Ok(Some(operator_call(functions::MOMENT_PLUS, swapped()))),
            Op::Minus if has_zone(left) && right.is_interval() => return Ok(Some(operator_call(functions::MOMENT_MINUS, both()))),
            _ => {}
        }
        // What is added to a timestamp is an interval, also if it is NULL.
        if let (Op::Plus, DataType::Timestamp(..), DataType::Null) | (Op::Plus, DataType::Null, DataType::Timestamp(..)) =
            (op, &left.ty, &right.ty)
        {
            let ty = if left.ty == DataType::Null { &right.ty } else { &left.ty };
            return Ok(Some(Expr::Literal(ScalarValue::try_from(ty)?, None)));
        }
        let pair = match (&left.ty, &right.ty) {
            (DataType::Date32, DataType::Interval(_)) => Some((as_timestamp(left)?, right.expr.clone())),
            (DataType::Interval(_), DataType::Date32) if *op == Op::Plus => Some((left.expr.clone(), as_timestamp(right)?)),
            (DataType::Date32, DataType::Time64(_)) if *op == Op::Plus => return Ok(Some(operator_call("quire_at_time", both()))),
            (DataType::Time64(_), DataType::Date32) if *op == Op::Plus => return Ok(Some(operator_call("quire_at_time", swapped()))),
            _ => None,
        };
        let moment = |side: &Side| matches!(side.ty, DataType::Timestamp(_, _) | DataType::Date32);
        if *op == Op::Minus && moment(left) && moment(right) {
            return Ok(Some(operator_call(functions::SUBTRACT, both())));
        }
        match (&left.ty, &right.ty) {
            (DataType::Date32, count) if count.is_integer() => {
                let name = if *op == Op::Plus { functions::LATER_DAY } else { functions::EARLIER_DAY };
                return Ok(Some(operator_call(name, both())));
            }
            (count, DataType::Date32) if count.is_integer() && *op == Op::Plus => {
                return Ok(Some(operator_call(functions::LATER_DAY, swapped())));
            }
            _ => {}
        }
        if let Some((l, r)) = pair {
            let sum = Expr::BinaryExpr(BinaryExpr::new(Box::new(l), operator, Box::new(r)));
            return Ok(Some(constant_sum(sum)));
        }
        let refused = |a: &Side, b: &Side| {
            (a.is_text() && a.unknown().is_none() || a.ty == DataType::Boolean) && (b.is_number() || b.ty.is_temporal())
        };
        if refused(left, right) || refused(right, left) {
            return Err(no_operator(op, left, right));
        }
        Ok(None)
    }

    fn nested(&self, op: &BinaryOperator, left: &Side, right: &Side) -> Option<Expr> {
        use BinaryOperator as Op;
        let list = Side::is_list;
        let json = matches!(left.sql, Some(SqlType::Json | SqlType::Jsonb));
        let (name, swapped) = match op {
            Op::PGOverlap if list(left) && list(right) => ("quire_array_overlaps", false),
            Op::AtArrow if list(left) && list(right) => ("quire_array_contains", false),
            Op::ArrowAt if list(left) && list(right) => ("quire_array_contains", true),
            Op::Arrow if json => ("quire_json_get", false),
            Op::LongArrow if json => ("quire_json_get_text", false),
            Op::HashArrow if json => ("quire_json_path", false),
            Op::HashLongArrow if json => ("quire_json_path_text", false),
            _ => return None,
        };
        let (first, second) = if swapped { (right, left) } else { (left, right) };
        let second = if json { parameter(op, second.expr.clone()) } else { second.expr.clone() };
        Some(operator_call(name, vec![first.expr.clone(), second]))
    }

    /// Operators where one side is a network or an address.
    fn networks(&self, op: &BinaryOperator, left: &Side, right: &Side) -> Option<Expr> {
        use BinaryOperator as Op;
        let both = || vec![left.expr.clone(), right.expr.clone()];
        let swapped = || vec![right.expr.clone(), left.expr.clone()];
        let number = |side: &Side| side.ty.is_integer();
        match (left.is_network(), right.is_network()) {
            (true, true) => {}
            (true, false) if number(right) && *op == Op::Plus => return Some(operator_call("quire_address_plus", both())),
            (true, false) if number(right) && *op == Op::Minus => return Some(operator_call("quire_address_minus", both())),
            (false, true) if number(left) && *op == Op::Plus => return Some(operator_call("quire_address_plus", swapped())),
            _ => return None,
        }
        Some(match op {
            Op::PGBitwiseShiftLeft => operator_call("quire_subnet", both()),
            Op::PGBitwiseShiftRight => operator_call("quire_subnet", swapped()),
            Op::Custom(name) if name == "<<=" => operator_call("quire_subnet_or_equal", both()),
            Op::Custom(name) if name == ">>=" => operator_call("quire_subnet_or_equal", swapped()),
            Op::PGOverlap => operator_call("quire_networks_meet", both()),
            Op::Minus => operator_call("quire_address_minus", both()),
            Op::BitwiseAnd => operator_call("quire_address_and", both()),
            Op::BitwiseOr => operator_call("quire_address_or", both()),
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq if left.sql != right.sql => {
                let address = |side: &Side| {
                    let name = Expr::Literal(ScalarValue::Utf8(Some(SqlType::Inet.name())), None);
                    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![side.expr.clone(), name]))
                };
                Expr::BinaryExpr(BinaryExpr::new(Box::new(address(left)), operator_of(op), Box::new(address(right))))
            }
            _ => return None,
        })
    }

    /// Operators where one side is an amount of money.
    fn amounts(&self, kind: Kind, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
        use BinaryOperator as Op;
        let is_money = |side: &Side| side.sql == Some(SqlType::Money);
        let both = || vec![left.expr.clone(), right.expr.clone()];
        let name = match (is_money(left), is_money(right), op) {
            (false, false, _) => return Ok(None),
            _ if !matches!(kind, Kind::Arithmetic | Kind::Comparison) => return Ok(None),
            (true, true, _) if kind == Kind::Comparison => return Ok(None),
            _ if left.ty.is_null() || right.ty.is_null() => return Ok(None),
            (true, true, Op::Plus) => "quire_money_add",
            (true, true, Op::Minus) => "quire_money_subtract",
            (true, true, Op::Divide) => "quire_money_divide",
            (true, false, Op::Multiply) if right.is_number() => "quire_money_multiply",
            (true, false, Op::Divide) if right.is_number() => "quire_money_divide",
            (false, true, Op::Multiply) if left.is_number() => {
                return Ok(Some(operator_call("quire_money_multiply", vec![right.expr.clone(), left.expr.clone()])));
            }
            _ => return Err(no_operator(op, left, right)),
        };
        Ok(Some(operator_call(name, both())))
    }

    /// Operators where one side is a time with a zone; beside it one without has the session's.
    fn zoned_times(&self, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
        use BinaryOperator as Op;
        let is_zoned = |side: &Side| side.sql == Some(SqlType::Timetz);
        let both = || vec![left.expr.clone(), right.expr.clone()];
        let swapped = || vec![right.expr.clone(), left.expr.clone()];
        Ok(match (is_zoned(left), is_zoned(right)) {
            (false, false) => None,
            _ if matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq) => match (left.sql, right.sql) {
                (Some(SqlType::Time), _) | (_, Some(SqlType::Time)) => {
                    let zoned = |side: &Side| Box::new(cast_call(side.expr.clone(), SqlType::Timetz));
                    Some(Expr::BinaryExpr(BinaryExpr::new(zoned(left), operator_of(op), zoned(right))))
                }
                _ => None,
            },
            (true, false) if *op == Op::Plus && right.is_interval() => Some(operator_call("quire_timetz_plus", both())),
            (true, false) if *op == Op::Minus && right.is_interval() => {
                let back = operator_call("quire_negative", vec![right.expr.clone()]);
                Some(operator_call("quire_timetz_plus", vec![left.expr.clone(), back]))
            }
            (false, true) if *op == Op::Plus && left.is_interval() => Some(operator_call("quire_timetz_plus", swapped())),
            (true, false) if *op == Op::Plus && right.ty == DataType::Date32 => Some(operator_call("quire_at_time", swapped())),
            (false, true) if *op == Op::Plus && left.ty == DataType::Date32 => Some(operator_call("quire_at_time", both())),
            _ if matches!(op, Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo) => return Err(no_operator(op, left, right)),
            _ => None,
        })
    }

    /// `||` where one side is an array. NULL by itself is taken for one, too.
    fn joined_arrays(&self, left: &Side, right: &Side) -> Option<Expr> {
        let name = match (left.is_list(), right.is_list()) {
            (false, false) => return None,
            (true, false) if right.ty != DataType::Null => "array_append",
            (false, true) if left.ty != DataType::Null => "array_prepend",
            _ => "array_cat",
        };
        Some(operator_call(name, vec![left.expr.clone(), right.expr.clone()]))
    }

    fn numbers(&self, op: &BinaryOperator, left: &Side, right: &Side) -> Option<Expr> {
        use BinaryOperator as Op;
        let both = || vec![left.expr.clone(), right.expr.clone()];
        if is_exact(&left.ty) {
            let name = match op {
                Op::Plus => "quire_exact_add",
                Op::Minus => "quire_exact_subtract",
                Op::Multiply => "quire_exact_multiply",
                Op::Divide => "quire_exact_divide",
                Op::Modulo => "quire_exact_modulo",
                _ => return None,
            };
            return Some(operator_call(name, both()));
        }
        if common(&left.ty, &right.ty).is_some_and(|ty| ty.is_integer() || ty.is_floating()) {
            let name = match op {
                Op::Plus => "quire_add",
                Op::Minus => "quire_subtract",
                Op::Multiply => "quire_multiply",
                Op::Divide => "quire_divide",
                _ => return None,
            };
            return Some(operator_call(name, both()));
        }
        let scale = |ty: &DataType| if let DataType::Decimal128(_, scale) = ty { *scale } else { 0 };
        match op {
            Op::Divide => Some(quotient([&left.expr, &right.expr])),
            // The planner's product would have no room before the point.
            Op::Multiply if scale(&left.ty) + scale(&right.ty) > 18 => Some(operator_call("quire_multiply", both())),
            _ => None,
        }
    }

    fn comparison(&self, op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
        let operator = operator_of(op);
        if let Some(compared) = enums(op, left, right)? {
            return Ok(compared);
        }
        let compare = |l: Expr, r: Expr| Some(Expr::BinaryExpr(BinaryExpr::new(Box::new(l), operator, Box::new(r))));
        if left.is_interval() && right.is_interval() {
            let length = |side: &Side| operator_call("quire_interval_length", vec![side.expr.clone()]);
            return Ok(compare(length(left), length(right)));
        }
        // Of some items, equal ones may have different bytes.
        let has_twins = |side: &Side| matches!(&side.ty, DataType::List(item) if matches!(item.data_type(), DataType::Interval(_) | DataType::LargeBinary));
        let may_differ =
            || has_twins(left) || has_twins(right) || kindred(&[left.ty.clone(), right.ty.clone()]) == Some(SqlType::NUMERIC.array());
        if left.is_list() && right.is_list() && (may_differ() || !matches!(operator, Operator::Eq | Operator::NotEq)) {
            let of_enums = [left, right].into_iter().find_map(|side| side.sql.filter(|ty| matches!(ty.element(), Some(SqlType::Enum(_)))));
            let items = |side: &Side| of_enums.map_or_else(|| side.expr.clone(), |ty| enum_place(side.expr.clone(), ty));
            let order = operator_call("quire_array_order", vec![items(left), items(right)]);
            return Ok(compare(order, Expr::Literal(ScalarValue::Int32(Some(0)), None)));
        }
        // The planner would compare them as reals, which hold integers up to 24 bits.
        let is_long = |side: &Side| match &side.expr {
            Expr::Literal(ScalarValue::Int32(Some(value)), _) => value.unsigned_abs() > 1 << 24,
            _ => matches!(side.ty, DataType::Int32 | DataType::Int64),
        };
        if left.ty == DataType::Float32 && is_long(right) || right.ty == DataType::Float32 && is_long(left) {
            let double = |side: &Side| Expr::Cast(Cast::new(Box::new(side.expr.clone()), DataType::Float64));
            return Ok(compare(double(left), double(right)));
        }
        // A day against a moment that is a midnight: compare days, which is what scans and statistics hold.
        match (&left.ty, &right.expr) {
            (DataType::Date32, Expr::Literal(ScalarValue::TimestampMicrosecond(Some(micros), None), _)) => {
                if let Some(day) = midnight(*micros) {
                    return Ok(compare(left.expr.clone(), day));
                }
            }
            _ => {
                if let (Expr::Literal(ScalarValue::TimestampMicrosecond(Some(micros), None), _), DataType::Date32) = (&left.expr, &right.ty)
                    && let Some(day) = midnight(*micros)
                {
                    return Ok(compare(day, right.expr.clone()));
                }
            }
        }
        let refused = |a: &Side, b: &Side| {
            a.is_text() && a.unknown().is_none() && (b.is_number() || b.ty.is_temporal() || b.is_interval() || b.ty == DataType::Boolean)
        };
        if refused(left, right) || refused(right, left) {
            return Err(no_operator(op, left, right));
        }
        if is_exact(&left.ty) && is_exact(&right.ty) {
            // Equal ones may be constants before the plan is finished, and then differ in their bytes.
            return Ok(compare(canonical(left.expr.clone()), canonical(right.expr.clone())));
        }
        Ok(None)
    }
}

/// A `macaddr` beside a `macaddr8`, of which either becomes the other.
fn are_hardware_addresses(left: &Side, right: &Side) -> bool {
    matches!((left.sql, right.sql), (Some(SqlType::Macaddr), Some(SqlType::Macaddr8)) | (Some(SqlType::Macaddr8), Some(SqlType::Macaddr)))
}

fn cast_call(value: Expr, ty: SqlType) -> Expr {
    let name = Expr::Literal(ScalarValue::Utf8(Some(ty.name())), None);
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![value, name]))
}

/// Enums, which are equal when their labels are, and else come in the order of their type. `None` when neither is one.
fn enums(op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Option<Expr>>> {
    let is_enum = |side: &Side| matches!(side.sql, Some(SqlType::Enum(_)));
    let is_null = |side: &Side| side.ty == DataType::Null;
    match (left.sql, right.sql) {
        (Some(ty @ SqlType::Enum(_)), Some(other)) if ty == other => {
            let place = |side: &Side| Box::new(enum_place(side.expr.clone(), ty));
            let is_order = !matches!(op, BinaryOperator::Eq | BinaryOperator::NotEq);
            Ok(Some(is_order.then(|| Expr::BinaryExpr(BinaryExpr::new(place(left), operator_of(op), place(right))))))
        }
        _ if !is_enum(left) && !is_enum(right) => Ok(None),
        _ if is_null(left) || is_null(right) => Ok(Some(None)),
        // `max` of an enum in a subquery is not known to be one yet: see `enum_order`.
        (Some(SqlType::Text), _) | (_, Some(SqlType::Text)) => Ok(Some(None)),
        _ => Err(no_operator(op, left, right)),
    }
}

/// Anything can be appended to text, in its own text form.
fn concatenation(op: &BinaryOperator, left: &Side, right: &Side) -> Result<Option<Expr>> {
    let is_enum = |side: &Side| matches!(side.sql, Some(SqlType::Enum(_) | SqlType::Composite(_)));
    let is_document = |side: &Side| side.sql.is_some_and(SqlType::is_document);
    let is_plain = |side: &Side| side.is_number() || side.ty == DataType::Boolean || side.ty.is_temporal() || side.is_interval();
    let is_range = |side: &Side| side.sql.and_then(SqlType::range_over).is_some();
    let is_bytes = |side: &Side| {
        side.is_network()
            || matches!(side.sql, Some(SqlType::Timetz | SqlType::Money | SqlType::Tid | SqlType::Macaddr | SqlType::Macaddr8))
    };
    let scalar = |side: &Side| is_plain(side) || is_document(side) || is_bytes(side) || is_enum(side) || is_range(side);
    let shown = |side: &Side| {
        let name = Expr::Literal(ScalarValue::Utf8(Some(SqlType::Text.name())), None);
        Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(functions::cast_udf()), vec![side.expr.clone(), name]))
    };
    let join = |l: Expr, r: Expr| Some(functions::concatenation().call(vec![l, r]));
    match (scalar(left), scalar(right)) {
        (true, true) => Err(no_operator(op, left, right)),
        (true, false) if right.is_text() => Ok(join(shown(left), right.expr.clone())),
        (false, true) if left.is_text() => Ok(join(left.expr.clone(), shown(right))),
        (false, false) if left.is_text() && right.is_text() => Ok(join(left.expr.clone(), right.expr.clone())),
        (false, false) if left.ty.is_null() && right.ty.is_null() => Ok(Some(Expr::Literal(ScalarValue::Utf8View(None), None))),
        // The planner would take the bytes for a text's.
        _ if left.sql == Some(SqlType::Bytea) && right.is_text() => Ok(join(shown(left), right.expr.clone())),
        _ if right.sql == Some(SqlType::Bytea) && left.is_text() => Ok(join(left.expr.clone(), shown(right))),
        _ => Ok(None),
    }
}

fn midnight(micros: i64) -> Option<Expr> {
    let days = (micros % DAY_MICROS == 0).then(|| i32::try_from(micros / DAY_MICROS).ok()).flatten()?;
    Some(Expr::Literal(ScalarValue::Date32(Some(days)), None))
}

/// The sum of two constants, when they are; the expression as it is when they are not, or when it fails (which running it will report).
pub(crate) fn constant_sum(expr: Expr) -> Expr {
    let Expr::BinaryExpr(sum) = &expr else { return expr };
    let (Expr::Literal(left, _), Expr::Literal(right, _)) = (sum.left.as_ref(), sum.right.as_ref()) else { return expr };
    let computed = if sum.op == Operator::Plus { left.add_checked(right) } else { left.sub_checked(right) };
    match computed {
        Ok(value) if value.data_type() == DataType::Timestamp(TimeUnit::Microsecond, None) => Expr::Literal(value, None),
        _ => expr,
    }
}
