//! Starts the decoder for a slot, with the options of its plugin, and gives it the parts of SQL that it needs.

use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::record_batch::RecordBatch;
use datafusion::prelude::SessionContext;
use futures::FutureExt;
use parking_lot::Mutex;
use quire_binder::Clause;
use quire_changes::{Chunk, DecodeError, Filter, Setup, SqlHost, TextFormat, TextSetup};
use quire_client::{ClientError, PastPoint, StorageClient, View};
use quire_error::sqlstate;
use quire_kit::threads::{self, WorkerTask};
use quire_operators::errors::datafusion_error;
use quire_settings::options::SessionOptions;
use quire_settings::parameter::names_in;
use quire_settings::settings::PlanSettings;
use quire_syntax::option_values::parse_boolean;
use quire_types::{Catalog, ColumnDef, ColumnId, Lsn, Plugin, RowCondition, Slot, SlotChange, SlotLoss, SqlType, StreamPosition, TableDef};
use quire_values::{TimeContext, named};
use tokio::sync::mpsc;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::base::wire_values::{as_shown, field_of};
use crate::lower::definitions::compile_stored;
use crate::lower::shown_expressions;
use crate::pg_catalog::objects::domains::gives_default;
use crate::planner::engine::Engine;
use crate::planner::statement_context::StatementContext;
use crate::session::engine::contexts::nested_context;
use crate::session::replication::slots::{HeldSlot, lost_slot};
use crate::transaction::scope::{Scope, ScopeCell};
use crate::transaction::slots::change_slot;

/// The newest version of `pgoutput`'s protocol. The later versions only add ways to send unfinished transactions, which a server may omit.
const PROTOCOL_VERSION_MAX: u32 = 4;
/// The most chunks that wait for the consumer: enough for the decoder to work while one is being sent.
const CHUNKS_QUEUED_MAX: usize = 2;

/// The options of a plugin that change what is sent.
#[derive(Debug, Default)]
pub(crate) struct OutputOptions {
    /// The options of a plugin that writes text. The other fields are those of `pgoutput`.
    pub(super) text: Option<TextFormat>,
    publications: Vec<String>,
    is_binary: bool,
    has_messages: bool,
}

impl OutputOptions {
    /// Parses a plugin's options, each a name with an optional value.
    pub(crate) fn parse(plugin: Plugin, given: &[(String, Option<String>)]) -> Result<OutputOptions, SqlError> {
        if let Some(text) = TextFormat::parse(plugin, given)? {
            return Ok(OutputOptions { text: Some(text), ..OutputOptions::default() });
        }
        let invalid = |message: String| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message);
        let (mut options, mut version, mut streaming) = (OutputOptions::default(), 0u32, None);
        for (place, (name, value)) in given.iter().enumerate() {
            if given[..place].iter().any(|(earlier, _)| earlier == name) {
                return Err(SqlError::syntax("conflicting or redundant options"));
            }
            let text = value.as_deref().unwrap_or_default();
            let not_boolean = || SqlError::syntax(format!("{name} requires a Boolean value"));
            let is_on = || value.as_deref().map_or(Some(true), parse_boolean).ok_or_else(not_boolean);
            match name.as_str() {
                "proto_version" => {
                    let number: u64 = text.trim().parse().map_err(|_| invalid("invalid proto_version".into()))?;
                    version = u32::try_from(number).map_err(|_| invalid(format!("proto_version \"{text}\" out of range")))?;
                }
                "publication_names" => {
                    let names = names_in(text);
                    options.publications =
                        names.ok_or_else(|| SqlError::new(sqlstate::INVALID_NAME, "invalid publication_names syntax"))?;
                }
                "binary" => options.is_binary = is_on()?,
                "messages" => options.has_messages = is_on()?,
                "streaming" if text.eq_ignore_ascii_case("parallel") => streaming = Some(("parallel streaming", 4)),
                "streaming" => streaming = is_on()?.then_some(("streaming", 2)),
                "two_phase" if is_on()? => return Err(SqlError::unsupported("decoding of prepared transactions")),
                "two_phase" => {}
                // No change has an origin, so both values choose all changes.
                "origin" if text.eq_ignore_ascii_case("any") || text.eq_ignore_ascii_case("none") => {}
                "origin" => return Err(invalid(format!("unrecognized origin value: \"{text}\""))),
                _ => return Err(SqlError::new(sqlstate::INTERNAL_ERROR, format!("unrecognized pgoutput option: {name}"))),
            }
        }
        if !(1..=PROTOCOL_VERSION_MAX).contains(&version) {
            let bound = if version == 0 { "1 or higher".to_string() } else { format!("{PROTOCOL_VERSION_MAX} or lower") };
            let message = format!("client sent proto_version={version} but we only support protocol {bound}");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if options.publications.is_empty() {
            return Err(invalid("publication_names parameter missing".into()));
        }
        match streaming.filter(|(_, least)| version < *least) {
            Some((what, least)) => {
                Err(invalid(format!("requested proto_version={version} does not support {what}, need {least} or higher")))
            }
            None => Ok(options),
        }
    }
}

