//! WITH queries. Those of WITH RECURSIVE may read later ones, which are then bound on demand.

use std::rc::Rc;

use quire_error::sqlstate;
use quire_syntax::errors::AtSpan;
use quire_syntax::identifiers::fold;
use quire_syntax::marks::is_traversal;
use sqlparser::ast::{self, SetExpr};

use super::from::rename_columns_of;
use super::recursion::{Traversal, check_recursion};
use super::set_operations::result_value;
use super::{Clauses, change_in, named_values};
use crate::leniency::Leniency;
use crate::scope::Item;
use crate::tree::{CastContext, Column, Cte, Id, Position, Query, Relation, Source, Statement};
use crate::{Binder, Result, SqlError, Type};

/// The binder's state for the WITH clause of one query level.
#[derive(Default)]
pub(crate) struct WithQueries {
    entries: Vec<Entry>,
    /// The index of the WITH query that is being bound.
    current: Option<usize>,
    /// The bound WITH queries, each after those that it reads.
    bound: Vec<Cte>,
}

impl WithQueries {
    pub(super) fn ids(&self) -> impl Iterator<Item = Id> {
        self.entries.iter().map(|entry| entry.id)
    }
}

struct Entry {
    id: Id,
    name: String,
    state: State,
}

/// A parsed WITH query, followed by its SEARCH and CYCLE clauses.
type ParsedCte = Rc<[ast::Cte]>;

enum State {
    /// A non-recursive WITH query that is not visible because it is not bound yet.
    Hidden,
    Waiting(ParsedCte),
    /// A WITH query that is being bound, at a point where it may not refer to itself.
    Begun(ParsedCte),
    RecursiveTerm(RecursiveTerm),
    /// A bound WITH query with its columns. A data-modifying statement without RETURNING has none.
    Bound(Option<Vec<Column>>),
}

struct RecursiveTerm {
    written: ParsedCte,
    /// The columns of a recursive query's non-recursive term.
    columns: Vec<Column>,
    /// The columns that SEARCH and CYCLE add to the recursive query.
    added: Vec<Column>,
    traversals: Vec<Traversal>,
    /// The position of the recursive query's reference to itself.
    reference: Option<Position>,
}

