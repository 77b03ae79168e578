//! State that the sessions of a compute node share, and that other sessions and nodes can inspect.
//!
//! `open_sessions` records each session's activity, `cancel` stops its statements, and `admission` queues large queries. `statement_totals` and
//! `profiles` collect statistics, `notifications` delivers NOTIFY, and `cluster` asks the other nodes. This crate runs no statement.
#![forbid(unsafe_code)]

pub mod admission;
pub mod cancel;
pub mod cluster;
pub mod freshness;
pub mod notifications;
pub mod open_sessions;
pub mod profiles;
pub mod progress;
pub mod statement_shape;
pub mod statement_totals;
pub mod work;
