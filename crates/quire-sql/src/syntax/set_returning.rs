//! Functions that give rows: `generate_series`, `regexp_matches` and their kind, in a select list and in FROM.
//!
//! The engine has them as functions that give an array, and UNNEST makes rows of it; `generate_series` of constants is a relation of its
//! own, which holds no more than a batch of its rows and makes no more than are asked for. It may be endless.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident, ObjectName,
    OrderByKind, Query, Select, SelectItem, Spanned, TableAlias, TableAliasColumnDef, TableFactor, TableWithJoins, Value, VisitorMut,
};
use quire_functions::functions::{AS_JSON, AS_JSONB, GIVEN_ROWS, PART_TEXT};
use quire_types::SqlType;
use quire_walk::{VisitMut, visit_expressions, visit_expressions_mut};

use crate::SqlError;
use crate::syntax::casts::{cast, cast_to, integer, type_number};
use crate::syntax::identifiers::fold;
use crate::syntax::named_arguments::put_in_place;
use crate::syntax::type_names::domain_of;
use crate::syntax::type_operators::{is_unnest, unnested};
use crate::syntax::user_calls::may_vary;
use crate::syntax::{ast, lateral_joins, queries};

/// Functions that give rows, and have one column.
const NAMES: &[&str] = &[
    SERIES,
    "generate_subscripts",
    "regexp_matches",
    "regexp_split_to_table",
    "string_to_table",
    "json_array_elements",
    "json_array_elements_text",
    "json_object_keys",
    "jsonb_array_elements",
    "jsonb_array_elements_text",
    "jsonb_object_keys",
    "jsonb_path_query",
    "jsonb_path_query_tz",
    "pg_listening_channels",
    // What `(jsonb_each(j)).key` and its kind become.
    "json_each_key",
    "json_each_value",
    "json_each_text_key",
    "json_each_text_value",
    "jsonb_each_key",
    "jsonb_each_value",
    "jsonb_each_text_key",
    "jsonb_each_text_value",
    // Of hstore.
    "skeys",
    "svals",
    "each_key",
    "each_value",
];
const SERIES: &str = "generate_series";
/// What their names begin with where they give an array.
pub(crate) const LIST: &str = "quire_rows_of_";

/// The function's name, when it gives rows.
fn set_name(name: &ObjectName) -> Option<String> {
    let name = name.0.last().and_then(|p| p.as_ident()).map(fold)?;
    NAMES.contains(&name.as_str()).then_some(name)
}

/// Whether a function in FROM is one of them.
pub(crate) fn has_one_column(name: &ObjectName) -> bool {
    set_name(name).is_some()
}