impl Binder<'_> {
    /// Binds a WITH clause, and makes its queries visible in the current query level.
    pub fn with_clause(&mut self, with: Option<&ast::With>) -> Result<Vec<Cte>> {
        let Some(with) = with else { return Ok(vec![]) };
        let queries: Vec<&[ast::Cte]> = with.cte_tables.chunk_by(|_, next| is_traversal(next)).collect();
        let first = self.scope.level().with.entries.len();
        for written in &queries {
            let (ident, id) = (&written[0].alias.name, self.new_id());
            let (name, entries) = (fold(ident), &mut self.scope.level_mut().with.entries);
            if entries.iter().any(|entry| entry.name == name) {
                return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, format!("WITH query name \"{name}\" specified more than once"))
                    .at_span(ident.span));
            }
            entries.push(Entry { id, name, state: if with.recursive { State::Waiting(Rc::from(*written)) } else { State::Hidden } });
        }
        for (place, written) in (first..).zip(queries) {
            if !matches!(self.scope.level().with.entries[place].state, State::Bound(_)) {
                self.bind_cte(place, written)?;
            }
        }
        Ok(std::mem::take(&mut self.scope.level_mut().with.bound))
    }

    fn bind_cte(&mut self, place: usize, written: &[ast::Cte]) -> Result<()> {
        let ast::Cte { alias, query, materialized, .. } = &written[0];
        let (at, with) = (Position::from(alias.name.span), &mut self.scope.level_mut().with);
        let (id, name, outer) = (with.entries[place].id, fold(&alias.name), with.current.replace(place));
        if let State::Waiting(written) = &with.entries[place].state {
            with.entries[place].state = State::Begun(written.clone());
        }
        let mut statement = self.in_level(|binder| binder.query_or_change(query))?;
        if matches!(statement, Statement::Change(_)) && !self.scope.level().is_top {
            return Err(
                at.error(sqlstate::FEATURE_NOT_SUPPORTED, "WITH clause containing a data-modifying statement must be at the top level")
            );
        }
        let state = std::mem::replace(&mut self.scope.level_mut().with.entries[place].state, State::Hidden);
        let is_recursive = match (state, &mut statement) {
            (State::RecursiveTerm(RecursiveTerm { columns, traversals, reference: Some(reference), .. }), Statement::Query(query)) => {
                check_recursion(query, id, &name).map_err(|error| reference.locate(error))?;
                self.check_recursive_types(query, &columns, &name)?;
                self.add_traversals(query, id, &name, &traversals)?;
                true
            }
            _ if written.len() > 1 => return Err(at.error(sqlstate::SYNTAX_ERROR, "WITH query is not recursive")),
            _ => false,
        };
        let columns = statement.columns().map(|columns| renamed(columns, alias)).transpose()?;
        let column_aliases = alias.columns.iter().map(|column| fold(&column.name)).collect();
        let materialized = materialized.as_ref().map(|written| *written == ast::CteAsMaterialized::Materialized);
        let with = &mut self.scope.level_mut().with;
        (with.current, with.entries[place].state) = (outer, State::Bound(columns));
        with.bound.push(Cte { id, name, column_aliases, materialized, is_recursive, statement });
        Ok(())
    }

    /// Lets a query of WITH RECURSIVE refer to itself from here on, with the columns of its first term. Returns false if the query being
    /// bound is not such a query.
    pub(super) fn begin_recursive_term(&mut self, first_term: &Query) -> Result<bool> {
        let depth = self.scope.depth() - 1;
        let with = &self.scope.levels[depth].with;
        let Some((place, State::Begun(written))) = with.current.map(|place| (place, &with.entries[place].state)) else { return Ok(false) };
        let written = written.clone();
        let mut columns = renamed(&first_term.columns, &written[0].alias)?;
        for column in &mut columns {
            column.origin = None;
            column.ty = if column.ty == Type::UNKNOWN { Type::TEXT } else { column.ty };
        }
        let traversals = self.traversals(&written[1..], &columns)?;
        let added = self.traversal_values(&traversals, &named_values(&columns), &[])?;
        let added = self.target_list(added).columns;
        self.scope.levels[depth].with.entries[place].state =
            State::RecursiveTerm(RecursiveTerm { written, columns, added, traversals, reference: None });
        Ok(true)
    }

    /// Casts the columns of a recursive query's first term to the wider types that the recursive term computes. Returns whether it cast
    /// any, in which case the recursive term must be bound again.
    pub(super) fn widen_first_term(&mut self, first: &mut Query, recursive: &Query) -> Result<bool> {
        let depth = self.scope.depth() - 1;
        let with = &self.scope.levels[depth].with;
        let Some((entry, State::RecursiveTerm(term))) = with.current.map(|place| (place, &with.entries[place].state)) else {
            return Ok(false);
        };
        if !self.allows(Leniency::WidenedRecursion) || term.reference.is_none() || first.columns.len() != recursive.columns.len() {
            return Ok(false);
        }
        let wider = |place: usize| {
            let own = first.columns[place].ty;
            let overall = self.common_type(&[&result_value(first, place), &result_value(recursive, place)], "UNION").ok()?;
            let is_open = matches!(own.plain(), Type::UNKNOWN | Type::RECORD | Type::RECORD_ARRAY);
            (overall != own && !is_open && self.can_coerce(own, overall, CastContext::Explicit)).then_some((place, overall))
        };
        let (casts, written) = ((0..first.columns.len()).filter_map(wider).collect::<Vec<_>>(), term.written.clone());
        if casts.is_empty() || !self.may_rebind() {
            return Ok(false);
        }
        for (place, ty) in casts {
            self.cast_column(first, place, ty)?;
        }
        self.scope.levels[depth].with.entries[entry].state = State::Begun(written);
        self.begin_recursive_term(first)
    }

    /// Resolves a name to a WITH query, and returns its relation and scope item. Returns `None` if no WITH query has the name.
    pub(crate) fn cte_reference(&mut self, ident: &ast::Ident, alias: Option<&ast::TableAlias>) -> Result<Option<(Relation, Item)>> {
        let (name, at) = (fold(ident), Position::from(ident.span));
        let is_meant = |entry: &Entry| entry.name == name && !matches!(entry.state, State::Hidden);
        let found = self.scope.visible_levels().find_map(|(depth, level)| Some((depth, level.with.entries.iter().position(is_meant)?)));
        let Some((depth, place)) = found else { return Ok(None) };
        if let State::Waiting(written) = &self.scope.levels[depth].with.entries[place].state {
            let written = written.clone();
            let inner_levels = self.scope.levels.split_off(depth + 1);
            let bound = self.bind_cte(place, &written);
            self.scope.levels.extend(inner_levels);
            bound?;
        }
        let with = &mut self.scope.levels[depth].with;
        let (id, is_current) = (with.entries[place].id, with.current == Some(place));
        let (columns, unexpanded) = match &mut with.entries[place].state {
            State::Bound(Some(columns)) => (columns.clone(), 0),
            State::Bound(None) => {
                return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("WITH query \"{name}\" does not have a RETURNING clause")));
            }
            State::Begun(written) if is_current => return Err(early_reference(&written[0], &name, at)),
            State::RecursiveTerm(term) if is_current => {
                if term.reference.replace(at).is_some() {
                    return Err(at.error(
                        sqlstate::INVALID_RECURSION,
                        format!("recursive reference to query \"{name}\" must not appear more than once"),
                    ));
                }
                (term.columns.iter().chain(&term.added).cloned().collect(), term.added.len())
            }
            _ => return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, "mutual recursion between WITH items is not implemented")),
        };
        let (relation, item) = self.aliased_result(&name, alias, columns, Source::Cte(id))?;
        Ok(Some((relation, Item { unexpanded, ..item })))
    }
}

fn renamed(columns: &[Column], alias: &ast::TableAlias) -> Result<Vec<Column>> {
    let mut columns = columns.to_vec();
    let names = columns.iter_mut().map(|column| &mut column.name).collect();
    rename_columns_of("WITH query", names, alias).map_err(|error| error.at_span(alias.name.span))?;
    Ok(columns)
}

/// Returns the error 42P19 for a WITH query that refers to itself outside a recursive term.
fn early_reference(cte: &ast::Cte, name: &str, at: Position) -> SqlError {
    let fault = match Clauses::of(&cte.query).and_then(|clauses| clauses.merged(false)).map(|clauses| clauses.body) {
        Ok(SetExpr::SetOperation { op: ast::SetOperator::Union, .. }) => {
            return at.error(
                sqlstate::INVALID_RECURSION,
                format!("recursive reference to query \"{name}\" must not appear within its non-recursive term"),
            );
        }
        _ if change_in(&cte.query).is_some() => "must not contain data-modifying statements",
        _ => "does not have the form non-recursive-term UNION [ALL] recursive-term",
    };
    SqlError::new(sqlstate::INVALID_RECURSION, format!("recursive query \"{name}\" {fault}")).at_span(cte.alias.name.span)
}
