//! Types of UNION, INTERSECT and EXCEPT where their queries have different ones.
//!
//! DataFusion gives such a column the type that it has in the first query: of a UNION until the whole plan is finished, when what reads the column is
//! planned by the wrong type, and of the others for good. Here all queries give the common type from the beginning.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::type_coercion::binary::type_union_coercion;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, LogicalPlanBuilder, Union, cast};
use quire_functions::functions::{is_exact, kindred};
use quire_optimizer::contains_node;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::{is_set_operation, queries_of};
use crate::planner::pg_operators::digits_of_each;
use crate::planner::{padded_texts, type_coercion, union_literals};

/// The plan of a statement, or of a relation in its FROM, with such types. What a sub-query gives as a value was planned with already.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_one =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Union(_)) || matches!(node, LogicalPlan::Join(join) if is_set_operation(join));
    let plan = if plan.exists(|node| Ok(is_one(node)))? { padded_texts::in_unions(type_coercion::with_choices(plan)?)? } else { plan };
    let plan = named_alike(flat(union_literals::apply(plan)?)?)?;
    let mut is_found = false;
    plan.apply(|node| {
        is_found |= common_types(node).iter().any(Option::is_some);
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if !is_found {
        return Ok(plan);
    }
    let changed = plan.transform_up(|node| {
        let wanted = common_types(&node);
        Ok(Transformed::yes(match node {
            // Also where all is of one type by now: a UNION keeps the types that it has when it is asked for them again.
            LogicalPlan::Union(union) => {
                let inputs = union.inputs.into_iter().map(|input| typed(input, &wanted)).collect::<Result<_>>()?;
                LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?)
            }
            LogicalPlan::Join(mut join) if wanted.iter().any(Option::is_some) => {
                join.left = match join.left.as_ref() {
                    // Equal rows may have been different ones before.
                    LogicalPlan::Distinct(Distinct::All(input)) => {
                        Arc::new(LogicalPlan::Distinct(Distinct::All(typed(input.clone(), &wanted)?)))
                    }
                    _ => typed(join.left, &wanted)?,
                };
                join.right = typed(join.right, &wanted)?;
                LogicalPlan::Join(join).recompute_schema()?
            }
            other => other.recompute_schema()?,
        }))
    })?;
    Ok(changed.data)
}

/// The plan with each chain of UNION ALL as one node. The planner makes one within the other, and DataFusion 55.2 (`OptimizeUnions`) looks at all
/// queries below each: of 400 queries that is 80,000 times.
fn flat(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_parts = |union: &Union| has_one_type(union) && union.inputs.iter().any(|input| is_part(input, union));
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Union(union) if has_parts(union))))? {
        return Ok(plan);
    }
    let changed = plan.transform_down(|node| {
        let LogicalPlan::Union(union) = node else { return Ok(Transformed::no(node)) };
        if !has_parts(&union) {
            return Ok(Transformed::no(LogicalPlan::Union(union)));
        }
        let mut inputs = vec![];
        let mut open: Vec<Arc<LogicalPlan>> = union.inputs.iter().rev().cloned().collect();
        while let Some(input) = open.pop() {
            match input.as_ref() {
                LogicalPlan::Union(below) if is_part(&input, &union) => open.extend(below.inputs.iter().rev().cloned()),
                _ => inputs.push(input),
            }
        }
        Ok(Transformed::yes(LogicalPlan::Union(Union { inputs, schema: union.schema })))
    })?;
    Ok(changed.data)
}

