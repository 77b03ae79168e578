//! The names by which DataFusion identifies function calls in a plan.
//!
//! DataFusion names an expression and all its parts whenever it asks for its type. A name is as long as the expression, so naming a sum of
//! some hundred terms, which are nested calls, took minutes. Only the outer calls are therefore written out.

use std::cell::Cell;
use std::fmt::Write;
use std::hash::{DefaultHasher, Hash, Hasher};

use datafusion::common::Result;
use datafusion::logical_expr::Expr;

/// How many levels of nested function calls are written out in an expression's name in a plan. Deeper calls have a hash in place of their
/// arguments.
const LEVELS: u32 = 8;

thread_local! {
    /// The nesting depth of the function call whose display name in a plan is being built.
    static LEVEL: Cell<u32> = const { Cell::new(0) };
}

/// Returns a call's name in a plan, `function(args)`; a deeply nested call has a hash in place of its arguments. Different expressions get
/// different names, and an expression always gets the same name.
pub(crate) fn call_name(function: &str, args: &[Expr]) -> Result<String> {
    // A rule of the optimizer may work on one long expression for seconds, and names its calls all the time.
    quire_kit::cancel::checkpoint();
    let mut name = format!("{function}(");
    match Level::below() {
        Some(_level) => {
            for (i, arg) in args.iter().enumerate() {
                write!(name, "{}{}", if i == 0 { "" } else { "," }, arg.schema_name())?;
            }
        }
        None => {
            let mut hasher = DefaultHasher::new();
            args.hash(&mut hasher);
            write!(name, "#{:016x}", hasher.finish())?;
        }
    }
    name.push(')');
    Ok(name)
}

/// A guard that counts one level of nested function calls while an expression's display name is built, until it is dropped.
struct Level;

impl Level {
    /// Enters one more level of nested function calls in an expression's display name; `None` if the limit is reached.
    fn below() -> Option<Level> {
        let level = LEVEL.get();
        (level < LEVELS).then(|| {
            LEVEL.set(level + 1);
            Level
        })
    }
}

impl Drop for Level {
    fn drop(&mut self) {
        LEVEL.set(LEVEL.get() - 1);
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::expr::ScalarFunction;
    use datafusion::logical_expr::{Expr, col, lit};
    use std::sync::Arc;

    use super::LEVELS;
    use crate::functions::cast_udf;

    /// Wraps `column` in `levels` nested casts.
    fn casts(column: &str, levels: u32) -> Expr {
        let cast = Arc::new(cast_udf());
        (0..levels).fold(col(column), |arg, _| Expr::ScalarFunction(ScalarFunction::new_udf(cast.clone(), vec![arg, lit("text")])))
    }

    #[test]
    fn names_of_deep_calls_are_short_and_tell_them_apart() {
        let name = |column: &str, levels: u32| casts(column, levels).schema_name().to_string();
        let before = name("a", LEVELS);
        assert!(before.contains("(a,"));
        assert_eq!(name("a", 500), name("a", 500));
        assert_ne!(name("a", 500), name("a", 501));
        assert_ne!(name("a", 500), name("b", 500));
        assert!(name("a", 500).len() < 1000);
        assert_eq!(name("a", LEVELS), before, "the level is as it was");
    }
}
