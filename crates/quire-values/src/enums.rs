//! Values of enums, which are kept as their labels.

use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, TypeId};

use crate::{TimeContext, ValueError};

impl TimeContext<'_> {
    /// The labels of an enum, in the order of its values.
    pub fn labels(&self, id: TypeId) -> Result<&[String], ValueError> {
        let found = self.catalog().and_then(|catalog| catalog.types.get(id));
        found
            .map(|ty| ty.labels())
            .ok_or_else(|| ValueError::new(sqlstate::UNDEFINED_OBJECT, format!("type {} does not exist", SqlType::Enum(id).name())))
    }

    /// 22P02 for a text that is none of an enum's labels.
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

/// What is no value of the type: a constant in quotes beside enums, as in a UNION.
pub fn none_of(value: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input value for enum: \"{value}\""))
}
