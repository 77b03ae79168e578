//! Enum values, which are stored as their labels.

use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, TypeId};

use crate::{TimeContext, ValueError};

impl TimeContext<'_> {
    /// Returns the labels of an enum type in sort order.
    pub fn labels(&self, id: TypeId) -> Result<&[String], ValueError> {
        let found = self.catalog().and_then(|catalog| catalog.types.get(id));
        found
            .map(|ty| ty.labels())
            .ok_or_else(|| ValueError::new(sqlstate::UNDEFINED_OBJECT, format!("type {} does not exist", SqlType::Enum(id).name())))
    }

    /// Fails with 22P02 unless a text is a label of the enum type.
    pub(crate) fn check_label(&self, id: TypeId, text: &str) -> Result<(), ValueError> {
        if self.labels(id)?.iter().any(|label| label == text) {
            return Ok(());
        }
        Err(ValueError::new(
            sqlstate::INVALID_TEXT_REPRESENTATION,
            format!("invalid input value for enum {}: \"{text}\"", SqlType::Enum(id).name()),
        ))
    }
}

/// Creates the error for a text that is not a label of its enum (22P02). An unchecked literal can reach an enum column in a UNION.
pub fn invalid_enum_label(value: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input value for enum: \"{value}\""))
}