/// The part of the stream that is decoded.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    /// Decoding begins here, or at the slot's confirmed position if that is later.
    pub(crate) start: StreamPosition,
    /// Decoding ends here. `None` follows the log for ever.
    pub(crate) end: Option<StreamPosition>,
    /// Decoding also ends after the commit with which this many messages have been written.
    pub(crate) messages_max: Option<u64>,
}

/// A decoder that runs on the worker threads. Dropping the value stops it, and so does cancelling the statement that has started it.
pub(crate) struct Decoding {
    chunks: mpsc::Receiver<Chunk>,
    /// The decoder's task, until its result has been returned.
    task: Option<WorkerTask<Result<(), SqlError>>>,
}

impl Decoding {
    /// Starts to decode the changes that a slot has not confirmed.
    pub(crate) async fn start(
        cx: &StatementContext,
        held: &HeldSlot,
        options: OutputOptions,
        extent: Extent,
    ) -> Result<Decoding, SqlError> {
        let (client, set) = (cx.engine.client.clone(), cx.in_force());
        if options.is_binary && set.encoding.is_some() {
            return Err(SqlError::unsupported("the option \"binary\" with a client encoding other than UTF8"));
        }
        let now = Box::pin(client.snapshot()).await.map_err(client_error)?;
        let slot = held.state_in(&now)?;
        let view = match now.stream.is_behind(&slot) {
            true => match Box::pin(restart_view(&client, &slot)).await {
                Err(ClientError::Unreadable { reason }) => {
                    let loss = SlotLoss { is_removed: true, detail: format!("The database at LSN {} is gone: {reason}.", slot.restart) };
                    return Err(Box::pin(invalidate(&client, &slot, Lsn(slot.restart.0 + 1), loss)).await?);
                }
                view => view.map_err(client_error)?,
            },
            false => now,
        };
        let (engine, caller, planning) = (cx.engine.clone(), cx.cell.clone(), set.planning.clone());
        let host = Host { engine, caller, planning, is_binary: options.is_binary, planner: OnceLock::new() };
        let search_path = cx.settings.lock().search_path();
        let setup = Setup {
            source: cx.engine.source.clone(),
            held_rows: cx.engine.held_rows.clone(),
            host: Arc::new(host),
            view,
            database: slot.database,
            text: options.text.map(|format| TextSetup { format, time_zone: set.planning.time_zone.clone(), search_path }),
            publications: options.publications,
            start: extent.start,
            confirmed: slot.confirmed,
            end: extent.end,
            messages_max: extent.messages_max,
            has_messages: options.has_messages,
            is_binary: options.is_binary,
            style: set.planning.style,
            encoding: set.encoding.as_deref().cloned(),
        };
        let (out, chunks) = mpsc::channel(CHUNKS_QUEUED_MAX);
        let work = async move {
            match quire_changes::decode(setup, out).await {
                Ok(()) => Ok(()),
                Err(DecodeError::Failed(error)) => Err(error),
                Err(DecodeError::Lost { lsn, loss }) => Err(invalidate(&client, &slot, lsn, loss).await?),
            }
        };
        Ok(Decoding { chunks, task: Some(threads::spawn_on_workers("decode changes", work.boxed())) })
    }

    /// Returns the next chunk, or `None` at the end of the extent. Nothing is lost if the future is dropped early.
    pub(crate) async fn next(&mut self) -> Result<Option<Chunk>, SqlError> {
        if let Some(chunk) = self.chunks.recv().await {
            return Ok(Some(chunk));
        }
        let Some(task) = self.task.as_mut() else { return Ok(None) };
        let ended = task.await;
        self.task = None;
        ended.map(|()| None)
    }
}

