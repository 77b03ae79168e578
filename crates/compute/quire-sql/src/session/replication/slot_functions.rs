//! The SQL functions that create, read, move and drop slots, and those that tell the stream's position.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, Fields};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use quire_changes::{Chunk, Progress, TextFormat};
use quire_client::{ClientError, FollowError, StorageClient};
use quire_error::sqlstate;
use quire_functions::functions::lsn_key;
use quire_kit::cancel;
use quire_operators::errors::datafusion_error;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{Change, Slot, SqlType, StreamPosition};
use quire_values::{Arrays, ColumnBuilder, TimeContext};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::base::row_value::RowValue;
use crate::planner::statement_context::StatementContext;
use crate::session::connection::Session;
use crate::session::replication::decoding::{Decoding, Extent, OutputOptions};
use crate::session::replication::slots::{
    HeldSlot, NewSlot, acquire_slot, check_may_replicate, copy_slot, create_slot, drop_slot, progress_at,
};
use crate::session::transactions::transaction_block::Block;
use crate::transaction::slots::SlotCall;

impl Session {
    /// Runs one of the functions that `bodies.txt` of quire-binder marks as REPLICATION. `gives` is the result's field.
    pub(crate) async fn run_slot_function(&self, name: &str, arguments: &[RowValue], gives: &Field) -> Result<RowValue, SqlError> {
        let has_written = matches!(&self.block, Block::Open(transaction) if transaction.has_changes());
        let cx: &StatementContext = &self.statement;
        if !name.contains("_slot") {
            return describe_log(&cx.engine.client, name, gives).await;
        }
        // A slot gives changes that are later than the transaction's snapshot, so the roles of that snapshot must not decide.
        let now = Box::pin(cx.engine.client.snapshot()).await.map_err(client_error)?;
        check_may_replicate(&now.catalog.access, cx.cell.identity()?.current)?;
        if let Some(result) = cx.cell.advisory_locks.repeat_slot_call(name, arguments) {
            return Ok(result);
        }
        let memory = MemoryConsumer::new("changes of a replication slot").register(&cx.memory());
        let text = |place: usize| arguments.get(place).and_then(RowValue::as_str);
        let flag = |place: usize| arguments.get(place).and_then(RowValue::as_bool);
        let slot = text(0).ok_or_else(|| null_argument("slot name"))?;
        let second = text(1).unwrap_or_default();
        let result = match name {
            "pg_create_logical_replication_slot" if has_written => {
                let message = "cannot create logical replication slot in transaction that has performed writes";
                return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
            }
            "pg_create_logical_replication_slot" => {
                let (is_temporary, has_two_phase) = (flag(2) == Some(true), flag(3) == Some(true));
                let new = NewSlot { name: slot, plugin: second, is_temporary, has_two_phase, has_failover: false };
                let (held, _) = create_slot(cx, new).await?;
                let position = held.slot.confirmed;
                released(held, position, gives).await?
            }
            "pg_copy_logical_replication_slot" => {
                let held = copy_slot(cx, slot, second, flag(2), text(3)).await?;
                let position = held.slot.confirmed;
                released(held, position, gives).await?
            }
            "pg_drop_replication_slot" => drop_slot(cx, slot, false).await.map(|()| RowValue::text(""))?,
            "pg_replication_slot_advance" => Box::pin(advance(cx, slot, position_of(second)?, gives)).await?,
            _ => Box::pin(changes(cx, name, slot, &arguments[1..], gives, &memory)).await?,
        };
        if !name.contains("_peek_") {
            let (function, arguments) = (name.to_string(), arguments.to_vec());
            cx.cell.advisory_locks.note_slot_call(SlotCall { function, arguments, result: result.clone(), _memory: memory });
        }
        Ok(result)
    }
}

/// Runs `pg_current_wal_lsn` and its siblings, `pg_control_system` or `pg_control_checkpoint`. Columns about PostgreSQL's files are NULL.
async fn describe_log(client: &StorageClient, name: &str, gives: &Field) -> Result<RowValue, SqlError> {
    let view = Box::pin(client.snapshot()).await.map_err(client_error)?;
    if name.starts_with("pg_last_") && view.standby_at.is_none() {
        return Ok(RowValue::Null);
    }
    let position = view.stream.position.to_string();
    if !name.starts_with("pg_control_") {
        return Ok(RowValue::text(&position));
    }
    record(gives, &|column| match column {
        "system_identifier" => Some(client.system_id().to_string()),
        "timeline_id" | "prev_timeline_id" => Some(client.timeline().to_string()),
        "checkpoint_lsn" | "redo_lsn" => Some(position.clone()),
        _ => None,
    })
}

