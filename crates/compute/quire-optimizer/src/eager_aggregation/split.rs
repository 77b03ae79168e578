//! Splits aggregate calls in two: partial calls over finer groups, and final calls that merge their results (the states).

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, AggregateUDF, Cast, Expr, ExprSchemable, LogicalPlan, Projection, lit, when};
use quire_types::SqlType;

use crate::shape::is_plain;
use crate::varies;

/// The name prefix of a partial aggregate's result columns. The names depend only on a number, so that equal subqueries still get equal
/// plans and can be shared.
const STATE: &str = "quire:partial_";
const MERGED: &str = "quire:merged_";

pub(crate) fn is_state(name: &str) -> bool {
    name.starts_with(STATE)
}

/// Returns a reference to the result column of the partial aggregate call with this number.
pub(crate) fn state(number: usize) -> Expr {
    Expr::Column(Column::from_name(format!("{STATE}{number}")))
}

/// Aliases each call of a partial aggregate with the name of the column that holds its state.
pub(crate) fn as_states(calls: &[Expr]) -> Vec<Expr> {
    calls.iter().enumerate().map(|(number, call)| call.clone().alias(format!("{STATE}{number}"))).collect()
}

/// Whether values of the field are equal only if their bytes are. That is false for floats, unconstrained numerics, intervals and `citext`.
pub(crate) fn is_bytewise(field: &Field) -> bool {
    use SqlType::{Bool, Bytea, Char, Date, Enum, Int2, Int4, Int8, Numeric, Text, Time, Timestamp, Timestamptz, Uuid, Varchar};
    let Some(ty) = SqlType::of_field(field) else { return false };
    let is_listed = matches!(ty, Bool | Int2 | Int4 | Int8 | Numeric { .. } | Date | Time | Timestamp | Timestamptz)
        || matches!(ty, Text | Varchar(_) | Char(_) | Bytea | Uuid | Enum(_));
    is_listed && (ty.arrow() == *field.data_type() || *field.data_type() == DataType::Utf8)
}

/// Whether an expression returns the same value for equal rows, however often it is evaluated.
pub(crate) fn is_repeatable(expr: &Expr) -> bool {
    is_plain(expr) && !varies(expr)
}

pub(crate) fn unaliased(expr: &Expr) -> &Expr {
    match expr {
        Expr::Alias(alias) => unaliased(&alias.expr),
        other => other,
    }
}

/// Returns the index of an expression in `list`, appending it if it is new.
pub(crate) fn interned(list: &mut Vec<Expr>, expr: Expr) -> usize {
    if let Some(index) = list.iter().position(|known| *known == expr) {
        return index;
    }
    list.push(expr);
    list.len() - 1
}

pub(crate) fn call_of(function: Arc<AggregateUDF>, argument: Expr) -> Expr {
    Expr::AggregateFunction(AggregateFunction::new_udf(function, vec![argument], false, None, vec![], None))
}

/// Returns the aggregate's calls if they can be computed in two steps with exactly the same result. Each has one argument.
pub(crate) fn calls(aggregate: &Aggregate) -> Result<Option<Vec<&AggregateFunction>>> {
    let schema = aggregate.input.schema().as_ref();
    let mut calls = vec![];
    for expr in &aggregate.aggr_expr {
        let Expr::AggregateFunction(call) = unaliased(expr) else { return Ok(None) };
        let ([argument], []) = (call.params.args.as_slice(), call.params.order_by.as_slice()) else { return Ok(None) };
        let (_, field) = argument.to_field(schema)?;
        let is_known = match call.func.name() {
            "sum" => matches!(field.data_type(), DataType::Int64 | DataType::Decimal128(..)),
            name => matches!(name, "count" | "min" | "max" | "bool_and" | "bool_or"),
        };
        if !is_known || !is_bytewise(&field) || !expr.to_field(schema)?.1.metadata().is_empty() {
            return Ok(None);
        }
        calls.push(call);
    }
    Ok(aggregate.group_expr.iter().chain(&aggregate.aggr_expr).all(is_repeatable).then_some(calls))
}

/// The parts of aggregate calls that are deferred to the final step, where both sides of a join are available. DISTINCT calls are always
/// deferred.
#[derive(Clone, Copy, Default)]
pub(crate) struct DeferredCalls {
    /// Whether the conditions of FILTER and CASE are evaluated in the final aggregate instead of the partial one: `sum(CASE WHEN c THEN x
    /// END)` becomes `sum(CASE WHEN c THEN state END)` above `sum(x)`.
    conditions: bool,
    /// Whether `min`, `max`, `bool_and` and `bool_or`, which ignore duplicates, are deferred to the final step of a two-step aggregation.
    extremes: bool,
}

impl DeferredCalls {
    pub(super) const ALL: [DeferredCalls; 4] = [
        DeferredCalls { conditions: false, extremes: false },
        DeferredCalls { conditions: true, extremes: false },
        DeferredCalls { conditions: false, extremes: true },
        DeferredCalls { conditions: true, extremes: true },
    ];
}

/// The calls of an aggregate, split into partial and final calls. Neither list has duplicates.
#[derive(Default, PartialEq)]
pub(crate) struct Split {
    pub(crate) partials: Vec<Expr>,
    pub(crate) finals: Vec<Expr>,
    /// For each call of the original aggregate, the index of the call in the final aggregate that computes its result.
    results: Vec<usize>,
    /// Whether some aggregate call was not split into a partial and a final call, and runs whole in the final aggregate.
    has_whole: bool,
}

