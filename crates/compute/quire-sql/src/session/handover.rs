//! Hands over what pins a session to its node: temporary objects, held cursors, advisory locks and LISTEN.
//!
//! These are too large or change too often for the proxy to [keep a copy](super::moving). So the proxy asks for them when the node drains,
//! and passes them to the next node as further entries of the session's state. The session stays intact on its old node until the proxy
//! closes it, so a move that fails loses nothing. Values are JSON that other versions of Quire read: a new field needs a default.

use std::sync::Arc;
use std::time::Duration;

use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use datafusion::execution::memory_pool::MemoryConsumer;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_binder::Type;
use quire_client::{AdvisoryLock, decode_definitions, encode_definitions};
use quire_error::sqlstate;
use quire_segment::{RowDecoder, encode_rows};
use quire_settings::options::SessionOptions;
use quire_table::page_reader::widen;
use quire_types::{Catalog, Collation, DatabaseId, FIELD_COLUMN_ID, Notification, TableId, bytes_of_rows};
use quire_values::TimeContext;
use serde::{Deserialize, Serialize};
use sqlparser::ast::OnCommit;

use crate::SqlError;
use crate::base::parameter_values::names_objects;
use crate::base::result::OutputColumn;
use crate::base::wire_type::WireType;
use crate::base::wire_values::{as_stored, to_wire};
use crate::planner::engine::Engine;
use crate::session::connection::Session;
use crate::session::moving::{StateEntry, decoded, encoded, restore_session};
use crate::transaction::cursor_rows::{Cursor, RemainingRows, ScrolledRows};
use crate::transaction::named_statements::ListedCursor;
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::temporary_tables::TempObjects;

const TEMPORARY: &str = "temporary objects";
const CURSORS: &str = "held cursors";
const LOCKS: &str = "advisory locks";
const CHANNELS: &str = "channels";

/// The most bytes of rows that move with a session: in all its temporary tables, and as many in all its held cursors.
const ROWS_BYTES_MAX: usize = 1 << 20;
/// How long one attempt waits for the rest of a held cursor's rows, while the client's next request waits. The next attempt goes on.
const CURSOR_TIME_MAX: Duration = Duration::from_millis(200);

/// What a session needs on its next node beside the state that its proxy keeps.
pub struct Handover {
    /// The further entries of the session's state.
    pub entries: Vec<StateEntry>,
    /// The notifications that the client must get from this node, whether or not the session moves.
    pub notifications: Vec<Notification>,
}

/// Whether an entry of a session's state comes from a [`Handover`].
pub fn is_handed_over((key, _): &StateEntry) -> bool {
    [TEMPORARY, CURSORS, LOCKS, CHANNELS].contains(&key.as_str())
}

/// Restores a session that has moved from another node, with the entries of a [`Handover`] if there was one.
pub fn resume_session<'a>(
    engine: &'a Arc<Engine>,
    options: SessionOptions,
    state: &'a [StateEntry],
) -> BoxFuture<'a, Result<Session, SqlError>> {
    let (mut handed_over, kept): (Vec<&StateEntry>, Vec<&StateEntry>) = state.iter().partition(|entry| is_handed_over(entry));
    // A cursor's rows may name temporary objects.
    handed_over.sort_by_key(|entry| entry.0 == CURSORS);
    async move {
        let mut session = restore_session(engine, options, &kept).await?;
        for entry in handed_over {
            Box::pin(session.take_over(entry)).await?;
        }
        Ok(session)
    }
    .boxed()
}

#[derive(Serialize, Deserialize)]
struct TemporaryState {
    /// The catalog changes that create the objects, in Base64.
    definitions: String,
    /// For each table with rows: its id, the version of its definition, and its batches.
    rows: Vec<(u32, u64, Vec<String>)>,
    /// The tables with ON COMMIT DELETE ROWS.
    emptied: Vec<u32>,
}

#[derive(Serialize, Deserialize)]
struct CursorState {
    name: String,
    text: String,
    is_scrollable: bool,
    is_binary: bool,
    made: i64,
    columns: Vec<ColumnState>,
    rows: RemainingRows<String>,
}

#[derive(Serialize, Deserialize)]
struct ColumnState {
    name: String,
    /// The type's oid and modifier.
    ty: (u32, i32),
    /// The oid of the column's table, and the column's number there.
    origin: (u32, i16),
    /// The collation's oid and locale, whether it is deterministic, and whether it is ICU's.
    collation: Option<(u32, String, bool, bool)>,
}

#[derive(Serialize, Deserialize)]
struct LocksState {
    /// The id under which the storage leader knows the session on its old node.
    session: u64,
    /// For each lock: its database and key, whether the key is a pair, whether the lock is shared, and how often it was taken.
    locks: Vec<(DatabaseId, i64, bool, bool, u64)>,
}

fn unreadable(error: impl std::fmt::Display) -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, format!("what the session has brought along cannot be read: {error}"))
}

