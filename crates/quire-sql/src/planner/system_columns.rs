//! `ONLY t`, which leaves out what a table shows of others, and the system columns: `tableoid`, which says whose row it is, and `ctid`, which says
//! where. They are relations that the planner is told of by the names of their schemas.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    ExceptSelectItem, Expr, Ident, ObjectName, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement, TableAlias,
    TableFactor, TableWithJoins, VisitorMut,
};
use quire_walk::{VisitMut, visit_expressions};

use crate::names::planner_schema::PlannerSchema;
use crate::syntax::identifiers::{fold, split};
use crate::syntax::tokens_only::is_only;

/// The columns.
pub(crate) const TABLE_OID: &str = "tableoid";
pub(crate) const ROW_PLACE: &str = "ctid";

/// Names such relations.
pub(crate) fn rewrite(statement: &mut Statement) {
    let names_one = visit_expressions(statement, |expr| if is_one(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) });
    let _: ControlFlow<()> = statement.visit(&mut Relations { names_one: names_one.is_break() });
}

fn is_one(expr: &Expr) -> bool {
    let column = match expr {
        Expr::Identifier(column) => Some(column),
        Expr::CompoundIdentifier(parts) => parts.last(),
        _ => None,
    };
    column.is_some_and(|column| [TABLE_OID, ROW_PLACE].contains(&fold(column).as_str()))
}

struct Relations {
    /// Whether a system column is named anywhere.
    names_one: bool,
}

impl VisitorMut for Relations {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if self.names_one {
            // ORDER BY stands beside the SELECT.
            let named = own_expressions(query);
            if let SetExpr::Select(select) = query.body.as_mut()
                && named
            {
                with_columns(select);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if is_only(factor) {
            rename(factor, true, false);
        }
        ControlFlow::Continue(())
    }
}

/// Whether a query's SELECT or ORDER BY names one.
fn own_expressions(query: &Query) -> bool {
    let named = |found: ControlFlow<()>| found.is_break();
    let look = |expr: &Expr| if is_one(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    query.order_by.as_ref().is_some_and(|order| named(visit_expressions(order, look)))
        || matches!(query.body.as_ref(), SetExpr::Select(select) if named(visit_expressions(select.as_ref(), look)))
}

/// A relation of FROM: what it is called, and whether it has the columns.
type Named = (Option<Ident>, bool);

/// Its tables have the columns then, which a wildcard does not show.
fn with_columns(select: &mut Select) {
    let mut relations = vec![];
    select.from.iter_mut().for_each(|from| in_joins(from, &mut relations));
    let count = relations.iter().filter(|(_, has_them)| *has_them).count();
    if count == 0 {
        return;
    }
    // The planner leaves out of `*` only what one relation has.
    if let Some(names) = relations.iter().map(|(name, _)| name.clone()).collect::<Option<Vec<Ident>>>().filter(|_| count > 1) {
        let of_one = |name: &Ident| SelectItemQualifiedWildcardKind::ObjectName(ObjectName::from(vec![name.clone()]));
        let items = select.projection.drain(..).flat_map(|item| match item {
            SelectItem::Wildcard(options) => {
                names.iter().map(|name| SelectItem::QualifiedWildcard(of_one(name), options.clone())).collect()
            }
            item => vec![item],
        });
        select.projection = items.collect();
    }
    let lacks_them = |name: &ObjectName| {
        let name = name.0.last().and_then(|part| part.as_ident()).map(fold);
        relations.iter().any(|(own, has_them)| !has_them && own.as_ref().map(fold) == name)
    };
    for item in &mut select.projection {
        let options = match item {
            SelectItem::Wildcard(options) => options,
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options) if !lacks_them(name) => options,
            _ => continue,
        };
        let [first_element, second] = [TABLE_OID, ROW_PLACE].map(|name| Ident::with_quote('"', name));
        match &mut options.opt_except {
            Some(except) => except.additional_elements.extend([first_element, second]),
            None => options.opt_except = Some(ExceptSelectItem { first_element, additional_elements: vec![second] }),
        }
    }
}

fn in_joins(from: &mut TableWithJoins, relations: &mut Vec<Named>) {
    in_factor(&mut from.relation, relations);
    from.joins.iter_mut().for_each(|join| in_factor(&mut join.relation, relations));
}

fn in_factor(factor: &mut TableFactor, relations: &mut Vec<Named>) {
    let has_them = match factor {
        TableFactor::NestedJoin { table_with_joins, .. } => return in_joins(table_with_joins, relations),
        TableFactor::Table { args: None, .. } => {
            let only = is_only(factor);
            rename(factor, only, true)
        }
        _ => false,
    };
    relations.push((called(factor).cloned(), has_them));
}

/// What a query calls a relation.
pub(super) fn called(factor: &TableFactor) -> Option<&Ident> {
    match factor {
        TableFactor::Table { name, alias: None, .. } => name.0.last()?.as_ident(),
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. } => alias.as_ref().map(|alias| &alias.name),
        _ => None,
    }
}

/// Calls a table by the schema that says what is wanted of it. Those of other kinds, and system catalogs, stay as they are.
fn rename(factor: &mut TableFactor, only: bool, system: bool) -> bool {
    let TableFactor::Table { name, alias, with_ordinality, .. } = factor else { return false };
    *with_ordinality = false;
    let Ok((Some(schema), relation)) = split(name) else { return false };
    if let Some(named) = PlannerSchema::parse(&schema) {
        let with_columns = if system { named.with_system_columns() } else { None };
        let is_one = with_columns.is_some();
        if let Some(schema) = with_columns {
            *name = schema.relation(&relation);
        }
        return is_one;
    }
    if ["pg_catalog", "information_schema"].contains(&schema.as_str()) {
        return false;
    }
    alias.get_or_insert_with(|| TableAlias { explicit: true, name: Ident::with_quote('"', &relation), columns: vec![], at: None });
    *name = PlannerSchema::Shown { schema, only, system }.relation(&relation);
    true
}
