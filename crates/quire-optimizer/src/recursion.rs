//! WITH RECURSIVE without operators for each step.
//!
//! DataFusion makes the recursive term's operators anew for each step: tables in it are read again, and tasks start for a row or two. But most
//! terms say of each row of the step before what comes of it, whatever the other rows are: by projections, filters, and joins with what the
//! recursion does not change. Those are evaluated here one after the other ([`rows`]), and what they join with is read once ([`join`]). Of others
//! (with groups, sorts, windows) the operators run for each step.

mod exec;
mod join;
mod lookup;
mod plan;
mod rows;
mod seen;
mod steps;
mod table;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::work_table::WorkTableExec;
use quire_walk::Walk;

use exec::RecursionExec;

/// What UNION compares in the place of a column's values: the same for those that are equal.
pub type EqualBy = fn(&Field, &ArrayRef) -> Result<ArrayRef>;

/// The rule. It must run last: others know DataFusion's operator.
#[derive(Debug)]
pub struct Recursion(pub EqualBy);

impl PhysicalOptimizerRule for Recursion {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.is::<RecursiveQueryExec>()))? {
            return Ok(plan);
        }
        plan.transform_up(|node| {
            Ok(RecursionExec::of(&node, self.0).map_or_else(|| Transformed::no(node), |exec| Transformed::yes(Arc::new(exec))))
        })
        .data()
    }

    fn name(&self) -> &str {
        "Recursion"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether a plan's recursive term runs for each step on other rows.
pub fn is_recursion(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<RecursionExec>() || plan.is::<RecursiveQueryExec>()
}

/// Which columns of a step's rows an operator wants that reads them.
#[derive(Clone, Debug)]
struct WorkColumns {
    columns: Vec<usize>,
    schema: SchemaRef,
}

impl WorkColumns {
    /// `None` when it does not say so: it has the names only.
    fn of(work: &WorkTableExec, rows: &Schema) -> Option<WorkColumns> {
        let schema = work.schema();
        let column = |name: &String| {
            let mut places = rows.fields().iter().enumerate().filter(|(_, field)| field.name() == name);
            let (place, _) = places.next()?;
            places.next().is_none().then_some(place)
        };
        let columns = schema.fields().iter().map(|field| column(field.name())).collect::<Option<Vec<_>>>()?;
        let alike = columns.iter().zip(schema.fields()).all(|(column, field)| rows.field(*column).data_type() == field.data_type());
        alike.then_some(WorkColumns { columns, schema })
    }

    fn select(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let columns = self.columns.iter().map(|column| batch.column(*column).clone()).collect();
        with_rows(&self.schema, columns, batch.num_rows())
    }
}

fn with_rows(schema: &SchemaRef, columns: Vec<arrow::array::ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = arrow::record_batch::RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
}

/// The operators in a plan that read the rows of the step before.
fn readers<'a>(plan: &'a Arc<dyn ExecutionPlan>, name: &str, found: &mut Vec<&'a WorkTableExec>) {
    found.extend(plan.downcast_ref::<WorkTableExec>().filter(|work| work.name() == name));
    plan.children().into_iter().for_each(|child| readers(child, name, found));
}

fn reads_steps(plan: &Arc<dyn ExecutionPlan>, name: &str) -> bool {
    let mut found = vec![];
    readers(plan, name, &mut found);
    !found.is_empty()
}
