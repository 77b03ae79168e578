//! Common types of two values, where DataFusion's choice differs from PostgreSQL's.
//!
//! - **Date and timestamp** meet in microseconds, with a time zone if one of them has one. DataFusion would take nanoseconds, which end in
//!   2262, before the 9999-12-31 that means "never" in many tables.
//! - **numeric and double precision** become double precision. DataFusion would take numeric, lose digits, and have no room for infinity.
//! - **Numerics of any length** meet others as `exact_operands` says. DataFusion does not know that they are numbers.
//! - **Integers and reals** are compared as double precision. DataFusion would round the integers to reals.
//! - **`inet` and `cidr`, times with and without a zone, and arrays** meet as `kindred` says.
//! - **Numerics with many digits before the point and others with many behind it** have no type with room for both, and DataFusion finds
//!   none. Here the fraction is kept, since quotients and roots need it.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DFSchemaRef, Result, ScalarValue};
use datafusion::logical_expr::expr::{InList, InSubquery, ScalarFunction, SetComparison};
use datafusion::logical_expr::expr_rewriter::coerce_plan_expr_for_schema;
use datafusion::logical_expr::expr_schema::cast_subquery;
use datafusion::logical_expr::type_coercion::binary::type_union_resolution;
use datafusion::logical_expr::{
    Between, BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, Union, Values, cast, lit,
};
use quire_functions::functions::{cast_udf, is_exact, kindred};
use quire_optimizer::{contains_node, has_expression};
use quire_types::SqlType;
use quire_walk::{PlanWalk, Walk};

use crate::planner::exact_operands;
use crate::planner::node_expressions::rewritten;

/// Functions that give one of their arguments.
pub(super) const CHOOSING: [&str; 3] = ["coalesce", "greatest", "least"];

/// The plan with casts to such types. Types are not resolved in it yet.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, is_changed)? {
        return Ok(plan);
    }
    let mut has_new_columns = false;
    let changed = plan.transform_up_throughout(|node| {
        // What is above a UNION has columns of its old types, and expressions that were planned for these.
        let is_above = has_new_columns && node.inputs().len() == 1;
        let node = if has_new_columns && !is_above { node.recompute_schema()? } else { node };
        let schema = schema_of(&node);
        let is_mixed = has_mixed_columns(&node);
        has_new_columns |= is_mixed;
        let node = if is_mixed { Transformed::yes(with_common_columns(node)?) } else { Transformed::no(node) };
        let node = node.transform_data(|node| rewritten(node, |expr, _| coerced(expr, &schema)))?;
        if is_above { node.map_data(LogicalPlan::recompute_schema) } else { Ok(node) }
    })?;
    Ok(changed.data)
}

/// Likewise an expression by itself, over these columns.
pub(super) fn apply_to(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    Ok(expr.transform_up(|expr| coerced(expr, schema))?.data)
}

fn coerced(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let expr = match compared(&expr, schema) {
        Some(target) => Transformed::yes(with_compared(expr, &target, schema)?),
        None => Transformed::no(expr),
    };
    let expr = expr.transform_data(|expr| match target(&expr, schema) {
        Some(target) => with_casts(expr, &target, schema).map(Transformed::yes),
        None => Ok(Transformed::no(expr)),
    })?;
    expr.transform_data(|expr| match exact_operands::is_misplanned(&expr, schema) {
        true => exact_operands::planned(expr, schema).map(Transformed::yes),
        false => Ok(Transformed::no(expr)),
    })
}

/// CASE with the type that it will have in the end: what is planned around it goes by that.
pub(super) fn settled(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    if let Some(target) = target(&expr, schema) {
        return with_casts(expr, &target, schema);
    }
    // The planner says that it has the type of its first result.
    let Expr::Case(mut case) = expr else { return Ok(expr) };
    let types: Vec<DataType> = results(&case).into_iter().filter_map(|result| result.get_type(schema).ok()).collect();
    let first = types.iter().position(|ty| !ty.is_null()).filter(|at| types[*at].is_numeric());
    if let Some(at) = first
        && types.iter().all(|ty| ty.is_numeric() || ty.is_null())
        && let Some(wanted) = type_union_resolution(&types).filter(|wanted| *wanted != types[at])
        && let Some((_, then)) = case.when_then_expr.get_mut(at)
    {
        **then = cast(std::mem::take(then.as_mut()), wanted);
    }
    Ok(Expr::Case(case))
}