/// True when an expression calls one of them, outside of queries within it.
pub(crate) fn gives_rows(expr: &Expr) -> bool {
    let found = visit_expressions(expr, |e| match e {
        Expr::Function(call) if set_name(&call.name).is_some() => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Likewise, `unnest` too.
pub(crate) fn makes_rows(expr: &Expr) -> bool {
    gives_rows(expr)
        || visit_expressions(expr, |e| if is_unnest(e) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// `SELECT unnest(a) … ORDER BY unnest(a)` sorts by the rows that are selected, and makes no others.
pub(super) fn sort_by_places(query: &mut Query) {
    let (Some(select), Some(OrderByKind::Expressions(keys))) =
        (query.body.as_select(), query.order_by.as_mut().map(|order| &mut order.kind))
    else {
        return;
    };
    for key in keys.iter_mut().filter(|key| makes_rows(&key.expr)) {
        // Behind a `*` places are not known yet.
        let mut items = select.projection.iter().map_while(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        if let Some(at) = items.position(|item| *item == key.expr) {
            key.expr = integer(&(at + 1).to_string());
        }
    }
}

/// What says of the rows of a function that they are JSON, which the engine forgets.
pub(crate) fn items_type(function: &str) -> Option<&'static str> {
    match function {
        "json_array_elements" | "json_each" | "json_each_value" => Some(AS_JSON),
        "jsonb_array_elements" | "jsonb_each" | "jsonb_each_value" | "jsonb_path_query" | "jsonb_path_query_tz" => Some(AS_JSONB),
        _ => None,
    }
}

/// Functions in FROM that give the members of an object: a column of keys, and one of values.
pub(crate) fn gives_members(function: &str) -> bool {
    ["json_each", "json_each_text", "jsonb_each", "jsonb_each_text", "each"].contains(&function)
}

/// Makes columns of the keys and values that such a function gives.
fn members(factor: &mut TableFactor, function: &str, args: &[FunctionArg]) {
    let (TableFactor::Table { alias, .. } | TableFactor::Function { alias, .. }) = factor else { return };
    let name = Ident::with_quote('"', function);
    let mut alias = alias.take().unwrap_or_else(|| TableAlias { explicit: true, name, columns: vec![], at: None });
    for declared in ["key", "value"].iter().skip(alias.columns.len()) {
        alias.columns.push(TableAliasColumnDef { name: Ident::new(*declared), data_type: None });
    }
    let column = |part: &str| {
        let mut call = ast::call(&format!("{LIST}{function}_{part}"), vec![]);
        if let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = &mut call {
            list.args = args.to_vec();
        }
        call
    };
    let array_exprs = vec![column("key"), column("value")];
    *factor = TableFactor::UNNEST { alias: Some(alias), array_exprs, with_offset: false, with_offset_alias: None, with_ordinality: false };
}

/// The array of what the call gives as rows.
fn as_list(call: &mut Function) {
    if let Some(name) = set_name(&call.name) {
        call.name = ObjectName::from(vec![Ident::new(format!("{LIST}{name}"))]);
    }
    if let FunctionArguments::List(list) = &mut call.args {
        list.args.iter_mut().for_each(typed);
    }
}

fn typed(argument: &mut FunctionArg) {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument {
        type_number(expr);
    }
}

/// `(jsonb_each(j)).key`: a function that gives the one column.
fn take_members(select: &mut Select) {
    for item in std::mem::take(&mut select.projection) {
        match item {
            SelectItem::UnnamedExpr(mut expr) => {
                let name = with_members(&expr).and(member_name(&expr));
                put_members(&mut expr);
                select.projection.push(match name {
                    Some(name) => SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) },
                    None => SelectItem::UnnamedExpr(expr),
                });
            }
            SelectItem::ExprWithAlias { mut expr, alias } => {
                put_members(&mut expr);
                select.projection.push(SelectItem::ExprWithAlias { expr, alias });
            }
            other => select.projection.push(other),
        }
    }
}

/// The field that is taken of a record.
fn member_name(expr: &Expr) -> Option<String> {
    let Expr::CompoundFieldAccess { access_chain, .. } = expr else { return None };
    match access_chain.as_slice() {
        [AccessExpr::Dot(Expr::Identifier(name))] => Some(fold(name)),
        _ => None,
    }
}

fn put_members(expr: &mut Expr) {
    let _: ControlFlow<()> = visit_expressions_mut(expr, |expr| {
        if let Some(member) = with_members(expr) {
            *expr = member;
        }
        ControlFlow::Continue(())
    });
}

fn with_members(expr: &Expr) -> Option<Expr> {
    let Expr::CompoundFieldAccess { root, .. } = expr else { return None };
    member_of(root, &member_name(expr)?)
}

fn member_of(record: &Expr, name: &str) -> Option<Expr> {
    match record {
        Expr::Nested(inner) => member_of(inner, name),
        Expr::Function(call) if ["key", "value"].contains(&name) => {
            let function = call.name.0.last().and_then(|part| part.as_ident()).map(fold).filter(|function| gives_members(function))?;
            let mut call = call.clone();
            call.name = ObjectName::from(vec![Ident::new(format!("{function}_{name}"))]);
            Some(Expr::Function(call))
        }
        _ => None,
    }
}

/// Makes rows of such calls in a select list.
pub(crate) fn in_select_list(select: &mut Select) {
    take_members(select);
    if let Some(series) = only_series(select) {
        return select_from(select, &series);
    }
    for item in &mut select.projection {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { continue };
        if !gives_rows(expr) {
            continue;
        }
        let name = match expr {
            Expr::Function(call) => set_name(&call.name),
            _ => None,
        };
        let _: ControlFlow<()> = expr.visit(&mut Unnest { depth: 0 });
        if let (SelectItem::UnnamedExpr(expr), Some(name)) = (&*item, name) {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
        }
    }
}

/// Aggregates: the rows of a select list's functions come after theirs.
static AGGREGATES: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let aggregates = datafusion::functions_aggregate::all_default_aggregate_functions();
    let named = aggregates.iter().flat_map(|f| std::iter::once(f.name().to_string()).chain(f.aliases().iter().cloned()));
    named.chain(["every".to_string()]).collect()
});

/// The `generate_series` of constants that is all that gives rows to a query without FROM.
fn only_series(select: &Select) -> Option<Expr> {
    let is_plain = select.from.is_empty()
        && select.having.is_none()
        && matches!(&select.group_by, GroupByExpr::Expressions(keys, modifiers) if keys.is_empty() && modifiers.is_empty());
    if !is_plain {
        return None;
    }
    let mut found: Vec<Expr> = vec![];
    for item in &select.projection {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { return None };
        let seen = visit_expressions(expr, |e| match e {
            Expr::Function(call) if set_name(&call.name).is_some() => {
                found.push(e.clone());
                ControlFlow::Continue(())
            }
            Expr::Function(call) if call.over.is_some() || is_unnest(e) => ControlFlow::Break(()),
            Expr::Function(call) => match call.name.0.last().and_then(|p| p.as_ident()).map(fold) {
                Some(name) if !AGGREGATES.contains(&name) => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            },
            // Calls within it are its own.
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        if seen.is_break() {
            return None;
        }
    }
    let [series @ Expr::Function(call)] = found.as_slice() else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    let is_series = set_name(&call.name).is_some_and(|name| name == SERIES) && list.args.iter().all(is_constant);
    is_series.then(|| series.clone())
}

/// Lets the series stand in FROM, and its column in its place.
fn select_from(select: &mut Select, series: &Expr) {
    let column = Expr::Identifier(Ident::with_quote('"', SERIES));
    for item in &mut select.projection {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { continue };
        let _: ControlFlow<()> = visit_expressions_mut(expr, |expr| {
            if expr == series {
                *expr = column.clone();
            }
            ControlFlow::Continue(())
        });
    }
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = series else { return };
    let alias = named(None, SERIES);
    let relation =
        TableFactor::Function { lateral: false, name: name.clone(), args: list.args.clone(), with_ordinality: false, alias: Some(alias) };
    select.from.push(TableWithJoins { relation, joins: vec![] });
}

struct Unnest {
    depth: usize,
}

impl VisitorMut for Unnest {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if self.depth == 0
            && let Expr::Function(call) = expr
            && set_name(&call.name).is_some()
        {
            let known = set_name(&call.name).and_then(|name| items_type(&name));
            as_list(call);
            *expr = ast::call("unnest", vec![expr.clone()]);
            if let Some(known) = known {
                *expr = ast::call(known, vec![expr.clone()]);
            }
        }
        ControlFlow::Continue(())
    }
}

/// Makes relations of such calls in FROM, and numbers the rows WITH ORDINALITY.
pub(crate) fn in_from(factor: &mut TableFactor) -> Result<(), SqlError> {
    if matches!(factor, TableFactor::Table { name, .. } if name.0.last().and_then(|p| p.as_ident()).is_some_and(|name| name.value == GIVEN_ROWS))
    {
        return Ok(());
    }
    let ordinality = match factor {
        TableFactor::Table { with_ordinality, .. }
        | TableFactor::Function { with_ordinality, .. }
        | TableFactor::UNNEST { with_ordinality, .. } => std::mem::take(with_ordinality),
        _ => return Ok(()),
    };
    if let Some(relation) = arrays_beside(factor, ordinality) {
        *factor = relation;
        return Ok(());
    }
    let (name, mut args) = match factor {
        TableFactor::Table { name, args: Some(args), .. } => (set_name(name), std::mem::take(&mut args.args)),
        TableFactor::Function { name, args, .. } => (set_name(name), std::mem::take(args)),
        TableFactor::UNNEST { .. } => (Some("unnest".to_string()), vec![]),
        _ => return Ok(()),
    };
    if let Some(name) = &name {
        put_in_place(name, &mut args)?;
    }
    if let Some(derived) = record_set(factor, &args)? {
        *factor = if ordinality { numbered(derived, "") } else { derived };
        return Ok(());
    }
    if let TableFactor::Table { name, .. } | TableFactor::Function { name, .. } = &*factor
        && let Some(function) = name.0.last().and_then(|part| part.as_ident()).map(fold).filter(|name| gives_members(name))
    {
        members(factor, &function, &args);
        if ordinality {
            *factor = numbered(factor.clone(), &function);
        }
        return Ok(());
    }
    if name.is_none()
        && let Some(derived) = one_row(factor, &args)
    {
        *factor = if ordinality { numbered(derived, "") } else { derived };
        return Ok(());
    }
    match (name.as_deref(), &mut *factor) {
        // Of several arrays each is a column, and has a name of its own.
        (Some("unnest"), TableFactor::UNNEST { alias, array_exprs, .. }) if array_exprs.len() == 1 => {
            *alias = Some(named(alias.take(), "unnest"));
            array_exprs.iter_mut().for_each(unnested);
        }
        (Some("unnest"), _) => {}
        (Some(set), TableFactor::Table { alias, .. } | TableFactor::Function { alias, .. })
            if set != SERIES || !args.iter().all(is_constant) =>
        {
            let alias = named(alias.take(), set);
            let mut call = ast::call(set, vec![]);
            if let Expr::Function(call) = &mut call {
                if let FunctionArguments::List(list) = &mut call.args {
                    list.args = args;
                }
                as_list(call);
            }
            let array_exprs = vec![call];
            let alias = Some(alias);
            *factor = TableFactor::UNNEST { alias, array_exprs, with_offset: false, with_offset_alias: None, with_ordinality: false };
        }
        (found, TableFactor::Table { args: Some(list), alias, .. }) => {
            list.args = args;
            list.args.iter_mut().for_each(typed);
            if let Some(name) = found {
                *alias = Some(named(alias.take(), name));
            }
        }
        (found, TableFactor::Function { args: list, alias, .. }) => {
            *list = args;
            list.iter_mut().for_each(typed);
            if let Some(name) = found {
                *alias = Some(named(alias.take(), name));
            }
        }
        _ => {}
    }
    if ordinality {
        *factor = numbered(factor.clone(), name.as_deref().unwrap_or("unnest"));
    }
    Ok(())
}

/// `unnest(t.a, t.b) WITH ORDINALITY` of arrays that other relations have: a query that has each in its select list, and the numbers. `None` of one
/// array by itself, and of constants without numbers, which the planner takes as they are; but not of two that are the same, as it tells them apart by
/// their text.
fn arrays_beside(factor: &TableFactor, ordinality: bool) -> Option<TableFactor> {
    let (arrays, alias): (Vec<Expr>, _) = match factor {
        TableFactor::UNNEST { array_exprs, alias, .. } => (array_exprs.clone(), alias),
        TableFactor::Function { name, args, alias, .. }
            if name.0.last().and_then(|p| p.as_ident()).is_some_and(|n| fold(n) == "unnest") =>
        {
            let given = |argument: &FunctionArg| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
                _ => None,
            };
            (args.iter().filter_map(given).collect(), alias)
        }
        _ => return None,
    };
    let is_lateral = !arrays.iter().all(is_constant_value);
    let are_different = || arrays.iter().map(ToString::to_string).collect::<HashSet<_>>().len() == arrays.len();
    let is_numbered = ordinality && arrays.len() > 1;
    if arrays.len() < 2 && !ordinality || !is_lateral && !is_numbered && are_different() {
        return None;
    }
    let alias = named(alias.clone(), "unnest");
    let name = |at: usize| match alias.columns.get(at) {
        Some(column) => Ident::with_quote('"', fold(&column.name)),
        None if at == arrays.len() => Ident::with_quote('"', "ordinality"),
        None => Ident::with_quote('"', format!("unnest_{}", at + 1)),
    };
    let item = |(at, expr): (usize, Expr)| SelectItem::ExprWithAlias { expr: ast::call("unnest", vec![expr]), alias: name(at) };
    // Their lengths are asked for, too.
    let (arrays, from) = if ordinality && arrays.iter().any(may_vary) { as_columns(&arrays) } else { (arrays.clone(), vec![]) };
    let mut lists = arrays.clone();
    if ordinality {
        let lengths = arrays.iter().map(|array| ast::call("cardinality", vec![array.clone()])).collect();
        let most = cast_to(ast::call("greatest", lengths), SqlType::Int8);
        lists.push(ast::call(&format!("{LIST}{SERIES}"), vec![cast_to(integer("1"), SqlType::Int8), most]));
    }
    let subquery = queries::select(lists.into_iter().enumerate().map(item).collect(), from, None);
    let alias = TableAlias { columns: vec![], ..alias };
    Some(TableFactor::Derived { lateral: is_lateral, subquery, alias: Some(alias), sample: None })
}

/// Columns for values, and the relation of one row that has them.
fn as_columns(values: &[Expr]) -> (Vec<Expr>, Vec<TableWithJoins>) {
    let name = |at: usize| Ident::with_quote('"', format!("quire:array{at}"));
    let items = values.iter().enumerate().map(|(at, value)| SelectItem::ExprWithAlias { expr: value.clone(), alias: name(at) });
    let row = queries::derived(queries::select(items.collect(), vec![], None), Ident::with_quote('"', "quire:arrays"), vec![]);
    ((0..values.len()).map(|at| Expr::Identifier(name(at))).collect(), vec![row])
}

/// Functions that are relations to the planner.
const RELATIONS: [&str; 2] = ["pg_get_keywords", "range"];

/// `FROM upper('x')`: a function that gives one value is a relation of one row.
fn one_row(factor: &TableFactor, args: &[FunctionArg]) -> Option<TableFactor> {
    let (TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. }) = factor else { return None };
    let function = name.0.last().and_then(|part| part.as_ident()).map(fold)?;
    if RELATIONS.contains(&function.as_str()) {
        return None;
    }
    let alias = named(alias.clone(), &function);
    let call = ast::call_with(ObjectName::from(vec![Ident::new(&function)]), args.to_vec());
    let subquery = queries::select(vec![queries::item(call, function)], vec![], None);
    let lateral = !args.iter().all(is_constant);
    Some(TableFactor::Derived { lateral, subquery, alias: Some(alias), sample: None })
}

