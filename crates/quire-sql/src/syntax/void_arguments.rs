//! Arguments of type `void`. JDBC gives them in the places of what a call returns: `{? = call f(?)}` comes as `f($1, $2)`, and means `f($2)`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Statement, TableFactor, TableFunctionArgs, VisitorMut,
};
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::base::result::WireType;
use crate::syntax::bound_parameters::parameter_number;
use crate::syntax::type_names::sql_type;

const VOID: Option<WireType> = Some(WireType::Scalar(SqlType::Void));

/// Takes them out of a statement's calls. `types` are those that the client says; those that the statement says come in.
pub(crate) fn leave_out(statement: &mut Statement, types: &mut Vec<Option<WireType>>) {
    let _: ControlFlow<()> = statement.visit(&mut Arguments(types));
}

struct Arguments<'a>(&'a mut Vec<Option<WireType>>);

impl Arguments<'_> {
    fn is_void(&mut self, argument: &FunctionArg) -> bool {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument else { return false };
        if let Expr::Cast { expr, data_type, .. } = expr
            && let Some(number) = parameter_number(expr)
            && sql_type(data_type).is_ok_and(|ty| ty == SqlType::Void)
        {
            self.0.resize(self.0.len().max(number), None);
            self.0[number - 1] = VOID;
            return true;
        }
        parameter_number(expr).is_some_and(|number| self.0.get(number - 1) == Some(&VOID))
    }
}

impl VisitorMut for Arguments<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { args: Some(TableFunctionArgs { args, .. }), .. } | TableFactor::Function { args, .. } = factor {
            args.retain(|argument| !self.is_void(argument));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = expr {
            list.args.retain(|argument| !self.is_void(argument));
        }
        ControlFlow::Continue(())
    }
}
