//! Brings the rows of a materialized view up to date, from the changes of its tables where its query allows that.
//!
//! The change of a join is a sum with one term for each changed table: the query over that table's deleted and inserted rows, where the
//! tables before it are read at the new snapshot and those after it at the old one. For counts and exact sums the terms are added to the
//! view's rows. For other aggregates they tell which groups to recompute.

pub(crate) mod changed_rows;
pub(crate) mod prepared;
mod queries;
pub(crate) mod shape;
pub(crate) mod writing;
