//! What the SQL engine does for distributed queries.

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

/// The unit in which a scan is divided among nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowGroup {
    /// Its segment.
    pub segment: SegmentId,
    /// Its ordinal there.
    pub ordinal: usize,
    /// Its rows.
    pub rows: u32,
}

/// What a scan reads.
pub struct ScanRows {
    /// The schema that its filters are over.
    pub schema: SchemaRef,
    /// The row groups that any node can read.
    pub row_groups: Vec<RowGroup>,
}

/// The SQL engine of a node.
pub trait Host: Send + Sync + 'static {
    /// `None` for a leaf that is no scan of a table, or that only this node can read.
    fn scan_rows(&self, leaf: &dyn ExecutionPlan) -> Option<ScanRows>;

    /// The scan of some row groups. The coordinator's share also has the rows that are in no row group.
    fn share(&self, scan: &dyn ExecutionPlan, row_groups: &[RowGroup], is_coordinators: bool) -> Result<Plan>;

    /// The bytes of such a share; `filter` encodes an expression.
    fn encode_scan(&self, share: &dyn ExecutionPlan, filter: &dyn Fn(&Expr) -> Result<Vec<u8>>) -> Result<Vec<u8>>;

    /// The inverse of [`Host::encode_scan`]. It may wait for storage.
    fn decode_scan(&self, bytes: &[u8], filter: &dyn Fn(&[u8], &Schema) -> Result<Expr>) -> Result<Plan>;

    /// The configuration that a task of another node's query begins with.
    fn config(&self) -> SessionConfig;

    /// The runtime for the tasks of another node's query, whose spill files may hold so many bytes together.
    fn with_temp_file_limit(&self, runtime: &RuntimeEnv, bytes_max: u64) -> RuntimeEnv;

    /// Copies of a task's operators, after the rules that fit them for one run.
    fn finish(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan>;

    /// Starts a plan on this node alone.
    fn execute(&self, plan: Plan, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream>;

    /// An error as the client would be told it.
    fn sql_error(&self, error: DataFusionError) -> SqlError;
}
