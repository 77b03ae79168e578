//! Builds collation sort keys as expressions. A query and an index build the same expression for a value, so that the planner matches them.

use quire_types::{Catalog, Collation, ConstraintKind, IndexForm, IndexKey, IndexMethod, KeyPart, SqlType, TableDef};

use super::nested::entry;
use crate::tree::{Call, CastContext, Expr, ExprKind, Function};
use crate::{Binder, Type, builtins, stored};

/// The name of the function that computes a collation sort key from a string, a language tag and whether the collation is deterministic.
pub const KEY_FUNCTION: &str = "quire_collation_key";

/// Whether a value is compared for equality or for order. Equality under a deterministic collation needs no sort key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Equality,
    Order,
}

impl Purpose {
    pub(super) fn needs_key(self, rules: &Collation) -> bool {
        self == Purpose::Order || !rules.is_deterministic
    }
}

/// Returns an index's definition with collation sort keys in place of its collated keys, or `None` if all its keys compare bytes.
pub fn collated_index_form(catalog: &Catalog, table: &TableDef, index: &ConstraintKind) -> Option<IndexForm> {
    if catalog.linguistic(None).is_none() && table.collations().next().is_none() {
        return None;
    }
    let own = index.index_form().cloned().or_else(|| index.index_columns().map(IndexForm::over)).filter(|form| form.method.is_ordered())?;
    let purpose = if own.method == IndexMethod::Hash { Purpose::Equality } else { Purpose::Order };
    let keys: Vec<IndexKey> = own.keys.iter().map(|key| index_key(catalog, table, key, purpose).unwrap_or_else(|| key.clone())).collect();
    (keys != own.keys).then(|| IndexForm { keys, predicate: own.predicate, ..IndexForm::over(&[]) })
}

fn index_key(catalog: &Catalog, table: &TableDef, key: &IndexKey, purpose: Purpose) -> Option<IndexKey> {
    let rules = catalog.linguistic(key.effective_collation(table)).filter(|rules| purpose.needs_key(rules))?;
    let (value, ty) = match &key.part {
        KeyPart::Column(id) => table.column(*id).map(|column| (format!("\"{}\"", column.name.replace('"', "\"\"")), column.ty))?,
        KeyPart::Expression { sql, ty } => (stored::current(sql).unwrap_or_else(|| sql.clone()), *ty),
    };
    if !(ty.is_collatable() || ty == SqlType::Jsonb)
        || ty.element().is_some()
        || key.class.as_ref().is_some_and(|class| class.ends_with("pattern_ops"))
    {
        return None;
    }
    let value = if ty == SqlType::Citext { format!("pg_catalog.quire_collated_lower({value}, 'und')") } else { value };
    let rules =
        if ty == SqlType::Jsonb { format!("'{}'", entry("", &rules)) } else { format!("'{}', {}", rules.locale, rules.is_deterministic) };
    let sql = format!("pg_catalog.{KEY_FUNCTION}({value}, {rules})");
    Some(IndexKey { part: KeyPart::Expression { sql, ty: SqlType::Bytea }, class: None, collation: None, ..key.clone() })
}

/// Builds a call of the built-in function that is declared with exactly the types of these arguments.
pub(super) fn call(name: &str, args: Vec<Expr>) -> Expr {
    let signature =
        builtins::function(name, &args.iter().map(|arg| arg.ty).collect::<Vec<_>>()).expect("the pass calls only built-in signatures");
    Expr::new(ExprKind::Call(Box::new(Call::new(Function::Builtin(signature), args))), signature.result)
}

/// Returns the two constant arguments that identify a collation in a call: its locale, and whether it is deterministic.
pub(super) fn arguments(rules: &Collation) -> [Expr; 2] {
    [Expr::text(&rules.locale, Type::TEXT), Expr::boolean(rules.is_deterministic)]
}

pub(super) fn cast(value: Expr, ty: Type) -> Expr {
    if value.ty == ty { value } else { Expr::new(ExprKind::Cast(Box::new(value), CastContext::Implicit), ty) }
}

/// Whether an expression may be duplicated in a tree: it is not volatile and has no subquery or set-returning call.
pub(super) fn is_repeatable(value: &Expr) -> bool {
    !value.is_volatile() && !value.has_subquery() && value.set_call().is_none()
}

impl Binder<'_> {
    /// Builds the collation sort key of a string, or the array of sort keys for an array of strings.
    pub fn collation_key(&self, mut value: Expr, rules: &Collation) -> Expr {
        let array = value.ty;
        if let ExprKind::Array(items) = &mut value.kind
            && items.iter().all(|item| !item.ty.is(array))
        {
            // The planner looks at the items of an IN list.
            return Expr::new(
                ExprKind::Array(items.drain(..).map(|item| self.collation_key(item, rules)).collect()),
                Type::of(SqlType::Bytea.array()),
            );
        }
        let lower = |text| call("quire_collated_lower", vec![text, Expr::text("und", Type::TEXT)]);
        let text = match value.ty.base(self.catalog) {
            Type::CITEXT => lower(self.bare_text(value)),
            ty if ty.element(self.catalog) == Some(Type::CITEXT) => cast(lower(cast(value, Type::TEXT)), Type::TEXT_ARRAY),
            _ => self.bare_text(value),
        };
        call(KEY_FUNCTION, [text].into_iter().chain(arguments(rules)).collect())
    }

    /// Converts a value to `text` or `text[]`, removing COLLATE and leaving at most one cast.
    pub(super) fn bare_text(&self, mut value: Expr) -> Expr {
        let ty = if value.ty.element(self.catalog).is_some() { Type::TEXT_ARRAY } else { Type::TEXT };
        loop {
            let outer = value.ty;
            value = match &mut value.kind {
                ExprKind::Collate(inner, _) => Expr::take(inner),
                ExprKind::Cast(inner, _)
                    if outer == inner.ty.base(self.catalog) || outer == Type::TEXT && inner.ty.category(self.catalog) == b'S' =>
                {
                    Expr::take(inner)
                }
                _ => return cast(value, ty),
            };
        }
    }
}