/// `json_to_recordset(…) AS x (a integer, b text)`: the columns are members of each object.
fn record_set(factor: &TableFactor, args: &[FunctionArg]) -> Result<Option<TableFactor>, SqlError> {
    let (TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. }) = factor else { return Ok(None) };
    let Some(function) = name.0.last().and_then(|part| part.as_ident()).map(fold) else { return Ok(None) };
    let is_set = match function.as_str() {
        "json_to_recordset" | "jsonb_to_recordset" => true,
        "json_to_record" | "jsonb_to_record" => false,
        _ => return Ok(None),
    };
    let Some(alias) = alias.as_ref().filter(|alias| !alias.columns.is_empty()) else {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(SqlError::new("42601", message).at_span(name.span()));
    };
    let [argument @ FunctionArg::Unnamed(FunctionArgExpr::Expr(document))] = args else {
        return Err(SqlError::new("42883", format!("function {function} takes one argument")));
    };
    let object = Ident::with_quote('"', "quire:object");
    let mut members = vec![];
    for column in &alias.columns {
        let Some(ty) = &column.data_type else {
            return Err(SqlError::syntax(format!("column \"{}\" has no type", fold(&column.name))).at_span(column.name.span));
        };
        let part = |op| {
            let key = Expr::Value(Value::SingleQuotedString(fold(&column.name)).into());
            let object = cast(Expr::Identifier(object.clone()), DataType::JSON);
            Expr::BinaryOp { left: Box::new(object), op, right: Box::new(key) }
        };
        let member = match ty {
            // A part that is json itself is not text.
            DataType::JSON | DataType::JSONB => part(BinaryOperator::Arrow),
            // An array or a row in a document is written otherwise than as text.
            DataType::Array(_) | DataType::Custom(..) if domain_of(ty).is_none() => {
                let null = cast(Expr::Value(Value::Null.into()), ty.clone());
                ast::call(PART_TEXT, vec![part(BinaryOperator::Arrow), null])
            }
            _ => part(BinaryOperator::LongArrow),
        };
        members.push(queries::item(cast(Expr::Nested(Box::new(member)), ty.clone()), fold(&column.name)));
    }
    let (name, columns) = (Ident::with_quote('"', "quire:objects"), vec![object]);
    let objects = match is_set {
        true => {
            let elements = if function.starts_with("jsonb") { "jsonb_array_elements" } else { "json_array_elements" };
            queries::function(elements, vec![argument.clone()], name, columns)
        }
        false => queries::derived(queries::select(vec![SelectItem::UnnamedExpr(document.clone())], vec![], None), name, columns),
    };
    let subquery = queries::select(members, vec![objects], None);
    let alias = TableAlias { columns: vec![], ..alias.clone() };
    Ok(Some(TableFactor::Derived { lateral: !args.iter().all(is_constant), subquery, alias: Some(alias), sample: None }))
}