/// The plan with such types for `coalesce` and its kind, before a set operation goes by them.
pub(super) fn with_choices(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_open = |expr: &Expr, schema: &DFSchema| {
        matches!(expr, Expr::ScalarFunction(call) if CHOOSING.contains(&call.func.name()))
            && target(expr, schema).is_some_and(|wanted| expr.get_type(schema).is_ok_and(|given| given != wanted))
    };
    let has_open = |node: &LogicalPlan| has_expression(node, |expr| is_open(expr, &schema_of(node)));
    if !plan.exists(has_open)? {
        return Ok(plan);
    }
    let changed = plan.transform_up(|node| {
        let node = match node {
            LogicalPlan::Union(union) => LogicalPlan::Union(Union::try_new_with_loose_types(union.inputs)?),
            other => other.recompute_schema()?,
        };
        let schema = schema_of(&node);
        let node = rewritten(node, |expr, _| {
            if is_open(&expr, &schema) { settled(expr, &schema).map(Transformed::yes) } else { Ok(Transformed::no(expr)) }
        })?;
        Ok(Transformed::yes(node.data))
    })?;
    Ok(changed.data)
}

/// The columns that a node's expressions read.
fn schema_of(node: &LogicalPlan) -> DFSchemaRef {
    match node.inputs().as_slice() {
        [input] => input.schema().clone(),
        _ => node.schema().clone(),
    }
}

/// The type at which values meet where the planner has another idea of it, or none.
pub(super) fn met(types: &[DataType]) -> Option<DataType> {
    moment(types).or_else(|| double(types)).or_else(|| exact_operands::number(types)).or_else(|| kindred(types).map(|ty| ty.arrow()))
}

/// Likewise where they are compared.
fn compared_at(types: &[DataType]) -> Option<DataType> {
    let is_rounded = types.contains(&DataType::Float32) && types.iter().any(|ty| matches!(ty, DataType::Int32 | DataType::Int64));
    met(types).or(is_rounded.then_some(DataType::Float64))
}

/// A value of one type as one of the type at which it meets others, where the planner's cast would not do.
pub(super) fn as_met(expr: Expr, given: &DataType, wanted: &DataType) -> Result<Expr> {
    match kindred(&[given.clone(), wanted.clone()]) {
        Some(ty) => Ok(cast_udf().call(vec![expr, lit(ty.name())])),
        None => exact_operands::as_number(expr, given, wanted),
    }
}

/// A plan's rows, with those columns likewise.
fn with_columns(plan: LogicalPlan, wanted: &[Option<DataType>]) -> Result<LogicalPlan> {
    let columns = plan.schema().columns().into_iter().zip(plan.schema().fields()).zip(wanted).map(|((column, field), wanted)| {
        let expr = Expr::Column(column.clone());
        let Some(wanted) = wanted else { return Ok(expr) };
        let met = as_met(expr.clone(), field.data_type(), wanted)?;
        Ok(if met == expr { expr } else { met.alias_qualified(column.relation, column.name) })
    });
    let columns = columns.collect::<Result<Vec<_>>>()?;
    if columns.iter().all(|expr| matches!(expr, Expr::Column(_))) {
        return Ok(plan);
    }
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

/// The type in which numbers, or moments, of two types are compared without loss. `None` of any others.
pub(super) fn compared_as(types: [&DataType; 2]) -> Option<SqlType> {
    let all = |test: fn(&DataType) -> bool| types.into_iter().all(test);
    let any = |test: fn(&DataType) -> bool| types.into_iter().any(test);
    if types[0] == types[1] {
        None
    } else if all(DataType::is_integer) {
        Some(SqlType::Int8)
    } else if all(|ty| ty.is_numeric() || is_exact(ty)) {
        Some(if any(DataType::is_floating) { SqlType::Float8 } else { SqlType::NUMERIC })
    } else if all(|ty| matches!(ty, DataType::Date32 | DataType::Timestamp(..))) {
        Some(if any(|ty| matches!(ty, DataType::Timestamp(_, Some(_)))) { SqlType::Timestamptz } else { SqlType::Timestamp })
    } else {
        None
    }
}

/// Real, if one of some reals and numerics is chosen. An operator meets them as double precision.
pub(super) fn real(types: &[DataType]) -> Option<DataType> {
    let has_numerics = types.iter().any(|ty| is_decimal(ty) || is_exact(ty));
    (has_numerics && types.contains(&DataType::Float32) && !types.contains(&DataType::Float64)).then_some(DataType::Float32)
}

/// The type of floats and numerics of which one is chosen.
pub(super) fn float(types: &[DataType]) -> Option<SqlType> {
    real(types).or_else(|| double(types)).as_ref().and_then(SqlType::of_arrow)
}

/// The type of dates and timestamps of which one is chosen, if they have several.
pub(super) fn moment_among(types: &[DataType]) -> Option<SqlType> {
    let is_moment = |ty: &&DataType| matches!(ty, DataType::Date32 | DataType::Timestamp(..));
    let first = types.iter().find(is_moment)?;
    let common = types.iter().filter(is_moment).filter_map(|other| compared_as([first, other]));
    common.max_by_key(|ty| *ty == SqlType::Timestamptz)
}

/// Double precision, if there are numerics and floats.
fn double(types: &[DataType]) -> Option<DataType> {
    (types.iter().any(is_decimal) && types.iter().any(DataType::is_floating)).then_some(DataType::Float64)
}

/// The type at which dates and timestamps meet, if there are both.
fn moment(types: &[DataType]) -> Option<DataType> {
    let timestamps = || types.iter().filter(|ty| matches!(ty, DataType::Timestamp(TimeUnit::Microsecond, _)));
    let zoned = timestamps().find(|ty| matches!(ty, DataType::Timestamp(_, Some(_))));
    types.contains(&DataType::Date32).then(|| zoned.or_else(|| timestamps().next()).cloned()).flatten()
}

/// What the planner has cast to the type that it found for a column of VALUES.
fn given(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Timestamp(TimeUnit::Nanosecond, _)) => &cast.expr,
        expr => expr,
    }
}

