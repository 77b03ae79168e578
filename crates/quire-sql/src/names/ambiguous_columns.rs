//! `SELECT id FROM (SELECT * FROM a, b) q`: a subquery or a WITH query may have two columns of one name, and then the name means neither. The
//! planner would take the first. So it would in `FROM a, b WHERE a.id = 1 AND b.id = 2 AND id = 3`: it takes all columns that a condition names
//! for merged ones.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Delete, Expr, JoinConstraint, ObjectName, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, TableAlias, TableFactor,
    TableWithJoins, Update, VisitorMut,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quire_walk::{VisitMut, visit_expressions};

use crate::SqlError;
use crate::names::free_names::{self, is_among, may_be_lateral};
use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::row_types::factors;
use crate::names::rows_in_changes::changed_tables;
use crate::names::whole_rows::name_of;
use crate::syntax::ast::constraint_mut;
use crate::syntax::column_names::{item_name, leading_select};
use crate::syntax::identifiers::fold;

type Checked = ControlFlow<Box<SqlError>>;

/// 42702 for such a name in a statement whose relations have their schemas.
pub(super) fn check(statement: &mut Statement, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    if statement.visit(&mut Search).is_continue() {
        return Ok(());
    }
    statement.visit(&mut Check(Written::new(resolver))).break_value().map_or(Ok(()), |error| Err(*error))
}

/// Stops where there may be such a name.
struct Search;

impl VisitorMut for Search {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut withs = query.with.iter_mut().flat_map(|with| &mut with.cte_tables);
        if withs.any(|with| may_have_namesakes(&mut with.query, &with.alias)) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if written_both_ways(&select.from, select.selection.as_ref()).is_empty() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        if changed_tables(statement).len() > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let TableFactor::Derived { subquery, alias: Some(alias), .. } = factor else { return ControlFlow::Continue(()) };
        if may_have_namesakes(subquery, alias) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

fn may_have_namesakes(query: &mut Query, alias: &TableAlias) -> bool {
    let Some(Select { projection, from, .. }) = leading_select(&mut query.body) else { return false };
    let named = alias.columns.iter().map(|column| fold(&column.name));
    match projection.iter().map(item_name).collect::<Option<Vec<_>>>() {
        Some(own) => !repeated(named.chain(own.into_iter().skip(alias.columns.len()))).is_empty(),
        None => {
            let is_of_several = matches!(projection[0], SelectItem::Wildcard(_)) && factors(from).len() > 1;
            is_of_several || projection.len() > 1 || !alias.columns.is_empty()
        }
    }
}

/// Names that the WHERE of several relations has both by themselves and with a relation's.
fn written_both_ways(from: &[TableWithJoins], condition: Option<&Expr>) -> Vec<String> {
    let (mut bare, mut qualified) = (HashSet::new(), HashSet::new());
    if let Some(condition) = condition.filter(|_| factors(from).len() > 1) {
        let _: ControlFlow<()> = visit_expressions(condition, |expr| {
            match expr {
                Expr::Identifier(name) => bare.extend([fold(name)]),
                Expr::CompoundIdentifier(parts) => qualified.extend(parts.last().map(fold)),
                _ => {}
            }
            ControlFlow::Continue(())
        });
    }
    bare.intersection(&qualified).cloned().collect()
}

fn repeated(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = HashSet::new();
    names.filter(|name| !seen.insert(name.clone())).collect()
}

/// A name that several columns have.
struct Namesake {
    /// `None` if they are of different ones.
    relation: Option<String>,
    column: String,
}

fn check_common(names: &[ObjectName], namesakes: &[Namesake], side: &str) -> Checked {
    let mut names = names.iter().filter_map(|name| name.0.last()?.as_ident()).map(fold);
    let Some(name) = names.find(|name| namesakes.iter().any(|one| one.column == *name)) else { return ControlFlow::Continue(()) };
    ControlFlow::Break(Box::new(SqlError::new("42702", format!("common column name \"{name}\" appears more than once in {side} table"))))
}

struct Check<'a>(Written<'a>);

