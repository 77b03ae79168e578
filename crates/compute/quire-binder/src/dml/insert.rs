//! INSERT: its columns, its rows and ON CONFLICT.

use quire_error::sqlstate;
use quire_syntax::identifiers::{split, syntax_error};
use quire_syntax::marks::{self, ConflictElement};
use sqlparser::ast;

use super::assignments::Destination;
use super::hidden_column_in;
use crate::tree::{Action, Body, Change, ConflictTarget, ConflictUpdate, Expr, HiddenColumn, Insert, OnConflict, Relation};
use crate::{Binder, Clause, Result, SqlError, Type, Visibility};

/// The target columns of an INSERT.
pub(super) struct ColumnList<'t> {
    target: &'t Relation,
    /// Each assignment target, with the index of its column among the distinct target columns.
    destinations: Vec<(Destination, usize)>,
    is_written: bool,
}

impl ColumnList<'_> {
    /// Builds an INSERT into these columns from rows that [`Binder::inserted_row`] has bound.
    pub(super) fn insert(&self, rows: Vec<Vec<Expr>>) -> Insert {
        let mut columns = vec![0; rows.first().map_or(0, Vec::len)];
        for (destination, place) in &self.destinations {
            if let Some(column) = columns.get_mut(*place) {
                *column = destination.column;
            }
        }
        Insert { columns, rows, query: None, overriding: None }
    }
}

