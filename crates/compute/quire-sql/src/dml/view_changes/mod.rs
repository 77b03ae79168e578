//! Brings the rows of a materialized view up to date, from the changes of its tables where its query allows that. quire-views analyses the
//! query and builds the steps of a refresh, which this module runs.

pub(crate) mod changed_rows;
mod differences;
pub(crate) mod kept;
pub(crate) mod prepared;
mod steps;
pub(crate) mod writing;
