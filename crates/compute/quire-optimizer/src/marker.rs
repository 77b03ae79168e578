//! A serializable form of the pass-through operators that exist only to constrain optimizer rules, for sending plans to other nodes.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlan;
use serde::{Deserialize, Serialize};

use crate::physical_rules::known_order::{HiddenProperty, hidden_by, hiding};
use crate::security_barrier::GuardExec;

/// A pass-through operator that constrains optimizer rules, stored without its input. It hides the given plan property, or is a security
/// barrier for `None`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Marker(Option<HiddenProperty>);

impl Marker {
    /// Returns the marker for a pass-through operator that constrains optimizer rules, or `None` for any other operator.
    pub fn of(plan: &dyn ExecutionPlan) -> Option<Marker> {
        hidden_by(plan).map(Some).or(plan.is::<GuardExec>().then_some(None)).map(Marker)
    }

    /// Rebuilds the pass-through operator that this value describes, over `input`.
    pub fn over(self, input: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        match self.0 {
            Some(hidden) => hiding(input, hidden),
            None => Ok(Arc::new(GuardExec { input })),
        }
    }
}
