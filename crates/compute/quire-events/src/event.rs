//! The statement and the event that a session is in, for the functions that tell a trigger about them.
//!
//! The code that runs a statement or fires an event owns it, and the session refers to it weakly. So no error and no cancellation can leave
//! one behind.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_types::{DdlEvent, TableId};
use serde_json::Value;

/// The most events that fire within each other, because their triggers run DDL. Each takes a session and the stack of a whole statement.
const DEPTH_MAX: usize = 16;

/// A running statement that fires event triggers.
pub struct RunningDdl {
    pub tag: String,
    /// The commands of the statements that it consists of: the elements of CREATE SCHEMA, or an extension's script.
    inner: Mutex<Vec<Value>>,
}

impl RunningDdl {
    /// Records the commands of a statement within this one.
    pub fn collect(&self, mut commands: Vec<Value>) {
        if self.tag == "CREATE EXTENSION" {
            for command in &mut commands {
                command["in_extension"] = Value::Bool(true);
            }
        }
        self.inner.lock().extend(commands);
    }

    /// Returns the statement's own commands, followed by those of the statements within it.
    pub fn with_inner(&self, mut own: Vec<Value>) -> Vec<Value> {
        own.append(&mut self.inner.lock());
        own
    }
}

/// An event with all that its triggers may ask about it.
#[derive(Clone)]
pub struct Event {
    pub kind: DdlEvent,
    pub tag: String,
    pub commands: Vec<Value>,
    pub dropped: Vec<Value>,
    /// The table that is about to be rewritten, and the reason.
    pub rewrite: Option<(TableId, i32)>,
}

impl Event {
    pub fn new(kind: DdlEvent, tag: &str) -> Event {
        Event { kind, tag: tag.to_string(), commands: vec![], dropped: vec![], rewrite: None }
    }
}

/// A session's references to its statement and its events.
#[derive(Default)]
pub struct EventState {
    statement: Mutex<Weak<RunningDdl>>,
    /// The events whose triggers are running, innermost last. The sessions of functions share them with their caller.
    events: Arc<Mutex<Vec<Weak<Event>>>>,
}

impl EventState {
    /// Returns the state for the session in which this one's functions run. Their statements fire events of their own.
    pub fn for_callee(&self) -> EventState {
        EventState { statement: Mutex::default(), events: self.events.clone() }
    }

    /// Records that a statement runs for as long as the result is alive.
    pub fn begin_statement(&self, tag: &str) -> Arc<RunningDdl> {
        let running = Arc::new(RunningDdl { tag: tag.to_string(), inner: Mutex::default() });
        *self.statement.lock() = Arc::downgrade(&running);
        running
    }

    pub fn statement(&self) -> Option<Arc<RunningDdl>> {
        self.statement.lock().upgrade()
    }

    /// Records that an event's triggers run for as long as the result is alive. Fails with 54001 if too many others are running.
    pub fn begin_event(&self, event: Event) -> Result<Arc<Event>, SqlError> {
        let mut events = self.events.lock();
        events.retain(|event| event.strong_count() > 0);
        if events.len() >= DEPTH_MAX {
            let error = SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded");
            return Err(error.with_hint(format!("Event triggers fire within each other at most {DEPTH_MAX} deep.")));
        }
        let event = Arc::new(event);
        events.push(Arc::downgrade(&event));
        Ok(event)
    }

    /// Returns the result of a function `pg_event_trigger_…` as text: a number, or rows as a JSON array. Fails with 39P03 outside
    /// the events that the function tells of.
    pub fn answer(&self, function: &str) -> Result<String, SqlError> {
        let event = self.events.lock().iter().rev().find_map(Weak::upgrade);
        let rewrite = event.as_ref().and_then(|event| event.rewrite);
        let (answer, place) = match function {
            "pg_event_trigger_ddl_commands" => (event.map(|event| Value::Array(event.commands.clone()).to_string()), "an"),
            "pg_event_trigger_dropped_objects" => {
                let event = event.filter(|event| event.kind == DdlEvent::SqlDrop);
                (event.map(|event| Value::Array(event.dropped.clone()).to_string()), "a sql_drop")
            }
            "pg_event_trigger_table_rewrite_oid" => (rewrite.map(|(table, _)| table.0.to_string()), "a table_rewrite"),
            "pg_event_trigger_table_rewrite_reason" => (rewrite.map(|(_, reason)| reason.to_string()), "a table_rewrite"),
            _ => return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("\"{function}\" is no function of event triggers"))),
        };
        answer.ok_or_else(|| {
            let message = format!("{function}() can only be called in {place} event trigger function");
            SqlError::new(sqlstate::EVENT_TRIGGER_PROTOCOL_VIOLATED, message)
        })
    }
}
