//! State that the sessions of a compute node share, and that other sessions and nodes can inspect.
//!
//! `open_sessions` records each session's activity, `cancel` stops its statements, and `admission` queues large queries. `statement_totals` and
//! `profiles` collect statistics, `notifications` delivers NOTIFY, and `cluster` asks the other nodes. `statement_events` logs and traces
//! statements, also those without a client (`background_statement`). `outcomes` says whether a transaction has committed.
//! `statistics` has the node's part in the cluster's cumulative counters, and `usage` meters each database. This crate knows no SQL
//! beyond the words of a text.
#![forbid(unsafe_code)]

pub mod admission;
pub mod background_statement;
pub mod cancel;
pub mod cluster;
pub mod freshness;
pub mod logged_text;
pub mod notifications;
pub mod open_sessions;
pub mod outcomes;
pub mod planned_queries;
pub mod profiles;
pub mod progress;
mod secrets;
pub mod statement_events;
pub mod statement_shape;
pub mod statement_totals;
pub mod statistics;
mod trace_queue;
mod traceparent;
pub mod turns;
pub mod usage;
pub mod work;
