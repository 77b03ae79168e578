//! Access to the parts of JSON text, which is how `json` and `jsonb` values are stored. Shared by segment writers and SQL functions.

mod strings;
pub use strings::{plain, quoted, write_quoted};

mod skip;
pub use skip::after_value;

mod read;
pub use read::{Kind, items, kind, members, nesting, nth};

mod coverage;
pub use coverage::OperatorCoverage;

pub mod sql_json;
