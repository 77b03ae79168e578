//! The state of a session that functions read: its clock, its types and its style of values.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use datafusion::config::ConfigOptions;
use parking_lot::Mutex;
use quire_types::{Catalog, UserTypes};
use quire_values::{ObjectNames, Style, TimeContext};

use super::session_config::in_configuration;

pub(crate) fn now() -> i64 {
    quire_kit::clock::wall().as_micros() as i64
}

/// The start times of a session's transaction and statement, in microseconds since 1970. Clones share their state.
#[derive(Clone, Debug)]
pub struct StartTimes {
    transaction: Arc<AtomicI64>,
    statement: Arc<AtomicI64>,
    asked: Arc<AtomicU64>,
}

impl Default for StartTimes {
    /// Sets the start times of both the transaction and the statement to now.
    fn default() -> StartTimes {
        let now = now();
        StartTimes { transaction: Arc::new(AtomicI64::new(now)), statement: Arc::new(AtomicI64::new(now)), asked: Arc::default() }
    }
}

impl StartTimes {
    /// Records `at` as the start time of the transaction.
    pub fn begin_transaction(&self, at: i64) {
        self.transaction.store(at, Ordering::Relaxed);
    }

    /// Records the current time as the start time of the statement.
    pub fn begin_statement(&self) {
        self.statement.store(now(), Ordering::Relaxed);
    }

    /// Returns the transaction's start time, in microseconds since 1970.
    pub fn transaction(&self) -> i64 {
        self.transaction.load(Ordering::Relaxed)
    }

    /// Returns the statement's start time, in microseconds since 1970.
    pub fn statement(&self) -> i64 {
        self.statement.load(Ordering::Relaxed)
    }

    /// Returns how often input that depends on the current time, such as `now` or `today`, has been parsed.
    pub fn asked(&self) -> u64 {
        self.asked.load(Ordering::Relaxed)
    }
}

in_configuration!(StartTimes, "quire_began");

/// Builds the time context from a session's configuration: its time zone, transaction time, output style and types.
pub fn time_context_of(config: &ConfigOptions) -> TimeContext<'_> {
    let zone = config.execution.time_zone.as_deref().unwrap_or("UTC");
    let time_context = match config.extensions.get::<StartTimes>() {
        Some(moments) => TimeContext::new(zone, moments.transaction()).counting(&moments.asked),
        None => TimeContext::new(zone, now()),
    };
    let time_context = time_context.styled(config.extensions.get::<SessionStyle>().map(|style| style.0).unwrap_or_default());
    match config.extensions.get::<SessionTypes>() {
        Some(types) => types.add_to_context(time_context),
        None => time_context,
    }
}

/// The types that a session's current statement sees: user-defined types and the row types of relations. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct SessionTypes {
    catalog: Arc<Mutex<Arc<Catalog>>>,
    objects: Arc<OnceLock<Arc<dyn ObjectNames>>>,
}

impl SessionTypes {
    /// Returns the user-defined types that the current statement sees.
    pub fn get(&self) -> Arc<UserTypes> {
        self.catalog.lock().types.clone()
    }

    /// Returns the catalog that the current statement sees.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.lock().clone()
    }

    /// Adds the session's types and object names to a time context.
    pub fn add_to_context<'a>(&self, time_context: TimeContext<'a>) -> TimeContext<'a> {
        time_context.with_types_of(self.catalog()).with_names_of(self.objects.get().cloned())
    }

    /// Sets the resolver of the session's object names, unless one is set already.
    pub fn set_object_names(&self, objects: Arc<dyn ObjectNames>) {
        self.objects.get_or_init(|| objects);
    }

    /// Sets the catalog that the next statement sees.
    pub fn set(&self, catalog: Arc<Catalog>) {
        *self.catalog.lock() = catalog;
    }
}

in_configuration!(SessionTypes, "quire_types");

/// A session's settings for the text formats of values, such as `datestyle`, as an extension of DataFusion's configuration.
#[derive(Clone, Debug)]
pub struct SessionStyle(pub Style);

in_configuration!(SessionStyle, "quire_style");
