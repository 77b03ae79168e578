//! Logical decoding: turns the log's entries into the messages of `pgoutput`, `wal2json` or `test_decoding`.
//!
//! [`decode`] starts from the view at a slot's LSN and applies each entry to it, so it always has the catalog and the rows of that moment.
//! The log names deleted rows by their ids, and the decoder looks their values up. This crate knows no sessions, changes no slot, and
//! compiles no SQL: its [`SqlHost`] does that.
#![forbid(unsafe_code)]
// The compiler proves `Send` through all nested futures of a read, down to the reading of a page.
#![recursion_limit = "256"]

mod setup;
pub use setup::{DecodeError, Filter, Setup, SqlHost, TextSetup};

mod chunk;
pub use chunk::{Chunk, Message, Progress};

mod overruns;
pub use overruns::{Overrun, Overruns};

mod decoder;
pub use decoder::decode;

mod commits;

mod window;

mod large_writes;

mod pairing;

mod routes;

mod stored_rows;

mod delta_rows;

mod segment_rows;
pub use segment_rows::rows_in_segments;

mod row_messages;

mod messages;

mod text_tables;

mod text_formats;
pub use text_formats::TextFormat;
