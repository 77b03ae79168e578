//! Decides how a materialized view follows the changes of its tables, and builds the queries that do it. The crate reads no table and
//! runs no query.
//!
//! [`Sources`] tells what a view's result depends on, and [`Shape`] by which [`Method`] it follows changes. A refresh reads each changed
//! table's deleted and inserted rows, with the sign -1 or 1, and runs a [`Step`] at a time. The first steps are the terms, whose sum is
//! the change of the query's input. The later ones turn that sum into rows of the view. [`GroupRows`] and [`RowCounts`] hold what a node
//! keeps between refreshes.
#![forbid(unsafe_code)]

mod building;
mod group_rows;
mod joins;
mod kept_sums;
mod row_counts;
mod shape;
mod shown_sums;
mod sources;
mod steps;
mod stored_rows;
mod sums;
mod terms;
mod way;

pub use group_rows::GroupRows;
pub use joins::JoinedTable;
pub use kept_sums::KeptSums;
pub use row_counts::{RowCounts, signs_of};
pub use shape::{Method, Shape};
pub use shown_sums::{LEADING_COLUMNS, ShownSums};
pub use sources::Sources;
pub use steps::Step;
pub use stored_rows::{Probe, choose_probes, key_probes, recomputed_groups};
pub use terms::{CHANGED_TABLES_MAX, term_places};
pub use way::{INTERVAL_TOO_LONG, KEPT_INTERVAL_MAX, Way};
