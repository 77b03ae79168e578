//! The lenient conversions outside of calls: in assignments, and when choosing a common type.

use super::Leniency;
use crate::tree::{CastContext, Expr, ExprKind};
use crate::{Binder, Result, Type};

impl Binder<'_> {
    /// Whether a value of type `from` can be assigned to type `to`, including by Quire's rule that assigns a string to another type, which
    /// PostgreSQL lacks.
    pub fn can_assign(&self, from: Type, to: Type) -> bool {
        self.can_coerce(from, to, CastContext::Assignment) || self.assigns_text(from, to)
    }

    /// Coerces a value as an assignment does, leniently also a string to a type that needs an explicit cast. Returns `None` if there is no
    /// such conversion.
    pub fn coerce_assigned(&mut self, value: Expr, to: Type) -> Result<Option<Expr>> {
        // The modifier is left to the assignment, since an explicit cast would cut a value that is too long.
        let value = if self.assigns_text(value.ty, to) { self.cast(value, to.base(self.catalog).plain())? } else { value };
        self.coerce(value, to, CastContext::Assignment)
    }

    fn assigns_text(&self, from: Type, to: Type) -> bool {
        !self.can_coerce(from, to, CastContext::Assignment)
            && self.allows(Leniency::AssignedText)
            && self.scalar_type(from).category(self.catalog) == b'S'
            && to.category(self.catalog) != b'P'
            && self.can_coerce(from, to, CastContext::Explicit)
    }

    /// Chooses a common type, by Quire's more permissive rules, for values that have none in PostgreSQL.
    pub(crate) fn lenient_choice(&self, values: &[&Expr]) -> Option<Type> {
        let types: Vec<Type> = values.iter().map(|value| if self.is_text_parameter(value) { Type::UNKNOWN } else { value.ty }).collect();
        let is_string = |value: &&Expr| value.ty.category(self.catalog) == b'S';
        let has_text = |value: &&Expr| value.ty == Type::UNKNOWN || is_string(value) || self.is_uuid_or_enum(value.ty);
        let are_texts = self.allows(Leniency::ValueAsText) && values.iter().any(is_string) && values.iter().all(has_text);
        self.find_common_type(&types).or(are_texts.then_some(Type::TEXT))
    }

    /// Whether a value needs an explicit cast to `common`, a type that [`Self::lenient_choice`] chose for values which have no common type
    /// in PostgreSQL.
    pub(crate) fn is_chosen_as(&self, value: &Expr, common: Type) -> bool {
        self.is_text_parameter(value) || common == Type::TEXT && self.is_uuid_or_enum(value.ty) && self.allows(Leniency::ValueAsText)
    }

    /// Whether a value is a client's string parameter that [`Leniency::TextParameter`] treats like a literal. The variables of functions do
    /// not count.
    pub(crate) fn is_text_parameter(&self, value: &Expr) -> bool {
        is_string_parameter(value) && self.options.variables.is_none() && self.allows(Leniency::TextParameter)
    }

    /// Whether a type is `uuid` or an enum. Released versions treated the values of both as text.
    pub(super) fn is_uuid_or_enum(&self, ty: Type) -> bool {
        let base = ty.base(self.catalog);
        base == Type::UUID || base.is_enum(self.catalog)
    }

    pub(crate) fn is_float(&self, value: &Expr) -> bool {
        matches!(value.ty.base(self.catalog), Type::FLOAT4 | Type::FLOAT8)
    }

    /// Returns the base type of a value, or of an array's elements, without its modifier.
    pub(super) fn scalar_type(&self, ty: Type) -> Type {
        ty.element(self.catalog).unwrap_or(ty).base(self.catalog).plain()
    }
}

fn is_string_parameter(value: &Expr) -> bool {
    matches!(value.kind, ExprKind::Parameter(_)) && matches!(value.ty.plain(), Type::TEXT | Type::VARCHAR)
}