/// The plan with the names of its UNION in each query that has others, and is no select list. When all other queries are found to be empty,
/// DataFusion 55.2 (`PropagateEmptyRelation`) looks for these names in the one that is left.
fn named_alike(plan: LogicalPlan) -> Result<LogicalPlan> {
    let differs = |input: &LogicalPlan, union: &DFSchema| {
        !matches!(input, LogicalPlan::Projection(_) | LogicalPlan::Union(_))
            && input.schema().fields().iter().zip(union.fields()).any(|(own, wanted)| own.name() != wanted.name())
    };
    let has_other =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Union(union) if union.inputs.iter().any(|input| differs(input, &union.schema)));
    if !contains_node(&plan, |node| Ok(has_other(node)))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        let LogicalPlan::Union(mut union) = node else { return Ok(Transformed::no(node)) };
        for input in union.inputs.iter_mut().filter(|input| differs(input, &union.schema)) {
            let columns = input.schema().columns().into_iter().zip(union.schema.fields());
            let columns: Vec<Expr> = columns.map(|(column, field)| Expr::Column(column).alias(field.name())).collect();
            *input = Arc::new(LogicalPlanBuilder::from(input.clone()).project(columns)?.build()?);
        }
        Ok(Transformed::yes(LogicalPlan::Union(union)))
    })?;
    Ok(changed.data)
}

/// Whether a query of a UNION ALL is another, and its queries give what the outer one does.
fn is_part(input: &LogicalPlan, union: &Union) -> bool {
    matches!(input, LogicalPlan::Union(below) if has_one_type(below) && are_alike(&below.schema, &union.schema))
}

fn has_one_type(union: &Union) -> bool {
    union.inputs.iter().all(|input| are_alike(input.schema(), &union.schema))
}

/// Whether columns have the same types: the types that they say in their metadata, too.
pub(super) fn are_alike(one: &DFSchema, other: &DFSchema) -> bool {
    let mut pairs = one.fields().iter().zip(other.fields());
    one.fields().len() == other.fields().len()
        && pairs.all(|(one, other)| one.data_type() == other.data_type() && one.metadata() == other.metadata())
}

/// What the columns of a set operation are to be, where that is not what all its queries give.
fn common_types(node: &LogicalPlan) -> Vec<Option<DataType>> {
    let queries = queries_of(node);
    let type_at = |query: &&LogicalPlan, at: usize| query.schema().fields().get(at).map(|field| field.data_type().clone());
    let columns = 0..queries.first().map_or(0, |first| first.schema().fields().len());
    columns.map(|at| common_type(&queries.iter().filter_map(|query| type_at(query, at)).collect::<Vec<_>>())).collect()
}

/// The type at which numbers, moments or values of kindred types meet. Numerics keep the digits that each of them shows. What else there is, the planner
/// brings together well enough.
fn common_type(types: &[DataType]) -> Option<DataType> {
    if let Some(ty) = kindred(types) {
        return Some(ty.arrow());
    }
    let is_moment = |ty: &DataType| matches!(ty, DataType::Date32 | DataType::Timestamp(..));
    let is_number = |ty: &DataType| ty.is_numeric() || is_exact(ty);
    let known: Vec<&DataType> = types.iter().filter(|ty| !ty.is_null()).collect();
    let (first, others) = known.split_first()?;
    if types.iter().all(|ty| ty == *first) || !known.iter().all(|ty| is_number(ty)) && !known.iter().all(|ty| is_moment(ty)) {
        return None;
    }
    type_coercion::real(types)
        .or_else(|| type_coercion::met(types))
        .or_else(|| digits_of_each(types))
        .or_else(|| others.iter().try_fold((*first).clone(), |common, ty| type_union_coercion(&common, ty)))
}

/// A query whose columns have these types.
fn typed(query: Arc<LogicalPlan>, wanted: &[Option<DataType>]) -> Result<Arc<LogicalPlan>> {
    let fields = query.schema().fields().iter().zip(wanted);
    if fields.clone().all(|(field, wanted)| wanted.as_ref().is_none_or(|wanted| wanted == field.data_type())) {
        return Ok(query);
    }
    let columns = query.schema().columns().into_iter().zip(fields).map(|(column, (field, wanted))| {
        let expr = Expr::Column(column.clone());
        let Some(wanted) = wanted.as_ref().filter(|wanted| *wanted != field.data_type()) else { return Ok(expr) };
        let met = type_coercion::as_met(expr.clone(), field.data_type(), wanted)?;
        let expr = if met == expr { cast(expr, wanted.clone()) } else { met };
        Ok(expr.alias_qualified(column.relation, column.name))
    });
    let columns = columns.collect::<Result<Vec<_>>>()?;
    LogicalPlanBuilder::from(query).project(columns)?.build().map(Arc::new)
}
