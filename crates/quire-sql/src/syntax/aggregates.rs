//! Aggregates that are rewritten as a function over the result of `array_agg`.

use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList, FunctionArguments,
    Ident, ObjectName, OrderByExpr, OrderByOptions, SelectItem, Value,
};
use quire_functions::functions;
use quire_types::SqlType;

use crate::SqlError;
use crate::postgres::builtin_functions;
use crate::syntax::ast;
use crate::syntax::casts::{type_number, typed_cast};
use crate::syntax::expressions::text_literal;
use crate::syntax::hypothetical::{self, HYPOTHETICAL};
use crate::syntax::identifiers::fold;
use crate::syntax::mentioned_columns::names_column;
use crate::syntax::outer_values::is_aggregate;
use crate::syntax::user_calls::may_vary;

/// Functions of windows only.
const WINDOW_ONLY: [&str; 11] =
    ["row_number", "rank", "dense_rank", "percent_rank", "cume_dist", "ntile", "lag", "lead", "first_value", "last_value", "nth_value"];
const ORDERED: [&str; 3] = ["percentile_cont", "percentile_disc", "mode"];
const GATHERED: [&str; 7] =
    ["json_agg", "json_object_agg", "jsonb_agg", "jsonb_object_agg", "string_agg", "range_agg", "range_intersect_agg"];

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
    let clauses = [
        ("DISTINCT", list.duplicate_treatment == Some(DuplicateTreatment::Distinct)),
        ("WITHIN GROUP", !call.within_group.is_empty()),
        ("ORDER BY", has_order(list)),
        ("FILTER", call.filter.is_some()),
    ];
    let Some((clause, _)) = clauses.into_iter().find(|(_, is_there)| *is_there) else { return Ok(()) };
    match name_of(call)
        .filter(|name| !is_aggregate(call) && builtin_functions::takes(name, list.args.len()) && !builtin_functions::kind(name).0)
    {
        Some(name) => Err(SqlError::new("42809", format!("{clause} specified, but {name} is not an aggregate function"))),
        None => Ok(()),
    }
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
    if ["array_agg", "string_agg", "json_agg"].contains(&name.as_str()) {
        order_distinct(call);
    }
    if ORDERED.contains(&name.as_str()) && !call.within_group.is_empty() {
        *expr = ordered(call, &name)?;
    } else if name == "json_agg" {
        let list = if take_distinct(call) { "quire_json_distinct" } else { "quire_json_list" };
        let values = gathering(call, 0, |value| ast::call("quire_json_item", vec![value]))?;
        *expr = ast::call(list, values);
    } else if name == "json_object_agg" {
        let object = if sorted_pairs(call) { "quire_json_distinct_object" } else { "quire_json_object" };
        *expr = ast::call(object, members(call, "to_json")?);
    } else if name == "jsonb_agg" {
        let list = without_distinct(call).map_or("quire_jsonb_list", distinct_list);
        let values = gathering(call, 0, |value| ast::call("to_jsonb", vec![value]))?;
        *expr = ast::call(list, values);
    } else if name == "jsonb_object_agg" {
        // Of the values of a key the last one stays.
        sorted_pairs(call);
        *expr = ast::call("quire_jsonb_object", members(call, "to_jsonb")?);
    } else if ["range_agg", "range_intersect_agg"].contains(&name.as_str()) {
        // What is there twice changes nothing.
        without_distinct(call);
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

/// Lets `json_agg(DISTINCT x)` gather all values in their order, and tells whether it was DISTINCT. The planner sorts distinct values by
/// nothing but themselves, and they are texts by then.
fn take_distinct(call: &mut Function) -> bool {
    let FunctionArguments::List(list) = &mut call.args else { return false };
    list.duplicate_treatment.take() == Some(DuplicateTreatment::Distinct)
}

/// The members of `json_object_agg(k, v)`, in one list: two would not have the same rows if FILTER or ORDER BY differed from call to call.
fn members(call: &Function, to_json: &str) -> Result<Vec<Expr>, SqlError> {
    let key = argument(call, 0)?.clone();
    gathering(call, 1, |value| {
        let value = ast::call("coalesce", vec![typed_cast(ast::call(to_json, vec![value]), SqlType::Text), text_literal("null")]);
        ast::call("quire_json_member", vec![key, value])
    })
}

/// Lets `json_object_agg(DISTINCT k, v)` gather all pairs in their order, and tells whether it was DISTINCT.
fn sorted_pairs(call: &mut Function) -> bool {
    let is_distinct = take_distinct(call);
    let (FunctionArguments::List(list), true) = (&mut call.args, is_distinct) else { return false };
    let mut order = take_order(list);
    for argument in &list.args {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument
            && !matches!(value, Expr::Value(_))
        {
            order.push(ascending(value));
        }
    }
    list.clauses.extend((!order.is_empty()).then_some(FunctionArgumentClause::OrderBy(order)));
    true
}

fn take_order(list: &mut FunctionArgumentList) -> Vec<OrderByExpr> {
    let orders = list.clauses.extract_if(.., |clause| matches!(clause, FunctionArgumentClause::OrderBy(_)));
    orders.flat_map(|clause| if let FunctionArgumentClause::OrderBy(order) = clause { order } else { vec![] }).collect()
}

fn ascending(value: &Expr) -> OrderByExpr {
    OrderByExpr { expr: value.clone(), options: OrderByOptions { asc: None, nulls_first: None }, with_fill: None }
}

/// Lets `jsonb_agg(DISTINCT x)` gather all values: what they are in order by, and which are equal, is for them to say when they are there. Tells
/// in which direction; with DISTINCT there is no order but that of the values.
fn without_distinct(call: &mut Function) -> Option<OrderByOptions> {
    let is_distinct = take_distinct(call);
    let (FunctionArguments::List(list), true) = (&mut call.args, is_distinct) else { return None };
    Some(take_order(list).first().map_or(OrderByOptions { asc: None, nulls_first: None }, |by| by.options))
}

fn distinct_list(order: OrderByOptions) -> &'static str {
    let descends = order.asc == Some(false);
    match (descends, order.nulls_first.unwrap_or(descends)) {
        (false, false) => "quire_jsonb_distinct_asc_nulls_last",
        (false, true) => "quire_jsonb_distinct_asc_nulls_first",
        (true, false) => "quire_jsonb_distinct_desc_nulls_last",
        (true, true) => "quire_jsonb_distinct_desc_nulls_first",
    }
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
