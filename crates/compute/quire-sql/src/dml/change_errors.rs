//! Errors for rows and tables that a statement or its triggers change twice. Both executors report them.

use quire_error::sqlstate;
use quire_types::TableDef;

use crate::SqlError;

pub(crate) fn modified_by_trigger(verb: &str) -> SqlError {
    SqlError::new(
        sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION,
        format!("tuple to be {verb} was already modified by an operation triggered by the current command"),
    )
    .with_hint("Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.")
}

pub(crate) fn in_use(command: &str, table: &TableDef) -> SqlError {
    SqlError::new(
        sqlstate::OBJECT_IN_USE,
        format!("cannot {command} \"{}\" because it is being used by active queries in this session", table.name),
    )
}

pub(crate) fn merged_twice() -> SqlError {
    SqlError::new(sqlstate::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
        .with_hint("Ensure that not more than one source row matches any one target row.")
}
