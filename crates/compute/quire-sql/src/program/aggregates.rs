//! Aggregates over one row at a time. The usual ones are computed here, and the others by DataFusion's accumulators.

use std::cmp::Ordering;

use quire_binder::builtins::{self, FunctionKind};
use quire_binder::collations::{collated_key, is_distinct_by_order};
use quire_binder::tree::{Aggregate, CastContext, Expr, ExprKind, Function, SortKey};
use quire_binder::{Result, Type};
use quire_functions::scalar::joined_texts;
use quire_types::{KeyKind, SqlType};
use smallvec::SmallVec;

use crate::base::row_value::RowValue;
use crate::lower::kernels::{Builtin, RowForm};
use crate::lower::row_kernels::AggregateKernel;
use crate::planner::parameters::is_anonymous;
use crate::program::expr::compiler::{Compiler, not_compiled};
use crate::program::expr::node::{Node, Traits};
use crate::program::expr::{Frame, Resolver, Runtime, ValueKey};
use crate::transaction::scope::ScopeCell;

pub(crate) struct RowAggregate {
    filter: Option<Node>,
    /// The aggregate's arguments, followed by the keys of `order`.
    inputs: Vec<Node>,
    /// The aggregate's sort keys, as indices into `inputs`. With ORDER BY or DISTINCT the inputs are buffered and aggregated at the end.
    order: Vec<SortKey<usize>>,
    is_distinct: bool,
    fold: Fold,
    traits: Traits,
}

enum Fold {
    Count,
    /// `sum` or `avg`. The parameters of `add` are the sum and an addend; those of `result` are the sum and the count.
    Sum {
        add: Node,
        result: Node,
    },
    /// `min` or `max`. Under a collation, a second input is the sort key.
    Extreme(Ordering, Option<ValueKey>),
    Array,
    /// The aggregate `string_agg`.
    Joined,
    /// `json_agg` or `jsonb_agg`. Holds the separator that precedes each non-null item after the first.
    Json(&'static str),
    Kernel(AggregateKernel, Vec<SqlType>),
}

/// The accumulated state of an aggregate for one group.
#[derive(Clone, Default)]
pub(crate) struct AggregateState {
    count: i64,
    value: RowValue,
    key: RowValue,
    /// The input values that an aggregate has buffered, row after row.
    gathered: Vec<RowValue>,
}

impl RowAggregate {
    pub(crate) fn compile(cell: &ScopeCell, aggregate: &Aggregate, resolver: &mut dyn Resolver) -> Result<RowAggregate> {
        let Aggregate { call, distinct, .. } = aggregate;
        let is_plain = matches!(call.function, Function::Builtin(signature) if signature.kind == FunctionKind::Aggregate);
        // A key would compute its argument a second time.
        let repeats = |arg: &Expr| (*distinct || aggregate.order.iter().any(|by| by.key == *arg)) && arg.is_volatile();
        if !is_plain || aggregate.ignores_nulls || is_distinct_by_order(aggregate) || call.args.iter().any(repeats) {
            return Err(not_compiled("this aggregate"));
        }
        let mut compiler = Compiler::new(cell, resolver);
        let filter = aggregate.filter.as_ref().map(|filter| compiler.node(filter)).transpose()?;
        let ((fold, mut inputs), mut order) = (compile_fold(&mut compiler, aggregate)?, vec![]);
        let written = aggregate.order.iter().map(|by| (&by.key, by.descending, by.nulls_first));
        for (key, descending, nulls_first) in written.chain(call.args.iter().filter(|_| *distinct).map(|arg| (arg, false, false))) {
            order.push(SortKey { key: inputs.len(), descending, nulls_first });
            inputs.push(compiler.key(key, KeyKind::Order)?);
        }
        Ok(RowAggregate { traits: Traits::of(inputs.iter().chain(&filter)), filter, inputs, order, is_distinct: *distinct, fold })
    }

    #[inline]
    pub(crate) fn is_pure(&self) -> bool {
        !self.traits.has(Traits::AWAITS)
    }

    pub(crate) fn is_cheap(&self) -> bool {
        !self.traits.has(Traits::COSTLY)
    }

    /// Whether the aggregate buffers no rows, so that reading its result after each row is cheap.
    pub(crate) fn is_incremental(&self) -> bool {
        self.order.is_empty() && matches!(self.fold, Fold::Count | Fold::Sum { .. } | Fold::Extreme(..))
    }

    #[inline]
    pub(crate) fn start(&self) -> AggregateState {
        AggregateState::default()
    }

    /// Adds a row to an aggregate's state, and returns by how many bytes the state has grown.
    #[inline]
    pub(crate) fn add(&self, state: &mut AggregateState, frame: &Frame<'_>) -> Result<usize> {
        match (&self.filter, self.inputs.as_slice()) {
            (Some(filter), _) if !filter.value(frame)?.is_true() => Ok(0),
            (_, []) => self.add_values(state, &[], frame.cell),
            (_, [only]) => self.add_values(state, std::slice::from_ref(&*only.value(frame)?), frame.cell),
            (_, inputs) => {
                self.add_values(state, &inputs.iter().map(|input| input.computed(frame)).collect::<Result<SmallVec<_, 4>>>()?, frame.cell)
            }
        }
    }

