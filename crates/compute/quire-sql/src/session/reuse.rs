//! Lets a session serve one request over HTTP after another, as long as none of them leaves anything that the next could notice.
//!
//! The caches of statements, functions and plans stay: each use checks them against the catalog, the role and the settings.

use std::sync::atomic::Ordering;

use quire_settings::settings::Settings;

use crate::session::connection::Session;
use crate::session::transactions::transaction_block::Block;

/// The settings with which a session has begun.
pub struct FirstSettings(Box<Settings>);

impl Session {
    /// Copies the settings of a session that has just been opened.
    pub fn first_settings(&self) -> FirstSettings {
        FirstSettings(Box::new(self.statement.settings.lock().clone()))
    }

    /// Forgets what is cheap to forget, and returns whether the session is then as a new one. Does nothing in a transaction block.
    pub fn renew(&self, first: &FirstSettings) -> bool {
        if !matches!(self.block, Block::None) || self.settings_before_block.is_some() {
            return false;
        }
        let cell = &self.statement.cell;
        cell.own_sequences().lock().discard();
        cell.random.forget_seed();
        *cell.imported.lock() = None;
        cell.set_newest_catalog(None);
        self.listed.mark_spare();
        self.renew_settings(first) && !self.has_leftovers()
    }

    /// Returns whether the settings have the values that a new session would get.
    fn renew_settings(&self, first: &FirstSettings) -> bool {
        let mut settings = self.statement.settings.lock();
        settings.end_local();
        // A login turns a relative `quire.as_of` into a fixed time, which grows old.
        if !settings.has_equal_values(&first.0) || settings.in_force().as_of.is_some() {
            return false;
        }
        // Settings have more than values, such as the last transaction's modes and the function that has set the search path.
        settings.restore(Settings::clone(&first.0));
        true
    }

    /// Whether the session has objects that outlast a transaction, or something that an interrupted statement has not put back.
    fn has_leftovers(&self) -> bool {
        let has_cursors = !self.statement.cursors.lock().is_empty();
        let is_acting = self.statement.cell.acting.lock().is_some();
        has_cursors
            || is_acting
            || self.listed.has_prepared.load(Ordering::Relaxed)
            || self.advisory_locks.are_held()
            || !self.statement.parameters.types.is_empty()
            || self.pin(None).is_some()
    }

    /// Keeps the client's session from serving another request. A function's nested session may call this too, for state of its own that
    /// [`Session::renew`] cannot reach.
    pub(super) fn forbid_reuse(&self) {
        if let Some(own) = self.statement.cell.own_session() {
            own.has_prepared.store(true, Ordering::Relaxed);
        }
    }
}
