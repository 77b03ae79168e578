//! Conversions between types, and the contexts that allow them.

mod common;
mod polymorphic;

pub(crate) use polymorphic::Substitution;
use quire_error::sqlstate;
use quire_syntax::identifiers::{object_name_in, split};
use quire_types::{Catalog, TableId};

use crate::names::{RelationDef, find_relation, schema_named};
use crate::tree::{CastContext, Constant, Expr, ExprKind, Position};
use crate::{Binder, Dependency, Result, SqlError, Type, builtins};

/// The method by which a value of one type is converted to another type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conversion {
    /// A binary-coercible conversion: PostgreSQL keeps the value's bytes.
    Relabel,
    Function,
    Elements,
    /// An I/O conversion: the value is formatted as text and parsed as the target type.
    Text,
}

/// Returns how the base type of `from` converts to that of `to`, or `None` if the cast context allows no conversion.
pub(crate) fn conversion(catalog: &Catalog, from: Type, to: Type, context: CastContext) -> Option<Conversion> {
    let (from, to) = (from.base(catalog), to.base(catalog));
    if from.is(to) {
        return Some(Conversion::Relabel);
    }
    if let Some(cast) = builtins::cast(from, to) {
        return (cast.context <= context).then_some(if cast.is_binary { Conversion::Relabel } else { Conversion::Function });
    }
    if let Some(source) = from.element(catalog)
        && let Some(target) = to.element(catalog).filter(|_| !matches!(to, Type::INT2VECTOR | Type::OIDVECTOR))
    {
        // A column that is declared as an array of a domain over arrays has the domain's base type.
        if context == CastContext::Explicit && target.is_domain(catalog) && target.base(catalog).is(from) {
            return Some(Conversion::Relabel);
        }
        return conversion(catalog, source, target, context).map(|_| Conversion::Elements);
    }
    match context {
        CastContext::Implicit => None,
        _ if to.category(catalog) == b'S' => Some(Conversion::Text),
        CastContext::Assignment => None,
        _ if from.category(catalog) == b'S' => Some(Conversion::Text),
        _ => from.range(catalog).filter(|[.., multirange]| *multirange == to).map(|_| Conversion::Function),
    }
}

fn cast_node(value: Expr, ty: Type, context: CastContext) -> Expr {
    Expr { at: value.at, ty, kind: ExprKind::Cast(Box::new(value), context) }
}

