//! Names of result columns: PostgreSQL's for the client, unique ones for the planner.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectNamePart, OrderBy, OrderByKind, Query,
    Select, SelectItem, SetExpr, Statement, TableAlias, TableAliasColumnDef, TableFactor, TableWithJoins, TrimWhereField, Value,
};

use quire_functions::functions::{AS_JSON, AS_JSONB, TYPED_ROW};
use quire_walk::visit_expressions;

use crate::syntax::identifiers::fold;

/// The name of what Postgres has none for.
pub(crate) const UNNAMED: &str = "?column?";

/// Ends the part of a planner's name that is shown; what follows makes it unique. Invisible, and in no name that anybody types.
pub(crate) const MARK: char = '\u{2063}';

/// A planner's name for a result column that is shown as `name`, unlike any other's.
pub(crate) fn marked(name: &str, position: usize) -> Ident {
    Ident::with_quote('"', format!("{name}{MARK}{position}"))
}

/// A plan as text, without the marks.
pub(crate) fn unmarked(text: &str) -> String {
    let mut parts = text.split(MARK);
    let first = parts.next().unwrap_or_default().to_string();
    parts.fold(first, |out, part| out + part.trim_start_matches(|c: char| c.is_ascii_digit()))
}

/// What is shown of a planner's name.
pub(crate) fn shown(name: &str) -> &str {
    name.split_once(MARK).map_or(name, |(shown, _)| shown)
}

/// The outermost SELECT of a query: the one that names the columns.
pub(crate) fn leading_select(body: &mut SetExpr) -> Option<&mut Select> {
    match body {
        SetExpr::Select(select) => Some(select),
        SetExpr::Query(query) => leading_select(&mut query.body),
        SetExpr::SetOperation { left, .. } => leading_select(left),
        _ => None,
    }
}

