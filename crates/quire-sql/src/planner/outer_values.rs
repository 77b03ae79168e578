//! Values that a query computes for its subqueries: see [`crate::syntax::outer_values`]. Once it is planned they are made of its columns, which
//! a subquery can read.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::expr::{ScalarFunction, SetComparison};
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quire_optimizer::contains_expression;
use quire_walk::{PlanWalk, Walk};

use crate::planner::node_expressions::{from_within, rewritten};
use crate::syntax::outer_values::{GIVEN, TAKEN};

/// The two marks, for the planner.
pub(crate) fn marks() -> [ScalarUDF; 2] {
    [GIVEN, TAKEN].map(|name| ScalarUDF::from(Mark { name, signature: Signature::variadic_any(Volatility::Immutable) }))
}

/// The plan without them.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !contains_expression(&plan, |expr| arguments(expr, GIVEN).is_some())? {
        return Ok(plan);
    }
    let changed = plan.transform_up_throughout(|node| {
        rewritten(node, |expr, inputs| {
            let Some([reader, given @ ..]) = arguments(&expr, GIVEN) else { return Ok(Transformed::no(expr)) };
            let (pairs, _) = given.as_chunks::<2>();
            let values = pairs.iter().map(|[name, value]| Ok((name.clone(), from_within(value.clone(), inputs)?)));
            let values = values.collect::<Result<Vec<_>>>()?;
            reader.clone().transform_up(|expr| with_values(expr, &values)).map(|reader| Transformed::yes(reader.data))
        })
    })?;
    Ok(changed.data)
}

fn arguments<'a>(expr: &'a Expr, mark: &str) -> Option<&'a [Expr]> {
    match expr {
        Expr::ScalarFunction(ScalarFunction { func, args }) if func.name() == mark => Some(args),
        _ => None,
    }
}

/// The value that an expression takes, or its subquery with those that are taken there.
fn with_values(mut expr: Expr, values: &[(Expr, Expr)]) -> Result<Transformed<Expr>> {
    if let Some([_, name]) = arguments(&expr, TAKEN)
        && let Some((_, value)) = values.iter().find(|(given, _)| given == name)
    {
        return Ok(Transformed::yes(value.clone()));
    }
    let subquery = match &mut expr {
        Expr::ScalarSubquery(subquery) | Expr::SetComparison(SetComparison { subquery, .. }) => subquery,
        Expr::Exists(exists) => &mut exists.subquery,
        Expr::InSubquery(within) => &mut within.subquery,
        _ => return Ok(Transformed::no(expr)),
    };
    let changed = with_values_in(subquery.subquery.as_ref().clone(), values)?;
    if changed.transformed {
        subquery.outer_ref_columns = changed.data.all_out_ref_exprs();
        subquery.subquery = Arc::new(changed.data);
    }
    Ok(Transformed::new_transformed(expr, changed.transformed))
}

fn with_values_in(plan: LogicalPlan, values: &[(Expr, Expr)]) -> Result<Transformed<LogicalPlan>> {
    plan.transform_up(|node| rewritten(node, |expr, _| with_values(expr, values)))
}

/// Has the type of its first argument, and is never run.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Mark {
    name: &'static str,
    signature: Signature,
}

impl ScalarUDFImpl for Mark {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("{} is planned by its fields", self.name)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let Some(first) = args.arg_fields.first() else { return internal_err!("{} has an argument", self.name) };
        Ok(Arc::new(first.as_ref().clone().with_name(self.name).with_nullable(true)))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("{} was left in a plan", self.name)
    }
}
