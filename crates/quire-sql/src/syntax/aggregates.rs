//! Aggregates that are rewritten as a function over the result of `array_agg`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList, FunctionArguments,
    Ident, ObjectName, OrderByExpr, OrderByOptions, SelectItem, Value,
};
use quire_functions::functions::{self, JSON_MEMBER};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::postgres::builtin_functions;
use crate::syntax::ast;
use crate::syntax::casts::type_number;
use crate::syntax::column_names::{column_name, is_column};
use crate::syntax::expressions::text_literal;
use crate::syntax::hypothetical::{self, HYPOTHETICAL};
use crate::syntax::identifiers::fold;
use crate::syntax::mentioned_columns::names_column;
use crate::syntax::outer_values::is_aggregate;
use crate::syntax::type_operators::ranked;
use crate::syntax::user_calls::may_vary;

/// Functions of windows only.
const WINDOW_ONLY: [&str; 11] =
    ["row_number", "rank", "dense_rank", "percent_rank", "cume_dist", "ntile", "lag", "lead", "first_value", "last_value", "nth_value"];
const ORDERED: [&str; 3] = ["percentile_cont", "percentile_disc", "mode"];
const GATHERED: [&str; 7] =
    ["json_agg", "json_object_agg", "jsonb_agg", "jsonb_object_agg", "string_agg", "range_agg", "range_intersect_agg"];

/// What makes JSON of a row for each of these, and the result of all that. Members are one list: two would not have the same rows if FILTER or
/// ORDER BY differed from call to call.
const OF_JSON: [(&str, &str, &str); 4] = [
    ("json_agg", "quire_json_item", "quire_json_list"),
    ("jsonb_agg", "to_jsonb", "quire_jsonb_list"),
    ("json_object_agg", JSON_MEMBER, "quire_json_object"),
    ("jsonb_object_agg", JSON_MEMBER, "quire_jsonb_object"),
];

/// Whether an aggregate of that name is none of the planner's.
pub(crate) fn is_in_disguise(name: &str) -> bool {
    ORDERED.contains(&name) || GATHERED.contains(&name)
}

fn is_hypothetical(call: &Function, name: &str) -> bool {
    !call.within_group.is_empty() && HYPOTHETICAL.contains(&name)
}

fn name_of(call: &Function) -> Option<String> {
    call.name.0.last().and_then(|p| p.as_ident()).map(fold)
}

/// Select items that such an aggregate is have its name.
pub(crate) fn name_items(items: &mut [SelectItem]) {
    for item in items {
        let SelectItem::UnnamedExpr(Expr::Function(call)) = &*item else { continue };
        let has_name = |name: &String| is_in_disguise(name) || is_hypothetical(call, name);
        let Some(name) = name_of(call).filter(has_name) else { continue };
        *item = SelectItem::ExprWithAlias { expr: Expr::Function(call.clone()), alias: Ident::with_quote('"', name) };
    }
}

/// 42809 for `round(avg(x)) FILTER (WHERE …)` and its kind: the planner would call the function as if the clause were not there.
pub(crate) fn check_clauses(expr: &Expr) -> Result<(), SqlError> {
    let Expr::Function(call @ Function { args: FunctionArguments::List(list), over: None, .. }) = expr else { return Ok(()) };
    if aggregate_clause(call).is_none() {
        return Ok(());
    }
    name_of(call)
        .filter(|name| !is_aggregate(call) && builtin_functions::takes(name, list.args.len()) && !builtin_functions::kind(name).0)
        .map_or(Ok(()), |name| refuse_clauses(call, &name))
}

/// 42809 if the call of a plain function has a clause that only aggregates and window functions take.
pub(crate) fn refuse_clauses(call: &Function, name: &str) -> Result<(), SqlError> {
    let message = match aggregate_clause(call) {
        Some(clause) => format!("{clause} specified, but {name} is not an aggregate function"),
        None if call.over.is_some() => format!("OVER specified, but {name} is not a window function nor an aggregate function"),
        None => return Ok(()),
    };
    Err(SqlError::new("42809", message))
}

fn aggregate_clause(call: &Function) -> Option<&'static str> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let clauses = [
        ("DISTINCT", list.duplicate_treatment == Some(DuplicateTreatment::Distinct)),
        ("WITHIN GROUP", !call.within_group.is_empty()),
        ("ORDER BY", has_order(list)),
        ("FILTER", call.filter.is_some()),
    ];
    clauses.into_iter().find(|(_, is_there)| *is_there).map(|(clause, _)| clause)
}

