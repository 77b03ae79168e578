//! What a node compares without having it as a column: `count(DISTINCT price::numeric)`, `ORDER BY age(born)`.
//!
//! The passes that give values of some types their keys leave a plan alone that has no such value. Its columns alone do not tell.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, LogicalPlan};
use quire_walk::{PlanWalk, Walk};

/// Whether the node computes a value to compare, join, order or count by for which `is_such` holds.
pub(super) fn has_computed(node: &LogicalPlan, is_such: impl Fn(&Expr, &DFSchema) -> bool) -> Result<bool> {
    let mut computed: Vec<Expr> = vec![];
    let mut note = |operand: &Expr| {
        if !matches!(operand, Expr::Column(_) | Expr::Literal(..)) {
            computed.push(operand.clone());
        }
    };
    match node {
        LogicalPlan::Join(join) => join.on.iter().flat_map(|(left, right)| [left, right]).for_each(&mut note),
        LogicalPlan::Sort(sort) => sort.expr.iter().for_each(|key| note(&key.expr)),
        _ => {}
    }
    node.apply_own_expressions(|expr| {
        expr.apply(|expr| {
            operands(expr).into_iter().for_each(&mut note);
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    if computed.is_empty() {
        return Ok(false);
    }
    let schema = input_schema(node)?;
    Ok(computed.iter().any(|operand| is_such(operand, &schema)))
}

/// The columns that a node's expressions are over.
pub(super) fn input_schema(node: &LogicalPlan) -> Result<DFSchema> {
    match node {
        LogicalPlan::TableScan(scan) => DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema()),
        other => Ok(merge_schema(&other.inputs())),
    }
}

/// Those that an expression compares.
fn operands(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.supports_propagation() => vec![left, right],
        Expr::InList(list) => vec![&list.expr],
        Expr::SetComparison(comparison) => vec![&comparison.expr],
        Expr::Case(Case { expr: Some(operand), .. }) => vec![operand],
        Expr::ScalarFunction(call) if matches!(call.name(), "nullif" | "greatest" | "least") => call.args.iter().collect(),
        Expr::AggregateFunction(call) => {
            let compares = call.params.distinct || is_extreme(call.func.name());
            call.params.order_by.iter().map(|key| &key.expr).chain(call.params.args.iter().filter(|_| compares)).collect()
        }
        Expr::WindowFunction(call) => {
            let arguments = call.params.args.iter().filter(|_| is_extreme(call.fun.name()));
            call.params.order_by.iter().map(|key| &key.expr).chain(&call.params.partition_by).chain(arguments).collect()
        }
        _ => vec![],
    }
}

pub(super) fn is_extreme(function: &str) -> bool {
    matches!(function, "min" | "max")
}
