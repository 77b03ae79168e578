//! A role as a run-time parameter holds it. SHOW gives the name that was written, and rights go by the id that the name had then.

use quire_types::RoleId;

/// Stands between the name and the id in a parameter's value. No name contains it.
const SEPARATOR: char = '\0';

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRole {
    pub name: String,
    /// `None` until the name has been looked up.
    pub id: Option<RoleId>,
}

impl NamedRole {
    pub fn new(id: RoleId, name: String) -> NamedRole {
        NamedRole { name, id: Some(id) }
    }

    pub(crate) fn of_value(value: &str) -> NamedRole {
        let (name, id) = split_value(value);
        NamedRole { name: name.to_string(), id }
    }
}

/// The name and the id in a value of `role` or `session_authorization`.
pub(crate) fn split_value(value: &str) -> (&str, Option<RoleId>) {
    value.split_once(SEPARATOR).map_or((value, None), |(name, id)| (name, id.parse().ok().map(RoleId)))
}

/// Adds an id to a value that has only a name. The id is a part of the value, so whatever restores the value restores the id too.
pub(crate) fn add_id(value: &mut String, id: RoleId) {
    *value = format!("{}{SEPARATOR}{id}", split_value(value).0);
}
