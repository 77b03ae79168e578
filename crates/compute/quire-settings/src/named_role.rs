//! A role as the value of a run-time parameter. SHOW prints the name that was written, and privileges follow the id that the name had then.

use quire_types::RoleId;

/// The character between a role's name and its id in a parameter's value. No name contains it.
const SEPARATOR: char = '\0';

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRole {
    pub name: String,
    /// The role's id, or `None` until the name has been looked up.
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

/// Splits a value of `role` or `session_authorization` into the role's name and id.
pub(crate) fn split_value(value: &str) -> (&str, Option<RoleId>) {
    value.split_once(SEPARATOR).map_or((value, None), |(name, id)| (name, id.parse().ok().map(RoleId)))
}

/// Appends a role's id to a parameter value that has only its name. Restoring the value then restores the id too.
pub(crate) fn add_id(value: &mut String, id: RoleId) {
    *value = format!("{}{SEPARATOR}{id}", split_value(value).0);
}
