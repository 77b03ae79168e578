//! Scheduled jobs: the scheduler of each compute node.
//!
//! `session/pg_cron` installs ordinary tables and functions. For each database that has them, a `scheduler` reads the `job_tables`, claims
//! the due times of each job's `schedule` by a commit, and starts each `run` that it has claimed. A proxy reads the same tables to know
//! when to wake a group. The `expiry` of databases is shared among the nodes, and wakes a group, in the same way.

mod expiry;
mod job_tables;
mod run;
mod schedule;
mod scheduler;
pub(crate) mod supervisor;
