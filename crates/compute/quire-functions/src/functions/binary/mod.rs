//! Binary strings, bit strings and hashes.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod bits;
mod byte_strings;
pub(crate) mod bytes;
mod checksums;
pub(crate) mod hashes;
pub(crate) mod passwords;

pub use hashes::IN_SAMPLE;

/// Returns the scalar functions of binary strings, bit strings and hashes.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend(bits::operators());
    all.extend(bytes::udfs());
    all.extend(byte_strings::udfs());
    all.extend(passwords::udfs());
    all.extend(hashes::udfs());
    all.extend(checksums::udfs());
    all.extend(bits::udfs());
    all
}
