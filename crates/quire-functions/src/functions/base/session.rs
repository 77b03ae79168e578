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

/// When a session's transaction and statement began, in microseconds since 1970. All clones tell the same.
#[derive(Clone, Debug)]
pub struct Moments {
    transaction: Arc<AtomicI64>,
    statement: Arc<AtomicI64>,
    asked: Arc<AtomicU64>,
}

impl Default for Moments {
    /// Both begin now.
    fn default() -> Moments {
        let now = now();
        Moments { transaction: Arc::new(AtomicI64::new(now)), statement: Arc::new(AtomicI64::new(now)), asked: Arc::default() }
    }
}

impl Moments {
    /// A transaction has begun at that time.
    pub fn begin_transaction(&self, at: i64) {
        self.transaction.store(at, Ordering::Relaxed);
    }

    /// A statement begins.
    pub fn begin_statement(&self) {
        self.statement.store(now(), Ordering::Relaxed);
    }

    /// When the transaction began.
    pub fn transaction(&self) -> i64 {
        self.transaction.load(Ordering::Relaxed)
    }

    /// When the statement began.
    pub fn statement(&self) -> i64 {
        self.statement.load(Ordering::Relaxed)
    }

    /// How often text was read that depends on when: `now`, `today`.
    pub fn asked(&self) -> u64 {
        self.asked.load(Ordering::Relaxed)
    }
}

in_configuration!(Moments, "quire_began");

/// Where and when the session is, and how it reads and writes values, as its configuration tells.
pub fn time_context_of(config: &ConfigOptions) -> TimeContext<'_> {
    let zone = config.execution.time_zone.as_deref().unwrap_or("UTC");
    let time_context = match config.extensions.get::<Moments>() {
        Some(moments) => TimeContext::new(zone, moments.transaction()).counting(&moments.asked),
        None => TimeContext::new(zone, now()),
    };
    let time_context = time_context.styled(config.extensions.get::<InStyle>().map(|style| style.0).unwrap_or_default());
    match config.extensions.get::<InTypes>() {
        Some(types) => types.known_at(time_context),
        None => time_context,
    }
}

/// The types that there are, as a session's statement sees them: those that users define, and those of relations' rows. All clones tell the same.
#[derive(Clone, Debug, Default)]
pub struct InTypes {
    catalog: Arc<Mutex<Arc<Catalog>>>,
    objects: Arc<OnceLock<Arc<dyn ObjectNames>>>,
}

impl InTypes {
    /// Those that users define, as the statement under way sees them.
    pub fn get(&self) -> Arc<UserTypes> {
        self.catalog.lock().types.clone()
    }

    /// The catalog that has them.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.lock().clone()
    }

    /// A home that knows these types, and the names of things.
    pub fn known_at<'a>(&self, time_context: TimeContext<'a>) -> TimeContext<'a> {
        time_context.with_types_of(self.catalog()).with_names_of(self.objects.get().cloned())
    }

    /// Says who knows the session's names of things, if nobody has said so.
    pub fn name_objects_by(&self, objects: Arc<dyn ObjectNames>) {
        self.objects.get_or_init(|| objects);
    }

    /// A statement begins that sees these.
    pub fn set(&self, catalog: Arc<Catalog>) {
        *self.catalog.lock() = catalog;
    }
}

in_configuration!(InTypes, "quire_types");

/// A session's style, where its configuration has it.
#[derive(Clone, Debug)]
pub struct InStyle(pub Style);

in_configuration!(InStyle, "quire_style");
