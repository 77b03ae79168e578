//! What the client knows of the database: the last read view with its lease, and what arrives with snapshots.

pub(crate) mod last_view;
pub(crate) mod manifest;
pub(crate) mod past_views;
pub(crate) mod read_tables;
pub(crate) mod recent_rows;
pub(crate) mod watched_tables;