    /// Adds a row to an aggregate whose inputs must be awaited. Returns by how many bytes the state has grown.
    pub(crate) async fn add_in(&self, state: &mut AggregateState, runtime: &mut dyn Runtime) -> Result<usize> {
        if let Some(filter) = &self.filter
            && !filter.value_in(runtime, &RowValue::Null).await?.is_true()
        {
            return Ok(0);
        }
        let mut values = SmallVec::<RowValue, 2>::new();
        for input in &self.inputs {
            values.push(input.value_in(runtime, &RowValue::Null).await?);
        }
        self.add_values(state, &values, runtime.frame().cell)
    }

    #[inline]
    fn add_values(&self, state: &mut AggregateState, values: &[RowValue], cell: &ScopeCell) -> Result<usize> {
        if self.order.is_empty() { self.fold.step(state, values, cell) } else { Ok(state.gather(values)) }
    }

    pub(crate) fn finish(&self, mut state: AggregateState, frame: &Frame<'_>) -> Result<RowValue> {
        if !self.order.is_empty() {
            let gathered = std::mem::take(&mut state.gathered);
            let mut rows: Vec<&[RowValue]> = gathered.chunks(self.inputs.len()).collect();
            rows.sort_by(|left, right| self.compare(left, right));
            rows.dedup_by(|left, right| self.is_distinct && self.compare(left, right).is_eq());
            for row in rows {
                self.fold.step(&mut state, &row[..row.len() - self.order.len()], frame.cell)?;
            }
        }
        self.fold.result(state, frame.cell)
    }

