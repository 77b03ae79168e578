//! WITH RECURSIVE without rebuilding operators for each iteration.
//!
//! DataFusion rebuilds the recursive term's operators for each step, which rereads its tables and starts tasks for a row or two. But most
//! terms process each row of the previous step independently, with projections, filters and joins with tables that the recursion does not
//! change. Those terms are evaluated directly ([`rows`]), and their joined tables are read once ([`join`]). For other terms, with
//! groupings, sorts or windows, the operators run for each step.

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

/// A function that maps a column to the values that UNION compares, so that equal values become identical.
pub type EqualBy = fn(&Field, &ArrayRef) -> Result<ArrayRef>;

/// The physical rule that replaces DataFusion's recursive query operator by Quire's. It must run last, because other rules know only
/// DataFusion's operator.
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

/// Whether the operator is a recursive query, whose recursive term runs on different rows in each iteration.
pub fn is_recursion(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<RecursionExec>() || plan.is::<RecursiveQueryExec>()
}

/// The columns that a recursive query's work table scan reads from the previous iteration's rows.
#[derive(Clone, Debug)]
struct WorkColumns {
    columns: Vec<usize>,
    schema: SchemaRef,
}

impl WorkColumns {
    /// Matches the columns of a recursive query's work table scan to the schema `rows` by name. Returns `None` if a name is ambiguous or
    /// missing, or a type differs.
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

/// Collects the operators of a plan that read the work table `name`, which holds the rows of a recursive query's previous iteration.
fn readers<'a>(plan: &'a Arc<dyn ExecutionPlan>, name: &str, found: &mut Vec<&'a WorkTableExec>) {
    found.extend(plan.downcast_ref::<WorkTableExec>().filter(|work| work.name() == name));
    plan.children().into_iter().for_each(|child| readers(child, name, found));
}

fn reads_steps(plan: &Arc<dyn ExecutionPlan>, name: &str) -> bool {
    let mut found = vec![];
    readers(plan, name, &mut found);
    !found.is_empty()
}