pub(crate) fn rewrite(expr: &mut Expr) -> Result<(), SqlError> {
    let Expr::Function(call) = &mut *expr else { return Ok(()) };
    let Some(name) = name_of(call) else { return Ok(()) };
    if call.over.is_none() && is_hypothetical(call, &name) {
        call.within_group.iter_mut().for_each(|by| type_number(&mut by.expr));
        *expr = hypothetical::counted(call, &name)?;
        return Ok(());
    }
    if call.over.is_none() && WINDOW_ONLY.contains(&name.as_str()) {
        return Err(SqlError::new("42809", format!("window function {name} requires an OVER clause")));
    }
    if name == "count" && matches!(&call.args, FunctionArguments::List(list) if list.args.is_empty()) {
        return Err(SqlError::new("42809", "count(*) must be used to call a parameterless aggregate function"));
    }
    if call.over.is_some() {
        if functions::is_ours(&name) && !is_in_disguise(&name) {
            let message = format!("OVER specified, but {name} is not a window function nor an aggregate function");
            return Err(SqlError::new("42809", message));
        }
        if !name.starts_with("json") && !name.starts_with("range_") {
            return Ok(());
        }
    }
    without_constant_order(call);
    if ["array_agg", "string_agg"].contains(&name.as_str()) {
        order_distinct(call);
    }
    if ORDERED.contains(&name.as_str()) && !call.within_group.is_empty() {
        *expr = ranked(ordered(call, &name)?);
    } else if let Some((_, item, whole)) = OF_JSON.iter().find(|(known, ..)| *known == name) {
        order_by_arguments(call)?;
        let values = match *item {
            JSON_MEMBER => {
                let key = argument(call, 0)?.clone();
                gathering(call, 1, |value| ast::call(item, vec![key, value]))?
            }
            _ => gathering(call, 0, |value| ast::call(item, vec![value]))?,
        };
        *expr = ast::call(whole, values);
    } else if ["range_agg", "range_intersect_agg"].contains(&name.as_str()) {
        // What is there twice changes nothing.
        if let FunctionArguments::List(list) = &mut call.args {
            list.duplicate_treatment = None;
        }
        *expr = ast::call(&format!("quire_{name}"), gathering(call, 0, |value| value)?);
    } else if name == "string_agg"
        && let Some(joined) = in_order(call)?
    {
        *expr = joined;
    }
    Ok(())
}

/// `array_agg(x ORDER BY 1)`: a number in an aggregate's order is no position, as it is in a query's, and the same for all rows.
fn without_constant_order(call: &mut Function) {
    let FunctionArguments::List(list) = &mut call.args else { return };
    let is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
    for clause in &mut list.clauses {
        if let FunctionArgumentClause::OrderBy(order) = clause {
            if is_distinct {
                // It has to be one of the arguments.
                order.iter_mut().for_each(|by| type_number(&mut by.expr));
                continue;
            }
            order.retain(|by| !matches!(&by.expr, Expr::Value(value) if matches!(value.value, Value::Number(..))));
        }
    }
    list.clauses.retain(|clause| !matches!(clause, FunctionArgumentClause::OrderBy(order) if order.is_empty()));
}

fn has_order(list: &FunctionArgumentList) -> bool {
    list.clauses.iter().any(|clause| matches!(clause, FunctionArgumentClause::OrderBy(_)))
}

/// `json_agg(DISTINCT x)`: which rows are equal is told by what they are ordered by, since their values are JSON by then. So that is all arguments.
fn order_by_arguments(call: &mut Function) -> Result<(), SqlError> {
    let (FunctionArguments::List(list), None) = (&mut call.args, &call.over) else { return Ok(()) };
    if list.duplicate_treatment != Some(DuplicateTreatment::Distinct) {
        return Ok(());
    }
    let mut order = take_order(list);
    let values = list.args.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    let named: Vec<String> = values.clone().flat_map(column_names).collect();
    if order.iter().flat_map(|key| column_names(&key.expr)).any(|name| !named.contains(&name)) {
        return Err(SqlError::new("42P10", "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"));
    }
    order.extend(values.filter(|value| !matches!(value, Expr::Value(_))).map(ascending));
    list.clauses.extend((!order.is_empty()).then_some(FunctionArgumentClause::OrderBy(order)));
    Ok(())
}

/// Those in an expression, without their relations.
fn column_names(expr: &Expr) -> Vec<String> {
    let mut names = vec![];
    let _: ControlFlow<()> = visit_expressions(expr, |expr| {
        names.extend(is_column(expr).then(|| column_name(expr)));
        ControlFlow::Continue(())
    });
    names
}

