//! SQL functions that read the session's state: its settings, its user and its search path.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int32Array, ListBuilder, StringArray, StringBuilder};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field};
use bytes::Bytes;
use datafusion::prelude::SessionContext;
use quire_binder::names::check_usage;
use quire_error::sqlstate;
use quire_settings::as_of;
use quire_types::{EMIT_BYTES, EMIT_TEXT, LogicalMessage, Notification, Rights, RightsTarget};

use crate::SqlError;
use crate::base::errors::during_recovery;
use crate::pg_catalog::functions::udf::{Body, argument, describe, flags, nothing, register_all, repeat, text_of, truths, wrong_argument};
use crate::pg_catalog::server::role;
use crate::transaction::scope::ScopeCell;
use crate::transaction::session_calls::{change_setting, setting};

/// The exclusive upper limit on the length of a NOTIFY payload, as in PostgreSQL. `CHANNEL_BYTES` is the limit for a channel's name.
const PAYLOAD_BYTES: usize = 8000;
const CHANNEL_BYTES: usize = 64;

/// Creates a notification from this session. Fails with 22023 if the channel name is empty or too long, or the payload is too long.
pub(crate) fn notification(cell: &ScopeCell, channel: String, payload: String) -> Result<Notification, SqlError> {
    if is_standby(cell) {
        return Err(during_recovery("NOTIFY"));
    }
    let wrong = match (channel.len(), payload.len()) {
        (0, _) => "channel name cannot be empty",
        (CHANNEL_BYTES.., _) => "channel name too long",
        (_, PAYLOAD_BYTES..) => "payload string too long",
        _ => return Ok(Notification { database: cell.database(), channel, payload, pid: cell.backend_pid() }),
    };
    Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, wrong))
}

/// Whether the statement's snapshot is of a standby or a demoted database.
fn is_standby(cell: &ScopeCell) -> bool {
    cell.with(|scope| scope.view.standby_at.is_some())
}

fn notify(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let (channels, payloads) = (text_of(argument(args, 0)?)?, text_of(argument(args, 1)?)?);
    let text = |value: Option<&str>| value.unwrap_or_default().to_string();
    for (channel, payload) in channels.as_string::<i32>().iter().zip(payloads.as_string::<i32>()) {
        let told = notification(cell, text(channel), text(payload))?;
        cell.pending_notifications.lock().push(told);
    }
    Ok(nothing((0..rows).map(|_| true)))
}

/// Implements `pg_logical_emit_message`. The argument `flush` needs no action, since every commit is durable when it is acknowledged.
fn emit_message(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let function = if argument(args, 2)?.data_type().is_string() { EMIT_TEXT } else { EMIT_BYTES };
    cell.check_right(RightsTarget::BuiltinFunction(cell.database(), function), Rights::EXECUTE)?;
    let (is_transactional, prefixes) = (flags(args, 0)?, text_of(argument(args, 1)?)?);
    let contents = cast(argument(args, 2)?, &DataType::Binary).map_err(wrong_argument)?;
    let (position, mut positions) = (cell.with(|scope| scope.view.stream.position).to_string(), vec![None; rows]);
    for row in (0..rows).filter(|row| args.iter().all(|values| values.is_valid(*row))) {
        let prefix = prefixes.as_string::<i32>().value(row).to_string();
        let content = Bytes::copy_from_slice(contents.as_binary::<i32>().value(row));
        let message = LogicalMessage { database: cell.database(), is_transactional: is_transactional(row), prefix, content };
        cell.pending_messages.lock().get_or_insert_default().push(message)?;
        positions[row] = Some(position.as_str());
    }
    Ok(Arc::new(StringArray::from(positions)))
}

