//! The derivation of an expression's collation, and the rules that combine two collations.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{Collation, TextObjectKind};

use crate::leniency::Leniency;
use crate::tree::Position;
use crate::{Binder, Result, SqlError, Type};

#[derive(Clone, Default)]
pub(super) enum Derivation {
    /// The database's default collation, or no collation for a type that is not collatable.
    #[default]
    Default,
    /// The collation of a function's argument or variable under [`Leniency::VariableCollation`]. Any other collation overrides it, and it
    /// never causes an error.
    Yielding(Collation),
    /// An implicit collation, from a column or a type.
    Implicit(Collation),
    /// A conflict between two implicit collations, by their oids. It is an error only where a collation is needed.
    Conflict([u32; 2]),
    /// An explicit collation, from a COLLATE clause.
    Explicit(Collation),
    /// The collation derivation of each field of a row, or of the rows in an array, where the type does not record them.
    Fields(Arc<[Derivation]>),
}

impl Derivation {
    pub(super) fn implicit(collation: Option<&Collation>) -> Derivation {
        collation.filter(|own| own.oid != Collation::DEFAULT_OID).cloned().map_or(Derivation::Default, Derivation::Implicit)
    }

    /// Returns the collation derivation of a result column as an outer query sees it: an explicit collation becomes implicit.
    pub(super) fn exported(self) -> Derivation {
        if let Derivation::Explicit(collation) = &self { Derivation::implicit(Some(collation)) } else { self }
    }

    pub(super) fn collation(&self) -> Option<Collation> {
        match self {
            Derivation::Yielding(own) | Derivation::Implicit(own) | Derivation::Explicit(own) if own.oid != Collation::DEFAULT_OID => {
                Some(own.clone())
            }
            _ => None,
        }
    }

    /// Whether the collation is nondeterministic, so that an operation that can only compare bytes must be rejected.
    pub(super) fn forbids_bytewise_matching(&self) -> bool {
        self.collation().is_some_and(|own| !own.is_deterministic) && !matches!(self, Derivation::Yielding(_))
    }

    pub(super) fn of_fields(fields: &[Derivation]) -> Derivation {
        Derivation::Fields(fields.iter().cloned().map(Derivation::exported).collect())
    }
}

impl Binder<'_> {
    pub(super) fn derivation_of_type(&self, ty: Type) -> Derivation {
        Derivation::implicit(if ty == Type::NAME { Collation::builtin("C") } else { ty.domain_collation(self.catalog) })
    }

    /// Returns the collation derivation of a function's argument or variable that has this collation.
    pub(super) fn derivation_of_variable(&self, collation: &Collation) -> Derivation {
        match Derivation::implicit(Some(collation)) {
            Derivation::Implicit(own) if self.allows(Leniency::VariableCollation) => Derivation::Yielding(own),
            other => other,
        }
    }

    /// Returns the collation derivation of the field at index `place` of a row with the given type and derivation.
    pub(super) fn derivation_of_field(&self, (row, derivation): (Type, &Derivation), place: usize, field: Type) -> Derivation {
        if let Derivation::Fields(fields) = derivation {
            return fields.get(place).cloned().unwrap_or_default();
        }
        match self.table_of_rows(row).and_then(|table| table.columns.get(place)) {
            Some(column) if column.collation.is_some() || field != Type::NAME => Derivation::implicit(column.collation.as_ref()),
            _ => self.derivation_of_type(field),
        }
    }

    /// Combines the collation derivations of two inputs of an expression. Two collations that both order by bytes do not conflict.
    pub(super) fn merge_derivations(&self, left: Derivation, right: Derivation, at: Position) -> Result<Derivation> {
        use Derivation::{Conflict, Default, Explicit, Fields, Implicit, Yielding};
        let differ = |one: &Collation, other: &Collation| {
            one.oid != other.oid && [one, other].into_iter().any(|own| self.catalog.linguistic(Some(own)).is_some())
        };
        Ok(match (&left, &right) {
            (Explicit(one), Explicit(other)) if differ(one, other) => {
                return Err(at.locate(self.mismatch("explicit", [one.oid, other.oid])));
            }
            (Implicit(one), Implicit(other)) if differ(one, other) => Conflict([one.oid, other.oid]),
            (Fields(one), Fields(other)) => {
                let fields = one.iter().zip(other.iter()).map(|(one, other)| self.merge_derivations(one.clone(), other.clone(), at));
                Fields(fields.collect::<Result<_>>()?)
            }
            (Fields(_), Yielding(_)) | (Fields(_) | Yielding(_), Implicit(_) | Conflict(_) | Explicit(_)) => right,
            (Default, _) | (Implicit(_), Conflict(_)) | (Implicit(_) | Conflict(_), Explicit(_)) => right,
            _ => left,
        })
    }

    /// Returns the linguistic collation that an operation must use, or `None` if it compares bytes. Fails if implicit collations conflict.
    pub(super) fn rules_for(&self, derivation: &Derivation, operation: &str) -> Result<Option<Collation>> {
        match derivation {
            Derivation::Conflict(_) => {
                Err(SqlError::new(sqlstate::INDETERMINATE_COLLATION, format!("could not determine which collation to use for {operation}"))
                    .with_hint("Use the COLLATE clause to set the collation explicitly."))
            }
            known => Ok(self.catalog.linguistic(known.collation().as_ref())),
        }
    }

    /// Returns the linguistic collation for a key of a sort, grouping or set operation, or `None` if it compares bytes. Fails if implicit
    /// collations conflict.
    pub(super) fn rules_for_key(&self, derivation: &Derivation, at: Position) -> Result<Option<Collation>> {
        match derivation {
            Derivation::Conflict(oids) => Err(at
                .locate(self.mismatch("implicit", *oids))
                .with_hint("You can choose the collation by applying the COLLATE clause to one or both expressions.")),
            known => Ok(self.catalog.linguistic(known.collation().as_ref())),
        }
    }

    fn mismatch(&self, strength: &str, oids: [u32; 2]) -> SqlError {
        let [one, other] = oids.map(|oid| self.text_names().parts(TextObjectKind::Collation, oid).unwrap_or_default().1);
        SqlError::new(sqlstate::COLLATION_MISMATCH, format!("collation mismatch between {strength} collations \"{one}\" and \"{other}\""))
    }
}

/// Returns the error 0A000 for an operation that does not support nondeterministic collations.
pub(super) fn needs_deterministic(operation: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("nondeterministic collations are not supported for {operation}"))
}
