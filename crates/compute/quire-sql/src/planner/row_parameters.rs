//! Passes PL/pgSQL row variables as parameters. Each field is a parameter of its own, so `to_jsonb(OLD)` and `NEW.*` never print or parse a
//! row.

use arrow::array::Array;
use quire_binder::tree::walk::replacing;
use quire_binder::tree::{CastContext, Expr, ExprKind, Statement, Step};
use quire_binder::{Binder, Type};

use crate::planner::parameters::{Parameters, is_anonymous, with_fields};

/// A row-valued parameter, whose fields are passed as separate parameters.
#[derive(Clone)]
pub(crate) struct RowParameter {
    pub(crate) place: usize,
    /// The parameter index of the row's first field. The other fields follow it.
    pub(crate) first: usize,
    pub(crate) names: Vec<String>,
}

impl Parameters {
    fn row(&self, place: usize) -> Option<&RowParameter> {
        self.rows.iter().find(|row| row.place == place)
    }

    /// Returns a parameter's type, and registers the fields of an anonymous record with the binder.
    pub(super) fn bound_type(&self, binder: &mut Binder<'_>, place: usize) -> Type {
        match (self.types[place], self.row(place)) {
            (Type::RECORD, Some(row)) => {
                let fields =
                    row.names.iter().zip(row.first..).map(|(name, field)| (name.clone(), self.bound_type(binder, field))).collect();
                binder.record_type(fields)
            }
            (ty, _) => self.values.get(place).map_or(ty, |value| with_fields(binder, ty, value.data_type())),
        }
    }

    /// Replaces each row-valued parameter in a bound statement by a row constructor over its fields' parameters, or by the parameter of the
    /// field that is selected.
    pub(crate) fn spread_rows(&self, statement: &mut Statement) {
        if self.rows.is_empty() {
            return;
        }
        statement.walk_mut(&mut replacing(|expr| {
            let value = match &expr.kind {
                ExprKind::Parameter(place) => self.spread(self.row(*place)?.place),
                ExprKind::Part(row, Step::Field(field, _)) if let ExprKind::Parameter(place) = row.kind => {
                    self.spread(self.row(place).filter(|row| *field < row.names.len())?.first + field)
                }
                _ => return None,
            };
            let is_same = value.ty == expr.ty || is_anonymous(expr.ty);
            Some(Expr::new(if is_same { value.kind } else { ExprKind::Cast(Box::new(value), CastContext::Implicit) }, expr.ty).at(expr.at))
        }));
    }

    fn spread(&self, place: usize) -> Expr {
        let fields =
            |row: &RowParameter| row.names.iter().zip(row.first..).map(|(name, field)| (name.clone(), self.spread(field))).collect();
        Expr::new(self.row(place).map(fields).map_or(ExprKind::Parameter(place), ExprKind::Row), self.types[place])
    }
}
