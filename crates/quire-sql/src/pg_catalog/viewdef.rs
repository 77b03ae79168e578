//! A view's query as `pg_get_viewdef` writes it.
//!
//! Plain selections are set out as PostgreSQL sets them out; others come back as they were written.

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, JoinConstraint, JoinOperator, LimitClause, OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor,
};
use quire_functions::quoted;
use quire_types::{SqlType, ViewDef};

use crate::names::resolver::Resolver;
use crate::names::view_references::written;
use crate::names::views_as_now::{Wildcards, with_names, with_relations};
use crate::pg_catalog::deparse::{Printer, as_written};
use crate::pg_catalog::object_names::with_constants_named;
use crate::pg_catalog::visible_catalog::Seen;
use crate::syntax::casts::integer_literal;
use crate::syntax::grouping::meant;
use crate::syntax::identifiers::fold;

/// The definition, with a semicolon at its end.
pub(super) fn definition(seen: &Seen<'_>, view: &ViewDef, pretty: bool) -> String {
    let Some(query) = written(view) else { return format!(" {};", as_written(&view.sql)) };
    // The columns of a materialized view are those of its table, and are renamed there.
    let mut view = view.clone();
    if let Some(table) = view.rows_in().and_then(|table| seen.catalog.tables.get(&table)) {
        view.columns.iter_mut().zip(&table.columns).for_each(|((name, _), column)| name.clone_from(&column.name));
    }
    let view = &view;
    let as_now = |wildcards| with_relations(query.clone(), &view.reads, seen.catalog, wildcards);
    let plain = as_now(Wildcards::WrittenOut);
    let set_out = Writer::new(seen, &plain, view, pretty).and_then(|writer| writer.query(&plain, view)).unwrap_or_else(|| {
        let named = with_names(as_now(Wildcards::Kept), view, &Resolver { catalog: seen.catalog, search_path: seen.path });
        format!(" {};", as_written(&named.to_string()))
    });
    with_constants_named(seen, set_out)
}

/// A relation in FROM.
struct Source {
    /// By what its columns are qualified.
    name: String,
    /// How it stands in FROM.
    text: String,
    columns: Vec<(String, SqlType)>,
}

struct Writer {
    sources: Vec<Source>,
    pretty: bool,
}

impl Writer {
    /// `None` when the query is not a plain selection from tables and views.
    fn new(seen: &Seen<'_>, query: &Query, view: &ViewDef, pretty: bool) -> Option<Writer> {
        let select = plain(query)?;
        let mut sources = vec![];
        for from in &select.from {
            sources.push(source(seen, &from.relation, view)?);
            for join in &from.joins {
                sources.push(source(seen, &join.relation, view)?);
            }
        }
        Some(Writer { sources, pretty })
    }

    fn column(&self, table: Option<&str>, name: &str) -> Option<(String, SqlType)> {
        let within = |source: &&Source| table.is_none_or(|t| t == source.name);
        let found = self.sources.iter().filter(within).find_map(|s| s.columns.iter().find(|(n, _)| n == name).map(|(_, ty)| (s, *ty)));
        found.map(|(source, ty)| (qualified(source, name), ty))
    }

    fn expression(&self, expr: &Expr) -> Option<String> {
        let columns = |table: Option<&str>, name: &str| self.column(table, name);
        Printer { columns: &columns, pretty: self.pretty }.print(expr).map(|printed| printed.text)
    }

    /// A name means a result before it means a column. `None` for one whose expression would be read as a position.
    fn sort_key(&self, key: &Expr, select: &Select) -> Option<String> {
        let Expr::Identifier(_) = key else { return self.expression(key) };
        self.expression(Some(meant(key, &select.projection)).filter(|result| integer_literal(result).is_none())?)
    }

    fn query(&self, query: &Query, view: &ViewDef) -> Option<String> {
        let select = plain(query)?;
        let mut out = format!(" SELECT {}", self.items(select, view)?.join(",\n    "));
        if !select.from.is_empty() {
            out.push_str(&format!("\n   FROM {}", self.from(select)?));
        }
        if let Some(selection) = &select.selection {
            out.push_str(&format!("\n  WHERE {}", self.expression(selection)?));
        }
        let GroupByExpr::Expressions(groups, modifiers) = &select.group_by else { return None };
        if !modifiers.is_empty() {
            return None;
        }
        if !groups.is_empty() {
            let groups = groups.iter().map(|g| self.expression(g)).collect::<Option<Vec<_>>>()?;
            out.push_str(&format!("\n  GROUP BY {}", groups.join(", ")));
        }
        if let Some(having) = &select.having {
            out.push_str(&format!("\n HAVING {}", self.expression(having)?));
        }
        if let Some(order) = &query.order_by {
            let OrderByKind::Expressions(order) = &order.kind else { return None };
            let keys = order.iter().map(|key| {
                let (ascending, nulls_first) = (key.options.asc.unwrap_or(true), key.options.nulls_first);
                let nulls = match (ascending, nulls_first) {
                    (true, Some(true)) => " NULLS FIRST",
                    (false, Some(false)) => " NULLS LAST",
                    _ => "",
                };
                Some(format!("{}{}{nulls}", self.sort_key(&key.expr, select)?, if ascending { "" } else { " DESC" }))
            });
            out.push_str(&format!("\n  ORDER BY {}", keys.collect::<Option<Vec<_>>>()?.join(", ")));
        }
        match &query.limit_clause {
            None => {}
            Some(LimitClause::LimitOffset { limit, offset, .. }) => {
                if let Some(offset) = offset {
                    out.push_str(&format!("\n OFFSET {}", self.expression(&offset.value)?));
                }
                if let Some(limit) = limit {
                    out.push_str(&format!("\n LIMIT {}", self.expression(limit)?));
                }
            }
            Some(_) => return None,
        }
        out.push(';');
        Some(out)
    }