/// Invalidates a slot that still needs the entry at `lsn`, which cannot be sent. Returns the error for the consumer.
async fn invalidate(client: &StorageClient, slot: &Slot, lsn: Lsn, loss: SlotLoss) -> Result<SqlError, SqlError> {
    let (name, detail) = (&slot.name, loss.detail.clone());
    change_slot(client, None, SlotChange::Lose { name: name.clone(), id: slot.id, if_needs: Some(lsn), loss }).await?;
    let view = client.snapshot().await.map_err(client_error)?;
    Ok(match view.stream.slots.get(name).and_then(|slot| slot.loss.as_ref()) {
        Some(loss) => lost_slot(name, loss),
        None => SqlError::new(sqlstate::SERIALIZATION_FAILURE, format!("decoding has fallen behind replication slot \"{name}\""))
            .with_detail(detail)
            .with_hint("The slot is still valid. Start reading from it again."),
    })
}

/// The session's side of a decoder.
struct Host {
    engine: Arc<Engine>,
    caller: Arc<ScopeCell>,
    planning: Arc<PlanSettings>,
    is_binary: bool,
    /// The planner for row filters and for the names of objects, which is built on first use. It cannot call user-defined functions.
    planner: OnceLock<(SessionContext, Arc<ScopeCell>)>,
}

impl Host {
    /// Returns the planner, with `catalog` as the definitions that it sees.
    fn planner_at(&self, catalog: &Arc<Catalog>) -> &(SessionContext, Arc<ScopeCell>) {
        let planner = self.planner.get_or_init(|| {
            let settings = Arc::new(Mutex::new(self.caller.settings().lock().clone()));
            // The planner has no login, since the session's role may not exist in an earlier catalog.
            let cx = nested_context(self.engine.clone(), SessionOptions::default(), settings, &self.caller);
            (cx.context, cx.cell)
        });
        planner.1.set(Scope { catalog: catalog.clone(), ..planner.1.get() });
        planner
    }
}

impl SqlHost for Host {
    fn shown(&self, catalog: &Arc<Catalog>, values: &ArrayRef, ty: SqlType) -> Result<ArrayRef, SqlError> {
        let time_context = TimeContext::new(&*self.planning.time_zone, 0).styled(self.planning.style).with_types_of(catalog.clone());
        let values = as_shown(values, ty, &time_context)?;
        let may_name_objects = matches!(ty.element().unwrap_or(ty), SqlType::Reg(_) | SqlType::Composite(_));
        if self.is_binary || !may_name_objects || values.data_type().is_string() {
            return Ok(values);
        }
        let (_, cell) = self.planner_at(catalog);
        Ok(named(&values, &field_of(&values, ty), &cell.types.add_to_context(time_context))?)
    }

    fn column_default(&self, catalog: &Arc<Catalog>, table: &TableDef, column: &ColumnDef) -> Option<String> {
        if gives_default(catalog, column) { None } else { shown_expressions::default(&self.planner_at(catalog).1, table, column, false) }
    }

    fn filter(&self, catalog: &Arc<Catalog>, table: &Arc<TableDef>, condition: &RowCondition) -> Result<Filter, SqlError> {
        let (context, cell) = self.planner_at(catalog);
        let renamed = |(id, name): &(ColumnId, String)| table.column(*id).map(|column| ColumnDef { name: name.clone(), ..column.clone() });
        let columns: Option<Vec<ColumnDef>> = condition.columns.iter().map(renamed).collect();
        let mut read = TableDef::clone(table);
        read.columns = columns.ok_or_else(|| SqlError::internal("a row filter reads a column that its table lacks"))?;
        read.constraints.clear();
        let compiled = compile_stored(&context.state_ref().read(), cell, &read, &condition.sql, Clause::Check)?;
        Ok(Box::new(move |rows: &RecordBatch| {
            let values = compiled.evaluate(rows).and_then(|values| values.into_array(rows.num_rows())).map_err(datafusion_error)?;
            let passes = values.as_boolean_opt().ok_or_else(|| SqlError::internal("a row filter is not a condition"))?;
            Ok(passes.nulls().map_or_else(|| passes.values().clone(), |valid| passes.values() & valid.inner()))
        }))
    }
}

/// Returns a view from which the changes that a slot has not confirmed can be decoded. Storage would build the view at the slot's restart
/// point from the archive, so a cached view is preferred from which only entries without rows lead there.
async fn restart_view(client: &StorageClient, slot: &Slot) -> Result<Arc<View>, ClientError> {
    let has_slot = |view: &View| view.stream.slots.get(&slot.name).is_some_and(|other| other.id == slot.id);
    let is_fit = |view: &View| view.lsn <= slot.restart && view.stream.position == slot.confirmed && has_slot(view);
    if let Some(lsn) = client.cached_past(is_fit) {
        match client.past(PastPoint::Lsn(lsn)).await {
            Err(ClientError::Unreadable { .. }) => {}
            view => return view,
        }
    }
    client.past(PastPoint::Lsn(slot.restart)).await
}
