//! `price IN (SELECT 1.5)` where the price is 1.50: a constant, on either side, may be equal to a value and have other bytes.
//!
//! The planner makes a comparison of it only later, and the optimizer may compute that by the bytes, as in `compared_constants`. So both sides
//! become what they compare by, before that. So do a `bigint` and a numeric that leaves it no room.

use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Subquery, lit};
use quire_functions::functions::{canonical, cast_udf, compared_key, exact, interval_length, is_exact, kindred, shows_digits};
use quire_optimizer::{contains_expression, contains_node, has_expression};
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::planner::exact_operands::have_no_room;
use crate::planner::keyed_types::is_keyed;
use crate::planner::node_expressions::rewritten;
use crate::planner::operands::operand_field;

/// What the sub-query and its column are called then.
const KEY: &str = "quire:sought";

pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_expression(&plan, seeks)? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        if !has_expression(&node, seeks)? {
            return Ok(Transformed::no(node));
        }
        let schema = merge_schema(&node.inputs());
        rewritten(node, |mut expr, _| {
            let is_changed = match &mut expr {
                Expr::InSubquery(InSubquery { expr, subquery, .. }) | Expr::SetComparison(SetComparison { expr, subquery, .. }) => {
                    by_keys(expr, subquery, &schema)?
                }
                _ => false,
            };
            Ok(Transformed::new_transformed(expr, is_changed))
        })
    })?;
    Ok(changed.data)
}

fn seeks(expr: &Expr) -> bool {
    matches!(expr, Expr::InSubquery(_) | Expr::SetComparison(_))
}

/// Says whether that was needed.
fn by_keys(value: &mut Expr, subquery: &mut Subquery, schema: &DFSchema) -> Result<bool> {
    let rows = subquery.subquery.clone();
    let (Ok(sought), [given]) = (operand_field(value, schema), &rows.schema().fields()[..]) else { return Ok(false) };
    let Some(key) = Key::of(&sought, given) else { return Ok(false) };
    let has_constant =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Projection(list) if list.expr.iter().any(|item| !item.any_column_refs()));
    if value.any_column_refs() && !have_no_room([&sought, given]) && !contains_node(&rows, |node| Ok(has_constant(node)))? {
        return Ok(false);
    }
    let keys = rows.schema().columns().into_iter().map(|column| Ok(key.made_of(column.into())?.alias(KEY))).collect::<Result<Vec<_>>>()?;
    subquery.subquery = Arc::new(LogicalPlanBuilder::from(rows).project(keys)?.alias(KEY)?.build()?);
    *value = key.made_of(std::mem::take(value))?;
    Ok(true)
}

/// What values compare by.
#[derive(Clone, Copy)]
enum Key {
    /// Numbers as numerics with the fewest digits.
    Number,
    /// Ranges and arrays of numerics, likewise.
    Digits,
    /// Arrays of different numbers as those of numerics, likewise.
    Numbers,
    Length,
    Own(SqlType),
}

impl Key {
    /// `None` where their bytes do.
    fn of(one: &Field, other: &Field) -> Option<Key> {
        let types = [one.data_type(), other.data_type()];
        if types.iter().any(|ty| is_exact(ty)) || have_no_room([one, other]) {
            return types.iter().all(|ty| is_exact(ty) || ty.is_numeric() && !ty.is_floating()).then_some(Key::Number);
        }
        if kindred(&types.map(Clone::clone)) == Some(SqlType::NUMERIC.array()) {
            return Some(Key::Numbers);
        }
        match SqlType::of_field(one).filter(|ty| types[0] == types[1] && SqlType::of_field(other) == Some(*ty))? {
            SqlType::Interval => Some(Key::Length),
            ty if is_keyed(ty) && ty != SqlType::Citext => Some(Key::Own(ty)),
            _ => shows_digits(types[0]).then_some(Key::Digits),
        }
    }

    fn made_of(self, value: Expr) -> Result<Expr> {
        Ok(match self {
            Key::Number => canonical(exact(value)?),
            Key::Digits => canonical(value),
            Key::Numbers => canonical(cast_udf().call(vec![value, lit(SqlType::NUMERIC.array().name())])),
            Key::Length => interval_length(value),
            Key::Own(ty) => compared_key(value, ty),
        })
    }
}