/// Gives result columns the names that Postgres gives them, and the planner names that are unique.
///
/// Returns, for each item of the outermost select list, the name to show; `None` for an item that keeps the planner's
/// (plain columns and wildcards). To name again what has names changes nothing.
pub(crate) fn name_columns(statement: &mut Statement) -> Vec<Option<String>> {
    let Statement::Query(query) = statement else { return vec![] };
    let sorted = sorted_columns(query);
    let is_by_number = is_sorted_by_number(query);
    let Some(select) = leading_select(&mut query.body) else { return vec![] };
    let names: Vec<Option<String>> = select.projection.iter().map(item_name).collect();
    // A wildcard may bring a column of the same name.
    let wildcard = names.iter().any(Option::is_none);
    let mut seen = HashSet::new();
    // Plain columns by their last parts.
    let mut columns: HashMap<String, Vec<Vec<String>>> = HashMap::new();
    let mut renamed = vec![];
    let mut uses: HashMap<&str, usize> = HashMap::new();
    let qualified = select.projection.iter().filter_map(|item| match item {
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last().map(fold),
        _ => None,
    });
    let qualified: HashSet<String> = qualified.collect();
    names.iter().flatten().for_each(|name| *uses.entry(name).or_default() += 1);
    for (i, item) in select.projection.iter_mut().enumerate() {
        let Some(name) = &names[i] else { continue };
        let unique = uses.get(name.as_str()) == Some(&1);
        match item {
            // A plain column keeps its name; ORDER BY and set operations go on finding it.
            SelectItem::UnnamedExpr(expr)
                if is_column(expr) && !wildcard && is_another(&mut columns, parts(expr)) && seen.insert(expr.to_string()) => {}
            SelectItem::UnnamedExpr(expr) => {
                let alias = marked(name, i);
                if unique {
                    renamed.push((name.clone(), alias.clone()));
                }
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
            // To the planner a column under its own name is the column.
            SelectItem::ExprWithAlias { expr, alias }
                if parts(expr).last().is_some_and(|own| *own == fold(alias)) && !is_another(&mut columns, parts(expr)) =>
            {
                *alias = marked(name, i);
            }
            // To the planner `t.x`, in ORDER BY or beside it, and a result called `x` are two of one name, and so is one called `t.x`.
            SelectItem::ExprWithAlias { expr, alias }
                if parts(expr).last() != Some(name)
                    && (sorted.contains(name) || qualified.contains(name) || is_by_number && !unique || name.contains('.')) =>
            {
                *alias = marked(name, i);
                if unique {
                    renamed.push((name.clone(), alias.clone()));
                }
            }
            SelectItem::ExprWithAlias { alias, .. } if !seen.insert(fold(alias)) => *alias = marked(name, i),
            _ => {}
        }
    }
    order_by_names(query, &renamed);
    names
}

/// The columns that ORDER BY names with their relations.
pub(super) fn sorted_columns(query: &Query) -> HashSet<String> {
    let mut found = HashSet::new();
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &query.order_by else { return found };
    for key in keys {
        let _: ControlFlow<()> = visit_expressions(&key.expr, |expr| {
            if let Expr::CompoundIdentifier(parts) = expr {
                found.extend(parts.last().map(fold));
            }
            ControlFlow::Continue(())
        });
    }
    found
}

/// `ORDER BY 1`
fn is_sorted_by_number(query: &Query) -> bool {
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &query.order_by else { return false };
    keys.iter().any(|key| matches!(&key.expr, Expr::Value(value) if matches!(value.value, Value::Number(..))))
}

/// ORDER BY means a result column by the name that is shown.
pub(crate) fn order_by_names(query: &mut Query, renamed: &[(String, Ident)]) {
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &mut query.order_by else { return };
    let renamed: HashMap<&str, &Ident> = renamed.iter().map(|(name, alias)| (name.as_str(), alias)).collect();
    for key in keys {
        if let Expr::Identifier(ident) = &mut key.expr
            && let Some(alias) = renamed.get(fold(ident).as_str())
        {
            *ident = (*alias).clone();
        }
    }
}

/// Gives the columns of a query that nobody refers to by their names, one of the right side of a set operation, names that are unique.
pub(crate) fn name_apart(body: &mut SetExpr) {
    if let Some(select) = leading_select(body) {
        mark_namesakes(select);
    }
}

/// Names what the right side of a set operation computes: the planner would give it the name that the left side has in its place, which
/// may be that of another of its columns.
pub(crate) fn name_computed(body: &mut SetExpr) {
    let is_plain = |item: &SelectItem| !matches!(item, SelectItem::UnnamedExpr(expr) if !is_column(expr));
    let Some(select) = leading_select(body) else { return };
    for (i, item) in select.projection.iter_mut().enumerate().filter(|(_, item)| !is_plain(item)) {
        if let SelectItem::UnnamedExpr(expr) = item {
            *item = SelectItem::ExprWithAlias { alias: marked(&column_name(expr), i), expr: expr.clone() };
        }
    }
}

/// Has the planner tell columns apart that have the name of one before them.
pub(crate) fn mark_namesakes(select: &mut Select) {
    let mut seen = HashSet::new();
    for (i, item) in select.projection.iter_mut().enumerate() {
        let Some(name) = item_name(item).filter(|name| !seen.insert(name.clone())) else { continue };
        match item {
            SelectItem::UnnamedExpr(expr) => *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: marked(&name, i) },
            SelectItem::ExprWithAlias { alias, .. } => *alias = marked(&name, i),
            _ => {}
        }
    }
}

/// The columns of a query in FROM by their names, as far as its text tells them.
pub(crate) fn derived_names(body: &SetExpr) -> Option<Vec<String>> {
    match body {
        SetExpr::Select(select) => match (select.projection.as_slice(), select.from.as_slice()) {
            ([SelectItem::Wildcard(options)], [TableWithJoins { relation: TableFactor::Derived { subquery, alias, .. }, joins }])
                if options.opt_except.is_none() && joins.is_empty() && alias.as_ref().is_none_or(|alias| alias.columns.is_empty()) =>
            {
                derived_names(&subquery.body)
            }
            (items, _) => items.iter().map(item_name).collect(),
        },
        SetExpr::Query(query) => derived_names(&query.body),
        SetExpr::SetOperation { left, .. } => derived_names(left),
        SetExpr::Values(values) => Some((1..=values.rows.first()?.len()).map(|i| format!("column{i}")).collect()),
        _ => None,
    }
}

