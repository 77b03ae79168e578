//! The lists of settings that roles, databases and functions store.
//!
//! Earlier versions let any role store a superuser-only parameter for itself or for its database, so a stored value does not prove that a
//! superuser has set it. An entry whose privilege was checked is therefore stored twice in a row. No earlier version can write that, since
//! each replaces the entry of the same name, and every earlier version can read it.

/// A parameter's name and its value.
pub type Entry = (String, String);

/// Returns each stored setting once, with whether a superuser is known to have stored it.
pub fn entries(stored: &[Entry]) -> impl Iterator<Item = (&Entry, bool)> {
    stored.chunk_by(|one, next| one == next).map(|copies| (&copies[0], copies.len() > 1))
}

/// Formats stored settings as `name=value`, as the system catalogs show them.
pub fn shown(stored: &[Entry]) -> Vec<String> {
    entries(stored).map(|((name, value), _)| format!("{name}={value}")).collect()
}

/// Stores a setting, replacing any of the same name. `is_vouched` says that it requires a superuser and that a superuser stores it.
pub fn put(stored: &mut Vec<Entry>, entry: Entry, is_vouched: bool) {
    let place = stored.iter().position(|(name, _)| name.eq_ignore_ascii_case(&entry.0)).unwrap_or(stored.len());
    remove(stored, &entry.0);
    if is_vouched {
        stored.insert(place, entry.clone());
    }
    stored.insert(place, entry);
}

pub fn remove(stored: &mut Vec<Entry>, name: &str) {
    stored.retain(|(other, _)| !other.eq_ignore_ascii_case(name));
}
