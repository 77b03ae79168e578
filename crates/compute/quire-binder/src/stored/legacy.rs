//! Reads text stored by releases without a binder. They stored a syntax tree that was already rewritten for DataFusion; this pass turns it
//! back into plain SQL.

use std::ops::ControlFlow;

use quire_types::{Catalog, FunctionId};
use sqlparser::ast::{
    CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, Ident, ObjectName,
    OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor, Value, VisitMut, VisitorMut,
    helpers::attached_token::AttachedToken,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::FUNCTION;
use super::legacy_rows::{TYPED_ROW, is_outdated, string, values};

/// The internal functions that older releases wrote into the catalog's SQL texts, without their prefix `quire_`, each with the plain SQL
/// that replaces a call. A missing argument counts as 1.
const CALLS: [(&str, &str); 32] = [
    ("current_user", "CURRENT_USER"),
    ("session_user", "SESSION_USER"),
    ("as_json", "$1"),
    ("as_jsonb", "$1"),
    ("like_pattern", "like_escape($1, $2)"),
    ("similar_pattern", "similar_to_escape($1, $2)"),
    ("in_sample", "($2 < $1 * 42949672.96)"),
    ("text_config", "$1::regconfig"),
    ("oid", "$1::oid"),
    ("class_oid", "$1::regclass::oid"),
    ("type_oid", "$1::regtype::oid"),
    ("namespace_oid", "$1::regnamespace::oid"),
    ("role_oid", "$1::regrole::oid"),
    ("proc_oid", "$1::regproc::oid"),
    ("class_name", "$1::regclass::text"),
    ("namespace_name", "$1::regnamespace::text"),
    ("function_name", "$1::regproc"),
    // The remaining functions appear only in BEGIN ATOMIC bodies that read system catalogs.
    ("ordinals", "ARRAY(SELECT generate_series(1::bigint, cardinality($1)))"),
    ("rows_of_generate_series", "ARRAY(SELECT generate_series($1, $2, $3))"),
    ("role_names", "ARRAY(SELECT rolname FROM pg_catalog.pg_roles WHERE oid = ANY ($1) ORDER BY 1)"),
    ("quoted_role_names", "ARRAY(SELECT quote_ident(rolname) FROM pg_catalog.pg_roles WHERE oid = ANY ($1) ORDER BY rolname)"),
    ("option_name", "ARRAY(SELECT option_name FROM pg_options_to_table($1))"),
    ("option_value", "ARRAY(SELECT option_value FROM pg_options_to_table($1))"),
    ("acl_grantor", "ARRAY(SELECT grantor FROM aclexplode($1))"),
    ("acl_grantee", "ARRAY(SELECT grantee FROM aclexplode($1))"),
    ("acl_privilege_type", "ARRAY(SELECT privilege_type FROM aclexplode($1))"),
    ("acl_is_grantable", "ARRAY(SELECT is_grantable FROM aclexplode($1))"),
    ("partition_ancestors", "ARRAY(SELECT pg_partition_ancestors($1))"),
    ("partition_tables", "ARRAY(SELECT relid FROM pg_partition_tree($1))"),
    ("partition_parents", "ARRAY(SELECT parentrelid FROM pg_partition_tree($1))"),
    ("partition_leaves", "ARRAY(SELECT isleaf FROM pg_partition_tree($1))"),
    ("partition_levels", "ARRAY(SELECT level FROM pg_partition_tree($1))"),
];

/// Whether an SQL text from the catalog may contain the internal constructs that older releases wrote, which must be rewritten before
/// binding.
pub(super) fn may_have(sql: &str) -> bool {
    sql.contains("quire") || sql.contains(FUNCTION)
}

pub(super) fn rewrite_legacy(tree: &mut impl VisitMut, catalog: &Catalog) {
    let _: ControlFlow<()> = tree.visit(&mut LegacyRewriter { catalog, arguments: None });
}

struct LegacyRewriter<'a> {
    catalog: &'a Catalog,
    /// The arguments of a call to an older release's internal function. They replace `$1`, `$2` and so on in the SQL template that the call
    /// is rewritten to.
    arguments: Option<&'a [&'a Expr]>,
}