fn take_order(list: &mut FunctionArgumentList) -> Vec<OrderByExpr> {
    let orders = list.clauses.extract_if(.., |clause| matches!(clause, FunctionArgumentClause::OrderBy(_)));
    orders.flat_map(|clause| if let FunctionArgumentClause::OrderBy(order) = clause { order } else { vec![] }).collect()
}

fn ascending(value: &Expr) -> OrderByExpr {
    OrderByExpr { expr: value.clone(), options: OrderByOptions { asc: None, nulls_first: None }, with_fill: None }
}

/// PostgreSQL finds what is there twice by sorting, and gives what is left in that order.
fn order_distinct(call: &mut Function) {
    let FunctionArguments::List(list) = &mut call.args else { return };
    if list.duplicate_treatment == Some(DuplicateTreatment::Distinct)
        && !has_order(list)
        && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(value))) = list.args.first()
    {
        list.clauses.push(FunctionArgumentClause::OrderBy(vec![ascending(value)]));
    }
}

/// `string_agg(x, ', ' ORDER BY y)` from a list in that order: of lists the planner knows how to make several in orders of their own. And one whose
/// second argument is another for each row, from two lists.
fn in_order(call: &Function) -> Result<Option<Expr>, SqlError> {
    let FunctionArguments::List(list) = &call.args else { return Ok(None) };
    let [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(between))] = list.args.as_slice() else {
        return Ok(None);
    };
    let is_constant = matches!(between, Expr::Value(_));
    if is_constant && !has_order(list) {
        return Ok(None);
    }
    let mut joined = gathering(call, 0, |value| value)?;
    if is_constant {
        // NULL between them is nothing between them.
        let is_null = matches!(between, Expr::Value(constant) if constant.value == Value::Null);
        joined.push(if is_null { text_literal("") } else { between.clone() });
        return Ok(Some(ast::call("quire_joined", joined)));
    }
    if list.duplicate_treatment == Some(DuplicateTreatment::Distinct) {
        if names_column(between) || may_vary(between) {
            return Err(SqlError::unsupported("string_agg(DISTINCT …) with a delimiter that is not a constant"));
        }
        joined.push(ast::call("coalesce", vec![between.clone(), text_literal("")]));
        return Ok(Some(ast::call("quire_joined", joined)));
    }
    joined.extend(gathering(call, 1, |between| between)?);
    Ok(Some(ast::call("quire_joined", joined)))
}

fn argument(call: &Function, at: usize) -> Result<&Expr, SqlError> {
    let FunctionArguments::List(list) = &call.args else { return Err(SqlError::syntax("an aggregate needs arguments")) };
    match list.args.get(at) {
        Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(value))) => Ok(value),
        _ => Err(SqlError::new("42883", format!("function {} does not exist with such arguments", call.name))),
    }
}

/// `array_agg` in the place of an aggregate, of what is made of one of its arguments, with its FILTER, DISTINCT and ORDER BY; as the first
/// argument of a call.
fn gathering(call: &Function, at: usize, of: impl FnOnce(Expr) -> Expr) -> Result<Vec<Expr>, SqlError> {
    let value = of(argument(call, at)?.clone());
    let mut array = call.clone();
    array.name = ObjectName::from(vec![Ident::new("array_agg")]);
    if let FunctionArguments::List(list) = &mut array.args {
        list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(value))];
    }
    Ok(vec![Expr::Function(array)])
}

/// `percentile_disc(f) WITHIN GROUP (ORDER BY x)`
fn ordered(call: &mut Function, name: &str) -> Result<Expr, SqlError> {
    let [order] = call.within_group.as_slice() else {
        return Err(SqlError::new("42883", format!("function {name} takes one value to order by")));
    };
    let mut order = order.clone();
    // A number is a value here, and no position.
    type_number(&mut order.expr);
    let given = match &call.args {
        FunctionArguments::List(list) => list.args.clone(),
        _ => vec![],
    };
    let mut array = call.clone();
    array.name = ObjectName::from(vec![Ident::new("array_agg")]);
    array.within_group = vec![];
    if let FunctionArguments::List(list) = &mut array.args {
        list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(order.expr.clone()))];
        list.clauses = vec![FunctionArgumentClause::OrderBy(vec![order])];
    }
    let mut arguments = vec![Expr::Function(array)];
    for argument in given {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument {
            arguments.push(argument);
        }
    }
    Ok(ast::call(&format!("quire_{name}"), arguments))
}
