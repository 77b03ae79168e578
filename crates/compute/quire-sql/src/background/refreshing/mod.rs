//! Keeps the materialized views with the option `refresh_every` fresh.
//!
//! Each node has a task for each such view, and the one that holds the view's lock refreshes it. The lock only saves work: the log rejects
//! a refresh if another transaction has written the view since the refresh's snapshot.

mod refresh;
mod tasks;

pub(crate) use tasks::keep_fresh;