/// What the columns of a UNION or of VALUES are to be, and each pair of a join's keys, where they mix dates and timestamps.
fn common_columns(node: &LogicalPlan) -> Vec<Option<DataType>> {
    match node {
        LogicalPlan::Union(union) => (0..union.schema.fields().len())
            .map(|i| {
                let types = union.inputs.iter().filter_map(|input| input.schema().fields().get(i)).map(|field| field.data_type().clone());
                let types = types.collect::<Vec<_>>();
                met(&types)
            })
            .collect(),
        LogicalPlan::Values(Values { schema, values }) => (0..schema.fields().len())
            .map(|i| {
                let types = || values.iter().filter_map(|row| given(&row[i]).get_type(schema).ok()).collect::<Vec<_>>();
                matches!(schema.field(i).data_type(), DataType::Timestamp(TimeUnit::Nanosecond, _)).then(|| moment(&types())).flatten()
            })
            .collect(),
        LogicalPlan::Join(join) => {
            let pair =
                |(left, right): &(Expr, Expr)| Some([left.get_type(join.left.schema()).ok()?, right.get_type(join.right.schema()).ok()?]);
            join.on.iter().map(|on| compared_at(&pair(on)?)).collect()
        }
        _ => vec![],
    }
}

/// Whether something of a node is planned otherwise than DataFusion has it.
fn is_changed(node: &LogicalPlan) -> Result<bool> {
    let schema = schema_of(node);
    let is_changed =
        |expr: &Expr| target(expr, &schema).is_some() || compared(expr, &schema).is_some() || exact_operands::is_misplanned(expr, &schema);
    Ok(has_mixed_columns(node) || has_expression(node, is_changed)?)
}

fn has_mixed_columns(node: &LogicalPlan) -> bool {
    common_columns(node).iter().any(Option::is_some)
}