impl Binder<'_> {
    pub(super) fn insert_statement(&mut self, insert: &ast::Insert) -> Result<Change> {
        let ast::TableObject::TableName(name) = &insert.table else { return Err(SqlError::unsupported("INSERT INTO a function or query")) };
        let target = self.changed_relation(name, marks::insert_alias(insert), false)?;
        self.set_visibility(target.id, Visibility::Hidden);
        let list = self.inserted_columns(&target, &insert.columns)?;
        let rows = match insert.source.as_deref() {
            None if list.is_written => return Err(SqlError::syntax("syntax error at or near \"DEFAULT\"")),
            None => list.insert(vec![vec![]]),
            Some(query) => match plain_values(query) {
                Some(values) => self.inserted_values(&list, values)?,
                None => self.inserted_query(&list, query)?,
            },
        };
        self.set_visibility(target.id, Visibility::Full);
        let conflict = match &insert.on {
            Some(ast::OnInsert::OnConflict(conflict)) => Some(Box::new(self.on_conflict(conflict, name, &target)?)),
            Some(_) => return Err(SqlError::unsupported("ON DUPLICATE KEY UPDATE")),
            None => None,
        };
        let returning = self.returning(insert.returning.as_deref(), &target)?;
        Ok(Change { returning, ..Change::new(target, Action::Insert(Insert { overriding: marks::overriding(insert), ..rows }, conflict)) })
    }

    /// Resolves the column list of an INSERT. An empty list means all columns.
    pub(super) fn inserted_columns<'t>(&self, target: &'t Relation, names: &[ast::ObjectName]) -> Result<ColumnList<'t>> {
        if names.is_empty() {
            let all = (0..target.columns.len()).map(|column| (Destination { column, steps: vec![], at: Default::default() }, column));
            return Ok(ColumnList { target, destinations: all.collect(), is_written: false });
        }
        let (mut destinations, mut distinct) = (Vec::<(Destination, usize)>::new(), 0);
        for name in names {
            let next = self.destination(target, name)?;
            let place = match destinations.iter().find(|(earlier, _)| earlier.column == next.column) {
                Some((earlier, _)) if earlier.overlaps(&next) => {
                    return Err(next.at.error(
                        sqlstate::DUPLICATE_COLUMN,
                        format!("column \"{}\" specified more than once", target.columns[next.column].name),
                    ));
                }
                Some((_, place)) => *place,
                None => distinct,
            };
            distinct = distinct.max(place + 1);
            destinations.push((next, place));
        }
        Ok(ColumnList { target, destinations, is_written: true })
    }

    pub(super) fn inserted_values(&mut self, list: &ColumnList<'_>, values: &ast::Values) -> Result<Insert> {
        self.set_clause(if values.rows.len() == 1 { Clause::SingleValues } else { Clause::Values });
        let (mut rows, mut width) = (Vec::with_capacity(values.rows.len()), None);
        for row in &values.rows {
            quire_kit::cancel::check()?;
            let given = self.assigned_row(row.iter())?;
            if *width.get_or_insert(given.len()) != given.len() {
                return Err(given
                    .first()
                    .map(|first| first.at)
                    .unwrap_or_default()
                    .error(sqlstate::SYNTAX_ERROR, "VALUES lists must all be the same length"));
            }
            rows.push(self.inserted_row(list, given)?);
        }
        Ok(list.insert(rows))
    }

    /// Binds the query of INSERT … SELECT. An untyped literal or parameter in its select list gets the type of its target column.
    fn inserted_query(&mut self, list: &ColumnList<'_>, query: &ast::Query) -> Result<Insert> {
        let mut query = self.query_with_unknowns(query)?;
        let mut given = vec![];
        for place in 0..query.columns.len() {
            let mut value = query.columns[place].expr();
            if let Body::Select(select) = &query.body {
                let target = &select.targets[place];
                value = if target.ty.is(Type::UNKNOWN) { target.clone() } else { value.at(target.at) };
            }
            if let Some((destination, _)) = list.destinations.get(place).filter(|(destination, _)| destination.steps.is_empty()) {
                self.resolve_column(&mut query, place, list.target.columns[destination.column].ty.base(self.catalog).plain())?;
                value = query.columns[place].expr().at(value.at);
            } else if let (Body::Select(select), true) = (&mut query.body, value.ty.is(Type::UNKNOWN)) {
                // Only the assignment knows the type of a part, so the literal moves there.
                (select.targets[place], query.columns[place].ty) = (Expr::null(Type::TEXT), Type::TEXT);
            }
            given.push(value);
        }
        Ok(Insert { query: Some(Box::new(query)), ..list.insert(vec![self.inserted_row(list, given)?]) })
    }

    /// Assigns a row's values to the INSERT's targets, and returns one value for each distinct column that gets one.
    fn inserted_row(&mut self, list: &ColumnList<'_>, given: Vec<Expr>) -> Result<Vec<Expr>> {
        if let Some(extra) = given.get(list.destinations.len()) {
            return Err(extra.at.error(sqlstate::SYNTAX_ERROR, "INSERT has more expressions than target columns"));
        }
        if let Some((extra, _)) = list.destinations.get(given.len()).filter(|_| list.is_written) {
            let error = extra.at.error(sqlstate::SYNTAX_ERROR, "INSERT has more target columns than expressions");
            let hint = "The insertion source is a row expression containing the same number of columns expected by the INSERT. \
                        Did you accidentally use extra parentheses?";
            let is_row =
                matches!(given.as_slice(), [row] if self.fields(row.ty).is_some_and(|fields| fields.len() == list.destinations.len()));
            return Err(if is_row { error.with_hint(hint) } else { error });
        }
        let mut row = Vec::with_capacity(given.len());
        for ((destination, place), value) in list.destinations.iter().zip(given) {
            let column = &list.target.columns[destination.column];
            if *place == row.len() {
                row.push(Expr::null(column.ty.base(self.catalog)).at(destination.at));
            }
            row[*place] = self.assigned(column, &destination.steps, row[*place].take(), value)?;
        }
        Ok(row)
    }

    fn on_conflict(&mut self, conflict: &ast::OnConflict, table: &ast::ObjectName, relation: &Relation) -> Result<OnConflict> {
        let target = match &conflict.conflict_target {
            None => ConflictTarget::Any,
            Some(ast::ConflictTarget::OnConstraint(name)) => ConflictTarget::Constraint(split(name)?.1),
            Some(ast::ConflictTarget::Columns { columns, predicate: None }) => self.conflict_index(columns)?,
            Some(ast::ConflictTarget::Columns { .. }) => return Err(syntax_error(&"WHERE")),
        };
        let ast::OnConflictAction::DoUpdate(update) = &conflict.action else {
            return Ok(OnConflict { target, arbiter: None, partition_arbiters: vec![], update: None });
        };
        if target == ConflictTarget::Any {
            return Err(SqlError::syntax("ON CONFLICT DO UPDATE requires inference specification or constraint name")
                .with_hint("For example, ON CONFLICT (column_name)."));
        }
        let excluded = self.add_target(table, Some(&ast::Ident::new("excluded")), false)?;
        let set = self.assignments(relation, &update.assignments)?;
        let filter = update.selection.as_ref().map(|filter| self.condition(filter, Clause::Where, "WHERE")).transpose()?;
        self.set_visibility(excluded.id, Visibility::Hidden);
        let values = set.values.iter().chain(set.subqueries.iter().map(|(_, subquery)| subquery)).chain(&filter);
        if let Some(name) = hidden_column_in(values, &excluded, &HiddenColumn::ALL[2..]).and_then(HiddenColumn::name) {
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column excluded.{name} does not exist")));
        }
        Ok(OnConflict { target, arbiter: None, partition_arbiters: vec![], update: Some(ConflictUpdate { excluded, set, filter }) })
    }

    fn conflict_index(&mut self, names: &[ast::Ident]) -> Result<ConflictTarget> {
        let (mut keys, mut predicate) = (vec![], None);
        for name in names {
            match marks::conflict_element(name)? {
                ConflictElement::Predicate(condition) => {
                    predicate = Some(self.condition(&condition, Clause::IndexPredicate, "WHERE").map_err(SqlError::without_place)?);
                }
                ConflictElement::Expression(key) => {
                    keys.push(self.expr_in(&key, Clause::IndexExpression).map_err(SqlError::without_place)?)
                }
                ConflictElement::Column => keys.push(self.column(std::slice::from_ref(name))?),
            }
        }
        Ok(ConflictTarget::Index { keys, predicate })
    }
}

/// Returns the VALUES list of a query that has no other clause. An INSERT coerces each value of such a list separately.
fn plain_values(mut query: &ast::Query) -> Option<&ast::Values> {
    loop {
        let ast::Query { with: None, body, order_by: None, limit_clause: None, fetch: None, locks, .. } = query else { return None };
        match body.as_ref() {
            ast::SetExpr::Values(values) if locks.is_empty() => return Some(values),
            ast::SetExpr::Query(inner) if locks.is_empty() => query = inner,
            _ => return None,
        }
    }
}
