//! Runs the commands of a replication connection.

use std::sync::Arc;

use arrow::array::StringViewArray;
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use quire_client::{PastPoint, SessionLocks, View};
use quire_error::sqlstate;
use quire_node::open_sessions::State;
use quire_settings::as_of::exported;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::replication::{CommandOption, CreateSlot, ReplicationCommand, SlotOptions, SlotSnapshot, parse};
use quire_syntax::source_text::SourceText;
use quire_types::{FIRST_ROLE, Isolation, RoleId, SqlType, StreamPosition};
use quire_values::Style;

use crate::SqlError;
use crate::background::replication::sender::Sender;
use crate::base::errors::client_error;
use crate::base::result::{OutputColumn, Rows, Run};
use crate::base::wire_type::WireType;
use crate::dml::response::Response;
use crate::session::connection::Session;
use crate::session::replication::decoding::{Decoding, Extent, OutputOptions};
use crate::session::replication::slots::{NewSlot, acquire_slot, check_may_replicate, create_slot, drop_slot};
use crate::session::show::text_column;
use crate::session::transactions::transaction_block::Block;

/// The result of a replication command.
pub enum ReplicationResponse {
    Done,
    /// A result of one row. If the command has exported a snapshot, other sessions may import it while the lock lives.
    Row(Response, Option<Box<SessionLocks>>),
    /// The connection is to enter the CopyBoth state.
    Stream(Box<Sender>),
}

/// Runs a replication command. As in PostgreSQL, it can be cancelled, and `statement_timeout` does not apply.
pub fn replicate(session: &mut Session, text: String) -> BoxFuture<'_, Result<ReplicationResponse, SqlError>> {
    async move {
        let (source, is_in_block) = (SourceText::from(Arc::<str>::from(text.as_str())), !matches!(session.block, Block::None));
        session.statement.cell.moments.begin_statement();
        session.listed.runs(&source, session.statement.cell.moments.statement(), is_in_block);
        session.shape = None;
        let (command, lifetime) = (parse(&text)?, session.cancel.renew(None));
        lifetime.run(Box::pin(run_replication_command(session, command))).await
    }
    .boxed()
}

async fn run_replication_command(session: &mut Session, command: ReplicationCommand) -> Result<ReplicationResponse, SqlError> {
    if matches!(session.block, Block::Failed) {
        return Err(SqlError::aborted_block());
    }
    let view = Box::pin(session.statement.engine.client.snapshot()).await.map_err(client_error)?;
    let role = session.statement.cell.login().unwrap_or(FIRST_ROLE.0);
    check_may_replicate(&view.catalog.access, role)?;
    match command {
        ReplicationCommand::IdentifySystem => identify_system(session, &view),
        ReplicationCommand::CreateSlot(slot) => Box::pin(create_replication_slot(session, slot)).await,
        ReplicationCommand::DropSlot { name, waits } => {
            Box::pin(drop_slot(&session.statement, &name, waits)).await.map(|()| ReplicationResponse::Done)
        }
        ReplicationCommand::AlterSlot { name, options } => alter_slot(&view, &name, &options),
        ReplicationCommand::ReadSlot { name } if view.stream.slots.contains_key(&name) => {
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot use READ_REPLICATION_SLOT with a logical replication slot"))
        }
        ReplicationCommand::ReadSlot { .. } => {
            let nulls = [("slot_type", SqlType::Text, None), ("restart_lsn", SqlType::Text, None), ("restart_tli", SqlType::Int8, None)];
            Ok(ReplicationResponse::Row(row(&nulls)?, None))
        }
        ReplicationCommand::Start { slot, position, options } => {
            Box::pin(start_replication(session, &slot, position, &options, role)).await
        }
    }
}

fn identify_system(session: &Session, view: &View) -> Result<ReplicationResponse, SqlError> {
    let (client, version) = (&session.statement.engine.client, session.statement.settings.lock().postgres_version());
    let timeline_type = if matches!(version, PostgresVersion::V15) { SqlType::Int4 } else { SqlType::Int8 };
    let values = [
        ("systemid", SqlType::Text, Some(client.system_id().to_string())),
        ("timeline", timeline_type, Some(client.timeline().to_string())),
        ("xlogpos", SqlType::Text, Some(view.stream.position.to_string())),
        ("dbname", SqlType::Text, Some(view.catalog.database_name(session.statement.cell.database()))),
    ];
    Ok(ReplicationResponse::Row(row(&values)?, None))
}