fn with_common_columns(node: LogicalPlan) -> Result<LogicalPlan> {
    let wanted = common_columns(&node);
    match node {
        LogicalPlan::Union(mut union) => {
            for input in &mut union.inputs {
                *input = Arc::new(with_columns(Arc::unwrap_or_clone(std::mem::take(input)), &wanted)?);
                let fields = input.schema().iter().zip(&wanted).map(|((qualifier, field), wanted)| {
                    let wanted = wanted.as_ref().filter(|_| *field.data_type() == DataType::Date32);
                    let field = wanted.map_or_else(|| field.clone(), |ty| Arc::new(field.as_ref().clone().with_data_type(ty.clone())));
                    (qualifier.cloned(), field)
                });
                let schema = DFSchema::new_with_metadata(fields.collect(), Default::default())?;
                *input = Arc::new(coerce_plan_expr_for_schema(input.as_ref().clone(), &schema)?);
            }
            Union::try_new_with_loose_types(union.inputs).map(LogicalPlan::Union)
        }
        LogicalPlan::Values(Values { schema, mut values }) => {
            let fields = schema.iter().zip(&wanted).map(|((qualifier, field), wanted)| {
                let field = wanted.as_ref().map_or_else(|| field.clone(), |ty| Arc::new(field.as_ref().clone().with_data_type(ty.clone())));
                (qualifier.cloned(), field)
            });
            let columns = Arc::new(DFSchema::new_with_metadata(fields.collect(), Default::default())?);
            for row in &mut values {
                for (value, wanted) in row.iter_mut().zip(&wanted) {
                    let Some(wanted) = wanted else { continue };
                    *value = match given(value) {
                        Expr::Literal(value, _) if value.is_null() => Expr::Literal(ScalarValue::try_from(wanted)?, None),
                        value => value.clone().cast_to(wanted, &columns)?,
                    };
                }
            }
            Ok(LogicalPlan::Values(Values { schema: columns, values }))
        }
        LogicalPlan::Join(mut join) => {
            let (left_columns, right_columns) = (join.left.schema().clone(), join.right.schema().clone());
            for ((left, right), wanted) in join.on.iter_mut().zip(&wanted) {
                let Some(wanted) = wanted else { continue };
                for (side, columns) in [(left, &left_columns), (right, &right_columns)] {
                    match side.get_type(columns)? {
                        DataType::Date32 => *side = cast(std::mem::take(side), wanted.clone()),
                        given if given != *wanted => *side = as_met(std::mem::take(side), &given, wanted)?,
                        _ => {}
                    }
                }
            }
            Ok(LogicalPlan::Join(join))
        }
        other => Ok(other),
    }
}

