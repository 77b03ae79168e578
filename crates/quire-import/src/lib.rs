//! The two commands that bring data in. Both are plain clients of the Postgres port, with the user's own files, buckets and credentials.
//!
//! `load` finds out what files hold, makes the table, and sends the rows by COPY. `migrate` copies a running PostgreSQL database and
//! follows its changes by logical replication. `connect` has the connections of both.
#![forbid(unsafe_code)]

mod connect;

mod load;
pub use load::{LoadArgs, main_load};

mod migrate;
pub use migrate::{MigrateArgs, main_migrate};
