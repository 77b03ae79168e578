//! The two commands that bring data in. Both are plain clients of the Postgres port, with the user's own files, buckets and credentials.
//!
//! `load` finds out what files hold, makes the table, and sends the rows by COPY. `migrate` copies a running PostgreSQL database and
//! follows its changes by logical replication. `connect` has the connections of both, and `output` prints for both.
#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod connect;
mod output;

mod load;
pub use load::{LoadArgs, main_load};

mod migrate;
pub use migrate::{MigrateArgs, main_migrate};
