//! Chooses the common type of the values in CASE, UNION, ARRAY and similar constructs, by section 10.5 of PostgreSQL's manual.

use quire_error::sqlstate;

use crate::tree::CastContext::Implicit;
use crate::tree::{Constant, Expr};
use crate::{Binder, Result, Type};

impl Binder<'_> {
    /// Coerces values to their common type, and returns them with that type. `construct` names the SQL construct in errors.
    pub fn unify(&mut self, mut values: Vec<Expr>, construct: &str) -> Result<(Vec<Expr>, Type)> {
        let ty = self.common_type(&values.iter().collect::<Vec<_>>(), construct)?;
        for value in &mut values {
            quire_kit::cancel::check()?;
            *value = self.coerce_to_common(value.take(), ty, construct)?;
        }
        Ok((values, ty))
    }

    /// Chooses the common type of the values. It has a type modifier only if all values have the same one.
    pub fn common_type(&self, values: &[&Expr], construct: &str) -> Result<Type> {
        let types: Vec<Type> = values.iter().map(|value| value.ty).collect();
        let lenient = || self.lenient_common_type(&types).or_else(|| self.lenient_choice(values));
        let ty = self.leading_type(&types).or_else(|clash| lenient().ok_or(clash)).map_err(|(leading, place)| {
            let (leading, other) = (self.shown(leading), self.shown(types[place].base(self.catalog)));
            values[place].at.error(sqlstate::DATATYPE_MISMATCH, format!("{construct} types {leading} and {other} cannot be matched"))
        })?;
        // A NULL beside anonymous rows does not make their fields unknown.
        let has_fields = matches!(ty, Type::RECORD | Type::RECORD_ARRAY);
        let mut types = values.iter().filter(|value| !has_fields || value.as_constant() != Some(&Constant::Null)).map(|value| value.ty);
        Ok(types.next().filter(|first| first.is(ty) && types.all(|other| other == *first)).unwrap_or(ty))
    }

    /// Coerces a value to the common type that [`Self::common_type`] chose. A value that already has that type keeps its modifier.
    pub fn coerce_to_common(&mut self, value: Expr, to: Type, construct: &str) -> Result<Expr> {
        if self.can_coerce(value.ty, to, Implicit) {
            return self.convert(value, to, Implicit);
        }
        if self.options.is_stored || self.is_chosen_as(&value, to) {
            return self.cast(value, to);
        }
        let construct = if construct == "CASE" { "CASE/WHEN" } else { construct };
        Err(value
            .at
            .error(sqlstate::CANNOT_COERCE, format!("{construct} could not convert type {} to {}", self.shown(value.ty), self.shown(to))))
    }

    /// Returns the common type of these types, if there is one and each type coerces to it implicitly.
    pub(crate) fn find_common_type(&self, types: &[Type]) -> Option<Type> {
        self.leading_type(types).ok().filter(|common| types.iter().all(|ty| self.can_coerce(*ty, *common, Implicit)))
    }

    /// Chooses the preferred type among `types`. If a type of another category appears, fails with the best type so far and the index of
    /// the conflicting type.
    fn leading_type(&self, types: &[Type]) -> std::result::Result<Type, (Type, usize)> {
        // A domain is kept only if all values are of it.
        if let Some(first) = types.first().filter(|first| **first != Type::UNKNOWN && types.iter().all(|ty| ty.is(**first))) {
            return Ok(first.plain());
        }
        let mut known = types.iter().map(|ty| ty.base(self.catalog).plain()).enumerate().filter(|(_, ty)| *ty != Type::UNKNOWN);
        let mut leading = known.next().map_or(Type::TEXT, |(_, ty)| ty);
        for (place, ty) in known {
            if ty == leading {
                continue;
            }
            if ty.category(self.catalog) != leading.category(self.catalog) {
                return Err((leading, place));
            }
            if !leading.is_preferred() && self.can_coerce(leading, ty, Implicit) && !self.can_coerce(ty, leading, Implicit) {
                leading = ty;
            }
        }
        Ok(leading)
    }
}
