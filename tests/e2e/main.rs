//! The whole program from outside, by what clients and operators do to it.

// Real processes live in real time.
#![allow(clippy::disallowed_methods)]

mod activity;
mod advisory_locks;
mod archive;
mod arrivals;
mod as_of;
mod binary_values;
mod cluster;
mod compaction;
mod copy;
mod copy_files;
mod copy_messages;
mod damaged_log;
mod databases;
mod described;
mod explain;
mod fairness;
mod faults;
mod functions;
mod generated;
mod hermitage;
mod histories;
mod index_scan;
mod join_keys;
mod keepalive;
mod long_statements;
mod members;
mod memory;
mod node_certificates;
mod notifications;
mod old_snapshots;
mod open_files;
mod ordered_grouping;
mod passwords;
mod pg_dump;
mod pgbench;
mod plans;
mod psql;
mod psql_golden;
mod query_strings;
mod raw;
mod released;
mod rights;
mod row_security;
mod rules;
mod s3;
mod same_rows;
mod silence;
mod storage_group;
mod tpch_refresh;
mod transactions;
mod unique_indexes;
mod upgrades;
mod wire;