impl Split {
    /// Splits the aggregate calls returned by [`calls`], whose arguments read `schema`, into partial and final calls.
    pub(crate) fn new(calls: &[&AggregateFunction], late: DeferredCalls, schema: &DFSchema) -> Result<Split> {
        let mut split = Split::default();
        for &call in calls {
            let (whole, name) = (Expr::AggregateFunction(call.clone()), call.func.name());
            if call.params.distinct || late.extremes && !matches!(name, "sum" | "count") {
                split.has_whole = true;
                split.results.push(interned(&mut split.finals, whole));
                continue;
            }
            let value = if late.conditions {
                let value = split.chosen_state(&call.func, call.params.args[0].clone(), schema)?;
                match &call.params.filter {
                    Some(filter) => when(filter.as_ref().clone(), value).end()?,
                    None => value,
                }
            } else {
                state(interned(&mut split.partials, whole))
            };
            let merge = if name == "count" { sum_udaf() } else { call.func.clone() };
            split.results.push(interned(&mut split.finals, call_of(merge, value)));
        }
        Ok(split)
    }

    /// Creates a split from its final calls, one for each call of the original aggregate. The caller builds the partial aggregate.
    pub(crate) fn of_finals(calls: Vec<Expr>) -> Split {
        let mut finals = vec![];
        let results = calls.into_iter().map(|call| interned(&mut finals, call)).collect();
        Split { partials: vec![], finals, results, has_whole: true }
    }

    /// Adds a partial aggregate call for each value that the conditional `argument` chooses from, and returns the same choice among their
    /// states.
    fn chosen_state(&mut self, function: &Arc<AggregateUDF>, argument: Expr, schema: &DFSchema) -> Result<Expr> {
        let (inner, cast) = match &argument {
            Expr::Cast(cast) => (cast.expr.as_ref(), Some(&cast.field)),
            other => (other, None),
        };
        let whole = call_of(function.clone(), argument.clone());
        match inner {
            Expr::Literal(value, _) if value.is_null() => Ok(lit(ScalarValue::try_from(&whole.get_type(schema)?)?)),
            Expr::Case(case) => {
                let ty = inner.get_type(schema)?;
                let mut case = case.clone();
                for branch in case.when_then_expr.iter_mut().map(|(_, then)| then).chain(&mut case.else_expr) {
                    let mut value = std::mem::take(&mut **branch).cast_to(&ty, schema)?;
                    if let Some(field) = cast {
                        value = Expr::Cast(Cast::new_from_field(Box::new(value), field.clone()));
                    }
                    **branch = self.chosen_state(function, value, schema)?;
                }
                Ok(Expr::Case(case))
            }
            _ => Ok(state(interned(&mut self.partials, whole))),
        }
    }

    /// Whether each call of the final aggregate only merges partial states, so that for a single row it returns its argument.
    pub(super) fn only_merges(&self) -> bool {
        !self.has_whole
    }

    /// Builds the final aggregate, which merges the partial states by `keys`.
    pub(crate) fn grouped(&self, input: LogicalPlan, keys: Vec<Expr>) -> Result<LogicalPlan> {
        let calls = self.finals.iter().enumerate().map(|(number, call)| call.clone().alias(format!("{MERGED}{number}")));
        Aggregate::try_new(Arc::new(input), keys, calls.collect()).map(LogicalPlan::Aggregate)
    }

    /// Builds a projection that replaces the final aggregate, if that [only merges](Self::only_merges) and each of its groups has one row.
    pub(super) fn ungrouped(&self, input: LogicalPlan, keys: &[&Expr]) -> Result<LogicalPlan> {
        let values =
            self.finals.iter().flat_map(arguments).enumerate().map(|(number, value)| value.clone().alias(format!("{MERGED}{number}")));
        Projection::try_new(keys.iter().copied().cloned().chain(values).collect(), Arc::new(input)).map(LogicalPlan::Projection)
    }

    /// Projects the output of a two-step aggregation to the schema of the `original` aggregate.
    pub(crate) fn finished(&self, merged: LogicalPlan, original: &Aggregate) -> Result<LogicalPlan> {
        let schema = merged.schema().as_ref();
        let keys = schema.fields().len() - self.finals.len();
        let mut columns = vec![];
        for (index, (qualifier, field)) in original.schema.iter().enumerate() {
            let source = if index < keys { index } else { keys + self.results[index - keys] };
            let mut value = Expr::Column(Column::from(schema.qualified_field(source)));
            if index >= keys {
                // Only `count` is never NULL, but a sum of no counts is.
                if !field.is_nullable() && schema.field(source).is_nullable() {
                    value = when(value.clone().is_not_null(), value).otherwise(lit(0_i64))?;
                }
                // A sum of numeric sums has a type with ten more digits, and the same value.
                value = value.cast_to(&original.aggr_expr[index - keys].get_type(original.input.schema().as_ref())?, schema)?;
            }
            let has_name = matches!(&value, Expr::Column(column) if column.relation.as_ref() == qualifier && column.name == *field.name());
            columns.push(if has_name { value } else { value.alias_qualified(qualifier.cloned(), field.name()) });
        }
        Projection::try_new_with_schema(columns, Arc::new(merged), original.schema.clone()).map(LogicalPlan::Projection)
    }
}

/// Returns the arguments of an aggregate call.
pub(super) fn arguments(call: &Expr) -> &[Expr] {
    match call {
        Expr::AggregateFunction(call) => &call.params.args,
        _ => &[],
    }
}
