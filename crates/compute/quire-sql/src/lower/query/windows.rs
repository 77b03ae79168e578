//! Window functions: a node for each order that they need.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Column;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, WindowFunction};
use datafusion::logical_expr::utils::{compare_sort_expr, generate_sort_key};
use datafusion::logical_expr::{Case, Expr, LogicalPlan, SortExpr, WindowFrame, WindowUDF, cast};
use quire_binder::Type;
use quire_binder::builtins::FunctionKind;
use quire_binder::tree::{self, Function, Window};
use quire_functions::functions::over_frames;
use quire_operators::errors::datafusion_error;
use quire_optimizer::with_true_dependencies;
use quire_types::KeyKind;

use super::frames::Framing;
use super::grouping::Calls;
use super::{Rows, nodes};
use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

/// Aggregates of one argument that ignore the rows in which the argument is NULL.
const SKIP_NULLS: [&str; 7] = ["count", "sum", "avg", "min", "max", "bool_and", "bool_or"];

/// A window whose keys and frame are lowered.
struct LoweredWindow<'t> {
    window: &'t Window,
    partition: Vec<Expr>,
    framing: Framing,
    /// The sort order that the window needs from its input.
    sorted_by: Vec<(SortExpr, bool)>,
}

impl Lowering<'_> {
    pub(super) fn windows(&mut self, plan: LogicalPlan, windows: &[Window]) -> Result<LogicalPlan> {
        let windows: Vec<&Window> = windows.iter().filter(|window| !window.calls.is_empty()).collect();
        if windows.is_empty() {
            return Ok(plan);
        }
        // Windows share a volatile key that they write alike.
        let mut keys: Vec<&tree::Expr> = vec![];
        for key in windows.iter().flat_map(|window| window.partition.iter().chain(window.order.iter().map(|order| &order.key))) {
            keys.extend((!keys.contains(&key)).then_some(key));
        }
        if keys.iter().any(|key| key.set_call().is_some()) {
            return Err(SqlError::unsupported("a set-returning function in a window definition"));
        }
        let Rows { mut plan, values } = self.key_values(with_true_dependencies(plan).map_err(datafusion_error)?, &keys)?;
        let value_of = |key: &tree::Expr| values[keys.iter().position(|known| *known == key).expect("each key is listed")].clone();
        let mut all = windows.iter().map(|window| self.over(window, &value_of, &plan)).collect::<Result<Vec<_>>>()?;
        // As in PostgreSQL, a longer order comes before its prefix, which then needs no sort.
        all.sort_by(|one, other| {
            let mut pairs =
                one.sorted_by.iter().zip(&other.sorted_by).map(|((one, _), (other, _))| compare_sort_expr(one, other, plan.schema()));
            pairs.find(|order| order.is_ne()).unwrap_or_else(|| other.sorted_by.len().cmp(&one.sorted_by.len()))
        });
        for alike in all.chunk_by(|one, other| one.sorted_by == other.sorted_by) {
            let mut calls = self.new_calls();
            alike.iter().try_for_each(|over| self.calls_over(over, &mut calls))?;
            let (input, calls) = self.finish_calls(plan, calls)?;
            plan = if calls.is_empty() { input } else { nodes::window(input, calls)? };
        }
        Ok(plan)
    }

    fn over<'t>(&mut self, window: &'t Window, value_of: &dyn Fn(&tree::Expr) -> Value, input: &LogicalPlan) -> Result<LoweredWindow<'t>> {
        let mut partition = vec![];
        // A constant key partitions nothing, and DataFusion fails on some.
        for value in window.partition.iter().map(value_of).filter(|value| value.expr.any_column_refs()) {
            let key = self.key(&value, KeyKind::Equality)?.unwrap_or(value.expr);
            partition.extend((!partition.contains(&key)).then_some(key));
        }
        let order: Vec<Value> = window.order.iter().map(|order| value_of(&order.key)).collect();
        let framing = self.without_hoisting(|this| this.framing(window, order, input.schema()))?;
        let sorted_by = generate_sort_key(&partition, &framing.order).map_err(datafusion_error)?;
        Ok(LoweredWindow { window, partition, framing, sorted_by })
    }

    fn calls_over(&mut self, over: &LoweredWindow<'_>, calls: &mut Calls) -> Result<()> {
        let mut emit = |mut function: WindowFunction, field: FieldRef| -> Result<Expr> {
            function.params.partition_by.clone_from(&over.partition);
            Ok(calls.add(over.framing.applied(function, &field).into(), field))
        };
        for (id, call) in &over.window.calls {
            let call = self.with_plain_operands(call)?;
            let is_aggregate = match &call.call.function {
                Function::Builtin(signature) => signature.kind != FunctionKind::Window,
                Function::Foreign(name, _) => !self.state.window_functions().contains_key(name),
                Function::User(_) => true,
            };
            let value = self.without_hoisting(|this| match is_aggregate {
                true => this.aggregate(&call, &mut |function, field| emit(as_window_call(function), field)),
                false => this.window_function(&call, &mut |function, args, field| {
                    let mut function = WindowFunction::new(function, args);
                    function.params.null_treatment = call.ignores_nulls.then_some(NullTreatment::IgnoreNulls);
                    emit(function, field)
                }),
            })?;
            self.define(*id, value);
        }
        Ok(())
    }

    /// Builds a call of `row_number` or `rank` for a window node. Returns the call, and its result as a `bigint`.
    pub(super) fn numbering(&mut self, function: Arc<WindowUDF>, partition: Vec<Expr>, order: Vec<SortExpr>) -> (Expr, Value) {
        let name = self.unique_name(function.name());
        let mut call = WindowFunction::new(function, vec![]);
        call.params.window_frame = WindowFrame::new((!order.is_empty()).then_some(true));
        (call.params.partition_by, call.params.order_by) = (partition, order);
        let number = cast(Expr::Column(Column::new_unqualified(&name)), DataType::Int64);
        (Expr::from(call).alias(name), Value::plain(number, Type::INT8, DataType::Int64))
    }
}

/// Converts an aggregate call to a window call. A FILTER moves into the argument where that is equivalent, since a window that spills
/// cannot read DataFusion's FILTER.
fn as_window_call(AggregateFunction { func, mut params }: AggregateFunction) -> WindowFunction {
    if let [argument] = params.args.as_mut_slice()
        && SKIP_NULLS.contains(&func.name())
        && let Some(filter) = params.filter.take()
    {
        *argument = Expr::Case(Case::new(None, vec![(filter, Box::new(std::mem::take(argument)))], None));
    }
    let mut call = WindowFunction::new(over_frames(func), params.args);
    (call.params.filter, call.params.distinct, call.params.null_treatment) = (params.filter, params.distinct, params.null_treatment);
    call
}
