//! Writes a few rows one at a time, as values, without a DataFusion plan.

pub(crate) mod named_rows;
pub(crate) mod prepared_partitions;
pub(crate) mod prepared_table;
pub(crate) mod row_change;
pub(crate) mod row_partitions;
pub(crate) mod row_run;
pub(crate) mod row_upserts;
pub(crate) mod row_writer;