impl VisitorMut for LegacyRewriter<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let Some(plain) = self.function_in_from(factor).or_else(|| long_values(factor)) {
            *factor = plain;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } = expr
            && self.is_user_set(right)
            && let Some(rows) = self.filled("(SELECT $1)", &[right.as_ref()])
        {
            **right = rows;
        }
        self.keep_member_names(expr);
        while let Some(plain) = self.call(expr) {
            *expr = plain;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let (Some(arguments), Expr::Value(value)) = (self.arguments, &*expr)
            && let Value::Placeholder(name) = &value.value
        {
            let given = name[1..].parse::<usize>().ok().and_then(|number| arguments.get(number - 1));
            *expr = given.map_or_else(|| Expr::value(Value::Number("1".into(), false)), |given| (*given).clone());
        }
        ControlFlow::Continue(())
    }
}

impl LegacyRewriter<'_> {
    fn call(&self, expr: &Expr) -> Option<Expr> {
        let Expr::Function(call) = expr else { return None };
        let FunctionArguments::List(list) = &call.args else { return None };
        match (first_name(&call.name)?, values(&list.args)?.as_slice()) {
            (name, [rows]) if name.eq_ignore_ascii_case("unnest") && self.is_user_set(rows) => Some((*rows).clone()),
            ("quire_array", [Expr::Subquery(query)]) => {
                let (name, args) = (ObjectName::from(vec![Ident::new("ARRAY")]), FunctionArguments::Subquery(collected(query)?));
                Some(Expr::Function(Function { name, args, ..call.clone() }))
            }
            (TYPED_ROW, args @ [ty, _, _, first, ..]) if !is_outdated(args, self.catalog) => self.whole_row(string(ty)?, first),
            (name, args) => {
                let name = name.strip_prefix("quire_")?;
                self.filled(CALLS.iter().find(|(known, _)| *known == name)?.1, args)
            }
        }
    }

    /// Makes a whole-row value in an older release's stored SQL an anonymous record, if it is converted to JSON or text and its relation
    /// has changed since. The result then has only the fields that the SQL lists.
    fn keep_member_names(&self, expr: &mut Expr) {
        let makes_document = |name: &ObjectName| {
            first_name(name).map(str::to_lowercase).is_some_and(|name| name.contains("json") && !name.contains("populate"))
        };
        match expr {
            Expr::Cast { expr: row, data_type: DataType::Text | DataType::Varchar(_), .. } => self.remove_row_type(row),
            Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) if makes_document(&*name) => {
                for arg in &mut list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(row)) = arg {
                        self.remove_row_type(row);
                    }
                }
            }
            _ => {}
        }
    }

    fn remove_row_type(&self, expr: &mut Expr) {
        if let Expr::Function(Function { name, args: FunctionArguments::List(row), .. }) = expr
            && first_name(name) == Some(TYPED_ROW)
            && values(&row.args).is_some_and(|args| is_outdated(&args, self.catalog))
        {
            row.args[0] = FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::value(Value::Null)));
        }
    }

    fn filled(&self, template: &str, arguments: &[&Expr]) -> Option<Expr> {
        let mut expr = Parser::new(&PostgreSqlDialect {}).try_with_sql(template).ok()?.parse_expr().ok()?;
        let _: ControlFlow<()> = expr.visit(&mut LegacyRewriter { catalog: self.catalog, arguments: Some(arguments) });
        Some(expr)
    }

    /// Whether an expression calls a user-defined set-returning function. In SQL that older releases stored, such a call stood for an array
    /// of its rows.
    fn is_user_set(&self, expr: &Expr) -> bool {
        let Expr::Function(call) = expr else { return false };
        let id = first_name(&call.name).and_then(|name| name.strip_prefix(FUNCTION)?.parse().ok());
        id.and_then(|id| self.catalog.functions.get(FunctionId(id))).is_some_and(|function| function.returns_set)
    }

    /// Rewrites the legacy `quire_typed_row(type, is_there, 'a', t.a, …)` as `t.*`, with a cast that keeps a select list from expanding it.
    fn whole_row(&self, ty: &str, first: &Expr) -> Option<Expr> {
        match first {
            Expr::CompoundIdentifier(parts) => {
                let row = Expr::QualifiedWildcard(ObjectName::from(parts.split_last()?.1.to_vec()), AttachedToken::empty());
                let data_type = DataType::Custom(ObjectName::from(vec![Ident::with_quote('"', ty)]), vec![]);
                Some(Expr::Cast { kind: CastKind::Cast, expr: Box::new(row), data_type, format: None })
            }
            Expr::Cast { expr, .. } => self.whole_row(ty, expr),
            other => self.whole_row(ty, &self.call(other)?),
        }
    }

    /// Rewrites the legacy `(SELECT … FROM (SELECT unnest(f(x)) …) AS "quire:rows") AS a` as `f(x) AS a`.
    fn function_in_from(&self, factor: &TableFactor) -> Option<TableFactor> {
        let TableFactor::Derived { subquery, alias, .. } = factor else { return None };
        let outer = subquery.body.as_select()?;
        let below = std::iter::successors(Some(outer), |select| only_source(select, "quire:rows")?.body.as_select());
        let SelectItem::ExprWithAlias { expr, .. } = below.skip(1).last()?.projection.first()? else { return None };
        let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = self.call(expr).unwrap_or_else(|| expr.clone())
        else {
            return None;
        };
        let with_ordinality = matches!(outer.projection.last()?, SelectItem::ExprWithAlias { expr: Expr::Function(_), .. });
        Some(TableFactor::Function { lateral: true, name, args: list.args, alias: alias.clone(), with_ordinality })
    }
}

