//! How syntax trees name functions that users define: see `names::function_calls`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, ObjectName, ObjectNamePart,
};
use quire_optimizer::is_varying;
use quire_types::{Catalog, FunctionId, FunctionVolatility};
use quire_walk::{VisitMut, visit_expressions, visit_expressions_mut};

use crate::SqlError;
use crate::syntax::identifiers::fold;
use crate::syntax::type_operators::type_argument;

/// Before the id.
pub(crate) const PREFIX: &str = quire_optimizer::USER_FUNCTION;
/// Behind the id of an aggregate.
pub(crate) const AGGREGATE: &str = ":aggregate";

/// The function that a call's name means.
pub(crate) fn called(name: &ObjectName) -> Option<FunctionId> {
    let ObjectNamePart::Identifier(first) = name.0.first()? else { return None };
    let id = first.value.strip_prefix(PREFIX)?;
    id.strip_suffix(AGGREGATE).unwrap_or(id).parse().ok().map(FunctionId)
}

/// Gives the integer literals of a call their type. When it runs, `1::bigint` is a literal, too.
pub(super) fn type_arguments(expr: &mut Expr) {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else { return };
    for argument in list.args.iter_mut().filter(|_| called(name).is_some()) {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument {
            type_argument(argument);
        }
    }
}

/// Writes an aggregate as a function of the lists that `array_agg` makes of its arguments.
pub(crate) fn gather(expr: &mut Expr) -> Result<(), SqlError> {
    let Expr::Function(call) = expr else { return Ok(()) };
    let is_aggregate = matches!(call.name.0.as_slice(), [ObjectNamePart::Identifier(id), _] if id.value.ends_with(AGGREGATE));
    if !is_aggregate || called(&call.name).is_none() {
        return Ok(());
    }
    call.name.0.truncate(1);
    let name = std::mem::replace(&mut call.name, ObjectName::from(vec!["array_agg".into()]));
    let parameters = call.parameters.clone();
    let FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    if list.args.len() > 1 && list.duplicate_treatment == Some(DuplicateTreatment::Distinct) {
        // Each list would lose what is there twice by itself.
        return Err(SqlError::unsupported("DISTINCT in a user's aggregate of several arguments"));
    }
    let args = std::mem::take(&mut list.args);
    let gathered = args.into_iter().map(|argument| {
        let mut one = call.clone();
        if let FunctionArguments::List(list) = &mut one.args {
            list.args = vec![argument];
        }
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(one)))
    });
    let args = FunctionArgumentList { duplicate_treatment: None, args: gathered.collect(), clauses: vec![] };
    *expr = Expr::Function(Function {
        name,
        uses_odbc_syntax: false,
        parameters,
        args: FunctionArguments::List(args),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: vec![],
    });
    Ok(())
}

/// Whether an expression may give something else when it is asked again: it calls one, or `random()` and its kind.
pub(crate) fn may_vary(expr: &Expr) -> bool {
    let varies = |name: &ObjectName| name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| is_varying(&fold(name)));
    let found = visit_expressions(expr, |expr| match expr {
        Expr::Function(call) if called(&call.name).is_some() || varies(&call.name) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether an expression calls one.
pub(crate) fn calls_function(expr: &Expr) -> bool {
    let found = visit_expressions(expr, |expr| match expr {
        Expr::Function(call) if called(&call.name).is_some() => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether an expression itself is a call of one that is volatile.
pub(crate) fn is_volatile_call(expr: &Expr, catalog: &Catalog) -> bool {
    let Expr::Function(call) = expr else { return false };
    called(&call.name).and_then(|id| catalog.functions.get(id)).is_some_and(|function| function.volatility == FunctionVolatility::Volatile)
}

/// To the planner a call's name is the id alone.
pub(crate) fn by_id(tree: &mut impl VisitMut) {
    let _: ControlFlow<()> = visit_expressions_mut(tree, |expr| {
        if let Expr::Function(call) = expr
            && called(&call.name).is_some()
        {
            call.name.0.truncate(1);
        }
        ControlFlow::Continue(())
    });
}