    fn compare(&self, left: &[RowValue], right: &[RowValue]) -> Ordering {
        let by_key = |by: &SortKey<usize>| {
            let (left, right) = (&left[by.key], &right[by.key]);
            let is_reversed = if left.is_null() || right.is_null() { by.nulls_first } else { by.descending };
            if is_reversed { right.cmp(left) } else { left.cmp(right) }
        };
        self.order.iter().map(by_key).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl AggregateState {
    fn gather(&mut self, values: &[RowValue]) -> usize {
        self.gathered.extend_from_slice(values);
        size_of_val(values) + values.iter().map(RowValue::heap_bytes).sum::<usize>()
    }

    #[inline]
    fn add(&mut self, addend: &RowValue, add: &Node, cell: &ScopeCell) -> Result<()> {
        self.value = match (&self.value, addend) {
            (RowValue::Null, _) => addend.clone(),
            (RowValue::Int(sum), RowValue::Int(more)) if let Some(sum) = sum.checked_add(*more) => RowValue::Int(sum),
            (RowValue::Decimal(sum, scale), RowValue::Decimal(more, own))
                if scale == own
                    && let Some(sum) = sum.checked_add(*more) =>
            {
                RowValue::Decimal(sum, *scale)
            }
            (sum, _) => add.computed(&Frame::new(cell, &[], &[sum.clone(), addend.clone()]))?,
        };
        Ok(())
    }
}

impl Fold {
    fn step(&self, state: &mut AggregateState, values: &[RowValue], cell: &ScopeCell) -> Result<usize> {
        match self {
            Fold::Array | Fold::Json(_) | Fold::Kernel(..) => return Ok(state.gather(values)),
            _ if values.first().is_some_and(RowValue::is_null) => return Ok(0),
            Fold::Joined => return Ok(state.gather(values)),
            Fold::Count => {}
            Fold::Sum { add, .. } => state.add(&values[0], add, cell)?,
            Fold::Extreme(better, key) => {
                let key = if let Some(key) = key { key.of_value(&values[0], cell)? } else { values[values.len() - 1].clone() };
                // The last of equal values is the result, but among numerics the kernel goes by the scale.
                let scale = |value: &RowValue| if let RowValue::Decimal(_, scale) = value { *scale } else { 0 };
                if state.count == 0 || key.cmp(&state.key).then(scale(&key).cmp(&scale(&state.key))) != better.reverse() {
                    let grown = values[0].heap_bytes().saturating_sub(state.value.heap_bytes());
                    (state.value, state.key, state.count) = (values[0].clone(), key, 1);
                    return Ok(grown);
                }
            }
        }
        state.count += 1;
        Ok(0)
    }

    fn result(&self, state: AggregateState, cell: &ScopeCell) -> Result<RowValue> {
        let AggregateState { count, value, gathered, .. } = state;
        match self {
            Fold::Count => Ok(RowValue::Int(count)),
            Fold::Sum { result, .. } => result.computed(&Frame::new(cell, &[], &[value, RowValue::Int(count)])),
            Fold::Extreme(..) => Ok(value),
            Fold::Kernel(kernel, types) => {
                let column = |(place, ty): (usize, &SqlType)| RowValue::array_of(gathered.iter().skip(place).step_by(types.len()), *ty);
                kernel.run(types.iter().enumerate().map(column).collect::<Result<_>>()?)
            }
            _ if gathered.is_empty() => Ok(RowValue::Null),
            Fold::Array => Ok(RowValue::list(gathered)),
            Fold::Joined => {
                let parts = gathered.chunks(2).flat_map(|row| [&row[1], &row[0]]).skip(1);
                joined_texts(&parts.filter_map(RowValue::as_str).collect::<Vec<_>>())
            }
            Fold::Json(separator) => {
                let parts = gathered.iter().flat_map(|item| item.as_str().map_or([", ", "null"], |text| [*separator, text])).skip(1);
                joined_texts(&["["].into_iter().chain(parts).chain(["]"]).collect::<Vec<_>>())
            }
        }
    }
}

/// Chooses how to compute an aggregate, and compiles its inputs.
fn compile_fold(compiler: &mut Compiler<'_>, aggregate: &Aggregate) -> Result<(Fold, Vec<Node>)> {
    let (form, ty) = (Builtin::row_form(&aggregate.call.function), aggregate.ty);
    let is_array = |ty: Type| ty.element(&compiler.catalog).is_some();
    Ok(match (form, aggregate.call.args.as_slice()) {
        (Some(RowForm::Count), []) => (Fold::Count, vec![]),
        (Some(RowForm::Count), [value]) => (Fold::Count, vec![compiler.node(value)?]),
        (Some(RowForm::Sum | RowForm::Average), [value]) if ty.is_number() => {
            compile_sum(compiler, value, ty, matches!(form, Some(RowForm::Average)))?
        }
        (Some(RowForm::Extreme(better) | RowForm::BooleanExtreme(better)), [value]) => {
            (Fold::Extreme(better, ValueKey::of(ty, KeyKind::Order, &compiler.catalog)), vec![compiler.node_as(value, ty)?])
        }
        (Some(RowForm::CollatedExtreme(better)), [value, ..]) => {
            // The key computes the value a second time.
            let key = collated_key(aggregate).filter(|_| !value.is_volatile()).ok_or_else(|| not_compiled("this aggregate"))?;
            (Fold::Extreme(better, None), vec![compiler.node(value)?, compiler.key(&key, KeyKind::Order)?])
        }
        (Some(RowForm::ArrayAgg), [value])
            if !is_array(value.ty)
                && let Some(element) = ty.element(&compiler.catalog) =>
        {
            (Fold::Array, vec![compiler.node_as(value, element)?])
        }
        (Some(RowForm::StringAgg), [value, separator]) if ty == Type::TEXT => {
            (Fold::Joined, vec![compiler.node(value)?, compiler.node(separator)?])
        }
        (Some(RowForm::JsonAgg), [value]) => {
            let has_lines = is_array(value.ty) || value.ty.is_row(&compiler.catalog);
            (Fold::Json(if has_lines { ", \n " } else { ", " }), vec![compiler.json(value, SqlType::Json)?])
        }
        (Some(RowForm::JsonbAgg), [value]) => (Fold::Json(", "), vec![compiler.json(value, SqlType::Jsonb)?]),
        (_, args) if args.is_empty() || args.iter().any(|arg| is_anonymous(arg.ty)) => return Err(not_compiled("this aggregate")),
        (_, args) => {
            let types = args.iter().map(|arg| compiler.held(arg.ty)).collect::<Result<_>>()?;
            (Fold::Kernel(AggregateKernel::compile(compiler.cell, aggregate)?, types), compiler.nodes(args)?)
        }
    })
}

fn compile_sum(compiler: &mut Compiler<'_>, value: &Expr, ty: Type, is_average: bool) -> Result<(Fold, Vec<Node>)> {
    let total = match value.ty.base(&compiler.catalog) {
        Type::INT2 | Type::INT4 => Type::INT8,
        Type::FLOAT4 | Type::FLOAT8 => Type::FLOAT8,
        _ => Type::NUMERIC,
    };
    let parameter = |place: usize, ty: Type| Expr::new(ExprKind::Parameter(place), ty);
    let converted = |value: Expr| Expr::new(ExprKind::Cast(Box::new(value), CastContext::Implicit), ty);
    let operation = |name: &str, ty: Type, operands: Vec<Expr>| {
        Expr::new(ExprKind::Operator(builtins::operator(name, &[ty, ty]).expect("numbers have arithmetic"), operands), ty)
    };
    let add = compiler.node(&operation("+", total, vec![parameter(0, total), parameter(1, total)]))?;
    let sum = converted(parameter(0, total));
    let result = compiler.node(&if is_average { operation("/", ty, vec![sum, converted(parameter(1, Type::INT8))]) } else { sum })?;
    Ok((Fold::Sum { add, result }, vec![compiler.node_as(value, total)?]))
}
