//! Runs PL/pgSQL trigger functions.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quire_error::sqlstate;
use quire_plpgsql::{Call, Datum, EventCall, Function, ReturnValue, Row, RowType, TriggerCall, Value};
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{SqlType, TableDef, TriggerTiming, TypeId};
use quire_values::TimeContext;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::planner::function_service::{FiredEvent, FiredTrigger, TriggerResult};
use crate::session::connection::Session;
use crate::session::procedural::host::SessionHost;
use crate::transaction::row_events::Operation;

/// The number of rows, about a millisecond of work, after which a row trigger yields to other tasks.
const ROWS_AT_ONCE: usize = 256;

impl Session {
    /// Runs a trigger's function, for each row or for the statement.
    pub(crate) async fn run_fired(&mut self, fired: &FiredTrigger) -> Result<TriggerResult, SqlError> {
        let function = self.read_function(&fired.function, Some(fired.table.id))?;
        let ty = self.row_type(TypeId::of_rows(fired.table.id)).ok_or_else(|| SqlError::internal("a table's rows have no type"))?;
        let mut call = trigger_call(fired, &function, ty)?;
        let Some(batch) = fired.new.as_ref().or(fired.old.as_ref()) else {
            return self.call_plpgsql(&function, Call { trigger: Some(&call), ..Call::default() }).await.map(|_| None);
        };
        let comes_before = fired.trigger.timing != TriggerTiming::After;
        let (mut stays, mut changed) = (vec![true; batch.num_rows()], vec![]);
        for (row, stays) in stays.iter_mut().enumerate() {
            if row % ROWS_AT_ONCE == ROWS_AT_ONCE - 1 {
                tokio::task::yield_now().await;
            }
            if fired.wanted.as_ref().is_some_and(|wanted| !wanted.value(row)) {
                continue;
            }
            [call.old, call.new] = [&fired.old, &fired.new].map(|rows| Some(row_value(rows.as_ref()?, row, &fired.table, &call.rows)));
            let returned = self.call_plpgsql(&function, Call { trigger: Some(&call), ..Call::default() }).await?;
            let ReturnValue::Row(Some(Value { datum: Datum::Row(returned), .. })) = returned else {
                *stays = false;
                continue;
            };
            let is_unchanged = matches!(&call.new, Some(Value { datum: Datum::Row(given), .. }) if Arc::ptr_eq(given, &returned));
            if comes_before && fired.operation != Operation::Delete && !is_unchanged {
                changed.push((row, self.table_row(&returned, &fired.table)?));
            }
        }
        comes_before.then(|| Ok((BooleanArray::from(stays), with_changes(batch, &changed, &fired.table)?))).transpose()
    }

    /// Runs an event trigger's function.
    pub(crate) async fn run_fired_event(&mut self, fired: &FiredEvent) -> Result<(), SqlError> {
        let function = self.read_function(&fired.function, None)?;
        let event = EventCall { event: fired.event.kind.name(), tag: &fired.event.tag };
        self.call_plpgsql(&function, Call { event: Some(event), ..Call::default() }).await.map(|_| ())
    }

    /// Casts a row that a trigger has returned to the table's column types.
    fn table_row(&mut self, row: &Row, table: &TableDef) -> Result<Vec<RowValue>, SqlError> {
        if row.fields.len() != table.columns.len() {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "returned row structure does not match the structure of the triggering table",
            ));
        }
        let mut host = SessionHost::new(self);
        row.fields.iter().zip(&table.columns).map(|((_, value), column)| host.stored(value, column.ty)).collect()
    }
}

fn trigger_call<'a>(fired: &'a FiredTrigger, function: &Function, rows: Arc<RowType>) -> Result<TriggerCall<'a>, SqlError> {
    let trigger = &fired.trigger;
    Ok(TriggerCall {
        new: None,
        old: None,
        rows,
        name: &trigger.name,
        when: match trigger.timing {
            TriggerTiming::Before => "BEFORE",
            TriggerTiming::After => "AFTER",
            TriggerTiming::InsteadOf => "INSTEAD OF",
        },
        level: if trigger.for_each_row { "ROW" } else { "STATEMENT" },
        operation: fired.operation.name(),
        relation: fired.table.id.0.into(),
        table: &fired.table.name,
        schema: &fired.schema,
        arguments: if function.reads_trigger_arguments() { argument_array(&trigger.arguments)? } else { Value::null(SqlType::Text) },
        argument_count: trigger.arguments.len() as i32,
    })
}

/// Builds the array TG_ARGV, whose subscripts begin at 0.
fn argument_array(arguments: &[String]) -> Result<Value, SqlError> {
    let items: Vec<String> = arguments.iter().map(|item| format!("\"{}\"", item.replace('\\', "\\\\").replace('"', "\\\""))).collect();
    let text = if items.is_empty() { "{}".to_string() } else { format!("[0:{}]={{{}}}", items.len() - 1, items.join(",")) };
    let ty = SqlType::Text.array();
    Ok(Value::of(ty, RowValue::parse(&text, ty, &TimeContext::unknown)?))
}

fn row_value(batch: &RecordBatch, row: usize, table: &TableDef, ty: &Arc<RowType>) -> Value {
    let columns = batch.columns().iter().zip(&table.columns);
    Value::row(ty, columns.map(|(array, column)| Value::of(column.ty, RowValue::from_array(array, row, column.ty))))
}

/// Returns a batch with some rows replaced. Only the columns that differ are rebuilt.
fn with_changes(batch: &RecordBatch, changed: &[(usize, Vec<RowValue>)], table: &TableDef) -> Result<RecordBatch, SqlError> {
    let column = |(place, array): (usize, &ArrayRef)| {
        let ty = table.columns[place].ty;
        if changed.iter().all(|(row, values)| values[place].is_identical(&RowValue::from_array(array, *row, ty))) {
            return Ok(array.clone());
        }
        let mut all = RowValue::all_of(array, ty);
        changed.iter().for_each(|(row, values)| all[*row] = values[place].clone());
        RowValue::array_of(&all, ty)
    };
    let columns = batch.columns().iter().take(table.columns.len()).enumerate().map(column).collect::<Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(table.arrow_schema_nullable(), columns, &options).map_err(arrow_error)
}
