//! Calls of scalar, aggregate and window functions.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, not_impl_err};
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment, WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::{Expr, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, lit};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArgumentClause};

use crate::Scope;

impl Scope<'_> {
    pub(crate) fn call(&self, call: &ast::Function) -> Result<Expr> {
        let name = call.name.to_string();
        let ast::FunctionArguments::List(list) = &call.args else { return not_impl_err!("{call}") };
        let argument = |argument: &FunctionArg| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => self.expr(expr),
            FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => Ok(lit(1_i64)),
            _ => not_impl_err!("{argument}"),
        };
        let args = list.args.iter().map(argument).collect::<Result<Vec<_>>>()?;
        let distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
        let filter = self.optional(call.filter.as_deref())?.map(Box::new);
        let null_treatment = (call.null_treatment == Some(ast::NullTreatment::IgnoreNulls)).then_some(NullTreatment::IgnoreNulls);
        let order_by = match &list.clauses[..] {
            [] => vec![],
            [FunctionArgumentClause::OrderBy(keys)] if call.over.is_none() => self.sort_keys(keys, &[])?,
            _ => return not_impl_err!("{call}"),
        };
        match &call.over {
            None => match self.state.udaf(&name) {
                Ok(aggregate) => {
                    Ok(Expr::AggregateFunction(AggregateFunction::new_udf(aggregate, args, distinct, filter, order_by, null_treatment)))
                }
                Err(_) => Ok(self.state.udf(&name)?.call(args)),
            },
            Some(ast::WindowType::WindowSpec(window)) => {
                let fun = match self.state.udwf(&name) {
                    Ok(function) => WindowFunctionDefinition::WindowUDF(function),
                    Err(_) => WindowFunctionDefinition::AggregateUDF(self.state.udaf(&name)?),
                };
                let (partition_by, mut order_by) = (self.list(&window.partition_by)?, self.sort_keys(&window.order_by, &[])?);
                let window_frame = match &window.window_frame {
                    Some(written) => frame(written)?,
                    None => WindowFrame::new((!order_by.is_empty()).then_some(false)),
                };
                window_frame.regularize_order_bys(&mut order_by)?;
                let params = WindowFunctionParams { args, partition_by, order_by, window_frame, filter, null_treatment, distinct };
                Ok(Expr::WindowFunction(Box::new(WindowFunction { fun, params })))
            }
            Some(named) => not_impl_err!("{named}"),
        }
    }
}

fn frame(frame: &ast::WindowFrame) -> Result<WindowFrame> {
    let units = match frame.units {
        ast::WindowFrameUnits::Rows => WindowFrameUnits::Rows,
        ast::WindowFrameUnits::Range => WindowFrameUnits::Range,
        ast::WindowFrameUnits::Groups => WindowFrameUnits::Groups,
    };
    // NULL is UNBOUNDED. DataFusion's analyzer casts the text of a RANGE distance to the type of the sort key.
    let distance = |distance: &Option<Box<ast::Expr>>| match distance {
        None => Ok(ScalarValue::UInt64(None)),
        Some(distance) if units == WindowFrameUnits::Range => Ok(ScalarValue::from(distance.to_string())),
        Some(count) => ScalarValue::try_from_string(count.to_string(), &DataType::UInt64),
    };
    let bound = |bound: &ast::WindowFrameBound| match bound {
        ast::WindowFrameBound::CurrentRow => Ok(WindowFrameBound::CurrentRow),
        ast::WindowFrameBound::Preceding(rows) => distance(rows).map(WindowFrameBound::Preceding),
        ast::WindowFrameBound::Following(rows) => distance(rows).map(WindowFrameBound::Following),
    };
    let end = frame.end_bound.as_ref().unwrap_or(&ast::WindowFrameBound::CurrentRow);
    Ok(WindowFrame::new_bounds(units, bound(&frame.start_bound)?, bound(end)?))
}
