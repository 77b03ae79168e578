//! The trigger function of the extension `moddatetime`: it sets a column of each updated row to the transaction's time.

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take;
use quire_error::sqlstate;
use quire_types::{SqlType, TableDef, TriggerDef, TriggerTiming};
use quire_values::TimeContext;

use crate::SqlError;

/// Returns the new rows with the transaction's time in the column that the trigger's argument names.
pub(super) fn stamped(
    trigger: &TriggerDef,
    table: &TableDef,
    (old, new): (Option<&RecordBatch>, Option<&RecordBatch>),
    time_context: &TimeContext<'_>,
) -> Result<RecordBatch, SqlError> {
    // PostgreSQL reports these as internal errors.
    let misused = |why: &str| Err(SqlError::new(sqlstate::TRIGGER_PROTOCOL_VIOLATED, format!("moddatetime: {why}")));
    let (new, name) = match (old, new, trigger.arguments.as_slice()) {
        _ if !trigger.for_each_row => return misused("must be fired for row"),
        _ if trigger.timing != TriggerTiming::Before => return misused("must be fired before event"),
        (None, ..) => return misused("cannot process INSERT events"),
        (_, None, _) => return misused("cannot process DELETE events"),
        (_, Some(new), [name]) => (new, name),
        _ => return misused("a single argument was expected"),
    };
    let place = table
        .column_index(name)
        .ok_or_else(|| SqlError::new(sqlstate::TRIGGERED_ACTION_EXCEPTION, format!("\"{}\" has no attribute \"{name}\"", table.name)))?;
    let ty = table.columns[place].ty;
    if !matches!(ty, SqlType::Timestamp | SqlType::Timestamptz) {
        return Err(SqlError::new(
            sqlstate::TRIGGERED_ACTION_EXCEPTION,
            format!("attribute \"{name}\" of \"{}\" must be type TIMESTAMP or TIMESTAMPTZ", table.name),
        ));
    }
    let (now, mut columns) = (quire_values::parse_text(ty, "now", time_context)?, new.columns().to_vec());
    let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
    columns[place] = take(&now, &UInt32Array::from_value(0, new.num_rows()), None).map_err(internal)?;
    RecordBatch::try_new(new.schema(), columns).map_err(internal)
}
