//! Event triggers in a copy of an earlier point. They run as the role that changes a definition, so only superusers decide which of them fire.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{Catalog, DatabaseId, EventTrigger, FIRST_ROLE, RightsTarget, RoleId, TriggerEnabled};

use crate::SqlError;
use crate::planner::statement_context::StatementContext;

/// Fails with 42501 unless the role is a superuser, or each event trigger that a database has in `one` fires in the same way in `other`.
pub(super) fn check_kept(role: RoleId, database: DatabaseId, one: &Catalog, other: &Catalog, now: &Catalog) -> Result<(), SqlError> {
    let is_kept = |trigger: &EventTrigger| other.event_triggers_of(database).any(|later| later.fires_like(trigger));
    match one.event_triggers_of(database).find(|trigger| !is_kept(trigger)) {
        Some(trigger) if !now.access.is_superuser(role) => {
            Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for event trigger {}", trigger.name))
                .with_detail("Only superusers may take back the creation, the drop or a change of an event trigger."))
        }
        _ => Ok(()),
    }
}

/// Gives the event triggers that were copied from the catalog `then` their current owners, and disables those that call the code of a
/// dropped role.
pub(super) fn follow_owners(cx: &mut StatementContext, objects: &mut Catalog, then: &Catalog, now: &Catalog) {
    let database = objects.database;
    for old in then.event_triggers_of(database) {
        let owner = now.event_triggers_of(database).find(|current| current.id == old.id).unwrap_or(old).owner;
        let mut copy = EventTrigger { owner: if now.access.roles.contains_key(&owner) { owner } else { FIRST_ROLE.0 }, ..old.clone() };
        let function = RightsTarget::Function(old.function);
        let is_orphan = !now.has_target(function) && !now.access.roles.contains_key(&then.owner_of(function));
        if is_orphan && old.enabled != TriggerEnabled::Disabled {
            copy.enabled = TriggerEnabled::Disabled;
            let message = format!("event trigger \"{}\" is disabled, because the owner of its function has been dropped", old.name);
            cx.notice("WARNING", sqlstate::WARNING, message);
        }
        objects.event_triggers.insert(old.key(), Arc::new(copy));
    }
}