/// Encodes a table's rows like delta rows, in Base64. Returns `None` if a column has a type that no table can have.
fn encode_batch(rows: &RecordBatch) -> Option<String> {
    encode_rows(rows).ok().map(|bytes| BASE64_STANDARD.encode(bytes))
}

/// Encodes a cursor's rows like [`encode_batch`], with the positions of their columns as ids. The next node applies its [`to_wire`].
fn encode_result(rows: &RecordBatch, columns: &[OutputColumn], time_context: &TimeContext<'_>) -> Option<String> {
    let (mut fields, mut arrays) = (vec![], vec![]);
    for (at, (array, column)) in rows.columns().iter().zip(columns).enumerate() {
        let ty = column.ty.stored();
        let array = if names_objects(ty) { array.clone() } else { as_stored(array, ty, time_context).ok()? };
        let mut field = Field::new("", array.data_type().clone(), true);
        field.metadata_mut().insert(FIELD_COLUMN_ID.to_string(), at.to_string());
        fields.push(field);
        arrays.push(array);
    }
    encode_batch(&RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).ok()?)
}

fn decode_batch(text: &str) -> Result<RecordBatch, SqlError> {
    RowDecoder::default().decode(&BASE64_STANDARD.decode(text).map_err(unreadable)?.into()).map_err(unreadable)
}

impl ColumnState {
    /// Returns `None` if another node would not find the column's type, as that of a temporary table's rows.
    fn of(column: &OutputColumn, catalog: &Catalog) -> Option<ColumnState> {
        let state = ColumnState {
            name: column.name.clone(),
            ty: (column.ty.bound.oid, column.ty.bound.modifier),
            origin: (column.table_oid, column.column_number),
            collation: column.collation.as_ref().map(|of| (of.oid, of.locale.to_string(), of.is_deterministic, of.is_icu)),
        };
        (state.column(catalog) == *column).then_some(state)
    }

    fn column(&self, catalog: &Catalog) -> OutputColumn {
        let ((oid, modifier), (table_oid, column_number)) = (self.ty, self.origin);
        let collation = self.collation.clone();
        let collation =
            collation.map(|(oid, locale, is_deterministic, is_icu)| Collation { oid, locale: locale.into(), is_deterministic, is_icu });
        OutputColumn { name: self.name.clone(), ty: WireType::new(Type { oid, modifier }, catalog), table_oid, column_number, collation }
    }
}

