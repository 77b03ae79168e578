//! An ASOF join becomes a window over the union of its sides. quire-optimizer `as_of_joins` shows the plan.

use datafusion::common::Column;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, WindowFrame, lit};
use quire_binder::Type;
use quire_binder::tree::{self, AsOfConditions, Id};
use quire_operators::carried;
use quire_optimizer::{LEFT_SIDE, RIGHT_SIDE};
use quire_types::KeyKind;

use super::Rows;
use super::nodes::{self, from_scaled_parts, scaled_parts};
use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

/// One side of an ASOF join.
pub(super) struct Side<'t> {
    pub(super) plan: LogicalPlan,
    /// The side's columns that the statement reads, with labels for their fields.
    pub(super) columns: Vec<(Id, &'t str)>,
}

/// The columns of the union of both sides.
#[derive(Default)]
struct UnionColumns<'t> {
    of_left: Vec<Value>,
    of_right: Vec<Value>,
    labels: Vec<&'t str>,
}

impl<'t> UnionColumns<'t> {
    /// Adds a column with a value for each side, and returns the column's place.
    fn add(&mut self, of_left: Value, of_right: Value, label: &'t str) -> usize {
        self.of_left.push(of_left);
        self.of_right.push(of_right);
        self.labels.push(label);
        self.labels.len() - 1
    }
}

impl Lowering<'_> {
    pub(super) fn as_of_join(&mut self, left: Side<'_>, right: Side<'_>, condition: Option<&tree::Expr>) -> Result<LogicalPlan> {
        let conditions = condition.and_then(AsOfConditions::of).ok_or_else(|| SqlError::internal("an ASOF join has no comparison"))?;
        let operands = |side: usize| conditions.operands.iter().map(|pair| &pair[side]).collect::<Vec<&tree::Expr>>();
        let left_keys = self.key_values(left.plan, &operands(0))?;
        let right_keys = self.key_values(right.plan, &operands(1))?;

        let mut columns = UnionColumns::default();
        let mut right_plan = right_keys.plan;
        for (one, other) in left_keys.values.into_iter().zip(right_keys.values) {
            // NULL equals nothing, and is close to nothing.
            right_plan = nodes::filter(right_plan, other.expr.clone().is_not_null());
            let ty = if one.ty == other.ty { one.ty } else { one.ty.plain() };
            let [one, other] = self.unify(vec![one, other], ty)?.try_into().expect("two values stay two");
            columns.add(one, other, "key");
        }
        let key_count = columns.add(Value::scalar(LEFT_SIDE.into(), Type::INT2), Value::scalar(RIGHT_SIDE.into(), Type::INT2), "side");
        let mut left_places = vec![];
        for (id, label) in &left.columns {
            let value = self.column(*id)?;
            let key = place_among(&value, &columns.of_left[..key_count]);
            left_places.push(match key {
                Some(place) => place,
                None => columns.add(value.clone(), null_like(&value)?, label),
            });
        }
        let mut right_places = vec![];
        for (id, label) in &right.columns {
            let value = self.column(*id)?;
            let key = place_among(&value, &columns.of_right[..key_count]);
            right_places.push(match key {
                Some(place) => place,
                None => columns.add(null_like(&value)?, value, label),
            });
        }
        let sides = vec![Rows { plan: left_keys.plan, values: columns.of_left }, Rows { plan: right_plan, values: columns.of_right }];
        let Rows { plan, values } = self.concatenated(sides, &columns.labels)?;

        let call = self.carrying_call(&values[..key_count], &values[key_count], conditions.comparison)?;
        let mut calls = vec![];
        for ((id, label), place) in right.columns.iter().zip(right_places) {
            let value = self.carried_value(values[place].clone(), label, &call, &mut calls);
            self.define(*id, value);
        }
        for ((id, _), place) in left.columns.iter().zip(left_places) {
            self.define(*id, values[place].clone());
        }
        Ok(nodes::filter(nodes::window(plan, calls)?, values[key_count].expr.clone().eq(lit(LEFT_SIDE))))
    }

    /// Builds a call of the carrying function that lacks only its first argument. In its order, the right rows that pass the comparison
    /// with a left row come before that row, the closest last.
    fn carrying_call(&self, keys: &[Value], side: &Value, comparison: &str) -> Result<WindowFunction> {
        let (time, equal) = keys.split_last().expect("an ASOF join has a comparison");
        let key = |value: &Value, kind| self.key(value, kind).map(|key| key.unwrap_or_else(|| value.expr.clone()));
        let mut call = WindowFunction::new(carried(), vec![side.expr.clone()]);
        call.params.partition_by = equal.iter().map(|value| key(value, KeyKind::Equality)).collect::<Result<_>>()?;
        let by_time = key(time, KeyKind::Order)?.sort(comparison.starts_with('>'), true);
        call.params.order_by = vec![by_time, side.expr.clone().sort(!comparison.ends_with('='), true)];
        call.params.window_frame = WindowFrame::new(Some(true));
        Ok(call)
    }

    /// Adds the calls that carry a right row's value to the left rows, and returns the carried value.
    fn carried_value(&mut self, value: Value, label: &str, call: &WindowFunction, calls: &mut Vec<Expr>) -> Value {
        if let Some([number, scale]) = scaled_parts(&value) {
            return from_scaled_parts(self.carried_value(number, label, call, calls), self.carried_value(scale, "scale", call, calls));
        }
        let name = self.unique_name(label);
        let mut call = call.clone();
        call.params.args.insert(0, value.expr.clone());
        calls.push(Expr::from(call).alias(&name));
        self.reference(Column::new_unqualified(name), &value)
    }
}

/// Finds a value among the keys, so that the sort need not carry the value twice.
fn place_among(value: &Value, keys: &[Value]) -> Option<usize> {
    keys.iter().position(|key| key.expr == value.expr && key.ty == value.ty && key.field.metadata() == value.field.metadata())
}

/// Returns NULL in the representation of a value.
fn null_like(value: &Value) -> Result<Value> {
    match scaled_parts(value) {
        Some([number, scale]) => Ok(from_scaled_parts(null_like(&number)?, null_like(&scale)?)),
        None => Value::null(value.ty, value.field.clone()),
    }
}