impl Check<'_> {
    fn namesakes(&mut self, relations: Vec<&TableFactor>) -> Vec<Namesake> {
        let mut found = vec![];
        for factor in relations {
            let (Some(relation), Some(columns)) = (name_of(factor), self.0.columns_of(factor)) else { continue };
            let columns = repeated(columns.into_iter().map(|(name, _)| name));
            found.extend(columns.into_iter().map(|column| Namesake { relation: Some(relation.clone()), column }));
        }
        found
    }

    /// Checks a WHERE for names that several relations share.
    fn condition(&mut self, from: &[TableWithJoins], condition: &mut Option<Expr>) -> Checked {
        let names = written_both_ways(from, condition.as_ref());
        if names.is_empty() {
            return ControlFlow::Continue(());
        }
        let columns = self.0.columns_in(from).into_iter().flatten().map(|(name, _)| name);
        let shared = repeated(columns.filter(|name| names.contains(name))).into_iter();
        self.part(condition, &shared.map(|column| Namesake { relation: None, column }).collect::<Vec<_>>(), true)
    }

    /// Checks what a relation reads of those before it, and adds its own.
    fn relation(&mut self, factor: &mut TableFactor, before: &mut Vec<Namesake>) -> Checked {
        if may_be_lateral(factor) {
            self.part(factor, before, true)?;
        }
        before.extend(self.namesakes(vec![factor]));
        ControlFlow::Continue(())
    }

    /// Where it is not known whether a part `sees_them`, only names that have their relation's before them count.
    fn part(&mut self, part: &mut impl VisitMut, namesakes: &[Namesake], sees_them: bool) -> Checked {
        let mut found = None;
        free_names::for_each(part, &mut self.0, &mut |expr| {
            let (relation, column) = match &*expr {
                Expr::Identifier(column) if sees_them => (None, column),
                Expr::CompoundIdentifier(parts) => (Some(&parts[0]), &parts[1]),
                _ => return,
            };
            let is_meant =
                |one: &Namesake| one.column == fold(column) && relation.is_none_or(|relation| one.relation == Some(fold(relation)));
            // What was written out for `*` has no place, and means the first.
            if found.is_none() && column.span != Span::empty() && namesakes.iter().any(is_meant) {
                let error = SqlError::new("42702", format!("column reference \"{}\" is ambiguous", fold(column)));
                found = Some(Box::new(error.at_span(relation.unwrap_or(column).span)));
            }
        });
        found.map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}

impl VisitorMut for Check<'_> {
    type Break = Box<SqlError>;

    fn pre_visit_query(&mut self, query: &mut Query) -> Checked {
        self.0.enter(query);
        let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
            (query.body.as_ref(), &mut query.order_by)
        else {
            return ControlFlow::Continue(());
        };
        let (namesakes, results) = (self.namesakes(factors(&select.from)), free_names::own_results(select));
        let mut open = keys.iter_mut().filter(|key| !namesakes.is_empty() && !is_among(&key.expr, &results));
        open.try_for_each(|key| self.part(&mut key.expr, &namesakes, true))
    }

    fn post_visit_query(&mut self, _: &mut Query) -> Checked {
        self.0.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> Checked {
        self.condition(&select.from, &mut select.selection)?;
        let namesakes = self.namesakes(factors(&select.from));
        if namesakes.is_empty() {
            return ControlFlow::Continue(());
        }
        let from = std::mem::take(&mut select.from);
        let checked = self.part(select, &namesakes, true);
        select.from = from;
        checked?;
        let mut before = vec![];
        for table in &mut select.from {
            let first = before.len();
            self.relation(&mut table.relation, &mut before)?;
            for join in &mut table.joins {
                let left = before.len();
                self.relation(&mut join.relation, &mut before)?;
                match constraint_mut(&mut join.join_operator) {
                    Some(JoinConstraint::On(condition)) => self.part(condition, &before[first..], true)?,
                    Some(JoinConstraint::Using(names)) => {
                        check_common(names, &before[first..left], "left")?;
                        check_common(names, &before[left..], "right")?;
                    }
                    _ => {}
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> Checked {
        let tables: Vec<TableWithJoins> = changed_tables(statement).into_iter().cloned().collect();
        if let Statement::Update(Update { selection, .. }) | Statement::Delete(Delete { selection, .. }) = statement {
            self.condition(&tables, selection)?;
        }
        let namesakes = self.namesakes(if let Statement::Merge(merge) = &*statement { vec![&merge.source] } else { factors(&tables) });
        if namesakes.is_empty() { ControlFlow::Continue(()) } else { self.part(statement, &namesakes, false) }
    }
}
