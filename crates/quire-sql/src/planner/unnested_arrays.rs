//! What DataFusion's `unnest` gets wrong. It makes rows of the lists that arrays are stored as, which hold more than the elements if they
//! have several dimensions. And it gives the items Arrow's type alone, so that a uuid, a jsonb or an enum becomes a text.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{ColumnUnnestList, Expr, LogicalPlan, Projection, Unnest};
use quire_functions::functions::{ELEMENTS, as_document, operator_call};
use quire_optimizer::contains_node;
use quire_types::{SqlType, is_range};
use quire_walk::{PlanWalk, Walk};

use crate::planner::operands::operand_field;
use crate::syntax::set_returning::LIST;

/// The plan with nothing but elements in such lists.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_node(&plan, |node| Ok(matches!(node, LogicalPlan::Unnest(_))))? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Unnest(unnest) => of_elements(unnest),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(changed.data)
}

fn of_elements(unnest: Unnest) -> Result<Transformed<LogicalPlan>> {
    let (columns, input) = match unnest.input.as_ref() {
        LogicalPlan::Projection(projection) => (projection.expr.clone(), projection.input.clone()),
        other => (other.schema().columns().into_iter().map(Expr::Column).collect(), unnest.input.clone()),
    };
    let fields = unnest.input.schema().fields();
    let may_say_more = |at: usize, column: &Expr| {
        let is_array =
            matches!(fields[at].data_type(), DataType::List(item) if !item.data_type().is_nested() || is_range(item.data_type()));
        is_array && unnest.list_type_columns.iter().any(|(list, _)| *list == at) && !gives_rows(column)
    };
    if !columns.iter().enumerate().any(|(at, column)| may_say_more(at, column)) {
        return Ok(Transformed::no(LogicalPlan::Unnest(unnest)));
    }
    let columns = columns.iter().cloned().enumerate().map(|(at, column)| {
        if !may_say_more(at, &column) {
            return column;
        }
        let (relation, name) = column.qualified_name();
        operator_call(ELEMENTS, vec![column.unalias()]).alias_qualified(relation, name)
    });
    let input = Projection::try_new(columns.collect(), input)?;
    Ok(Transformed::yes(LogicalPlan::Unnest(Unnest { input: Arc::new(LogicalPlan::Projection(input)), ..unnest })))
}

/// Whether it is a function whose rows are the items of a list.
fn gives_rows(column: &Expr) -> bool {
    match column {
        Expr::Alias(alias) => gives_rows(&alias.expr),
        Expr::ScalarFunction(call) => call.func.name().starts_with(LIST),
        _ => false,
    }
}

/// The type of an array's items, if Arrow's does not say it.
fn noted_item(array: &Field) -> Option<SqlType> {
    SqlType::of_field(array)?.element().filter(|ty| ty.is_noted_in_arrays())
}

/// `unnest` in an expression, with the type of its items.
pub(super) fn typed_call(call: Expr, schema: &DFSchema) -> Expr {
    let Expr::Unnest(unnest) = &call else { return call };
    match operand_field(&unnest.expr, schema).ok().and_then(|array| noted_item(&array)) {
        Some(ty) => as_document(call, ty),
        None => call,
    }
}

/// `unnest` in FROM likewise.
pub(super) fn typed_relation(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut is_typed = false;
    let changed = plan.transform_up(|node| match node {
        LogicalPlan::Unnest(unnest) => {
            let node = with_item_types(unnest, |input, list| noted_item(input.schema().field(list)))?;
            is_typed |= node.transformed;
            Ok(node)
        }
        node if is_typed => node.recompute_schema().map(Transformed::yes),
        node => Ok(Transformed::no(node)),
    })?;
    Ok(changed.data)
}

/// The node below a projection that gives its items their types. `item` tells that of a column of its input.
pub(super) fn with_item_types(unnest: Unnest, item: impl Fn(&LogicalPlan, usize) -> Option<SqlType>) -> Result<Transformed<LogicalPlan>> {
    let typed = |(list, items): &(usize, ColumnUnnestList)| Some((items.output_column.name.clone(), item(&unnest.input, *list)?));
    let found: Vec<(String, SqlType)> = unnest.list_type_columns.iter().filter_map(typed).collect();
    if found.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Unnest(unnest)));
    }
    let columns = unnest.schema.columns().into_iter().map(|column| {
        let ty = found.iter().find(|(name, _)| *name == column.name).map(|(_, ty)| *ty);
        let (relation, name) = (column.relation.clone(), column.name.clone());
        let value = Expr::Column(column);
        ty.map_or_else(|| value.clone(), |ty| as_document(value.clone(), ty).alias_qualified(relation, name))
    });
    let columns: Vec<Expr> = columns.collect();
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(LogicalPlan::Unnest(unnest)))?)))
}
