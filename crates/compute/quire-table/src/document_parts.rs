//! Pushes the extraction of parts of JSON documents down into scans, which may have the parts without reading the documents.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode, PhysicalGroupBy};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use quire_walk::Walk;

use crate::scan_exec::ScanExec;

/// The physical rule that pushes extractions from JSON documents into scans. It must run after filter pushdown, and before operators are
/// replaced by ones that it does not know.
#[derive(Debug)]
pub struct DocumentParts;

impl PhysicalOptimizerRule for DocumentParts {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.downcast_ref::<ScanExec>().is_some_and(ScanExec::returns_documents)))? {
            return Ok(plan);
        }
        let changed = plan.transform_up(|node| {
            let asking = match node.downcast_ref::<AggregateExec>() {
                Some(aggregate) => aggregated(aggregate)?,
                None => projected(&node)?,
            };
            Ok(asking.map_or_else(|| Transformed::no(node), Transformed::yes))
        })?;
        Ok(changed.data)
    }

    fn name(&self) -> &str {
        "DocumentParts"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn projected(node: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(projection) = node.downcast_ref::<ProjectionExec>() else { return Ok(None) };
    let Some(scan) = projection.input().downcast_ref::<ScanExec>() else { return Ok(None) };
    let exprs: Vec<_> = projection.expr().iter().map(|projected| projected.expr.clone()).collect();
    let Some((scan, exprs)) = scan.giving_parts(&exprs)? else { return Ok(None) };
    let exprs = exprs.into_iter().zip(projection.expr()).map(|(expr, before)| ProjectionExpr { expr, alias: before.alias.clone() });
    // Fields may have metadata that their expressions do not know of.
    Ok(Some(Arc::new(ProjectionExec::try_new_with_schema_metadata(exprs, Arc::new(scan), &node.schema())?)))
}

fn aggregated(aggregate: &AggregateExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(scan) = aggregate.input().downcast_ref::<ScanExec>() else { return Ok(None) };
    let functions = aggregate.aggr_expr();
    if !matches!(aggregate.mode().input_mode(), AggregateInputMode::Raw)
        || functions.iter().any(|function| !function.order_bys().is_empty())
    {
        return Ok(None);
    }
    // All that it evaluates, in this order.
    let groups = aggregate.group_expr();
    let mut exprs: Vec<Arc<dyn PhysicalExpr>> = groups.expr().iter().map(|(expr, _)| expr.clone()).collect();
    exprs.extend(functions.iter().flat_map(|function| function.expressions()));
    exprs.extend(aggregate.filter_expr().iter().flatten().cloned());
    let Some((scan, exprs)) = scan.giving_parts(&exprs)? else { return Ok(None) };
    let mut exprs = exprs.into_iter();
    let mut next = || exprs.next().expect("there are as many as before");
    let keys = groups.expr().iter().map(|(_, name)| (next(), name.clone())).collect();
    let keys = PhysicalGroupBy::new(keys, groups.null_expr().to_vec(), groups.groups().to_vec(), groups.has_grouping_set());
    let mut new = Vec::with_capacity(functions.len());
    for function in functions {
        let arguments = function.expressions().iter().map(|_| next()).collect();
        let Some(function) = function.with_new_expressions(arguments, vec![]) else { return Ok(None) };
        new.push(Arc::new(function));
    }
    let filters = aggregate.filter_expr().iter().map(|filter| filter.as_ref().map(|_| next())).collect();
    let scan = Arc::new(scan);
    let schema = scan.schema();
    let new = AggregateExec::try_new(*aggregate.mode(), keys, new, filters, scan, schema)?;
    Ok(Some(Arc::new(new.with_limit_options(aggregate.limit_options()))))
}
