//! The columns that INSERT and SET name, and the values that they assign to columns or to parts of them.

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, without_parentheses};
use quire_syntax::marks;
use sqlparser::ast::{self, AccessExpr};

use crate::expr::{is_default, start};
use crate::names::position;
use crate::tree::{Assignments, Column, DEFAULT, Expr, ExprKind, Position, Relation, Step, SubqueryKind, definition};
use crate::{Binder, Clause, Result, SqlError, Type};

/// The target of an assignment: a column, or a field or element of it.
pub(super) struct Destination {
    pub(super) column: usize,
    pub(super) steps: Vec<AccessExpr>,
    pub(super) at: Position,
}

impl Destination {
    /// Whether two assignment targets conflict. A column may be assigned twice only if both assignments are to parts of it.
    pub(super) fn overlaps(&self, other: &Destination) -> bool {
        self.column == other.column && (self.steps.is_empty() || other.steps.is_empty())
    }
}

impl Binder<'_> {
    pub(super) fn destination(&self, target: &Relation, name: &ast::ObjectName) -> Result<Destination> {
        let (mut parts, at) = (name.0.iter().filter_map(ast::ObjectNamePart::as_ident), position(name));
        let first = parts.next().map(fold).unwrap_or_default();
        // The scope has the names that the columns had when a stored text was written.
        let items = self.scope.level().items.iter().filter(|item| item.relation.as_ref().is_some_and(|(id, _)| *id == target.id));
        let id = items.flat_map(|item| &item.columns).find(|(name, _)| *name == first).and_then(|(_, value)| value.as_column());
        let Some(column) = target.columns.iter().position(|column| Some(column.id) == id) else {
            return Err(at.error(
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{first}\" of relation \"{}\" does not exist", definition(target).name),
            ));
        };
        let mut steps = vec![];
        for part in parts {
            match marks::inserted_subscripts(part)? {
                Some(subscripts) => steps.extend(subscripts),
                None => steps.push(AccessExpr::Dot(ast::Expr::Identifier(part.clone()))),
            }
        }
        Ok(Destination { column, steps, at })
    }

    fn value_or_default(&mut self, value: &ast::Expr) -> Result<Expr> {
        if is_default(value) { Ok(Expr::column(DEFAULT, Type::UNKNOWN).at(start(value))) } else { self.expr(value) }
    }

    /// Binds the values of an inserted or assigned row, which may contain DEFAULT and `t.*`.
    pub(super) fn assigned_row<'e>(&mut self, row: impl ExactSizeIterator<Item = &'e ast::Expr>) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(row.len());
        for value in row {
            match self.expand(value)? {
                Some(fields) => values.extend(fields.into_iter().map(|(_, field)| field)),
                None => values.push(self.value_or_default(value)?),
            }
        }
        Ok(values)
    }

    /// Builds a column's value after an assignment. The old value `before` is used only if a part of the column is assigned.
    pub(super) fn assigned(&mut self, column: &Column, steps: &[AccessExpr], before: Expr, value: Expr) -> Result<Expr> {
        let whole = match (steps.first(), value.as_column() == Some(DEFAULT)) {
            (None, true) => return Ok(Expr { ty: column.ty, ..value }),
            (None, false) => value,
            (Some(AccessExpr::Dot(_)), true) => {
                return Err(value.at.error(sqlstate::FEATURE_NOT_SUPPORTED, "cannot set a subfield to DEFAULT"));
            }
            (Some(AccessExpr::Subscript(_)), true) => {
                return Err(value.at.error(sqlstate::FEATURE_NOT_SUPPORTED, "cannot set an array element to DEFAULT"));
            }
            (Some(_), false) => self.assign_part(before, steps, value, &column.name)?,
        };
        self.assign(whole, column.ty, &column.name)
    }

    /// Binds the SET list of an UPDATE, MERGE or ON CONFLICT.
    pub(super) fn assignments(&mut self, target: &Relation, list: &[ast::Assignment]) -> Result<Assignments> {
        self.set_clause(Clause::Update);
        let (mut set, mut given) = (Assignments::default(), vec![]);
        for ast::Assignment { target, value } in list {
            match target {
                ast::AssignmentTarget::ColumnName(name) => {
                    let (subscripts, value) = marks::assigned_subscripts(value);
                    given.push((name, subscripts, self.value_or_default(value)?));
                }
                ast::AssignmentTarget::Tuple(names) => {
                    let values = self.values_for_several(value, &mut set)?;
                    if values.len() != names.len() {
                        return Err(start(value).error(sqlstate::SYNTAX_ERROR, "number of columns does not match number of values"));
                    }
                    given.extend(names.iter().zip(values).map(|(name, value)| (name, vec![], value)));
                }
            }
        }
        let mut destinations: Vec<Destination> = vec![];
        for (name, subscripts, value) in given {
            let mut destination = self.destination(target, name)?;
            destination.steps.extend(subscripts);
            let column = &target.columns[destination.column];
            match set.columns.iter().position(|known| *known == destination.column) {
                Some(place) if destinations[place].overlaps(&destination) => return Err(assigned_twice(&column.name)),
                Some(place) => set.values[place] = self.assigned(column, &destination.steps, set.values[place].take(), value)?,
                None => {
                    set.values.push(self.assigned(column, &destination.steps, column.expr().at(destination.at), value)?);
                    set.columns.push(destination.column);
                    destinations.push(destination);
                }
            }
        }
        Ok(set)
    }

    /// Binds the right side of a multiple-column assignment `(a, b) = …`, and returns one value for each column.
    fn values_for_several(&mut self, source: &ast::Expr, set: &mut Assignments) -> Result<Vec<Expr>> {
        let (source, at) = (without_parentheses(source), start(source));
        let query = match source {
            ast::Expr::Subquery(query) => Box::new(self.query(query)?),
            ast::Expr::Tuple(values) => return self.assigned_row(values.iter()),
            ast::Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("row") => {
                return self.assigned_row(row_fields(call)?.iter());
            }
            _ => {
                return Err(at.error(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression",
                ));
            }
        };
        let fields: Vec<(String, Type)> = query.columns.iter().zip(1..).map(|(column, number)| (format!("f{number}"), column.ty)).collect();
        if let [(_, ty)] = fields.as_slice() {
            return Ok(vec![Expr::new(ExprKind::Subquery(query, SubqueryKind::Scalar), *ty).at(at)]);
        }
        let (id, row_type) = (self.new_id(), self.record_type(fields.clone()));
        set.subqueries.push((id, Expr::new(ExprKind::Subquery(query, SubqueryKind::Row), row_type).at(at)));
        let field =
            |(place, (name, ty))| Expr::new(ExprKind::Part(Box::new(Expr::column(id, row_type)), Step::Field(place, name)), ty).at(at);
        Ok(fields.into_iter().enumerate().map(field).collect())
    }
}

pub(super) fn assigned_twice(column: &str) -> SqlError {
    SqlError::syntax(format!("multiple assignments to same column \"{column}\""))
}

/// Returns the field expressions of a parsed `ROW (…)` constructor.
fn row_fields(call: &ast::Function) -> Result<Vec<ast::Expr>> {
    let refused = || SqlError::unsupported("this form of ROW");
    let ast::FunctionArguments::List(list) = &call.args else { return Err(refused()) };
    let field = |argument: &ast::FunctionArg| match argument {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) => Ok(value.clone()),
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::QualifiedWildcard(name)) => {
            Ok(ast::Expr::QualifiedWildcard(name.clone(), ast::helpers::attached_token::AttachedToken::empty()))
        }
        _ => Err(refused()),
    };
    list.args.iter().map(field).collect()
}
