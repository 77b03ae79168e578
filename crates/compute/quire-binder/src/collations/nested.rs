//! Collation sort keys for values that contain strings: rows, `jsonb` and arrays. quire-functions' `nested_collations` computes the keys.

use quire_types::{Collation, SqlType};

use super::derivation::Derivation;
use super::keys::{KEY_FUNCTION, Purpose};
use crate::builtins::{self, Operator};
use crate::tree::{Call, Choice, Expr, ExprKind, Function};
use crate::{Binder, Type};

/// The character that flags a nondeterministic collation in an encoded list of collations.
pub(super) const NONDETERMINISTIC: char = '~';

/// Encodes one entry in a list of collations: the dotted field indexes that lead to a string, and that string's collation.
pub(super) fn entry(path: &str, rules: &Collation) -> String {
    let mark = if rules.is_deterministic { String::new() } else { NONDETERMINISTIC.to_string() };
    format!("{path}={mark}{}", rules.locale)
}

/// Builds a call, with result type `ty`, of the built-in function that has this name and these declared argument types.
fn polymorphic_call(name: &str, declared: &[Type], args: Vec<Expr>, ty: Type) -> Expr {
    let signature = builtins::function(name, declared).expect("the pass calls only built-in signatures");
    Expr::new(ExprKind::Call(Box::new(Call::new(Function::Builtin(signature), args))), ty)
}

/// Builds the sort key of a nested value under an encoded list of collations.
pub(super) fn nested_key(value: Expr, list: &Expr) -> Expr {
    polymorphic_call(KEY_FUNCTION, &[Type::ANYELEMENT, Type::TEXT], vec![value, list.clone()], Type::BYTEA)
}

fn element_keys(array: Expr, list: &Expr) -> Expr {
    polymorphic_call("quire_collation_keys", &[Type::ANYARRAY, Type::TEXT], vec![array, list.clone()], Type::of(SqlType::Bytea.array()))
}

/// Builds a call of `greatest` or `least` that compares nested values under an encoded list of collations.
pub(super) fn nested_choice(choice: Choice, values: Vec<Expr>, list: Expr, ty: Type) -> Expr {
    let name = if choice == Choice::Greatest { "quire_collated_greatest" } else { "quire_collated_least" };
    polymorphic_call(name, &[Type::TEXT, Type::ANYELEMENT, Type::ANY], [list].into_iter().chain(values).collect(), ty)
}

impl Binder<'_> {
    /// Returns a constant that lists the collations of the strings nested in a type, or `None` if all of them compare by bytes.
    pub(super) fn listed_collations(&self, ty: Type, derivation: &Derivation, purpose: Purpose) -> Option<Expr> {
        let mut entries = vec![];
        self.list_collations((ty, derivation), "", &mut |path, rules| entries.extend(purpose.needs_key(rules).then(|| entry(path, rules))));
        (!entries.is_empty()).then(|| Expr::text(&entries.join(","), Type::TEXT))
    }

    #[recursive::recursive]
    fn list_collations(&self, (ty, derivation): (Type, &Derivation), path: &str, found: &mut dyn FnMut(&str, &Collation)) {
        let ty = ty.base(self.catalog);
        if let Some(element) = ty.element(self.catalog) {
            self.list_collations((element, derivation), path, found);
        } else if ty == Type::JSONB || ty.is_collatable(self.catalog) {
            // The strings of a `jsonb` have the database's collation.
            let own = derivation.collation().filter(|_| ty != Type::JSONB);
            self.catalog.linguistic(own.as_ref()).into_iter().for_each(|rules| found(path, &rules));
        } else if ty.is_row(self.catalog) {
            for (place, (_, field)) in self.fields(ty).unwrap_or_default().into_iter().enumerate() {
                let path = if path.is_empty() { place.to_string() } else { format!("{path}.{place}") };
                self.list_collations((field, &self.derivation_of_field((ty, derivation), place, field)), &path, found);
            }
        }
    }

    /// Replaces the two nested operands of a comparison with their collation keys. After ANY or ALL, the second operand is an array of such
    /// values.
    pub(super) fn collate_nested_operator(&self, operator: &mut &'static Operator, operands: &mut [Expr], derivation: &Derivation) {
        let purpose = match operator.name {
            "<" | "<=" | ">" | ">=" => Purpose::Order,
            "=" | "<>" => Purpose::Equality,
            _ => return,
        };
        let [left, right] = operands else { return };
        let is_quantified = left.ty.element(self.catalog).is_none() && right.ty.element(self.catalog).is_some();
        let other = right.ty.element(self.catalog).filter(|_| is_quantified).unwrap_or(right.ty);
        // A row of a table knows its collations, which an anonymous row on the other side may lack.
        let is_named = |ty: &Type| !ty.is_builtin();
        let (ty, derivation) = [left.ty, other].into_iter().find(is_named).map_or((left.ty, derivation), |ty| (ty, &Derivation::Default));
        let Some(list) = self.listed_collations(ty, derivation, purpose).filter(|_| self.have_same_keys(left.ty, other)) else { return };
        *left = nested_key(left.take(), &list);
        *right = if is_quantified { element_keys(right.take(), &list) } else { nested_key(right.take(), &list) };
        *operator = builtins::operator(operator.name, &[Type::BYTEA; 2]).expect("bytea has each comparison");
    }

    /// Whether the collation keys of two types are comparable. PostgreSQL rejects comparing records whose fields differ in type.
    #[recursive::recursive]
    fn have_same_keys(&self, one: Type, other: Type) -> bool {
        let [one, other] = [one, other].map(|ty| ty.base(self.catalog));
        if one == other {
            return true;
        }
        if let Some((one, other)) = one.element(self.catalog).zip(other.element(self.catalog)) {
            return self.have_same_keys(one, other);
        }
        match self.fields(one).zip(self.fields(other)) {
            Some((one, other)) => {
                one.len() == other.len() && one.iter().zip(&other).all(|(one, other)| self.have_same_keys(one.1, other.1))
            }
            None => one.is(other) || one.category(self.catalog) == b'S' && other.category(self.catalog) == b'S',
        }
    }
}
