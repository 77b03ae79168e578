//! Conversions of event triggers.

use std::sync::Arc;

use quire_types as t;

use super::trigger::{enabled_from_wire, enabled_to_wire};
use super::{Malformed, Result};
use crate::v1 as p;
use crate::v1::event_trigger_def::Event;

impl From<&t::EventTrigger> for p::EventTriggerDef {
    fn from(trigger: &t::EventTrigger) -> Self {
        let event = match trigger.event {
            t::DdlEvent::CommandStart => Event::CommandStart,
            t::DdlEvent::CommandEnd => Event::CommandEnd,
            t::DdlEvent::SqlDrop => Event::SqlDrop,
            t::DdlEvent::TableRewrite => Event::TableRewrite,
        };
        p::EventTriggerDef {
            id: trigger.id,
            database: trigger.database.0,
            name: trigger.name.clone(),
            owner: trigger.owner.0,
            event: event.into(),
            function: trigger.function.0,
            tags: trigger.tags.clone(),
            enabled: enabled_to_wire(trigger.enabled),
            comment: trigger.comment.clone(),
        }
    }
}

impl TryFrom<p::EventTriggerDef> for t::EventTrigger {
    type Error = Malformed;

    fn try_from(trigger: p::EventTriggerDef) -> Result<Self> {
        let event = match Event::try_from(trigger.event).map_err(|_| Malformed("event_trigger.event"))? {
            Event::CommandStart => t::DdlEvent::CommandStart,
            Event::CommandEnd => t::DdlEvent::CommandEnd,
            Event::SqlDrop => t::DdlEvent::SqlDrop,
            Event::TableRewrite => t::DdlEvent::TableRewrite,
        };
        Ok(t::EventTrigger {
            id: trigger.id,
            database: t::DatabaseId(trigger.database),
            name: trigger.name,
            owner: t::RoleId(trigger.owner),
            event,
            function: t::FunctionId(trigger.function),
            tags: trigger.tags,
            enabled: enabled_from_wire(trigger.enabled)?,
            comment: trigger.comment,
        })
    }
}

impl From<&t::EventTriggerChange> for p::EventTriggerChange {
    fn from(change: &t::EventTriggerChange) -> Self {
        p::EventTriggerChange { was: change.was.as_deref().map(Into::into), now: change.now.as_deref().map(Into::into) }
    }
}

impl TryFrom<p::EventTriggerChange> for t::EventTriggerChange {
    type Error = Malformed;

    fn try_from(change: p::EventTriggerChange) -> Result<Self> {
        if change.was.is_none() && change.now.is_none() {
            return Err(Malformed("event_trigger"));
        }
        let one = |trigger: Option<p::EventTriggerDef>| trigger.map(|one| t::EventTrigger::try_from(one).map(Arc::new)).transpose();
        Ok(t::EventTriggerChange { was: one(change.was)?, now: one(change.now)? })
    }
}
