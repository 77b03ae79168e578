//! The services that distributed queries need from the SQL engine.

use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::{DataFusionError, Result};
use datafusion::config::ConfigOptions;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use quire_error::SqlError;
use quire_types::SegmentId;

use crate::{Arc, Expr, Plan};

/// A row group of a segment: the unit in which a scan is divided among nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowGroup {
    /// The segment that contains the row group.
    pub segment: SegmentId,
    /// The index of the row group in its segment.
    pub ordinal: usize,
    /// The number of rows in the row group.
    pub rows: u32,
}

/// The schema and row groups of a scan that can be distributed.
pub struct ScanRows {
    /// The schema that the scan's filters refer to.
    pub schema: SchemaRef,
    /// The row groups that any node can read.
    pub row_groups: Vec<RowGroup>,
}

/// The interface through which distributed queries use a node's SQL engine.
pub trait Host: Send + Sync + 'static {
    /// Returns the schema and row groups of a table scan. Returns `None` for another leaf, or one that only this node can read.
    fn scan_rows(&self, leaf: &dyn ExecutionPlan) -> Option<ScanRows>;

    /// Restricts a scan to some row groups. The coordinator's share also includes the rows that are in no row group.
    fn share(&self, scan: &dyn ExecutionPlan, row_groups: &[RowGroup], is_coordinators: bool) -> Result<Plan>;

    /// Serializes a node's share of a scan. `filter` encodes an expression.
    fn encode_scan(&self, share: &dyn ExecutionPlan, filter: &dyn Fn(&Expr) -> Result<Vec<u8>>) -> Result<Vec<u8>>;

    /// Deserializes a scan written by [`Host::encode_scan`]. It may wait for storage.
    fn decode_scan(&self, bytes: &[u8], filter: &dyn Fn(&[u8], &Schema) -> Result<Expr>) -> Result<Plan>;

    /// Returns the initial session configuration for a task of another node's query.
    fn config(&self) -> SessionConfig;

    /// Returns a copy of `runtime` whose spill files are limited to `bytes_max` in total, for the tasks of another node's query.
    fn with_temp_file_limit(&self, runtime: &RuntimeEnv, bytes_max: u64) -> RuntimeEnv;

    /// Applies the per-execution optimizer rules to a copy of a task's operators.
    fn finish(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan>;

    /// Executes a plan on this node alone.
    fn execute(&self, plan: Plan, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream>;

    /// Converts a DataFusion error to the SQL error for the client.
    fn sql_error(&self, error: DataFusionError) -> SqlError;
}
