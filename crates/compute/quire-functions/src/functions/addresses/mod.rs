//! Network addresses and hardware addresses.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod macaddr;
pub(crate) mod network;

/// Returns the scalar functions of network and MAC addresses.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend(network::operators());
    all.extend(network::udfs());
    all.extend(macaddr::udfs());
    all
}