/// Releases a slot, and returns the record of its name and a position.
async fn released(held: HeldSlot, position: StreamPosition, gives: &Field) -> Result<RowValue, SqlError> {
    let name = held.slot.name.clone();
    held.release().await;
    record(gives, &|column| Some(if column == "slot_name" { name.clone() } else { position.to_string() }))
}

/// Runs `pg_replication_slot_advance`.
async fn advance(cx: &StatementContext, slot: &str, target: StreamPosition, gives: &Field) -> Result<RowValue, SqlError> {
    if target.0 == 0 {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid target WAL LSN"));
    }
    let (client, held) = (&cx.engine.client, acquire_slot(cx, slot).await?);
    let now = client.snapshot().await.map_err(client_error)?;
    let (slot, target) = (held.state_in(&now)?, target.min(now.stream.position));
    if target < slot.confirmed {
        let message = format!("cannot advance replication slot to {target}, minimum is {}", slot.confirmed);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    if target > slot.confirmed {
        let restart = if target == now.stream.position { progress_at(&now) } else { last_point_before(client, &slot, target).await? };
        held.confirm(target, Some(restart)).await?;
    }
    released(held, target, gives).await
}

/// Reads the log from a slot's restart point, and returns the last point that is not after `target`. A later commit must exist.
async fn last_point_before(client: &StorageClient, slot: &Slot, target: StreamPosition) -> Result<Progress, SqlError> {
    let (mut log, mut point) = (client.follow(slot.restart), Progress { position: target, lsn: slot.restart, at: slot.restart_at });
    loop {
        let entries = log.next().await.map_err(|error| match error {
            FollowError::Gone(reason) => client_error(ClientError::Unreadable { reason }),
            FollowError::Failed(error) => client_error(error),
        })?;
        for entry in entries {
            if entry.changes.iter().any(|change| matches!(change, Change::Streamed(commit) if commit.position > target)) {
                return Ok(point);
            }
            (point.lsn, point.at) = (entry.lsn, entry.at);
        }
    }
}

/// Runs `pg_logical_slot_get_binary_changes` and its siblings. `arguments` are those after the slot's name.
async fn changes(
    cx: &StatementContext,
    function: &str,
    slot: &str,
    arguments: &[RowValue],
    gives: &Field,
    memory: &MemoryReservation,
) -> Result<RowValue, SqlError> {
    let [upto_lsn, upto_count, options] = arguments else { return Err(SqlError::internal("a function lacks its default arguments")) };
    let (upto, options) = (upto_lsn.as_str().map(position_of).transpose()?.filter(|upto| upto.0 > 0), option_pairs(options)?);
    let held = acquire_slot(cx, slot).await?;
    let options = OutputOptions::parse(held.slot.plugin, &options)?;
    let gives_text = !function.contains("_binary_");
    if gives_text && options.text.as_ref().is_none_or(TextFormat::is_declared_binary) {
        let plugin = held.slot.plugin.name();
        let called = format!("function \"{function}(name,pg_lsn,integer,text[])\"");
        let message = format!("logical decoding output plugin \"{plugin}\" produces binary output, but {called} expects textual data");
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let newest = cx.engine.client.snapshot().await.map_err(client_error)?.stream.position;
    let (start, end) = (held.slot.confirmed, upto.map_or(newest, |upto| upto.min(newest)));
    let (mut chunks, mut progress) = (vec![], None);
    if start < end {
        let messages_max = upto_count.as_int().filter(|count| *count > 0).map(i64::unsigned_abs);
        let mut decoding = Decoding::start(cx, &held, options, Extent { start, end: Some(end), messages_max }).await?;
        while let Some(chunk) = decoding.next().await? {
            // The rows are copies of the messages, and the columns of a row take about as much as a message's frame.
            memory.try_grow(chunk.bytes.capacity() + 2 * chunk.bytes.len()).map_err(datafusion_error)?;
            progress = chunk.progress.or(progress);
            chunks.push(chunk);
        }
    }
    let rows = message_rows(&chunks, if gives_text { SqlType::Text } else { SqlType::Bytea }, gives)?;
    if let Some(progress) = progress.filter(|progress| function.contains("_get_") && progress.position > start) {
        held.confirm(progress.position, Some(progress)).await?;
    }
    held.release().await;
    Ok(rows)
}

/// Builds the set of records with each message's position, transaction id and data.
fn message_rows(chunks: &[Chunk], data_type: SqlType, gives: &Field) -> Result<RowValue, SqlError> {
    let DataType::List(item) = gives.data_type() else { return Err(SqlError::internal("the changes of a slot are a set")) };
    let mut positions: Vec<StreamPosition> = chunks.iter().flat_map(Chunk::messages).map(|message| message.position).collect();
    for place in (1..positions.len()).rev() {
        if positions[place - 1].0 == 0 {
            positions[place - 1] = positions[place];
        }
    }
    let [mut lsns, mut xids, mut data] = [SqlType::Text, SqlType::Int8, data_type].map(ColumnBuilder::new);
    let time_context = TimeContext::unknown();
    for (message, position) in chunks.iter().flat_map(Chunk::messages).zip(&positions) {
        cancel::check()?;
        lsns.append_text(&position.to_string(), &time_context)?;
        xids.append_binary(&i64::from(message.xid).to_be_bytes(), &time_context)?;
        if data_type == SqlType::Text {
            // Any role can emit a logical message that is no text, which must not stop the slot's reader.
            data.append_text(&String::from_utf8_lossy(message.data).replace('\0', "\u{fffd}"), &time_context)?;
        } else {
            data.append_binary(message.data, &time_context)?;
        }
    }
    let rows = StructArray::try_new(columns_of(item)?.clone(), vec![lsns.finish(), xids.finish(), data.finish()], None);
    let set = ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([positions.len()]), Arc::new(rows.map_err(arrow_error)?), None);
    Ok(RowValue::Other(Arc::new(set.map_err(arrow_error)?), 0))
}

/// Builds a record from the text of each column, which `text_of` gives by the column's name.
fn record(gives: &Field, text_of: &dyn Fn(&str) -> Option<String>) -> Result<RowValue, SqlError> {
    let fields = columns_of(gives)?;
    let mut columns: Vec<ArrayRef> = vec![];
    for field in fields {
        let mut column = ColumnBuilder::new(SqlType::of_field(field).unwrap_or(SqlType::Text));
        match text_of(field.name()) {
            Some(text) => column.append_text(&text, &TimeContext::unknown())?,
            None => column.append_null(),
        }
        columns.push(column.finish());
    }
    Ok(RowValue::Other(Arc::new(StructArray::try_new(fields.clone(), columns, None).map_err(arrow_error)?), 0))
}

fn columns_of(record: &Field) -> Result<&Fields, SqlError> {
    let DataType::Struct(fields) = record.data_type() else { return Err(SqlError::internal("a function's record has no columns")) };
    Ok(fields)
}

/// Reads an array in which names and values alternate.
fn option_pairs(options: &RowValue) -> Result<Vec<(String, Option<String>)>, SqlError> {
    if options.is_null() {
        return Err(null_argument("options array"));
    }
    let arrays = RowValue::array_of([options], SqlType::Text.array())?;
    let items = Arrays::of(arrays.as_list()).lists.value(0);
    let invalid = |message: &str| Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    if items.null_count() > 0 {
        return invalid("array must not contain nulls");
    }
    if !items.len().is_multiple_of(2) {
        return invalid("array must have even number of elements");
    }
    let text = |place: usize| RowValue::from_array(&items, place, SqlType::Text).as_str().map(String::from);
    Ok((0..items.len()).step_by(2).map(|place| (text(place).unwrap_or_default(), text(place + 1))).collect())
}

fn position_of(lsn: &str) -> Result<StreamPosition, SqlError> {
    Ok(StreamPosition(lsn_key(lsn)?.abs_diff(i64::MIN)))
}

fn null_argument(what: &str) -> SqlError {
    SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("{what} must not be null"))
}