async fn create_replication_slot(session: &mut Session, slot: CreateSlot) -> Result<ReplicationResponse, SqlError> {
    let CreateSlot { name, is_temporary, plugin, options } = slot;
    let snapshot = options.snapshot.unwrap_or(SlotSnapshot::Export);
    check_slot_snapshot(session, snapshot)?;
    let (has_two_phase, has_failover) = (options.two_phase == Some(true), options.failover == Some(true));
    let new = NewSlot { name: &name, plugin: &plugin, is_temporary, has_two_phase, has_failover };
    let (held, view) = create_slot(&session.statement, new).await?;
    let position = held.slot.confirmed;
    held.release().await;
    let lock = match snapshot {
        SlotSnapshot::Export => Some(Box::new(session.lock_snapshot(view.lsn).await?)),
        SlotSnapshot::Use => {
            *session.statement.cell.imported.lock() = Some(PastPoint::Lsn(view.lsn));
            Box::pin(session.adopt_snapshot(view.lsn)).await?;
            None
        }
        SlotSnapshot::Nothing => None,
    };
    let values = [
        ("slot_name", SqlType::Text, Some(name)),
        ("consistent_point", SqlType::Text, Some(position.to_string())),
        ("snapshot_name", SqlType::Text, lock.is_some().then(|| exported(view.lsn))),
        ("output_plugin", SqlType::Text, Some(plugin)),
    ];
    Ok(ReplicationResponse::Row(row(&values)?, lock))
}

/// Checks that the session's transaction allows what is to become of a new slot's snapshot.
fn check_slot_snapshot(session: &Session, snapshot: SlotSnapshot) -> Result<(), SqlError> {
    let refuse =
        |code, option: &str, rule: &str| Err(SqlError::new(code, format!("CREATE_REPLICATION_SLOT ... (SNAPSHOT '{option}') must {rule}")));
    match (snapshot, &session.block) {
        (SlotSnapshot::Nothing, _) | (SlotSnapshot::Export, Block::None) => Ok(()),
        (SlotSnapshot::Export, _) => refuse(sqlstate::ACTIVE_SQL_TRANSACTION, "export", "not be called inside a transaction"),
        (SlotSnapshot::Use, Block::None | Block::Failed) => {
            refuse(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "use", "be called inside a transaction")
        }
        (SlotSnapshot::Use, Block::Open(transaction)) if transaction.isolation != Isolation::RepeatableRead => {
            refuse(sqlstate::ACTIVE_SQL_TRANSACTION, "use", "be called in REPEATABLE READ isolation mode transaction")
        }
        (SlotSnapshot::Use, Block::Open(transaction)) if transaction.queried => {
            refuse(sqlstate::ACTIVE_SQL_TRANSACTION, "use", "be called before any query")
        }
        (SlotSnapshot::Use, _) if !session.savepoints.is_empty() => {
            refuse(sqlstate::ACTIVE_SQL_TRANSACTION, "use", "not be called in a subtransaction")
        }
        (SlotSnapshot::Use, _) => Ok(()),
    }
}

async fn start_replication(
    session: &mut Session,
    slot: &str,
    start: StreamPosition,
    options: &[CommandOption],
    role: RoleId,
) -> Result<ReplicationResponse, SqlError> {
    session.check_outside("START_REPLICATION")?;
    let held = acquire_slot(&session.statement, slot).await?;
    let options = OutputOptions::parse(held.slot.plugin, options)?;
    let decoding = Decoding::start(&session.statement, &held, options, Extent { start, end: None, messages_max: None }).await?;
    // The session stays active without a transaction, which would keep storage from collecting garbage for as long as the stream lasts.
    session.listed.rests(State::Idle, session.oldest_cursor());
    session.listed.rests(State::Active, session.oldest_cursor());
    let timeout = session.statement.settings.lock().duration("wal_sender_timeout");
    Ok(ReplicationResponse::Stream(Box::new(Sender::new(session.statement.engine.client.clone(), held, decoding, role, timeout))))
}

/// Runs ALTER_REPLICATION_SLOT, which succeeds only if it asks for the options that the slot has.
fn alter_slot(view: &View, name: &str, options: &SlotOptions) -> Result<ReplicationResponse, SqlError> {
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("replication slot \"{name}\" does not exist"));
    let slot = view.stream.slots.get(name).ok_or_else(missing)?;
    if options.two_phase == Some(true) {
        return Err(SqlError::unsupported("decoding of prepared transactions"));
    }
    if options.failover.is_some_and(|has_failover| has_failover != slot.has_failover) {
        return Err(SqlError::unsupported("changing the option \"failover\" of a replication slot")
            .with_hint("Every slot survives a failover, whatever this option says."));
    }
    Ok(ReplicationResponse::Done)
}

/// Builds a result of one row from each column's name, type and text. The connection supplies the command tag.
fn row(values: &[(&str, SqlType, Option<String>)]) -> Result<Response, SqlError> {
    let (mut columns, mut arrays) = (vec![], vec![]);
    for (name, ty, text) in values {
        let array = cast(&StringViewArray::from(vec![text.as_deref()]), &ty.arrow());
        arrays.push((*name, array.map_err(|error| SqlError::internal(error.to_string()))?));
        columns.push(OutputColumn { ty: WireType::of(*ty), ..text_column(name) });
    }
    let batch = RecordBatch::try_from_iter(arrays).map_err(|error| SqlError::internal(error.to_string()))?;
    let stream = stream::once(async { Ok(batch) }).boxed();
    Ok(Response::Rows(Rows { columns: Arc::new(columns), style: Style::default(), stream, tag: "", counted: false, run: Run::default() }))
}
