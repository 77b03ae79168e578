//! A switch that refuses puts and deletes, for a caller that does not know yet whether it may write to a store.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::ObjectError;

/// A switch that makes an object store's puts and deletes fail while closed. Open by default; clones share the state.
#[derive(Clone, Debug, Default)]
pub struct WriteLock(Arc<Mutex<Option<ObjectError>>>);

impl WriteLock {
    /// Creates a closed write lock, under which puts and deletes fail with this error.
    pub fn closed(error: ObjectError) -> WriteLock {
        WriteLock(Arc::new(Mutex::new(Some(error))))
    }

    /// Makes further puts and deletes on the object store fail with this error.
    pub fn close(&self, error: ObjectError) {
        *self.0.lock() = Some(error);
    }

    /// Allows puts and deletes to reach the object store.
    pub fn open(&self) {
        *self.0.lock() = None;
    }

    pub(crate) fn check(&self) -> Result<(), ObjectError> {
        self.0.lock().clone().map_or(Ok(()), Err)
    }
}
