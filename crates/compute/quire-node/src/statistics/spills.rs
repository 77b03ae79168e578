//! Counts the temporary files of a query for its database.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::MetricValue;
use quire_types::counters::Sum;

use super::session_counts::DatabaseCounter;

/// A statement that has taken less has filled no memory. Its plan is not searched, which takes some microseconds.
const SPILLING_SECONDS_MIN: f64 = 0.002;

/// Counts the files and bytes that the operators of a finished plan have spilled.
pub fn count_spills(plan: &Arc<dyn ExecutionPlan>, seconds: f64, counter: &DatabaseCounter) {
    if seconds < SPILLING_SECONDS_MIN {
        return;
    }
    // An operator's metrics are met again in an operator that wraps it, and wherever a subplan is shared.
    let mut seen = HashSet::new();
    let mut held = vec![];
    let mut files: u64 = 0;
    let mut bytes: u64 = 0;
    let mut operators = vec![plan];
    while let Some(operator) = operators.pop() {
        operators.extend(operator.children());
        let Some(metrics) = operator.metrics() else { continue };
        for metric in metrics.iter() {
            match metric.value() {
                MetricValue::SpillCount(count) if seen.insert(Arc::as_ptr(metric)) => files += count.value() as u64,
                MetricValue::SpilledBytes(count) if seen.insert(Arc::as_ptr(metric)) => bytes += count.value() as u64,
                _ => {}
            }
        }
        // An address names one metric only while that is alive.
        held.push(metrics);
    }
    // Other nodes report only the bytes of their tasks.
    counter.count(Sum::SpillFiles, files.max(u64::from(bytes > 0)));
    counter.count(Sum::SpilledBytes, bytes);
}
