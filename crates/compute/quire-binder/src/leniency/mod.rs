//! The closed list of SQL that the binder accepts although PostgreSQL rejects it, because a released version of Quire accepted it.
//!
//! A lenient rule applies only where PostgreSQL's rules have ended in an error, so no valid statement changes its meaning. Most rules add
//! the cast or the subquery that PostgreSQL requires, and a definition is then printed with it. `quire.strict_sql` turns all rules off.
//! `tests/slt/lenient_sql.slt` tests each rule.

mod arguments;
mod chains;
mod uuid_texts;
mod values;

pub(crate) use arguments::{Overload, Usage};
pub(crate) use chains::Chains;

use crate::Binder;

/// The maximum number of times that a statement may have a recursive term or a HAVING bound again. Nested ones would double the work at
/// each level.
const REBINDINGS_MAX: usize = 64;

/// A rule by which the binder accepts SQL that PostgreSQL rejects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leniency {
    /// Accepts a parameter that the client declared as a string where a quoted literal would fit: `a_date = $1`, `LIMIT $1`.
    TextParameter,
    /// Accepts a `bigint` where an `integer` is required: `lpad(s, a_bigint)`, `a_date + a_bigint`.
    NarrowedInteger,
    /// Accepts a float where a `numeric` is required, with all its digits, and casts the result back to a float:
    /// `round(a_float, 2)`, `a_float % 2`.
    FloatAsNumeric,
    /// Accepts a value where a string is required, by casting it to text: `a_uuid = a_text`, `an_enum LIKE 'o%'`, `string_agg(id, ',')`,
    /// `coalesce(an_enum, a_text)`.
    ValueAsText,
    /// Accepts a string where PostgreSQL needs a cast: parses it as the date, time or enum that it is compared with, or as the `uuid` that
    /// a user-defined function takes.
    ParsedText,
    /// Accepts the assignment of a string to a column of another type.
    AssignedText,
    /// Accepts grouping and sorting of `json` values, by their text.
    JsonAsText,
    /// Accepts the name of a result column in HAVING, or inside an expression in GROUP BY, DISTINCT ON or ORDER BY.
    ResultName,
    /// Accepts sorting the result of DISTINCT or of a set operation by an expression over its columns.
    SortedResult,
    /// Accepts a clause both inside and after a query's parentheses: `(SELECT … LIMIT 3) LIMIT 2`.
    RepeatedClause,
    /// Widens the column types of a recursive query's first term to those that the recursive term computes.
    WidenedRecursion,
    /// Lets ON CONFLICT on a partitioned table use unique indexes that only the partitions have.
    PartitionArbiter,
    /// A compatibility rule that accepts DataFusion's form of a PostgreSQL function: `date_bin` without an origin, `first_value(a ORDER BY
    /// b)`.
    EngineCall,
    /// A compatibility rule that PostgreSQL lacks: the collation of a function's argument or variable gives way to another column's
    /// collation, and to bytewise matching in LIKE and similar operators.
    VariableCollation,
    /// Groups `a ~ b || c` as `a ~ (b || c)`, where PostgreSQL's `(a ~ b) || c` has no operator or is needed as a `boolean`.
    EarlierGrouping,
    /// Accepts two comparisons, matches or tests in a row without parentheses: `a < b = c`.
    ChainedComparison,
}

impl Binder<'_> {
    /// Whether a rule that accepts SQL which PostgreSQL rejects applies to the text that is being bound. For a definition from the catalog
    /// the answer does not depend on the session.
    pub(crate) fn allows(&self, row: Leniency) -> bool {
        match self.options.is_stored {
            _ if self.exprs.is_trying_legacy_conversion => false,
            // The columns of a stored view already have their types.
            true => row != Leniency::WidenedRecursion,
            false => !self.env.is_strict(),
        }
    }

    /// Counts one more attempt to bind a recursive term or a HAVING clause again. Returns false once the statement has had more than
    /// `REBINDINGS_MAX` attempts.
    pub(crate) fn may_rebind(&mut self) -> bool {
        self.exprs.rebindings += 1;
        self.exprs.rebindings <= REBINDINGS_MAX
    }
}
