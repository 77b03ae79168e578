//! The closed table of what the binder accepts although PostgreSQL refuses it, because a released version answered it.
//!
//! A row applies only at the point where PostgreSQL's rules have ended in an error, so no valid statement changes its meaning. Most rows
//! add the cast or the subquery that PostgreSQL asks for, and a definition is then printed with it. `quire.strict_sql` turns all rows off.
//! `tests/slt/lenient_sql.slt` holds each row.

mod arguments;
mod values;

pub(crate) use arguments::{Overload, Usage};

use crate::Binder;

/// How often a statement may have a recursive term or a HAVING bound again. Nested ones would double the work at each level.
const REBINDINGS_MAX: usize = 64;

/// A row of the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leniency {
    /// A parameter that the client has declared as a string is read like a quoted literal: `a_date = $1`, `LIMIT $1`.
    TextParameter,
    /// A `bigint` is given for an `integer`: `lpad(s, a_bigint)`, `a_date + a_bigint`.
    NarrowedInteger,
    /// A float is given for a `numeric`, and the result is a float again: `round(a_float, 2)`, `a_float % 2`.
    FloatAsNumeric,
    /// A value stands for its text: `a_uuid = a_text`, `an_enum LIKE 'o%'`, `string_agg(id, ',')`, `coalesce(an_enum, a_text)`.
    ValueAsText,
    /// A string is read as the date, time or enum that it is compared with, or as the `uuid` that a user's function takes.
    ParsedText,
    /// A string is assigned to a column of another type.
    AssignedText,
    /// `json` values are grouped and sorted by their text.
    JsonAsText,
    /// HAVING, or an expression in GROUP BY, DISTINCT ON or ORDER BY, names a result column.
    ResultName,
    /// The result of DISTINCT or of a set operation is sorted by an expression over its columns.
    SortedResult,
    /// A clause stands within and behind parentheses: `(SELECT … LIMIT 3) LIMIT 2`.
    RepeatedClause,
    /// The first term of a recursive query gets the wider type that the recursive term computes.
    WidenedRecursion,
    /// ON CONFLICT on a partitioned table means unique indexes that only the partitions have.
    PartitionArbiter,
    /// The query engine's form of one of PostgreSQL's functions: `date_bin` without an origin, `first_value(a ORDER BY b)`.
    EngineCall,
    /// The collation of a function's argument or variable yields: to another column's collation, and to bytes in LIKE and its kind.
    VariableCollation,
}

impl Binder<'_> {
    /// Whether a row of the table applies to the text that is being bound. A stored definition means the same in every session.
    pub(crate) fn allows(&self, row: Leniency) -> bool {
        match self.options.is_stored {
            _ if self.exprs.is_trying_reading => false,
            // The columns of a stored view already have their types.
            true => row != Leniency::WidenedRecursion,
            false => !self.env.is_strict(),
        }
    }

    /// Counts a clause that is to be bound again because a name in it gets another type; false if the statement has had too many.
    pub(crate) fn may_rebind(&mut self) -> bool {
        self.exprs.rebindings += 1;
        self.exprs.rebindings <= REBINDINGS_MAX
    }
}
