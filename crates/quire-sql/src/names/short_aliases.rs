//! `(SELECT * FROM t) k (a)`, and `c k (a)` of a WITH query: columns that a list of aliases does not reach keep their names. The planner wants all.
//! A recursive query that begins with `SELECT *` gets its list, too: `syntax/recursive_cte` needs the names.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Cte, Query, SetExpr, Statement, TableAliasColumnDef, TableFactor, VisitorMut};
use quire_walk::VisitMut;

use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::syntax::array_subqueries::ITEMS;
use crate::syntax::column_names::derived_names;
use crate::syntax::expressions::quoted;

/// Completes such lists in a statement whose relations have their schemas.
pub(crate) fn complete(statement: &mut Statement, resolver: &Resolver<'_>) {
    if statement.visit(&mut Search).is_break() {
        let _: ControlFlow<()> = statement.visit(&mut Completed(Written::new(resolver)));
    }
}

/// A relation's aliases, if its text does not tell how many there are to be.
fn aliases(factor: &mut TableFactor) -> Option<&mut Vec<TableAliasColumnDef>> {
    match factor {
        TableFactor::Table { name, alias: Some(alias), args: None, .. } if name.0.len() == 1 && !alias.columns.is_empty() => {
            Some(&mut alias.columns)
        }
        // `ARRAY(SELECT …)` is to have no more than one.
        TableFactor::Derived { alias: Some(alias), .. } if alias.name.value == ITEMS => None,
        TableFactor::Derived { subquery, alias: Some(alias), .. }
            if !alias.columns.is_empty() && derived_names(&subquery.body).is_none() =>
        {
            Some(&mut alias.columns)
        }
        _ => None,
    }
}

/// How many columns a recursive query has, if the text of its second term tells, and that of its first does not.
fn unnamed_columns(cte: &Cte) -> Option<usize> {
    let SetExpr::SetOperation { left, right, .. } = cte.query.body.as_ref() else { return None };
    derived_names(right).filter(|names| names.len() > cte.alias.columns.len() && derived_names(left).is_none()).map(|names| names.len())
}

fn recursive(query: &mut Query) -> impl Iterator<Item = &mut Cte> {
    query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables)
}

/// Stops where there is one.
struct Search;

impl VisitorMut for Search {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if recursive(query).any(|cte| unnamed_columns(cte).is_some()) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if aliases(factor).is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

struct Completed<'a>(Written<'a>);

impl VisitorMut for Completed<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.0.enter(query);
        for cte in recursive(query) {
            let Some(count) = unnamed_columns(cte) else { continue };
            let are_all = |names: &Vec<String>| names.len() == count && names.iter().collect::<HashSet<_>>().len() == count;
            let missing = self.0.result(&cte.query).filter(are_all).into_iter().flatten().skip(cte.alias.columns.len());
            cte.alias.columns.extend(missing.map(|name| TableAliasColumnDef { name: quoted(name), data_type: None }));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.0.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if aliases(factor).is_some()
            && let Some(columns) = self.0.columns_of(factor)
            && let Some(aliases) = aliases(factor)
        {
            let missing = columns.into_iter().skip(aliases.len());
            aliases.extend(missing.map(|(name, _)| TableAliasColumnDef { name: quoted(name), data_type: None }));
        }
        ControlFlow::Continue(())
    }
}