/// Columns that a list of aliases does not reach keep their names; those that have the name of one before them are marked.
pub(crate) fn complete_aliases(alias: &mut TableAlias, query: &Query) {
    if alias.columns.is_empty() {
        return;
    }
    let missing = derived_names(&query.body).into_iter().flatten().skip(alias.columns.len()).map(|name| Ident::with_quote('"', name));
    alias.columns.extend(missing.map(|name| TableAliasColumnDef { name, data_type: None }));
    let mut seen = HashSet::new();
    for (i, column) in alias.columns.iter_mut().enumerate().filter(|(_, column)| !seen.insert(fold(&column.name))) {
        column.name = marked(&fold(&column.name), i);
    }
}

/// Names the columns of a query that others refer to by them: in FROM, or in WITH.
pub(crate) fn name_derived(query: &mut Query) {
    let Some(select) = leading_select(&mut query.body) else { return };
    mark_namesakes(select);
    let is_marked = |item: &SelectItem| matches!(item, SelectItem::ExprWithAlias { alias, .. } if alias.value.contains(MARK));
    let mut seen: HashSet<String> =
        select.projection.iter().filter(|item| is_named(item) && !is_marked(item)).filter_map(item_name).collect();
    for (i, item) in select.projection.iter_mut().enumerate() {
        if is_named(item) {
            continue;
        }
        let Some(name) = item_name(item) else { continue };
        let alias = if seen.insert(name.clone()) { Ident::with_quote('"', name) } else { marked(&name, i) };
        if let SelectItem::UnnamedExpr(expr) = item {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}

/// Gives the columns that a query with LATERAL, or within a subquery, selects their own names: of one of a relation outside it,
/// the planner would forget whose it is now.
pub(crate) fn name_outer(query: &mut Query) {
    let sorted = sorted_columns(query);
    if let Some(select) = leading_select(&mut query.body) {
        name_outer_in(select, |name| !sorted.contains(name));
    }
}

/// Likewise of a select, for those of some names.
pub(crate) fn name_outer_in(select: &mut Select, is_meant: impl Fn(&String) -> bool) {
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) = item
            && is_column(expr)
            && let Some(name) = figure(expr).filter(&is_meant)
        {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
        }
    }
}

pub(crate) fn is_named(item: &SelectItem) -> bool {
    match item {
        SelectItem::UnnamedExpr(expr) => is_column(expr),
        _ => true,
    }
}

/// The parts of a column's name.
pub(crate) fn parts(column: &Expr) -> Vec<String> {
    match column {
        Expr::Identifier(ident) => vec![fold(ident)],
        Expr::CompoundIdentifier(parts) => parts.iter().map(fold).collect(),
        _ => vec![],
    }
}

/// Whether a column's name can mean none of those before it, to which it then belongs.
pub(crate) fn is_another(columns: &mut HashMap<String, Vec<Vec<String>>>, column: Vec<String>) -> bool {
    let namesakes = columns.entry(column.last().cloned().unwrap_or_default()).or_default();
    let is_another = !namesakes.iter().any(|other| may_be_one(other, &column));
    if is_another {
        namesakes.push(column);
    }
    is_another
}

/// Whether two names may mean one column, as `x` and `t.x` do.
pub(crate) fn may_be_one(a: &[String], b: &[String]) -> bool {
    a.iter().rev().zip(b.iter().rev()).all(|(a, b)| a == b)
}

pub(crate) fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

pub(crate) fn item_name(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::UnnamedExpr(expr) => Some(column_name(expr)),
        SelectItem::ExprWithAlias { alias, .. } => Some(shown(&fold(alias)).to_string()),
        _ => None,
    }
}

/// A name for a select item of a query that gives no rows; numbered where Postgres has none.
pub(crate) fn result_name(expr: &Expr, position: usize) -> Ident {
    figure(expr).map_or_else(|| marked(UNNAMED, position), |name| Ident::with_quote('"', name))
}

/// The name Postgres gives an unnamed select item.
pub(crate) fn column_name(expr: &Expr) -> String {
    figure(expr).unwrap_or_else(|| UNNAMED.to_string())
}

pub(crate) fn figure(expr: &Expr) -> Option<String> {
    named_by(expr).map(|(name, _)| name).filter(|name| name != UNNAMED)
}

