//! Tests conditions on a sample of a table's rows, for the optimizer. The sample comes from pages in memory, so planning never waits.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array};
use arrow::compute::{concat, take};
use arrow::datatypes::Schema;
use datafusion::common::{DFSchema, Result, Statistics};
use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, TableSource};
use datafusion::physical_expr::create_physical_expr;
use parking_lot::Mutex;
use quire_optimizer::{Sample, TableStatistics};
use quire_scan::Predicate;
use quire_segment::unpack;

use crate::provider::{Manifests, QuireTable};

/// The size of a sample. It shows a share of one in a thousand, and takes about a tenth of a millisecond.
const SAMPLED_ROWS: usize = 2048;
/// The most row groups over which a sample is spread.
const SAMPLED_GROUPS_MAX: usize = 32;
/// The fewest rows in segments for which a table is sampled. A wrong estimate for fewer costs less than the samples.
const TABLE_ROWS_MIN: u64 = 4 * SAMPLED_ROWS as u64;

/// The results of the conditions that have been tested on a table. Several rules estimate each scan.
#[derive(Default)]
pub(crate) struct TestedConditions(Mutex<HashMap<Expr, Option<Sample>>>);

/// Supplies the optimizer with what [`Manifests`] knows, and with samples.
#[derive(Debug)]
pub struct ManifestsAndSamples;

impl TableStatistics for ManifestsAndSamples {
    fn of(&self, table: &dyn TableSource) -> Option<Arc<Statistics>> {
        Manifests.of(table)
    }

    fn excludes(&self, table: &dyn TableSource, conditions: &[Expr]) -> bool {
        Manifests.excludes(table, conditions)
    }

    fn sample(&self, table: &dyn TableSource, column: usize, condition: &Expr) -> Option<Sample> {
        let table = table.downcast_ref::<DefaultTableSource>()?.table_provider.downcast_ref::<QuireTable>()?;
        // An estimate would tell a user of rows that a policy hides.
        if table.def.row_security.enabled || table.own.truncated {
            return None;
        }
        let test = || {
            let failed = |error: &_| tracing::debug!(%error, "a condition is estimated without a sample");
            test_on_sample(table, column, condition).inspect_err(failed).ok()?
        };
        *table.tested.0.lock().entry(condition.clone()).or_insert_with(test)
    }
}

fn test_on_sample(table: &QuireTable, column: usize, condition: &Expr) -> Result<Option<Sample>> {
    let Some(pages) = sampled_pages(table, column) else { return Ok(None) };
    let schema = Arc::new(Schema::new(vec![table.def.arrow_schema().field(column).clone()]));
    let mut parts = vec![];
    for page in &pages {
        let step = page.len().div_ceil(SAMPLED_ROWS / pages.len()).max(1);
        let rows = UInt32Array::from_iter_values((0..page.len() as u32).step_by(step));
        parts.push(unpack(&take(page, &rows, None)?, schema.field(0).data_type())?);
    }
    let batch = RecordBatch::try_new(schema.clone(), vec![concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?])?;
    let names = DFSchema::try_from(schema.clone())?;
    let condition = create_physical_expr(condition, &names, &ExecutionProps::new(), &PhysicalPlanningContext::default())?;
    let passed = Predicate::new(condition, &schema)?.expr.evaluate(&batch)?.into_array(batch.num_rows())?;
    Ok(passed.as_boolean_opt().map(|passed| Sample { rows: passed.len(), passed: passed.true_count() }))
}

/// Returns a column's pages in some evenly spread row groups, if the table is large and all these pages are in memory.
fn sampled_pages(table: &QuireTable, column: usize) -> Option<Vec<ArrayRef>> {
    let segments = &table.view.segments;
    if segments.iter().map(|segment| segment.rows).sum::<u64>() < TABLE_ROWS_MIN {
        return None;
    }
    let id = table.def.columns.get(column)?.id;
    let count: usize = segments.iter().map(|segment| segment.row_groups.len()).sum();
    let groups = segments.iter().flat_map(|segment| (0..segment.row_groups.len()).map(move |group| (segment, group)));
    let sampled = groups.step_by(count.div_ceil(SAMPLED_GROUPS_MAX));
    sampled.map(|(segment, group)| table.source.cache().decoded_if_resident(&segment.page_read(group, id)?.page)).collect()
}
