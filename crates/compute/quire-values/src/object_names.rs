//! Values of `regclass` and the other object identifier types. They are stored as OIDs, and only a session knows their names.

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int64Array, StringViewArray};
use arrow::datatypes::Int64Type;
use quire_error::sqlstate;
use quire_types::Reg;

use crate::builder::oid;
use crate::{TimeContext, ValueError};

/// Translates between OIDs and object names under a session's search path. The system catalogs, in a higher crate, implement it.
pub trait ObjectNames: fmt::Debug + Send + Sync {
    /// Returns the OID of the object of the kind `of` that has this name.
    fn oid(&self, of: Reg, name: &str) -> Result<i64, ValueError>;

    /// Returns the object name for each OID, or the OID as a number if no object has it.
    fn names(&self, of: Reg, oids: &Int64Array) -> StringViewArray;
}

impl TimeContext<'_> {
    /// The input function of `regclass` and similar types. Accepts a name, a number, or `-` for no object.
    pub(crate) fn object_oid(&self, of: Reg, text: &str) -> Result<i64, ValueError> {
        if text == "-" {
            return Ok(0);
        }
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return oid(text);
        }
        // An index expression may evaluate this cast without a session.
        if of == Reg::Config
            && let Some(oid) = crate::text_search::Config::builtin_oid(text)
        {
            return Ok(oid);
        }
        let unknown =
            || ValueError::new(sqlstate::UNDEFINED_OBJECT, format!("a {} cannot be given by its name here: \"{text}\"", of.name()));
        self.objects().ok_or_else(unknown)?.oid(of, text)
    }

    /// Formats `regclass` and similar values as object names. Inside a stored array or composite value they stay numeric oids, since names
    /// may change.
    pub(crate) fn object_names(&self, of: Reg, oids: &ArrayRef) -> ArrayRef {
        let oids = oids.as_primitive::<Int64Type>();
        Arc::new(match self.objects().filter(|_| !self.is_stored_form()) {
            Some(objects) => objects.names(of, oids),
            None => oids.iter().map(|oid| oid.map(|oid| oid.to_string())).collect(),
        })
    }
}