/// What an expression is called, and whether by a column or a function in it (`FigureColname` in PostgreSQL's parser): a type or a construct
/// names it only where there is none.
pub(crate) fn named_by(expr: &Expr) -> Option<(String, bool)> {
    let or = |inner: &Expr, name: String| named_by(inner).filter(|(_, is_proper)| *is_proper).unwrap_or((name, false));
    let proper = match expr {
        Expr::Identifier(ident) => fold(ident),
        Expr::CompoundIdentifier(parts) => fold(parts.last()?),
        Expr::Function(function) => match function.name.0.last()? {
            // ARRAY(SELECT …)
            ObjectNamePart::Identifier(ident) if ident.value == "quire_array" => "array".into(),
            // What says only of what type a column is.
            ObjectNamePart::Identifier(ident) if [AS_JSON, AS_JSONB].contains(&ident.value.as_str()) => {
                let FunctionArguments::List(list) = &function.args else { return None };
                let [FunctionArg::Unnamed(FunctionArgExpr::Expr(column))] = list.args.as_slice() else { return None };
                return named_by(column);
            }
            // A whole row, as `names::whole_rows` has written it out, is called as its relation.
            ObjectNamePart::Identifier(ident) if ident.value == TYPED_ROW => {
                let FunctionArguments::List(list) = &function.args else { return None };
                let FunctionArg::Unnamed(FunctionArgExpr::Expr(column)) = list.args.get(3)? else { return None };
                parts(column).into_iter().nth_back(1)?
            }
            ObjectNamePart::Identifier(ident) => fold(ident),
            ObjectNamePart::Function(_) => return None,
        },
        Expr::Cast { expr, data_type, .. } => return Some(or(expr, type_name(&data_type.to_string().to_lowercase()))),
        Expr::TypedString(typed) => return Some((type_name(&typed.data_type.to_string().to_lowercase()), false)),
        Expr::Nested(inner) => return named_by(inner),
        // By the last field; subscripts have no name.
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(Expr::Identifier(name)) => Some(fold(name)),
                _ => None,
            });
            return field.map(|name| (name, true)).or_else(|| named_by(root));
        }
        Expr::Collate { expr, .. } => return named_by(expr),
        Expr::Case { else_result, .. } => {
            return Some(else_result.as_ref().map_or_else(|| ("case".into(), false), |result| or(result, "case".into())));
        }
        Expr::Subquery(query) => {
            // It has a name by now, even if that says that there is none.
            derived_names(&query.body)?.into_iter().next()?
        }
        Expr::Exists { negated: false, .. } => "exists".into(),
        Expr::IsNormalized { negated: false, .. } => "is_normalized".into(),
        Expr::BinaryOp { op: BinaryOperator::Overlaps, .. } => "overlaps".into(),
        Expr::Extract { .. } => "extract".into(),
        Expr::Substring { shorthand: true, .. } => "substr".into(),
        Expr::Substring { .. } => "substring".into(),
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim".into(),
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim".into(),
        Expr::Trim { .. } => "btrim".into(),
        Expr::Position { .. } => "position".into(),
        Expr::Overlay { .. } => "overlay".into(),
        Expr::Ceil { .. } => "ceil".into(),
        Expr::Floor { .. } => "floor".into(),
        Expr::Array(_) => "array".into(),
        Expr::Tuple(_) => "row".into(),
        Expr::Interval(_) => return Some(("interval".into(), false)),
        Expr::AtTimeZone { .. } => "timezone".into(),
        _ => return None,
    };
    Some((proper, true))
}

pub(crate) fn type_name(data_type: &str) -> String {
    if data_type.starts_with("\"domain:") {
        // Its name is put in the place of all that.
        return data_type.trim_end_matches("[]").to_string();
    }
    let base = data_type.split(['(', '[']).next().unwrap_or(data_type).trim();
    match base {
        "int" | "integer" | "int4" => "int4",
        "bigint" | "int8" => "int8",
        "smallint" | "int2" => "int2",
        "real" | "float4" => "float4",
        "double precision" | "float8" | "double" | "float" => "float8",
        "decimal" | "numeric" => "numeric",
        "boolean" | "bool" => "bool",
        "character varying" | "varchar" => "varchar",
        "character" | "char" => "bpchar",
        "\"char\"" => "char",
        "timestamp with time zone" | "timestamptz" => "timestamptz",
        "timestamp without time zone" | "timestamp" => "timestamp",
        "time with time zone" => "timetz",
        "time without time zone" => "time",
        other => other,
    }
    .to_string()
}
