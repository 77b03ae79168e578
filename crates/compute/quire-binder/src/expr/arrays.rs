//! Array constructors.

use quire_error::sqlstate;
use sqlparser::ast;

use super::{start, without_parentheses};
use crate::tree::{Expr, ExprKind};
use crate::{Binder, Result, SqlError, Type};

impl Binder<'_> {
    /// Binds an `ARRAY[…]` constructor. `cast_to` is the array type that the constructor is directly cast to, if any.
    #[recursive::recursive]
    pub(super) fn array(&mut self, written: &[ast::Expr], cast_to: Option<Type>) -> Result<Expr> {
        let mut items = Vec::with_capacity(written.len());
        for item in written {
            items.push(match without_parentheses(item) {
                ast::Expr::Array(inner) => self.array(&inner.elem, cast_to)?.at(start(item)),
                _ => self.expr(item)?,
            });
        }
        if let Some(ty) = cast_to {
            let is_nested = items.iter().any(|item| self.is_array(item.ty));
            let item_type = ty.element(self.catalog).filter(|_| !is_nested).unwrap_or(ty);
            let items = items.into_iter().map(|item| self.cast(item, item_type)).collect::<Result<_>>()?;
            return Ok(Expr::new(ExprKind::Array(items), ty));
        }
        if items.is_empty() {
            let error = SqlError::new(sqlstate::INDETERMINATE_DATATYPE, "cannot determine type of empty array");
            return Err(error.with_hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
        }
        let (items, item_type) = self.unify(items, "ARRAY")?;
        Ok(Expr::new(ExprKind::Array(items), self.array_with(item_type)?))
    }

    /// Returns the type of an array with items of this type. Items that are arrays add a dimension and keep their type.
    pub(super) fn array_with(&self, item: Type) -> Result<Type> {
        if self.is_array(item) { Ok(item) } else { self.array_type(item) }
    }

    fn is_array(&self, ty: Type) -> bool {
        ty.element(self.catalog).is_some() && ty.array(self.catalog).is_none()
    }
}
