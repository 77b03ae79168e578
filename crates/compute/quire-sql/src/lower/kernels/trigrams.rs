//! Gives the operators of pg_trgm their thresholds.

use datafusion::common::ScalarValue;
use quire_binder::Type;

use crate::lower::{Lowering, Result, Value};

/// Lowers the pg_trgm operators `%`, `<%`, `<<%` and their commutators, with the threshold as a constant argument. A plan is reused only
/// while the settings stay the same, and the constant travels with it to indexes and to other nodes.
pub(super) fn similar(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let (operator, kernel) = match name.split('_').next() {
        Some("strict") => ("<<%", "quire_strict_word_similar"),
        Some("word") => ("<%", "quire_word_similar"),
        _ => ("%", "quire_similar"),
    };
    if name.ends_with("commutator_op") {
        args.reverse();
    }
    let threshold = this.cell.settings().lock().in_force().planning.trigram_thresholds.of_operator(operator);
    args.push(Value::scalar(ScalarValue::Float64(threshold), Type::FLOAT8));
    this.kernel(kernel, args, ty)
}
