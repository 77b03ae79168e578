//! Which types can be grouped and sorted.

use quire_error::sqlstate;

use crate::builtins::{operator, type_info};
use crate::leniency::Leniency;
use crate::tree::Expr;
use crate::{Binder, Result, Type};

impl Binder<'_> {
    /// Fails if the type of a GROUP BY, DISTINCT or set operation key has no equality operator.
    pub fn require_equality(&self, key: &Expr) -> Result<()> {
        match self.type_without("=", key.ty) {
            None => Ok(()),
            Some(_) => Err(key
                .at
                .error(sqlstate::UNDEFINED_FUNCTION, format!("could not identify an equality operator for type {}", self.shown(key.ty)))),
        }
    }

    /// Fails if the type of a sort key has no ordering operator.
    pub fn require_order(&self, key: &Expr) -> Result<()> {
        if self.type_without("<", key.ty).is_none() {
            return Ok(());
        }
        let error =
            key.at.error(sqlstate::UNDEFINED_FUNCTION, format!("could not identify an ordering operator for type {}", self.shown(key.ty)));
        Err(error.with_hint("Use an explicit ordering operator or modify the query."))
    }

    /// Fails if a type, its elements or its fields cannot be compared with `comparison`, which is `=` or `<`.
    pub(crate) fn require_comparison(&self, comparison: &str, ty: Type) -> Result<()> {
        let Some(ty) = self.type_without(comparison, ty) else { return Ok(()) };
        let what = if comparison == "=" { "an equality operator" } else { "a comparison function" };
        Err(crate::SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("could not identify {what} for type {}", self.shown(ty))))
    }

    /// Returns the type, or a type nested in it, that has no default operator class for `comparison`, which is `=` or `<`.
    #[recursive::recursive]
    fn type_without(&self, comparison: &str, ty: Type) -> Option<Type> {
        let ty = ty.base(self.catalog);
        if let Some(element) = ty.element(self.catalog) {
            return self.type_without(comparison, element);
        }
        if ty.is_row(self.catalog) {
            return self.fields(ty)?.into_iter().find_map(|(_, field)| self.type_without(comparison, field));
        }
        let is_comparable = match type_info(ty.oid)?.category {
            // The operators of geometric types compare areas or lengths.
            b'G' | b'P' => false,
            b'U' if ty == Type::JSON => self.allows(Leniency::JsonAsText),
            b'U' => ty == Type::HSTORE || operator(comparison, &[ty, ty]).is_some(),
            _ => true,
        };
        (!is_comparable).then_some(ty)
    }
}
