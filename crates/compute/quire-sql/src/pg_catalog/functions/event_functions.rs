//! `current_query`, and the function from which the bodies of the functions `pg_event_trigger_…` get their results.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::datatypes::DataType;
use datafusion::prelude::SessionContext;

use crate::SqlError;
use crate::pg_catalog::functions::udf::{argument, register_function, repeat, text_of};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    register_function(context, cell, "current_query", DataType::Utf8, current_query);
    register_function(context, cell, "quire_event_answer", DataType::Utf8, event_answer);
}

fn current_query(cell: &ScopeCell, _: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let text = cell.client_text.lock().upgrade();
    Ok(repeat(text.as_deref(), rows))
}

fn event_answer(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let functions = text_of(argument(args, 0)?)?;
    let answers = functions.as_string::<i32>().iter().map(|function| function.map(|function| cell.events.answer(function)).transpose());
    Ok(Arc::new(answers.collect::<Result<StringArray, SqlError>>()?))
}
