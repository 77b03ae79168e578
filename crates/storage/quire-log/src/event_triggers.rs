//! Certifies changes of event triggers. A trigger's function is checked at the end of the commit, with the other references.

use quire_types::{Catalog, EventTriggerChange};

/// Returns the message of the conflict that prevents a change of an event trigger, if any.
pub(crate) fn certify_event_trigger_change(catalog: &Catalog, change: &EventTriggerChange) -> Option<String> {
    if let Some(was) = &change.was {
        let is_same_trigger = change.now.as_ref().is_none_or(|now| now.id == was.id && now.database == was.database);
        if !is_same_trigger || catalog.event_triggers.get(&was.key()) != Some(was) {
            return Some(format!("event trigger \"{}\" was changed by another transaction", was.name));
        }
    }
    let now = change.now.as_ref()?;
    if !catalog.databases.contains_key(&now.database) || !catalog.access.roles.contains_key(&now.owner) {
        return Some(format!("the database or the owner of event trigger \"{}\" is gone", now.name));
    }
    let mut others = catalog.event_triggers_of(now.database).filter(|other| change.was.is_none() || other.id != now.id);
    others.any(|other| other.id == now.id || other.name == now.name).then(|| format!("event trigger \"{}\" already exists", now.name))
}