fn listening_channels(cell: &ScopeCell, _: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let channels = cell.inbox.channels();
    let mut builder = ListBuilder::new(StringBuilder::new());
    (0..rows).for_each(|_| builder.append_value(channels.iter().map(Some)));
    Ok(Arc::new(builder.finish()))
}

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let texts = DataType::List(Arc::new(Field::new_list_field(DataType::Utf8, true)));
    let functions: Vec<(&'static str, DataType, Body)> = vec![
        ("current_setting", DataType::Utf8, current_setting),
        ("set_config", DataType::Utf8, set_config),
        ("current_user", DataType::Utf8, |cell, _, n| Ok(repeat(Some(&cell.catalog().access.name_of(cell.identity()?.current)), n))),
        ("session_user", DataType::Utf8, |cell, _, n| Ok(repeat(Some(&cell.catalog().access.name_of(cell.identity()?.session)), n))),
        ("current_database", DataType::Utf8, |cell, _, n| Ok(repeat(Some(&cell.catalog().database_name(cell.database())), n))),
        ("current_schema", DataType::Utf8, |cell, _, n| Ok(repeat(existing_path(cell).first().map(String::as_str), n))),
        ("current_schemas", texts.clone(), current_schemas),
        ("pg_notify", DataType::Utf8View, notify),
        ("pg_logical_emit_message", DataType::Utf8, emit_message),
        ("pg_listening_channels", texts, listening_channels),
        // The log throttles notifications before too many queue up.
        ("pg_notification_queue_usage", DataType::Float64, |_, _, n| Ok(Arc::new(Float64Array::from(vec![0.0; n])))),
        ("pg_backend_pid", DataType::Int32, |cell, _, n| Ok(Arc::new(Int32Array::from(vec![cell.backend_pid(); n])))),
        ("pg_trigger_depth", DataType::Int32, |cell, _, n| {
            Ok(Arc::new(Int32Array::from(vec![cell.trigger_depth.load(Ordering::Relaxed); n])))
        }),
        ("pg_is_in_recovery", DataType::Boolean, |cell, _, n| Ok(truths(vec![is_standby(cell); n]))),
        ("pg_export_snapshot", DataType::Utf8, |cell, _, n| Ok(repeat(Some(&as_of::exported(cell.get().view.lsn)), n))),
        ("pg_size_pretty", DataType::Utf8, |_, args, _| describe(args, |bytes| Some(size_pretty(bytes)))),
    ];
    register_all(context, cell, functions);
}

fn current_setting(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (names, may_be_missing) = (text_of(argument(args, 0)?)?, flags(args, 1)?);
    let values = names.as_string::<i32>().iter().enumerate().map(|(row, name)| setting(cell, name, may_be_missing(row)));
    Ok(Arc::new(StringArray::from(values.collect::<Result<Vec<_>, _>>()?)))
}

fn set_config(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (names, values) = (text_of(argument(args, 0)?)?, text_of(argument(args, 1)?)?);
    let is_local = flags(args, 2)?;
    let mut out = vec![];
    for (row, (name, value)) in names.as_string::<i32>().iter().zip(values.as_string::<i32>()).enumerate() {
        out.push(change_setting(cell, name, value, is_local(row))?);
    }
    Ok(Arc::new(StringArray::from(out)))
}

/// Returns the schemas of the search path that exist and that the current role may use.
fn existing_path(cell: &ScopeCell) -> Vec<String> {
    let catalog = cell.get().catalog;
    let mut path = cell.settings().lock().search_path().to_vec();
    let role = role(cell);
    let is_usable = |name: &str| catalog.schema_by_name(name).is_some_and(|schema| check_usage(&catalog, role, schema.id).is_ok());
    path.retain(|s| s == "pg_catalog" || s == "information_schema" || is_usable(s));
    path
}

fn current_schemas(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let (path, with_implied) = (existing_path(cell), flags(args, 0)?);
    let lists = (0..rows).map(|row| {
        let implied = with_implied(row) && !path.iter().any(|s| s == "pg_catalog");
        implied.then(|| "pg_catalog".to_string()).into_iter().chain(path.iter().cloned()).collect::<Vec<_>>()
    });
    let mut builder = ListBuilder::new(StringBuilder::new());
    for list in lists {
        builder.append_value(list.into_iter().map(Some));
    }
    Ok(Arc::new(builder.finish()))
}

/// Formats a size for `pg_size_pretty`. As in PostgreSQL, the next unit is used from 10240 of the previous one.
fn size_pretty(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
    let mut size = bytes as f64;
    let mut unit = 0;
    while size.abs() >= 10_239.5 && unit + 1 < UNITS.len() {
        size /= 1024.0;
        unit += 1;
    }
    format!("{} {}", size.round(), UNITS[unit])
}