/// What some operands of an expression are to be cast to, if any are.
fn target(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    let type_of = |expr: &Expr| expr.get_type(schema).ok();
    let types_of = |operands: &[&Expr]| operands.iter().filter_map(|operand| type_of(operand)).collect::<Vec<DataType>>();
    let compared = |operands: &[&Expr]| compared_at(&types_of(operands));
    let chosen = |operands: &[&Expr]| {
        let types = types_of(operands);
        real(&types).or_else(|| met(&types)).or_else(|| widest(&types))
    };
    match expr {
        // It gives its first argument, and compares that with another kind of moment as it is.
        Expr::ScalarFunction(ScalarFunction { func, args }) if func.name() == "nullif" => {
            let types = types_of(&args.iter().collect::<Vec<_>>());
            if moment(&types).is_some() { None } else { met(&types).or_else(|| widest(&types)) }
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.supports_propagation() || is_distinction(*op) => compared(&[left, right]),
        Expr::Between(Between { expr, low, high, .. }) => compared(&[expr, low, high]),
        Expr::InList(InList { expr, list, .. }) => {
            let types = types_of(&std::iter::once(expr.as_ref()).chain(list).collect::<Vec<_>>());
            // Several items become reals beside one, and are compared with what is sought as it is.
            if list.len() > 1 && types.first() == Some(&DataType::Float32) {
                real(&types).or_else(|| met(&types))
            } else {
                compared_at(&types)
            }
        }
        Expr::InSubquery(InSubquery { expr, subquery, .. }) => compared_at(&[type_of(expr)?, type_of_rows(subquery)?]),
        Expr::SetComparison(SetComparison { expr, subquery, .. }) => compared_at(&[type_of(expr)?, type_of_rows(subquery)?]),
        Expr::Case(case) => chosen(&results(case)),
        Expr::ScalarFunction(ScalarFunction { func, args }) if CHOOSING.contains(&func.name()) => chosen(&args.iter().collect::<Vec<_>>()),
        _ => None,
    }
}

fn is_distinction(op: Operator) -> bool {
    matches!(op, Operator::IsDistinctFrom | Operator::IsNotDistinctFrom)
}

/// At which type `CASE x WHEN y …` compares.
fn compared(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    let Expr::Case(Case { expr: Some(expr), when_then_expr, .. }) = expr else { return None };
    let operands = std::iter::once(expr).chain(when_then_expr.iter().map(|(when, _)| when));
    let types: Vec<DataType> = operands.filter_map(|operand| operand.get_type(schema).ok()).collect();
    // DataFusion 55.2 (`BytesLikeIndexMap`) panics at constants of a fixed length.
    let are_fixed =
        matches!(types.first(), Some(first @ DataType::FixedSizeBinary(_)) if types.iter().all(|ty| ty == first || ty.is_null()));
    if are_fixed { Some(DataType::Binary) } else { compared_at(&types) }
}

fn with_compared(expr: Expr, target: &DataType, schema: &DFSchema) -> Result<Expr> {
    let Expr::Case(Case { expr: Some(expr), when_then_expr, else_expr }) = expr else { return Ok(expr) };
    let casted = |expr: Box<Expr>| -> Result<Box<Expr>> {
        Ok(match expr.get_type(schema) {
            Ok(given) if given == DataType::Date32 || *target == DataType::Binary => Box::new(cast(*expr, target.clone())),
            Ok(given) if given != *target => Box::new(as_met(*expr, &given, target)?),
            _ => expr,
        })
    };
    let when_then_expr = when_then_expr.into_iter().map(|(when, then)| Ok((casted(when)?, then))).collect::<Result<_>>()?;
    Ok(Expr::Case(Case::new(Some(casted(expr)?), when_then_expr, else_expr)))
}

fn type_of_rows(subquery: &Subquery) -> Option<DataType> {
    subquery.subquery.schema().fields().first().map(|field| field.data_type().clone())
}

fn is_decimal(ty: &DataType) -> bool {
    matches!(ty, DataType::Decimal128(..))
}

/// The numeric for numerics that the planner finds no common type for.
fn widest(types: &[DataType]) -> Option<DataType> {
    let digits = types.iter().filter_map(|ty| match ty {
        DataType::Decimal128(precision, scale) => Some((*precision as i8 - scale, *scale)),
        _ => None,
    });
    let (whole, scale) = digits.reduce(|(whole, scale), (other, digits)| (whole.max(other), scale.max(digits)))?;
    (i16::from(whole) + i16::from(scale) > 38).then_some(DataType::Decimal128(38, scale))
}

fn results(case: &Case) -> Vec<&Expr> {
    case.when_then_expr.iter().map(|(_, then)| then.as_ref()).chain(case.else_expr.as_deref()).collect()
}

fn with_casts(expr: Expr, target: &DataType, schema: &DFSchema) -> Result<Expr> {
    let casted = |expr: Expr| -> Result<Expr> {
        let Ok(given) = expr.get_type(schema) else { return Ok(expr) };
        match target {
            DataType::Timestamp(..) => Ok(if given == DataType::Date32 { cast(expr, target.clone()) } else { expr }),
            DataType::Decimal128(..) => Ok(if is_decimal(&given) && given != *target { cast(expr, target.clone()) } else { expr }),
            _ if is_decimal(&given) && *target == DataType::Float64 => Ok(cast(expr, target.clone())),
            _ => as_met(expr, &given, target),
        }
    };
    let boxed = |expr: Box<Expr>| casted(*expr).map(Box::new);
    let rows = |subquery: Subquery| match type_of_rows(&subquery) {
        Some(DataType::Date32) => cast_subquery(subquery, target),
        Some(given) if given != *target && !matches!(target, DataType::Timestamp(..)) => {
            let plan = with_columns(Arc::unwrap_or_clone(subquery.subquery), &[Some(target.clone())])?;
            Ok(Subquery { subquery: Arc::new(plan), ..subquery })
        }
        _ => Ok(subquery),
    };
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => Expr::BinaryExpr(BinaryExpr::new(boxed(left)?, op, boxed(right)?)),
        Expr::Between(Between { expr, negated, low, high }) => {
            Expr::Between(Between::new(boxed(expr)?, negated, boxed(low)?, boxed(high)?))
        }
        Expr::InList(InList { expr, list, negated }) => {
            Expr::InList(InList::new(boxed(expr)?, list.into_iter().map(casted).collect::<Result<_>>()?, negated))
        }
        Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
            Expr::InSubquery(InSubquery::new(boxed(expr)?, rows(subquery)?, negated))
        }
        Expr::SetComparison(SetComparison { expr, subquery, op, quantifier }) => {
            Expr::SetComparison(SetComparison::new(boxed(expr)?, rows(subquery)?, op, quantifier))
        }
        Expr::Case(Case { expr, when_then_expr, else_expr }) => {
            let when_then_expr = when_then_expr.into_iter().map(|(when, then)| Ok((when, boxed(then)?))).collect::<Result<_>>()?;
            Expr::Case(Case::new(expr, when_then_expr, else_expr.map(boxed).transpose()?))
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) => {
            Expr::ScalarFunction(ScalarFunction::new_udf(func, args.into_iter().map(casted).collect::<Result<_>>()?))
        }
        other => other,
    })
}
