//! Where an expression's collation comes from, and which of two collations wins.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{Collation, TextObjectKind};

use crate::leniency::Leniency;
use crate::tree::Position;
use crate::{Binder, Result, SqlError, Type};

#[derive(Clone, Default)]
pub(super) enum Derivation {
    /// The database's collation, or none for a type without collations.
    #[default]
    Default,
    /// The collation of a function's argument or variable under [`Leniency::VariableCollation`]. It causes no refusal.
    Yielding(Collation),
    /// The collation of a column or of a type.
    Implicit(Collation),
    /// Two implicit collations differ. That is an error only where a collation is needed.
    Conflict([u32; 2]),
    /// COLLATE
    Explicit(Collation),
    /// The derivations of the fields of a row, or of the rows in an array, where the type does not tell them.
    Fields(Arc<[Derivation]>),
}

impl Derivation {
    pub(super) fn implicit(collation: Option<&Collation>) -> Derivation {
        collation.filter(|own| own.oid != Collation::DEFAULT_OID).cloned().map_or(Derivation::Default, Derivation::Implicit)
    }

    /// The derivation of a result's column, as an outer query sees it.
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

    /// Whether an operation that can only compare bytes is refused.
    pub(super) fn forbids_bytes(&self) -> bool {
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

    /// The derivation of a function's argument or variable.
    pub(super) fn derivation_of_variable(&self, collation: &Collation) -> Derivation {
        match Derivation::implicit(Some(collation)) {
            Derivation::Implicit(own) if self.allows(Leniency::VariableCollation) => Derivation::Yielding(own),
            other => other,
        }
    }

    /// The derivation of the field at a place of a row, which has this type and this derivation.
    pub(super) fn derivation_of_field(&self, (row, derivation): (Type, &Derivation), place: usize, field: Type) -> Derivation {
        if let Derivation::Fields(fields) = derivation {
            return fields.get(place).cloned().unwrap_or_default();
        }
        match self.table_of_rows(row).and_then(|table| table.columns.get(place)) {
            Some(column) if column.collation.is_some() || field != Type::NAME => Derivation::implicit(column.collation.as_ref()),
            _ => self.derivation_of_type(field),
        }
    }

    /// The derivation of an expression with these two inputs. Collations that both order by bytes do not conflict.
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

    /// The language's rules for an operation; `None` if bytes decide.
    pub(super) fn rules_for(&self, derivation: &Derivation, operation: &str) -> Result<Option<Collation>> {
        match derivation {
            Derivation::Conflict(_) => {
                Err(SqlError::new(sqlstate::INDETERMINATE_COLLATION, format!("could not determine which collation to use for {operation}"))
                    .with_hint("Use the COLLATE clause to set the collation explicitly."))
            }
            known => Ok(self.catalog.linguistic(known.collation().as_ref())),
        }
    }

    /// The language's rules for a key of a sort, a group or a set operation.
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

/// 0A000 for an operation that needs equal texts to have equal bytes.
pub(super) fn needs_deterministic(operation: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("nondeterministic collations are not supported for {operation}"))
}