impl Session {
    /// Collects what pins the session, which must be in no transaction. Returns `None` if that is too large to move, or includes a
    /// temporary replication slot.
    pub fn hand_over(&mut self) -> BoxFuture<'_, Result<Option<Handover>, SqlError>> {
        async move {
            if !self.advisory_locks.temporary_slots().is_empty() {
                return Ok(None);
            }
            // Cursors come first: their queries run to the end here, and may draw from temporary sequences.
            let Some(cursors) = self.cursor_states().await else { return Ok(None) };
            let mut entries = vec![];
            if self.temp.schema.is_some() {
                let Some(state) = self.temporary_state()? else { return Ok(None) };
                entries.push(encoded(TEMPORARY, &state));
            }
            entries.extend((!cursors.is_empty()).then(|| encoded(CURSORS, &cursors)));
            let locks = self.advisory_locks.of_session()?.into_iter();
            let locks: Vec<_> = locks.map(|(lock, count)| (lock.database, lock.key, lock.is_pair, lock.is_shared, count)).collect();
            entries.extend((!locks.is_empty()).then(|| encoded(LOCKS, &LocksState { session: self.locker.session.id, locks })));
            let inbox = &self.statement.cell.inbox;
            let (notifications, position) = self.statement.engine.listeners.hand_over(inbox)?;
            entries.extend(inbox.listens().then(|| encoded(CHANNELS, &position)));
            Ok(Some(Handover { entries, notifications }))
        }
        .boxed()
    }

    /// Releases the advisory locks of a session that its next node has taken over, and waits for the storage leader. An unlock on that
    /// node then frees the lock at once.
    pub fn complete_handover(&mut self) -> BoxFuture<'_, ()> {
        self.advisory_locks.discard();
        self.advisory_locks.await_release().boxed()
    }

    fn temporary_state(&mut self) -> Result<Option<TemporaryState>, SqlError> {
        // Deleted rows count here, so a large table is refused without being copied.
        if self.temp.rows.values().map(|write| write.batch_bytes).sum::<usize>() > 4 * ROWS_BYTES_MAX {
            return Ok(None);
        }
        let (mut rows, mut bytes) = (vec![], 0);
        for (table, write) in &self.temp.rows {
            let batches = write.live_batches()?;
            bytes += batches.iter().map(bytes_of_rows).sum::<usize>();
            let Some(batches) = batches.iter().map(|rows| encode_batch(rows).filter(|_| bytes <= ROWS_BYTES_MAX)).collect() else {
                return Ok(None);
            };
            rows.push((table.0, write.version, batches));
        }
        let definitions = encode_definitions(&self.temp.definitions(&self.statement.cell.own_sequences().lock()));
        let emptied = self.temp.on_commit.keys().map(|table| table.0).collect();
        Ok(Some(TemporaryState { definitions: BASE64_STANDARD.encode(definitions), rows, emptied }))
    }

    async fn cursor_states(&mut self) -> Option<Vec<CursorState>> {
        let (cursors, catalog) = (self.statement.cursors.lock().clone(), self.statement.engine.known_catalog());
        let (mut states, mut bytes_left) = (vec![], ROWS_BYTES_MAX);
        for (name, cursor) in cursors {
            let columns = cursor.columns.iter().map(|column| ColumnState::of(column, &catalog)).collect();
            let rows = cursor.rows.lock().await.remaining(&mut bytes_left, CURSOR_TIME_MAX).await;
            let time_context = self.statement.statement_time_context();
            let rows = rows.and_then(|rows| rows.try_map(|rows| encode_result(rows, &cursor.columns, &time_context).ok_or(())).ok());
            let listed = self.statement.cell.listed.cursors.lock();
            let (Some(columns), Some(rows), Some(listed)) = (columns, rows, listed.get(&name)) else { return None };
            let text = listed.text.to_string();
            let ListedCursor { is_scrollable, is_binary, made, .. } = *listed;
            states.push(CursorState { name, text, is_scrollable, is_binary, made, columns, rows });
        }
        Some(states)
    }

    /// Restores one entry of a [`Handover`].
    async fn take_over(&mut self, entry: &StateEntry) -> Result<(), SqlError> {
        match entry.0.as_str() {
            TEMPORARY => self.take_over_temporary(decoded(entry)?),
            CURSORS => {
                // FETCH takes no snapshot, and needs a catalog to show composite values and the names of objects.
                self.enter_scope().await?;
                decoded::<Vec<CursorState>>(entry)?.into_iter().try_for_each(|cursor| self.take_over_cursor(cursor))
            }
            LOCKS => {
                let LocksState { session, locks } = decoded(entry)?;
                let lock = |(database, key, is_pair, is_shared, count)| (AdvisoryLock { key, is_pair, is_shared, database }, count);
                self.advisory_locks.inherit(locks.into_iter().map(lock).collect(), session).await
            }
            _ => {
                let (engine, cell) = (&self.statement.engine, &self.statement.cell);
                let taken = engine.listeners.take_over(&engine.client, (&cell.inbox, cell.database()), decoded(entry)?).await;
                taken.map_err(|missed| SqlError::new(sqlstate::CANNOT_CONNECT_NOW, missed.to_string()))
            }
        }
    }

    fn take_over_temporary(&mut self, TemporaryState { definitions, rows, emptied }: TemporaryState) -> Result<(), SqlError> {
        let mut catalog = Catalog::initial();
        let definitions = decode_definitions(&BASE64_STANDARD.decode(definitions).map_err(unreadable)?).map_err(unreadable)?;
        definitions.iter().for_each(|change| catalog.apply(change));
        self.keep_temporary(TempObjects::of(&catalog));
        self.temp.on_commit = emptied.into_iter().map(|table| (TableId(table), OnCommit::DeleteRows)).collect();
        for (table, version, batches) in rows {
            let def = self.temp.tables.get(&TableId(table)).ok_or_else(|| unreadable("rows of no table"))?;
            let mut write = PendingWrite::default();
            write.version = version;
            for rows in batches {
                let rows = widen(def, decode_batch(&rows)?).map_err(unreadable)?;
                write.push(rows, Some(&self.statement.engine.held_rows))?;
            }
            self.temp.rows.insert(TableId(table), write);
        }
        Ok(())
    }

    fn take_over_cursor(&mut self, state: CursorState) -> Result<(), SqlError> {
        let CursorState { name, text, is_scrollable, is_binary, made, columns, rows } = state;
        let catalog = self.statement.engine.known_catalog();
        let kept = MemoryConsumer::new("cursor").register(&self.statement.memory());
        let columns: Arc<Vec<_>> = Arc::new(columns.iter().map(|column| column.column(&catalog)).collect());
        let time_context = self.statement.statement_time_context();
        let decode = |text: &String| -> Result<RecordBatch, SqlError> {
            let rows = decode_batch(text)?;
            if rows.num_columns() == columns.len() {
                to_wire(&rows, &columns, &time_context)
            } else {
                Err(unreadable("rows of other columns"))
            }
        };
        let rows = Arc::new(ScrolledRows::resume(rows.try_map(decode)?, kept)?.into());
        let listed = ListedCursor { text: Arc::<str>::from(text).into(), is_holdable: true, is_scrollable, is_binary, place: None, made };
        self.statement.cell.listed.cursors.lock().insert(name.clone(), listed);
        self.statement.cursors.lock().insert(name, Cursor { columns, rows, locks_rows: false, is_binary, is_held: true, is_kept: true });
        Ok(())
    }
}
