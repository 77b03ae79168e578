//! Evaluates PL/pgSQL assignments: casts, and replacing an element or field of a value.

use quire_binder::tree::{CastContext, Expr};
use quire_binder::{Binder, Type};
use quire_error::sqlstate;
use quire_plpgsql::{Datum, Part, Query, Value};
use quire_types::SqlType;
use quire_values::TimeContext;
use sqlparser::ast::{self, AccessExpr, Ident, Subscript};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::planner::binding::select_values;
use crate::session::procedural::host::SessionHost;
use crate::session::procedural::values::{RECORD, shown};

/// The maximum number of PL/pgSQL assignment targets for which a session caches compiled assignments. The cache is cleared when it is full.
const TARGETS_MAX: usize = 1000;

/// The target of a PL/pgSQL assignment: its type, its declared oid and modifier, and the path to the assigned element or field.
pub(super) type Target = (SqlType, Option<(u32, i32)>, Vec<AccessExpr>);

impl SessionHost<'_> {
    /// Casts a value for assignment to a PL/pgSQL variable of the given type.
    pub(super) fn assigned(&mut self, value: Value, to: SqlType, declared: Option<(u32, i32)>) -> Result<Value, SqlError> {
        let ty = || declared.map_or_else(|| Type::of(to), |(oid, modifier)| Type { oid, modifier });
        self.computed_assignment(&[value], (to, declared, vec![]), &|binder| assignment(binder, ty()))
    }

    /// Casts a PL/pgSQL value for a column of a result or table. An anonymous record becomes its text.
    pub(super) fn stored(&mut self, value: &Value, ty: SqlType) -> Result<RowValue, SqlError> {
        match &value.datum {
            Datum::Null => Ok(RowValue::Null),
            _ if ty == RECORD => {
                let time_context = TimeContext::unknown().with_types_of(self.session.statement.cell.catalog());
                Ok(RowValue::text(&shown(value, &time_context)?.unwrap_or_default()))
            }
            Datum::Single(single) if RowValue::is_unchanged_by_cast(value.ty, ty) => Ok(single.clone()),
            _ => Ok(self.assigned(value.clone(), ty, None)?.datum.as_single().cloned().unwrap_or_default()),
        }
    }

    /// Converts a record as `to_json` does.
    pub(super) fn json_of(&mut self, record: &Value) -> Result<RowValue, SqlError> {
        // No variable is a `json` that is declared as `record`, so no assignment has this target.
        let target = (SqlType::Json, Some((Type::RECORD.oid, -1)), vec![]);
        let json = self.computed_assignment(std::slice::from_ref(record), target, &|binder| {
            let record = binder.expr(&parameter(1))?;
            let at = record.at;
            binder.call("to_json", vec![record], at)
        })?;
        Ok(json.datum.as_single().cloned().unwrap_or_default())
    }

    /// Returns a variable's value with one element, slice or field replaced.
    pub(super) fn with_part(&mut self, whole: Value, parts: &[Part], with: Value) -> Result<Value, SqlError> {
        let (ty, mut values, mut chain) = (whole.ty, vec![with, whole], vec![]);
        let mut given = |value: &Value| {
            values.push(value.clone());
            parameter(values.len())
        };
        for part in parts {
            chain.push(match part {
                Part::Index(at) if at.is_null() => {
                    return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array subscript in assignment must not be null"));
                }
                Part::Index(at) => AccessExpr::Subscript(Subscript::Index { index: given(at) }),
                Part::Slice(from, to) => {
                    let (lower_bound, upper_bound) = (from.as_ref().map(&mut given), to.as_ref().map(&mut given));
                    AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None })
                }
                Part::Field(name) => AccessExpr::Dot(ast::Expr::Identifier(Ident::with_quote('"', &**name))),
            });
        }
        self.computed_assignment(&values, (ty, None, chain.clone()), &|binder| {
            let root = Box::new(ast::Expr::Nested(Box::new(parameter(2))));
            let part = binder.expr(&ast::Expr::CompoundFieldAccess { root, access_chain: chain.clone() })?;
            let (whole, value) = (binder.expr(&parameter(2))?, assignment(binder, part.ty)?);
            binder.assign_part(whole, &chain, value, "variable")
        })
    }

    /// Evaluates an assignment's expression over `values`, the first of which is the value assigned to `target`. The compiled expression is
    /// cached.
    fn computed_assignment(
        &mut self,
        values: &[Value],
        target: Target,
        bind: &dyn Fn(&mut Binder<'_>) -> Result<Expr, SqlError>,
    ) -> Result<Value, SqlError> {
        let context = self.context()?;
        let (cache, statement) = (&mut self.session.procedural.assignments, &self.session.statement);
        if cache.len() >= TARGETS_MAX {
            cache.clear();
        }
        let variant = cache.entry(target).or_default().load(&Query::Text("", values), &mut self.values)?;
        let compiled = variant.compiled(statement, context, &mut |binder| bind(binder).map(|expr| select_values(binder, vec![expr])));
        let compiled = compiled?.ok_or_else(|| SqlError::internal("an assignment needs a query"))?;
        let value = compiled.value(&statement.cell, &self.values);
        self.values.clear();
        value
    }
}

fn parameter(number: usize) -> ast::Expr {
    ast::Expr::Value(ast::Value::Placeholder(format!("${number}")).into())
}

/// Binds the first parameter cast to `ty`. If there is no such cast, PL/pgSQL converts the value through text.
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
