//! Sessions, catalog, planning and writes: everything between a SQL string and storage.
//!
//! A compute node has one [`Engine`], and each connection a [`Session`]. A statement passes down through `session` (dispatch), quire-syntax
//! (parsing), quire-binder (names and types), `lower` and `planner` or, for few rows, `program`, then quire-table (reads) and `transaction`
//! (writes and commit). Above `session`, `background` has the jobs, refreshes, index builds and replication streams. Each folder uses only
//! the folders below it: `tests/tidy/modules.rs` has the list.
#![forbid(unsafe_code)]
// The compiler proves `Send` through all nested futures of a statement, from the session down to the reading of a page.
#![recursion_limit = "256"]

pub use quire_error::{ErrorObject, SqlError};
pub use quire_values::encodings::Encoding;

mod base;
mod postgres;
mod program;

mod names;
mod transaction;

mod lower;
mod planner;

mod ddl;
mod dml;
mod pg_catalog;

mod session;

mod background;

pub use background::jobs::supervisor::{JobWatch, run_jobs};
pub use background::metering::leave_usage;
pub use background::replication::commands::{ReplicationResponse, replicate};
pub use background::replication::sender::Sender;
pub use background::startup::start_engine;
pub use background::warm_start::{keep_warm, leave_hot_pages};
pub use base::password;
pub use base::result::{CHANGED_RESULT, CopyOut, OutputColumn, Rows, ValueResult};
pub use base::row_printer::RowPrinter;
pub use base::row_value::RowValue;
pub use base::wire_type::WireType;
pub use dml::copy_in::CopyIn;
pub use dml::response::Response;
pub use lower::kernels::missing_functions;
pub use planner::engine::Engine;
pub use planner::engine::peers::RelayedSession;
pub use quire_copy::CopyPart;
pub use quire_copy::READ_PARQUET;
pub use quire_copy::read_parquet;
pub use quire_error::Notice;
pub use quire_lake::{READ_LAKE, reader_process_ids, serve_lake_reads};
pub use quire_node::cancel::CancelHandle;
pub use quire_node::logged_text::LoggedText;
pub use quire_node::notifications::Inbox;
pub use quire_node::open_sessions::terminated;
pub use quire_node::statement_events;
pub use quire_node::statistics::session_counts::DatabaseCounter;
pub use quire_node::work::Work;
pub use quire_operators::phases::{Phase, PhaseTimes, Phases};
pub use quire_settings::keepalive::Keepalive;
pub use quire_settings::options::{DEFAULT_GROUP, Encryption, EngineOptions, Login, SessionOptions};
pub use quire_settings::parameter::{Parameter, Support};
pub use quire_settings::postgres_version::PostgresVersion;
pub use quire_settings::replication::asks_for_replication;
pub use quire_syntax::depth_limit::STACK_BYTES;
pub use quire_syntax::outline::{StatementKind, statement_kinds};
pub use quire_syntax::parse::ParsedStatement;
pub use quire_syntax::replication::command_word;
pub use quire_syntax::short_texts::is_short;
pub use session::connection::Session;
pub use session::cursors::PortalCommand;
pub use session::engine::startup::open_session;
pub use session::handover::{Handover, is_handed_over, resume_session};
pub use session::moving::{STATEMENT_KEY, StateEntry, lost_transaction, statement_text};
pub use session::prepared::{Prepared, Request};
pub use session::reuse::FirstSettings;
pub use session::transactions::transaction_block::{ImplicitTransaction, TransactionStatus};
