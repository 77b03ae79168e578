//! `SELECT doc FROM t UNION ALL SELECT '{"a":1}'`, `SELECT 1 UNION SELECT '2'`: a quoted literal, or NULL, takes the type of the other queries, if that is no
//! text; in INTERSECT and EXCEPT, too. DataFusion would compare texts, or find no common type.

use std::sync::Arc;

use arrow::datatypes::Field;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::FieldMetadata;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Projection, Union, lit};
use quire_functions::functions::{cast_scalar, cast_udf, document_among, is_exact};
use quire_optimizer::contains_node;
use quire_types::SqlType;
use quire_walk::PlanWalk;

use crate::planner::node_expressions::queries_of;
use crate::planner::operands::is_of_session;
use crate::planner::set_operations::are_alike;
use crate::planner::untyped_literals::fitting;
use crate::values::Home;

/// The plan with such constants read. Types are not resolved in it yet.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(!types(node).is_empty()))? {
        return Ok(plan);
    }
    // What is above hears of the types.
    let mut is_typed = false;
    let changed = plan.transform_up_throughout(|node| {
        let types = types(&node);
        match node {
            LogicalPlan::Union(union) => {
                let inputs = union.inputs.into_iter().map(|input| read(input, &types)).collect::<Result<Vec<_>>>()?;
                let typed = Union::try_new_with_loose_types(inputs)?;
                is_typed |= !are_alike(&typed.schema, &union.schema);
                Ok(Transformed::yes(LogicalPlan::Union(typed)))
            }
            LogicalPlan::Join(mut join) if !types.is_empty() => {
                (join.left, join.right) = (read(join.left, &types)?, read(join.right, &types)?);
                LogicalPlan::Join(join).recompute_schema().map(Transformed::yes)
            }
            other if is_typed => other.recompute_schema().map(Transformed::yes),
            other => Ok(Transformed::no(other)),
        }
    })?;
    Ok(changed.data)
}

/// The columns that some query of a set operation has of such a type, by their places.
fn types(node: &LogicalPlan) -> Vec<(usize, SqlType)> {
    let queries = queries_of(node);
    let is_read = |ty: &SqlType| {
        use SqlType as Ty;
        matches!(ty, Ty::Array(_) | Ty::Inet | Ty::Cidr | Ty::Macaddr | Ty::Macaddr8 | Ty::Money | Ty::Tid | Ty::Bool | Ty::Uuid)
            || matches!(ty, Ty::Int2 | Ty::Int4 | Ty::Int8 | Ty::Float4 | Ty::Float8 | Ty::Numeric { .. } | Ty::Exact(_))
            || matches!(ty, Ty::Date | Ty::Time | Ty::Timetz | Ty::Timestamp | Ty::Timestamptz | Ty::Interval | Ty::Bytea)
            || matches!(ty, Ty::Enum(_) | Ty::Composite(_) | Ty::Oid | Ty::Reg(_))
            || ty.range_over().is_some()
    };
    let column = |at: usize| {
        let fields: Vec<&Field> = queries.iter().filter_map(|input| Some(input.schema().fields().get(at)?.as_ref())).collect();
        let ty = document_among(fields.iter().copied()).or_else(|| fields.iter().copied().filter_map(SqlType::of_field).find(is_read))?;
        Some((at, ty))
    };
    (0..queries.first().map_or(0, |first| first.schema().fields().len())).filter_map(column).collect()
}

fn read(input: Arc<LogicalPlan>, types: &[(usize, SqlType)]) -> Result<Arc<LogicalPlan>> {
    let projection = match input.as_ref() {
        LogicalPlan::Projection(projection) => projection,
        LogicalPlan::Distinct(Distinct::All(rows)) => {
            return Ok(Arc::new(LogicalPlan::Distinct(Distinct::All(read(rows.clone(), types)?))));
        }
        _ => return Ok(input),
    };
    let mut exprs = projection.expr.clone();
    let mut is_changed = false;
    for &(at, ty) in types {
        let name = exprs[at].schema_name().to_string();
        if let Some(literal) = typed(exprs[at].clone().unalias(), ty)? {
            exprs[at] = literal.alias(name);
            is_changed = true;
        }
    }
    if !is_changed {
        return Ok(input);
    }
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(exprs, projection.input.clone())?)))
}

/// A constant without a type, as one of this.
fn typed(constant: Expr, ty: SqlType) -> Result<Option<Expr>> {
    let noted = |ty: SqlType| ty.element().unwrap_or(ty).is_noted_in_arrays().then(|| FieldMetadata::from(&ty.field("", true)));
    Ok(match constant {
        Expr::Literal(value @ ScalarValue::Utf8(Some(_)), None) => Some(match fitting(&value, ty) {
            ty if is_of_session(&value, ty) => cast_udf().call(vec![Expr::Literal(value, None), lit(ty.name())]),
            ty => Expr::Literal(cast_scalar(&value, ty, &Home::unknown())?, noted(ty)),
        }),
        // Numbers meet later, when all their kinds are known.
        Expr::Literal(ScalarValue::Null, None) if !ty.arrow().is_numeric() && !is_exact(&ty.arrow()) => {
            Some(Expr::Literal(ScalarValue::try_from(ty.arrow())?, noted(ty)))
        }
        _ => None,
    })
}
