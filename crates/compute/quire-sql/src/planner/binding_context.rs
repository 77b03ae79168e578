//! Decides in constant time whether a statement that was bound earlier would be bound in the same way now.
//!
//! A session numbers each combination of definitions, role and settings that it meets. A cached bound tree is stored with that number.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quire_settings::definer::Acting;
use quire_settings::settings::EffectiveSettings;
use quire_types::{Catalog, SequenceDef};

use crate::SqlError;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::Scope;

/// The number of binding contexts (role, settings and catalog under which statements are bound) that a session remembers. A session
/// switches between a few: by SET LOCAL ROLE, and in functions with their own role or search path.
const RECENT_MAX: usize = 8;

/// Identifies all the state that binding and privilege checks depend on, except for the time and the positions of sequences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BindingContext(u64);

/// The states (role, settings, catalog) under which a session has recently bound statements, the latest first.
#[derive(Default)]
pub(crate) struct RecentContexts(Mutex<Vec<(BindingContext, Inputs)>>);

struct Inputs {
    catalog: Arc<Catalog>,
    /// The catalog with the current privileges and policies, if the snapshot may be older.
    newest: Option<Arc<Catalog>>,
    settings: Arc<EffectiveSettings>,
    acting: Option<Acting>,
    /// Set when the session reads as of an earlier LSN: whether that LSN is an imported snapshot.
    point: Option<bool>,
}

impl Inputs {
    fn bind_alike(&self, other: &Inputs) -> bool {
        let (own, others) = (&self.settings, &other.settings);
        (self.acting, self.point, own.row_security, own.row_programs, own.vector_indexes)
            == (other.acting, other.point, others.row_security, others.row_programs, others.vector_indexes)
            && (&own.role, &own.session_authorization, &own.planning) == (&others.role, &others.session_authorization, &others.planning)
            && define_same(&self.catalog, &other.catalog)
            && (self.newest.is_none() && other.newest.is_none()
                || define_same(self.newest.as_ref().unwrap_or(&self.catalog), other.newest.as_ref().unwrap_or(&other.catalog)))
    }
}

/// Whether two catalogs differ at most in the positions of sequences.
fn define_same(then: &Arc<Catalog>, now: &Arc<Catalog>) -> bool {
    if Arc::ptr_eq(then, now) {
        return true;
    }
    let has_only_moved = |(then, now): (&Arc<SequenceDef>, &Arc<SequenceDef>)| {
        then == now || SequenceDef { position: now.position, ..(**then).clone() } == **now
    };
    let is_rest_equal = || {
        let mut rest = Catalog::clone(now);
        (rest.tables, rest.sequences) = (then.tables.clone(), then.sequences.clone());
        rest == **then
    };
    // Bound trees identify a table's definition by its address.
    (then.tables.len(), then.sequences.len()) == (now.tables.len(), now.sequences.len())
        && (then.tables.ptr_eq(&now.tables) || then.tables.values().zip(now.tables.values()).all(|(then, now)| Arc::ptr_eq(then, now)))
        && then.sequences.values().zip(now.sequences.values()).all(has_only_moved)
        && is_rest_equal()
}

impl StatementContext {
    /// Returns the id of the session's current state, as far as binding and privilege checks depend on it. Fails if the session's role has
    /// been dropped.
    pub(crate) fn binding_context(&self) -> Result<BindingContext, SqlError> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let (newest, acting) = (self.cell.newest_catalog(), *self.cell.acting.lock());
        let point = |scope: &Scope| scope.as_of.map(|point| self.cell.is_imported(point));
        let mut recent = self.contexts.0.lock();
        if let Some((context, last)) = recent.first()
            && (last.acting, last.newest.as_ref().map(Arc::as_ptr)) == (acting, newest.as_ref().map(Arc::as_ptr))
            && self.cell.with(|scope| Arc::ptr_eq(&scope.catalog, &last.catalog) && point(scope) == last.point)
            && Arc::ptr_eq(self.settings.lock().in_force(), &last.settings)
        {
            return Ok(*context);
        }
        self.cell.identity()?;
        let inputs = Inputs { catalog: self.cell.catalog(), newest, settings: self.in_force(), acting, point: self.cell.with(point) };
        let context = match recent.iter().position(|(_, known)| known.bind_alike(&inputs)) {
            Some(place) => recent.remove(place).0,
            None => BindingContext(NEXT.fetch_add(1, Ordering::Relaxed)),
        };
        recent.truncate(RECENT_MAX - 1);
        recent.insert(0, (context, inputs));
        Ok(context)
    }
}
