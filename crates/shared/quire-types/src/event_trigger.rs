//! Event triggers: functions that run before or after the statements that change definitions.

use std::sync::Arc;

use crate::{Catalog, CatalogChange, DatabaseId, FunctionId, RoleId, TriggerEnabled};

/// The feature level from which the log knows event triggers.
pub const EVENT_TRIGGERS_LEVEL: u32 = 11;

/// The moment at which an event trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DdlEvent {
    CommandStart,
    CommandEnd,
    /// Just before [`DdlEvent::CommandEnd`], if the statement has dropped anything.
    SqlDrop,
    /// Before a statement rewrites the rows of a table.
    TableRewrite,
}

/// The definition of an event trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventTrigger {
    /// The trigger's oid, unique in its database.
    pub id: u32,
    pub database: DatabaseId,
    /// The trigger's name, unique in its database.
    pub name: String,
    /// The role that may alter and drop the trigger. The function runs as the role that issues the statement.
    pub owner: RoleId,
    pub event: DdlEvent,
    /// A user-defined function of the same database that returns `event_trigger`.
    pub function: FunctionId,
    /// The command tags of WHEN TAG IN, in upper case; empty for all statements.
    pub tags: Vec<String>,
    pub enabled: TriggerEnabled,
    pub comment: Option<String>,
}

/// The creation, alteration or drop of an event trigger. The old definition must still be current at commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventTriggerChange {
    /// The old definition; `None` if the trigger is being created.
    pub was: Option<Arc<EventTrigger>>,
    /// The new definition; `None` if the trigger is being dropped.
    pub now: Option<Arc<EventTrigger>>,
}

impl DdlEvent {
    pub const ALL: [DdlEvent; 4] = [DdlEvent::CommandStart, DdlEvent::CommandEnd, DdlEvent::SqlDrop, DdlEvent::TableRewrite];

    /// Returns the event's name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            DdlEvent::CommandStart => "ddl_command_start",
            DdlEvent::CommandEnd => "ddl_command_end",
            DdlEvent::SqlDrop => "sql_drop",
            DdlEvent::TableRewrite => "table_rewrite",
        }
    }

    /// Looks up an event by its name in SQL.
    pub fn from_name(name: &str) -> Option<DdlEvent> {
        DdlEvent::ALL.into_iter().find(|event| event.name() == name)
    }
}

impl EventTrigger {
    /// Returns the trigger's key in [`Catalog::event_triggers`].
    pub fn key(&self) -> (DatabaseId, String) {
        (self.database, self.name.clone())
    }

    /// Whether `other` is this trigger at another point, with the same function and state. Its event and tags never change.
    pub fn fires_like(&self, other: &EventTrigger) -> bool {
        self.id == other.id && self.function == other.function && self.enabled == other.enabled
    }

    /// Returns the change that creates this trigger.
    pub fn creation(&self) -> CatalogChange {
        CatalogChange::EventTrigger(EventTriggerChange { was: None, now: Some(Arc::new(self.clone())) })
    }

    /// Returns the change that gives this trigger a new definition.
    pub fn change_to(&self, now: EventTrigger) -> CatalogChange {
        CatalogChange::EventTrigger(EventTriggerChange { was: Some(Arc::new(self.clone())), now: Some(Arc::new(now)) })
    }

    /// Returns the change that drops this trigger.
    pub fn removal(&self) -> CatalogChange {
        CatalogChange::EventTrigger(EventTriggerChange { was: Some(Arc::new(self.clone())), now: None })
    }
}

impl Catalog {
    /// Returns the event triggers of a database in name order, which is their firing order.
    pub fn event_triggers_of(&self, database: DatabaseId) -> impl Iterator<Item = &EventTrigger> {
        let from_first = (!self.event_triggers.is_empty()).then(|| self.event_triggers.range((database, String::new())..));
        from_first.into_iter().flatten().map(|(_, trigger)| trigger.as_ref()).take_while(move |trigger| trigger.database == database)
    }

    /// Looks up an event trigger by name in the current database.
    pub fn event_trigger_named(&self, name: &str) -> Option<&EventTrigger> {
        self.event_triggers.get(&(self.database, name.to_string())).map(Arc::as_ref)
    }

    pub(crate) fn change_event_trigger(&mut self, change: &EventTriggerChange) {
        if let Some(was) = &change.was {
            self.event_triggers.remove(&was.key());
        }
        if let Some(now) = &change.now {
            self.event_triggers.insert(now.key(), now.clone());
        }
    }
}
