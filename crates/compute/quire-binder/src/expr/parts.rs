//! Binds subscripts and field selections, both for reading and as assignment targets.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::marks;
use sqlparser::ast::{self, AccessExpr, Subscript};

use super::{only_word, syntax_error};
use crate::builtins::type_info;
use crate::tree::{CastContext, Expr, ExprKind, Position, Step};
use crate::{Binder, Result, SqlError, Type};

/// The maximum number of dimensions of an array, as in PostgreSQL.
const DIMENSIONS_MAX: usize = 6;

/// Returns the field name after a dot. sqlparser parses `user` and similar keywords there as calls.
pub(super) fn field_word(access: &AccessExpr) -> Option<&ast::Ident> {
    match access {
        AccessExpr::Dot(ast::Expr::Identifier(word)) => Some(word),
        AccessExpr::Dot(ast::Expr::Function(ast::Function { name, args: ast::FunctionArguments::None, .. })) => only_word(name),
        _ => None,
    }
}

impl Binder<'_> {
    pub(super) fn parts(&mut self, root: &ast::Expr, mut chain: &[AccessExpr]) -> Result<Expr> {
        let mut value = match root {
            // Without parentheses, the words before the first subscript are the name of a column.
            ast::Expr::Identifier(first) => {
                let name: Vec<ast::Ident> = [first].into_iter().chain(chain.iter().map_while(field_word)).cloned().collect();
                chain = &chain[name.len() - 1..];
                self.column_reference(&name)?
            }
            _ => self.expr(root)?,
        };
        for mut step in self.steps(chain)? {
            let at = value.at;
            value = match &step {
                Step::Field(_, name) => self.field(value, name, at)?,
                _ => Expr { at, ty: self.subscripts(value.ty, &mut step, at)?, kind: ExprKind::Part(Box::new(self.as_base(value)), step) },
            };
        }
        Ok(value)
    }

    /// Binds a chain of field selections and subscripts, such as `.x[1]`, without checking them against the value's type.
    fn steps(&mut self, chain: &[AccessExpr]) -> Result<Vec<Step>> {
        let runs = chain.chunk_by(|left, right| matches!((left, right), (AccessExpr::Subscript(_), AccessExpr::Subscript(_))));
        runs.map(|run| self.step(run)).collect()
    }

    fn step(&mut self, run: &[AccessExpr]) -> Result<Step> {
        let mut bound = |written: Option<&ast::Expr>| written.map(|written| self.expr(written)).transpose();
        let (mut slices, mut is_slice) = (vec![], false);
        for access in run {
            slices.push(match access {
                AccessExpr::Subscript(Subscript::Index { index }) => [Some(Expr::integer(1, Type::INT4)), bound(Some(index))?],
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
                    is_slice = true;
                    [bound(lower_bound.as_ref())?, bound(upper_bound.as_ref())?]
                }
                AccessExpr::Dot(other) => match field_word(access).ok_or_else(|| syntax_error(other))? {
                    field if marks::is_all_fields(field) => {
                        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "row expansion via \"*\" is not supported here"));
                    }
                    field => return Ok(Step::Field(0, fold(field))),
                },
            });
        }
        Ok(if is_slice { Step::Slices(slices) } else { Step::Subscripts(slices.into_iter().filter_map(|[_, index]| index).collect()) })
    }

    /// Builds the new value of a column after `SET column[1].x = value`. `whole` is the column's value before the assignment.
    pub fn assign_part(&mut self, whole: Expr, chain: &[AccessExpr], value: Expr, column: &str) -> Result<Expr> {
        let steps = self.steps(chain)?;
        self.with_part(whole, steps, value, column)
    }

    /// Builds the new value of a column after assigning to the part that the bound `steps` select. Coerces their subscripts and resolves
    /// their field names.
    pub fn with_part(&mut self, whole: Expr, mut steps: Vec<Step>, value: Expr, column: &str) -> Result<Expr> {
        let (whole_type, at) = (whole.ty, whole.at);
        let (mut ty, mut target) = (whole_type, column.to_string());
        for step in &mut steps {
            match step {
                Step::Field(place, name) => {
                    (*place, ty) = self.assigned_field(ty, &std::mem::replace(&mut target, name.clone()), name, at)?
                }
                _ => ty = self.subscripts(ty, step, at)?,
            }
        }
        let value = match steps.last() {
            None => return self.assign(value, ty, column),
            Some(Step::Field(..)) => self.assign_to(value, ty, &|| format!("subfield \"{target}\" is of type"))?,
            Some(_) => self.assign_to(value, ty, &|| format!("subscripted assignment to \"{target}\" requires type"))?,
        };
        // A domain is checked once, after all assignments to the column.
        let whole = match whole.kind {
            ExprKind::Cast(inner, _) if inner.ty == whole_type.base(self.catalog) => *inner,
            _ => self.as_base(whole),
        };
        self.assign(Expr { at, ty: whole.ty, kind: ExprKind::WithPart(Box::new([whole, value]), steps) }, whole_type, column)
    }

    fn assigned_field(&self, row: Type, column: &str, name: &str, at: Position) -> Result<(usize, Type)> {
        let refusal =
            |code, reason: String| at.error(code, format!("cannot assign to field \"{name}\" of column \"{column}\" because {reason}"));
        let fields = self
            .fields(row)
            .ok_or_else(|| refusal(sqlstate::DATATYPE_MISMATCH, format!("its type {} is not a composite type", self.shown(row))))?;
        let place = fields.iter().position(|(known, _)| known == name);
        let place = place
            .ok_or_else(|| refusal(sqlstate::UNDEFINED_COLUMN, format!("there is no such column in data type {}", self.shown(row))))?;
        Ok((place, fields[place].1))
    }

    /// Coerces one run of subscripts for a container type, and returns the type of the selected element or slice.
    fn subscripts(&mut self, container: Type, step: &mut Step, at: Position) -> Result<Type> {
        let container = container.base(self.catalog);
        let (is_slice, count, values): (bool, usize, Vec<&mut Expr>) = match step {
            Step::Subscripts(subscripts) => (false, subscripts.len(), subscripts.iter_mut().collect()),
            Step::Slices(slices) => (true, slices.len(), slices.iter_mut().flatten().flatten().collect()),
            Step::Field(..) => unreachable!("the callers look up fields"),
        };
        let element = match container {
            Type::JSONB if is_slice => return Err(at.error(sqlstate::DATATYPE_MISMATCH, "jsonb subscript does not support slices")),
            Type::JSONB => Some(Type::JSONB),
            Type::HSTORE if is_slice || count > 1 => {
                return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, "hstore allows only one subscript"));
            }
            Type::HSTORE => Some(Type::TEXT),
            _ if count > DIMENSIONS_MAX => {
                let message = format!("number of array dimensions ({count}) exceeds the maximum allowed ({DIMENSIONS_MAX})");
                return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
            }
            _ => container.element(self.catalog).or_else(|| type_info(container.oid)?.element),
        };
        let element = element.ok_or_else(|| {
            at.error(
                sqlstate::DATATYPE_MISMATCH,
                format!("cannot subscript type {} because it does not support subscripting", self.shown(container)),
            )
        })?;
        for value in values {
            *value = self.subscript(container, value.take())?;
        }
        match is_slice {
            false => Ok(element),
            true if container.element(self.catalog).is_some() => self.array_type(element),
            true => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "slices of fixed-length arrays not implemented")),
        }
    }

    fn subscript(&mut self, container: Type, value: Expr) -> Result<Expr> {
        let (given, at) = (value.ty, value.at);
        let (ty, refusal) = match container {
            Type::HSTORE => (Type::TEXT, "hstore subscript must have type text"),
            Type::JSONB => {
                let ty = [Type::TEXT, Type::INT4].into_iter().find(|ty| self.can_coerce(given, *ty, CastContext::Implicit));
                let ty = ty.ok_or_else(|| {
                    at.error(sqlstate::DATATYPE_MISMATCH, format!("subscript type {} is not supported", self.shown(given)))
                        .with_hint("jsonb subscript must be coercible to either integer or text.")
                })?;
                return self.convert(value, ty, CastContext::Implicit);
            }
            _ => (Type::INT4, "array subscript must have type integer"),
        };
        self.coerce(value, ty, CastContext::Assignment)?.ok_or_else(|| at.error(sqlstate::DATATYPE_MISMATCH, refusal))
    }
}