/// True when no column is named.
fn is_constant(argument: &FunctionArg) -> bool {
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument else { return true };
    let found = visit_expressions(expr, |e| match e {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Subquery(_) | Expr::CompoundFieldAccess { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_continue()
}

pub(crate) fn is_constant_value(value: &Expr) -> bool {
    is_constant(&FunctionArg::Unnamed(FunctionArgExpr::Expr(value.clone())))
}

/// The name that a function has for its only column. Without one that is called as its relation is.
pub(crate) fn declared_column(function: &str) -> Option<&'static str> {
    function.contains("array_elements").then_some("value")
}

/// A function in FROM gives its alias, or its name, to its only column.
fn named(alias: Option<TableAlias>, function: &str) -> TableAlias {
    let name = Ident::with_quote('"', function);
    let mut alias = alias.unwrap_or_else(|| TableAlias { explicit: true, name, columns: vec![], at: None });
    if alias.columns.is_empty() {
        let declared = declared_column(function).map(Ident::new);
        alias.columns.push(TableAliasColumnDef { name: declared.unwrap_or_else(|| alias.name.clone()), data_type: None });
    }
    alias
}

/// The relation with a column of row numbers at its end.
fn numbered(mut factor: TableFactor, function: &str) -> TableFactor {
    let lateral = lateral_joins::is_lateral(&factor);
    // Numbers beside the items cost less than a window for each row of the other relation. They take the arrays twice, and count the items of items.
    let are_counted =
        function != "regexp_matches" && matches!(&factor, TableFactor::UNNEST { array_exprs, .. } if !array_exprs.iter().any(may_vary));
    if lateral
        && are_counted
        && let Some(relation) = arrays_beside(&factor, true)
    {
        return relation;
    }
    let alias = match &mut factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::Derived { alias, .. } => alias.take(),
        _ => None,
    };
    let mut alias = named(alias, function);
    if alias.columns.len() == if gives_members(function) { 2 } else { 1 } {
        alias.columns.push(TableAliasColumnDef { name: Ident::new("ordinality"), data_type: None });
    }
    let items = vec![queries::all_columns(), SelectItem::UnnamedExpr(queries::row_number())];
    let subquery = queries::select(items, vec![TableWithJoins { relation: factor, joins: vec![] }], None);
    TableFactor::Derived { lateral, subquery, alias: Some(alias), sample: None }
}
