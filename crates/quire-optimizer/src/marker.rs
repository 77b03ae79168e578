//! Operators that pass their rows on unchanged and only keep rules from going wrong, in a form that travels to other nodes.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlan;
use serde::{Deserialize, Serialize};

use crate::physical_rules::known_order::{Hidden, hidden_by, hiding};
use crate::security_barrier::GuardExec;

/// Such an operator without its input. `None` within is a security barrier.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Marker(Option<Hidden>);

impl Marker {
    /// `None` for any other operator.
    pub fn of(plan: &dyn ExecutionPlan) -> Option<Marker> {
        hidden_by(plan).map(Some).or(plan.is::<GuardExec>().then_some(None)).map(Marker)
    }

    /// The operator over an input.
    pub fn over(self, input: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        match self.0 {
            Some(hidden) => hiding(input, hidden),
            None => Ok(Arc::new(GuardExec { input })),
        }
    }
}