impl Binder<'_> {
    pub fn can_coerce(&self, from: Type, to: Type, context: CastContext) -> bool {
        let is_row = |ty: Type| ty.is_row(self.catalog);
        from.is(to)
            || from == Type::UNKNOWN
            || to == Type::ANY
            || conversion(self.catalog, from, to, context).is_some()
            || (from.is(Type::RECORD) || to.is(Type::RECORD)) && is_row(from) && is_row(to)
            || to.is(Type::RECORD_ARRAY) && from.element(self.catalog).is_some_and(is_row)
    }

    /// Coerces a value to a type, including its modifier. Returns `None` if the context allows no such cast.
    pub fn coerce(&mut self, value: Expr, to: Type, context: CastContext) -> Result<Option<Expr>> {
        if !self.can_coerce(value.ty, to, context) {
            return Ok(None);
        }
        let value = self.convert(value, to, context)?;
        let is_done = value.ty == to || !value.ty.is(to) || matches!(to.plain(), Type::RECORD | Type::RECORD_ARRAY);
        Ok(Some(if is_done { value } else { cast_node(value, to, context) }))
    }

    /// Builds the explicit cast `CAST(value AS to)`, or fails if no such cast exists.
    pub fn cast(&mut self, value: Expr, to: Type) -> Result<Expr> {
        let value = self.regrouped_for_cast(value, to)?;
        let (from, at) = (value.ty, value.at);
        if to.is_polymorphic() && from != Type::UNKNOWN && self.substitution(&[from], &[to]).is_some() {
            return Ok(value);
        }
        self.coerce(value, to, CastContext::Explicit)?.ok_or_else(|| self.cannot_cast(from, to, at))
    }

    fn cannot_cast(&self, from: Type, to: Type, at: Position) -> SqlError {
        at.error(sqlstate::CANNOT_COERCE, format!("cannot cast type {} to {}", self.shown(from), self.shown(to)))
    }

    /// Coerces a value to a column's type with an assignment cast. `column` names the column in the error.
    pub fn assign(&mut self, value: Expr, to: Type, column: &str) -> Result<Expr> {
        // Earlier releases stored defaults that need an explicit cast.
        if self.options.is_stored && !self.can_coerce(value.ty, to, CastContext::Assignment) {
            return self.cast(value, to);
        }
        self.assign_to(value, to, &|| format!("column \"{column}\" is of type"))
    }

    /// Coerces a value to a type with an assignment cast. `target` supplies the start of the error message.
    pub(crate) fn assign_to(&mut self, value: Expr, to: Type, target: &dyn Fn() -> String) -> Result<Expr> {
        let (from, at) = (value.ty, value.at);
        // A column that is declared as an array of a domain over arrays has the domain's base type.
        let value = match from.element(self.catalog).filter(|ty| ty.is_domain(self.catalog) && ty.element(self.catalog).is_some()) {
            Some(domain) if !self.can_coerce(from, to, CastContext::Assignment) => {
                cast_node(value, domain.base(self.catalog), CastContext::Implicit)
            }
            _ => value,
        };
        self.coerce_assigned(value, to)?.ok_or_else(|| {
            at.error(sqlstate::DATATYPE_MISMATCH, format!("{} {} but expression is of type {}", target(), self.shown(to), self.shown(from)))
                .with_hint("You will need to rewrite or cast the expression.")
        })
    }

    /// Coerces the single argument of a construct such as LIMIT to the required type, and checks that it does not return a set.
    pub fn argument_of(&mut self, value: Expr, to: Type, construct: &str) -> Result<Expr> {
        let (from, at) = (value.ty, value.at);
        let is_parsed = self.is_text_parameter(&value) && !self.can_coerce(from, to, CastContext::Assignment);
        let value = self.coerce(value, to, if is_parsed { CastContext::Explicit } else { CastContext::Assignment })?.ok_or_else(|| {
            at.error(
                sqlstate::DATATYPE_MISMATCH,
                format!("argument of {construct} must be type {}, not type {}", self.shown(to), self.shown(from)),
            )
        })?;
        match self.set_call_in(&value) {
            Some(_) => Err(at.error(sqlstate::DATATYPE_MISMATCH, format!("argument of {construct} must not return a set"))),
            None => Ok(value),
        }
    }

    pub fn boolean(&mut self, value: Expr, construct: &str) -> Result<Expr> {
        self.argument_of(value, Type::BOOL, construct)
    }

    /// Gives the type `text` to a literal or parameter whose type is still `unknown`.
    pub fn resolve_unknown(&mut self, value: Expr) -> Result<Expr> {
        if value.ty == Type::UNKNOWN { self.convert(value, Type::TEXT, CastContext::Implicit) } else { Ok(value) }
    }

    /// Converts a value of a domain to the domain's base type.
    pub(crate) fn as_base(&self, value: Expr) -> Expr {
        let base = value.ty.base(self.catalog);
        if base == value.ty { value } else { cast_node(value, base, CastContext::Implicit) }
    }

    /// Coerces a value for which [`Self::can_coerce`] holds. The result may have a different type modifier than `to`.
    #[recursive::recursive]
    pub(crate) fn convert(&mut self, mut value: Expr, to: Type, context: CastContext) -> Result<Expr> {
        if value.ty.is(to) || to == Type::ANY {
            return Ok(value);
        }
        if value.ty == Type::UNKNOWN {
            return self.give_type(value, to, context);
        }
        if let (Type::REGCLASS | Type::REGCONFIG | Type::REGDICTIONARY, Some(&Constant::Integer(oid @ 0..=0xFFFF_FFFF))) =
            (to, value.as_constant())
        {
            return Ok(self.constant(Constant::Integer(oid), to).at(value.at));
        }
        let from = value.ty.base(self.catalog);
        let is_any_row = matches!(to.plain(), Type::RECORD | Type::RECORD_ARRAY) && !from.is_builtin();
        if is_any_row || context == CastContext::Implicit && from.is(to) {
            return Ok(self.as_base(value));
        }
        if from.is(Type::RECORD) && to.is_row(self.catalog) {
            return self.record_to_composite(value, to, context);
        }
        // The planner looks at the items of an IN list, which a cast of the whole array would hide. An array of columns stays
        // whole, since it may be a key of GROUP BY.
        if let ExprKind::Array(items) = &mut value.kind
            && self.options.expands
            && to.modifier < 0
            && items.iter().all(|item| !item.any(&mut |part| part.as_column().is_some()))
            && let Some(element) = to.element(self.catalog).filter(|_| !to.is_domain(self.catalog))
        {
            for item in items {
                let ty = if item.ty.is(from) { to } else { element };
                *item = self.convert(item.take(), ty, context)?;
            }
            return Ok(Expr { ty: to, ..value });
        }
        Ok(cast_node(value, to, context))
    }

    /// Gives a type to a literal or parameter of type `unknown`.
    fn give_type(&mut self, value: Expr, to: Type, context: CastContext) -> Result<Expr> {
        let (at, base) = (value.at, to.base(self.catalog));
        let typed = match value.kind {
            ExprKind::Constant(Constant::Null) => Expr::null(base),
            ExprKind::Constant(Constant::Text(text)) if matches!(base.plain(), Type::TEXT | Type::VARCHAR | Type::BPCHAR) => {
                Expr::new(ExprKind::Constant(Constant::Text(text)), base.plain())
            }
            ExprKind::Constant(Constant::Text(text)) => self.read_literal(&text, base).map_err(|error| at.locate(error))?,
            ExprKind::Parameter(place) => self.infer_parameter(place, to.plain(), at)?,
            // A string that is read like a literal.
            ExprKind::Cast(string, _) => self.cast(*string, base.plain())?,
            ExprKind::Collate(inner, collation) => {
                let inner = self.convert(*inner, to, context)?;
                Expr { at, ty: inner.ty, kind: ExprKind::Collate(Box::new(inner), collation) }
            }
            kind => Expr::new(kind, Type::UNKNOWN),
        };
        Ok(if typed.ty.is(to) { typed.at(at) } else { cast_node(typed.at(at), to, context) })
    }

    /// Parses the text of a literal into a constant of a type that is not a domain.
    pub(crate) fn read_literal(&mut self, text: &str, ty: Type) -> Result<Expr> {
        // The fields of an interval decide how its text is read. Other modifiers are applied by a cast.
        let ty = if ty.is(Type::INTERVAL) { ty } else { ty.plain() };
        if ty == Type::RECORD {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "input of anonymous composite types is not implemented"));
        }
        if ty.is_polymorphic() || ty.sql_type(self.catalog).is_none() {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot accept a value of type {}", self.shown(ty))));
        }
        if let Some(domain) = ty.element(self.catalog).filter(|element| element.is_domain(self.catalog)) {
            let base = domain.base(self.catalog);
            let of_base = base.array(self.catalog).unwrap_or(base);
            let array = self.read_literal(text, of_base)?;
            // An element that is too long is an error. The explicit cast alone would truncate it.
            let array = if array.ty == of_base { array } else { cast_node(array, of_base, CastContext::Assignment) };
            return Ok(cast_node(array, ty, CastContext::Explicit));
        }
        // Most names of configurations are one word, which needs no input function.
        if let Some(kind) = crate::text_objects::kind_of(ty).filter(|_| text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'))
            && let Some(oid) = self.text_names().find(kind, None, text)
        {
            return Ok(Expr::integer(oid.into(), ty));
        }
        if let Some(relation) = self.stored_relation(text, ty) {
            return Ok(self.constant(Constant::Integer(relation.0.into()), ty));
        }
        Ok(self.constant(self.env.read_literal(text, ty)?, ty))
    }

    /// Finds the relation that an earlier release has stored as a `regclass` by its qualified name. The definition's reader needs no
    /// privilege on the schema, which the input function would ask for.
    fn stored_relation(&self, text: &str, ty: Type) -> Option<TableId> {
        if !self.options.is_stored || ty != Type::REGCLASS {
            return None;
        }
        let (schema, name) = split(&object_name_in(text, self.catalog).ok()?).ok()?;
        Some(match find_relation(self.catalog, schema_named(self.catalog, &schema?)?, &name)? {
            RelationDef::Table(table) => table.id,
            RelationDef::View(view) => view.id,
            RelationDef::Sequence(sequence) => sequence.id,
        })
    }

    /// Builds a constant expression, and records the relation and type that it depends on.
    fn constant(&mut self, constant: Constant, ty: Type) -> Expr {
        if let (Type::REGCLASS, Constant::Integer(oid)) = (ty, &constant)
            && let Some(relation) = u32::try_from(*oid).ok().map(TableId).filter(|id| self.catalog.schema_of(*id).is_some())
        {
            self.depend(Dependency::Relation(relation));
        }
        self.depend_on_type(ty);
        Expr::new(ExprKind::Constant(constant), ty)
    }

    /// Records the type of an untyped parameter at its first coercion. Fails if another use has inferred a different type.
    fn infer_parameter(&mut self, place: usize, ty: Type, at: Position) -> Result<Expr> {
        if let Some(known) = self.findings.parameters.get_mut(place).map(|known| std::mem::replace(known, ty))
            && known != Type::UNKNOWN
            && known != ty
        {
            let error = at.error(sqlstate::AMBIGUOUS_PARAMETER, format!("inconsistent types deduced for parameter ${}", place + 1));
            return Err(error.with_detail(format!("{} versus {}", self.shown(known), self.shown(ty))));
        }
        Ok(Expr::new(ExprKind::Parameter(place), ty))
    }

    fn record_to_composite(&mut self, value: Expr, to: Type, context: CastContext) -> Result<Expr> {
        let (at, attributes) = (value.at, to.attributes(self.catalog).unwrap_or_default());
        if let Some(fields) = self.fields(value.ty).filter(|fields| fields.len() != attributes.len()) {
            let detail = format!("Input has too {} columns.", if fields.len() < attributes.len() { "few" } else { "many" });
            return Err(self.cannot_cast(Type::RECORD, to, at).with_detail(detail));
        }
        let ExprKind::Row(fields) = value.kind else { return Ok(cast_node(value, to, context)) };
        let mut converted = Vec::with_capacity(fields.len());
        for ((_, field), (name, ty)) in fields.into_iter().zip(attributes) {
            let from = field.ty;
            let field = self.coerce(field, ty, context)?.ok_or_else(|| {
                let detail = format!("Cannot cast type {} to {} in column {}.", self.shown(from), self.shown(ty), converted.len() + 1);
                self.cannot_cast(Type::RECORD, to, at).with_detail(detail)
            })?;
            converted.push((name, field));
        }
        let row = Expr::new(ExprKind::Row(converted), to.base(self.catalog)).at(at);
        Ok(if row.ty == to { row } else { cast_node(row, to, context) })
    }
}