/// Recovers the original subquery from the `SELECT array_agg(x ORDER BY …) FROM …` into which an older release rewrote it for storage.
fn collected(query: &Query) -> Option<Box<Query>> {
    let select = query.body.as_select()?;
    if let Some(rows) = only_source(select, "quire:items") {
        return Some(Box::new(rows.clone()));
    }
    let (SelectItem::UnnamedExpr(item) | SelectItem::ExprWithAlias { expr: item, .. }) = select.projection.first()? else { return None };
    let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = item else { return None };
    let projection = values(&list.args)?.into_iter().cloned().map(SelectItem::UnnamedExpr).collect();
    let order_by = match list.clauses.first() {
        Some(FunctionArgumentClause::OrderBy(keys)) => Some(OrderBy { kind: OrderByKind::Expressions(keys.clone()), interpolate: None }),
        _ => None,
    };
    let body = Box::new(SetExpr::Select(Box::new(Select { projection, ..select.clone() })));
    Some(Box::new(Query { body, order_by, ..query.clone() }))
}

/// Rewrites the legacy `quire_values(type, '{…}', …)`, which stores a long VALUES list column by column, as a subquery.
fn long_values(factor: &TableFactor) -> Option<TableFactor> {
    let TableFactor::Table { name, args: Some(args), .. } = factor else { return None };
    let given = values(&args.args).filter(|_| first_name(name) == Some("quire_values"))?;
    let column = |(pair, number): (&[&Expr; 2], usize)| {
        Some(format!("unnest('{}'::{}[]) AS column{number}", string(pair[1])?.replace('\'', "''"), string(pair[0])?))
    };
    let columns: Vec<String> = given.as_chunks::<2>().0.iter().zip(1..).map(column).collect::<Option<_>>()?;
    Parser::new(&PostgreSqlDialect {}).try_with_sql(&format!("(SELECT {}) AS given", columns.join(", "))).ok()?.parse_table_factor().ok()
}

/// Returns the subquery that is a SELECT's first FROM item, if it has the alias `name`.
fn only_source<'s>(select: &'s Select, name: &str) -> Option<&'s Query> {
    match &select.from.first()?.relation {
        TableFactor::Derived { subquery, alias: Some(alias), .. } if alias.name.value == name => Some(subquery),
        _ => None,
    }
}

fn first_name(name: &ObjectName) -> Option<&str> {
    Some(&name.0.first()?.as_ident()?.value)
}