    fn items(&self, select: &Select, view: &ViewDef) -> Option<Vec<String>> {
        let mut items = vec![];
        for item in &select.projection {
            match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => items.push(self.expression(expr)?),
                SelectItem::Wildcard(_) => {
                    for source in &self.sources {
                        items.extend(source.columns.iter().map(|(name, _)| qualified(source, name)));
                    }
                }
                SelectItem::QualifiedWildcard(kind, _) => {
                    let table = kind.to_string().trim_end_matches(".*").trim_matches('"').to_string();
                    let source = self.sources.iter().find(|s| s.name == table)?;
                    items.extend(source.columns.iter().map(|(name, _)| qualified(source, name)));
                }
                _ => return None,
            }
        }
        if items.len() != view.columns.len() {
            return None;
        }
        let named = items.into_iter().zip(&view.columns).map(|(text, (name, _))| {
            let is_column = self.sources.iter().any(|source| text == qualified(source, name));
            if is_column || name == "?column?" { text } else { format!("{text} AS {}", quoted(name)) }
        });
        Some(named.collect())
    }

    fn from(&self, select: &Select) -> Option<String> {
        let mut sources = self.sources.iter();
        let mut parts = vec![];
        for from in &select.from {
            let mut text = sources.next()?.text.clone();
            for join in &from.joins {
                let (kind, constraint) = match &join.join_operator {
                    JoinOperator::Join(c) | JoinOperator::Inner(c) => ("JOIN", Some(c)),
                    JoinOperator::Left(c) | JoinOperator::LeftOuter(c) => ("LEFT JOIN", Some(c)),
                    JoinOperator::Right(c) | JoinOperator::RightOuter(c) => ("RIGHT JOIN", Some(c)),
                    JoinOperator::FullOuter(c) => ("FULL JOIN", Some(c)),
                    JoinOperator::CrossJoin(_) => ("CROSS JOIN", None),
                    _ => return None,
                };
                text.push_str(&format!("\n     {kind} {}", sources.next()?.text));
                match constraint {
                    None | Some(JoinConstraint::None) => {}
                    Some(JoinConstraint::On(on)) if self.pretty => text.push_str(&format!(" ON {}", self.expression(on)?)),
                    Some(JoinConstraint::On(on)) => text.push_str(&format!(" ON ({})", self.expression(on)?)),
                    Some(JoinConstraint::Using(names)) => {
                        let names = names.iter().map(|n| n.0.last().and_then(|p| p.as_ident()).map(|i| quoted(&fold(i))));
                        text.push_str(&format!(" USING ({})", names.collect::<Option<Vec<_>>>()?.join(", ")));
                    }
                    Some(JoinConstraint::Natural) => return None,
                }
                if !self.pretty {
                    text = format!("({text})");
                }
            }
            parts.push(text);
        }
        Some(parts.join(",\n    "))
    }
}

fn qualified(source: &Source, name: &str) -> String {
    format!("{}.{}", quoted(&source.name), quoted(name))
}

/// The selection of a query that is nothing else.
fn plain(query: &Query) -> Option<&Select> {
    let SetExpr::Select(select) = query.body.as_ref() else { return None };
    let ordinary = query.with.is_none()
        && query.fetch.is_none()
        && query.locks.is_empty()
        && select.distinct.is_none()
        && select.named_window.is_empty();
    ordinary.then_some(select)
}

fn source(seen: &Seen<'_>, factor: &TableFactor, view: &ViewDef) -> Option<Source> {
    let TableFactor::Table { name, alias, args: None, .. } = factor else { return None };
    let resolver = Resolver { catalog: seen.catalog, search_path: seen.path };
    let (id, relation, columns) = if let Some(table) = resolver.find_table(name).ok()? {
        let read = view.reads.iter().find(|read| read.id == table.id);
        let then = table.columns.iter().filter(|column| read.is_none_or(|read| read.columns.iter().any(|(id, _)| *id == column.id)));
        let columns = then.map(|column| (column.name.clone(), column.ty)).collect();
        (table.id, table.name.clone(), columns)
    } else {
        let other = resolver.find_view(name).ok()??;
        let known = view.reads.iter().find(|read| read.id == other.id).map(|read| read.columns.len()).filter(|known| *known > 0);
        (other.id, other.name.clone(), other.columns.iter().take(known.unwrap_or(usize::MAX)).cloned().collect())
    };
    let shown = seen.class_name(id.0.into());
    match alias {
        Some(alias) if !alias.columns.is_empty() => None,
        Some(alias) if fold(&alias.name) != relation => {
            let name = fold(&alias.name);
            Some(Source { text: format!("{shown} {}", quoted(&name)), name, columns })
        }
        _ => Some(Source { text: shown, name: relation, columns }),
    }
}
