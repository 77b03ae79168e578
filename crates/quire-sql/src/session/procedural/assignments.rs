//! What assignments of PL/pgSQL compute: casts, and values with one part replaced.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, AccessExpr, Ident, Subscript};
use quire_binder::tree::{CastContext, Expr};
use quire_binder::{Binder, Type};
use quire_plpgsql::{Part, Scalar, Value};

use crate::SqlError;
use crate::planner::binding::select_values;
use crate::planner::parameters::{Parameters, Sender};
use crate::session::connection::Session;
use crate::session::procedural::values::{declared_type, to_array};

/// Compiled assignments that a session keeps.
const ASSIGNMENTS_MAX: usize = 1000;

impl Session {
    /// A value as a variable of that type has it.
    pub(super) fn assigned(&mut self, value: &Value, to: &Scalar) -> Result<Value, SqlError> {
        let ty = declared_type(to);
        self.computed_assignment(&[value], (ty, vec![]), &|binder| assignment(binder, ty))
    }

    /// A variable's value with one of its parts replaced.
    pub(super) fn with_part(&mut self, whole: &Value, parts: &[Part], with: &Value) -> Result<Value, SqlError> {
        let (mut values, mut chain) = (vec![with, whole], vec![]);
        let mut given = |value| {
            values.push(value);
            parameter(values.len())
        };
        for part in parts {
            chain.push(match part {
                Part::Index(at) if at.is_null() => return Err(SqlError::new("22004", "array subscript in assignment must not be null")),
                Part::Index(at) => AccessExpr::Subscript(Subscript::Index { index: given(at) }),
                Part::Slice(from, to) => {
                    let (lower_bound, upper_bound) = (from.as_ref().map(&mut given), to.as_ref().map(&mut given));
                    AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None })
                }
                Part::Field(name) => AccessExpr::Dot(ast::Expr::Identifier(Ident::with_quote('"', &**name))),
            });
        }
        self.computed_assignment(&values, (Type::of(whole.ty), chain.clone()), &|binder| {
            let root = Box::new(ast::Expr::Nested(Box::new(parameter(2))));
            let part = binder.expr(&ast::Expr::CompoundFieldAccess { root, access_chain: chain.clone() })?;
            let (whole, value) = (binder.expr(&parameter(2))?, assignment(binder, part.ty)?);
            binder.assign_part(whole, &chain, value, "variable")
        })
    }

    /// Computes an expression over `values`, of which the first is assigned to this part of this type.
    fn computed_assignment(
        &mut self,
        values: &[&Value],
        (ty, part): (Type, Vec<AccessExpr>),
        bind: &dyn Fn(&mut Binder<'_>) -> Result<Expr, SqlError>,
    ) -> Result<Value, SqlError> {
        self.enter_open_transaction();
        let arrays = values.iter().map(|value| to_array(value)).collect::<Result<_, _>>()?;
        let parameters = Parameters::new(values.iter().map(|value| Type::of(value.ty)).collect(), arrays, Sender::Client);
        let (key, cache) = ((parameters.types[0], ty, part), &mut self.procedural.assignments);
        let compiled = match cache.get(&key).filter(|compiled| compiled.is_for(&parameters, &self.statement)) {
            Some(compiled) => compiled.clone(),
            None => {
                let compiled = Arc::new(
                    self.statement.compiled(&parameters, &mut |binder| bind(binder).map(|expr| select_values(binder, vec![expr])))?,
                );
                if cache.len() >= ASSIGNMENTS_MAX {
                    cache.clear();
                }
                cache.insert(key, compiled.clone());
                compiled
            }
        };
        self.statement.compute(&compiled, &parameters)?.ok_or_else(|| SqlError::internal("an assignment needs a query"))
    }
}

fn parameter(number: usize) -> ast::Expr {
    ast::Expr::Value(ast::Value::Placeholder(format!("${number}")).into())
}

/// The first parameter as a value of a type. Where there is no cast, PL/pgSQL reads the value's text.
fn assignment(binder: &mut Binder<'_>, ty: Type) -> Result<Expr, SqlError> {
    let value = binder.expr(&parameter(1))?;
    for context in [CastContext::Assignment, CastContext::Explicit] {
        if (ty.is_builtin() || !value.ty.is(Type::RECORD))
            && let Some(cast) = binder.coerce(value.clone(), ty, context)?
        {
            return Ok(cast);
        }
    }
    let text = binder.cast(value, Type::TEXT)?;
    binder.cast(text, ty)
}
