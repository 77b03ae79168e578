//! Follows the log, keeps the view of each moment, and sends the commits in their order.

use std::collections::BTreeMap;

use quire_client::{FollowError, FollowedEntry, View};
use quire_kit::clock;
use quire_operators::errors::storage_error;
use quire_types::{Actions, CatalogChange, Change, DatabaseId, LogTime, LogicalMessage, Lsn, RowId, SlotLoss, StreamPosition, XidChange};
use tokio::sync::mpsc;

use crate::chunk::{Chunk, Progress};
use crate::commits::{Commit, Write, may_be_large, writes_of, written_table};
use crate::large_writes::{LargeWrite, Truncation, emptied_roots, truncation};
use crate::messages::{Messages, commit_position, lone_message_position};
use crate::overruns::is_plain;
use crate::routes::Routes;
use crate::setup::{DecodeError, Setup, unreadable};
use crate::stored_rows::StoredRows;
use crate::window::{Window, WindowWriter};

/// The rows from which on the waiting commits are sent. More would make a batch no cheaper for each row.
const WINDOW_ROWS: u64 = 16_384;
/// The size from which a chunk is sent after a commit. Inside a transaction, a chunk grows to twice that.
const CHUNK_BYTES: usize = 128 << 10;

/// Decodes the log after `setup.view` and sends the chunks to `out`, until the end that `setup` names or until the receiver is dropped.
/// Between transactions, a chunk with progress is sent at least once a second. The future computes on the thread that polls it.
pub async fn decode(setup: Setup, out: mpsc::Sender<Chunk>) -> Result<(), DecodeError> {
    let view = View::clone(&setup.view);
    let mut log = setup.source.client.follow(view.lsn);
    let reached = Progress { position: view.stream.position, lsn: view.lsn, at: LogTime(clock::wall().as_micros() as u64) };
    let mut decoder = Decoder {
        routes: Routes::new(&setup, &view.catalog),
        stored: StoredRows::new(setup.source.clone()),
        messages: Messages::new(out, &setup, reached),
        is_over: setup.end.is_some_and(|end| end <= reached.position),
        start: setup.start.max(setup.confirmed),
        setup: &setup,
        view,
        reached,
        waiting: vec![],
        waiting_rows: 0,
    };
    loop {
        decoder.messages.send(Some(decoder.reached)).await;
        if decoder.has_ended() {
            return Ok(());
        }
        let entries = log.next().await.map_err(|error| match error {
            FollowError::Gone(why) => {
                let loss = SlotLoss { is_removed: true, detail: format!("The log after LSN {} is gone: {why}.", decoder.view.lsn) };
                DecodeError::Lost { lsn: Lsn(decoder.view.lsn.0 + 1), loss }
            }
            FollowError::Failed(error) => {
                storage_error(unreadable(error).message.clone(), "Check that the storage nodes are running and reachable.").into()
            }
        })?;
        for entry in entries {
            if decoder.waiting_rows >= WINDOW_ROWS || entry.changes.iter().any(moves_rows) {
                Box::pin(decoder.send_waiting()).await?;
            }
            if decoder.has_ended() {
                break;
            }
            decoder.take(entry)?;
        }
        Box::pin(decoder.send_waiting()).await?;
    }
}

/// Whether a change may take rows or definitions out of the view, which the waiting commits still need.
fn moves_rows(change: &Change) -> bool {
    is_definition(change) || matches!(change, Change::Truncated(_) | Change::DeltaSealed { .. } | Change::SegmentRemoved { .. })
}

fn is_definition(change: &Change) -> bool {
    change.as_catalog().is_some_and(|change| !matches!(change, CatalogChange::MoveSequence { .. }))
}

/// Returns the reason why the slots of a database are invalid, if these changes rewind it. Only a rewind both invalidates a slot and
/// changes definitions. Its rows must not be sent, since the consumer would add them to those that it has.
fn rewind_loss(changes: &[Change], database: DatabaseId) -> Option<SlotLoss> {
    let loss = changes.iter().find_map(|change| match change {
        Change::SlotSet(slot) if slot.database == database => slot.loss.clone(),
        _ => None,
    });
    loss.filter(|_| changes.iter().any(is_definition))
}

/// Fails if a commit has both changed a table's rows and given it a replica identity that the old rows did not have.
fn check_identities(writes: &[Write], before: &View, lsn: Lsn) -> Result<(), DecodeError> {
    let lacks_identity = |write: &&Write| {
        let earlier = before.catalog.tables.get(&write.route.table.id).zip(before.tables.get(&write.route.table.id));
        earlier.is_some_and(|(table, rows)| **table != *write.route.table && write.lacks_identity_of_old_rows(table, rows.next_row_id))
    };
    writes.iter().filter(|write| write.has_identity).find(lacks_identity).map_or(Ok(()), |write| {
        let detail = format!("A transaction changed rows of table \"{}\" and gave it a new key as its identity.", write.route.table.name);
        Err(DecodeError::unstreamable(lsn, detail))
    })
}

/// Decides the identities of the writes for a plugin that sends tables without one, from the definitions before the commit. A table that
/// has just got its identity still counts as having none. Fails if one has just lost it, since its changes would be left out silently.
fn settle_identities(writes: &mut [Write], before: &View, lsn: Lsn) -> Result<(), DecodeError> {
    for write in writes.iter_mut().filter(|write| !write.deleted.is_empty()) {
        let Some(earlier) = before.catalog.tables.get(&write.route.table.id) else { continue };
        if earlier.has_replica_identity() && !write.has_identity && write.route.actions.intersects(Actions::UPDATE | Actions::DELETE) {
            let detail = format!("A transaction changed rows of table \"{}\" and removed its replica identity.", write.route.table.name);
            return Err(DecodeError::unstreamable(lsn, detail));
        }
        write.has_identity &= earlier.has_replica_identity();
    }
    Ok(())
}

struct Decoder<'a> {
    setup: &'a Setup,
    /// Commits before this position are not sent.
    start: StreamPosition,
    /// The view after the last entry that was taken.
    view: View,
    routes: Routes,
    stored: StoredRows,
    messages: Messages,
    /// The last entry that was taken, or the last commit that was sent if the limit of messages has ended decoding.
    reached: Progress,
    /// The commits that were taken but not sent.
    waiting: Vec<Commit>,
    waiting_rows: u64,
    is_over: bool,
}

impl<'a> Decoder<'a> {
    fn has_ended(&self) -> bool {
        self.is_over || self.messages.is_closed()
    }

    /// Applies an entry to the view, and lets it wait if it has something to send.
    fn take(&mut self, FollowedEntry { lsn, at, changes, rows }: FollowedEntry) -> Result<(), DecodeError> {
        let (setup, begin) = (self.setup, self.view.stream.position);
        let streamed = changes.iter().rev().find_map(|change| if let Change::Streamed(commit) = change { Some(commit) } else { None });
        let end = Progress { position: streamed.map_or(begin, |commit| commit.position), lsn, at };
        let is_lone_message = streamed.is_some_and(|commit| commit.messages.iter().any(|message| !message.is_transactional));
        let committed_at = commit_position(if is_lone_message { lone_message_position(begin) } else { end.position });
        if setup.end.is_some_and(|limit| streamed.is_some() && limit <= committed_at) {
            self.is_over = true;
            return Ok(());
        }
        if let Some(loss) = rewind_loss(&changes, setup.database) {
            return Err(DecodeError::Lost { lsn, loss });
        }
        let before = changes.iter().any(|change| may_be_large(change) || is_definition(change)).then(|| self.view.clone());
        self.view.apply(lsn, &changes);
        (self.reached, self.is_over) = (end, setup.end.is_some_and(|limit| limit <= end.position));
        if changes.iter().any(is_definition) {
            self.routes = Routes::new(setup, &self.view.catalog);
        }
        for change in &changes {
            match change {
                Change::DeltaSealed { table, end, .. } => self.stored.deltas.forget(*table, *end),
                Change::Truncated(table) => self.stored.deltas.forget(*table, RowId(u64::MAX)),
                other => other.dropped_table().into_iter().for_each(|table| self.stored.deltas.forget(table, RowId(u64::MAX))),
            }
        }
        let Some(streamed) = streamed else { return Ok(()) };
        // The start may be a message's position plus its length, which passes commits that have no room for it.
        if !streamed.has_room && setup.confirmed <= committed_at && !is_plain(self.start) {
            self.start = setup.confirmed;
        }
        if committed_at < self.start {
            return Ok(());
        }
        let mut writes = writes_of(&changes, &streamed.hints, |table| self.routes.of(setup, table))?;
        if let Some(before) = &before {
            if setup.text.is_some() {
                settle_identities(&mut writes, before, lsn)?;
            }
            check_identities(&writes, before, lsn)?;
        }
        let batches =
            changes.iter().filter_map(|change| if let Change::DeltaAdded { table, delta } = change { Some((table, delta)) } else { None });
        for ((table, delta), rows) in batches.zip(rows) {
            if self.routes.of(setup, *table)?.is_some() {
                self.stored.deltas.keep(*table, delta.first, &rows);
            }
        }
        let messages: Vec<_> = streamed.messages.iter().filter(|message| self.sends(message)).cloned().collect();
        if !writes.is_empty() || !messages.is_empty() || self.sends_if_empty(&changes, &streamed.messages) {
            self.waiting_rows += 1 + writes.iter().map(|write| write.deleted_weight() + write.logged.end - write.logged.start).sum::<u64>();
            let views = before.filter(|_| !writes.iter().all(Write::is_small)).map(|before| Box::new([before, self.view.clone()]));
            let opened =
                changes.iter().find_map(|change| if let Change::Xid(XidChange::Committed(xid)) = change { Some(*xid) } else { None });
            let xid = opened.unwrap_or_else(|| self.view.xids.at(lsn));
            self.waiting.push(Commit {
                begin,
                end,
                xid,
                has_room: streamed.has_room,
                has_definitions: changes.iter().any(is_definition),
                writes,
                messages,
                views,
            });
        }
        Ok(())
    }

    fn sends(&self, message: &LogicalMessage) -> bool {
        let is_wanted = self.setup.text.as_ref().map_or(self.setup.has_messages, |text| text.format.sends_message(&message.prefix));
        is_wanted && message.database == self.setup.database
    }

    /// Whether a commit is sent as an empty transaction if none of its changes is: it is of the slot's database, and the plugin does that.
    fn sends_if_empty(&self, changes: &[Change], messages: &[LogicalMessage]) -> bool {
        self.setup.text.as_ref().is_some_and(|text| text.format.sends_empty_transactions())
            && (changes.iter().filter_map(written_table).any(|table| self.routes.has_table(table))
                || messages.iter().any(|message| message.is_transactional && message.database == self.setup.database))
    }

    async fn send_waiting(&mut self) -> Result<(), DecodeError> {
        let commits = std::mem::take(&mut self.waiting);
        let window = Window::read(self.setup, &mut self.stored, &self.view, &commits).await?;
        let mut writer = window.writer(self.setup);
        for commit in &commits {
            self.send(commit, &mut writer).await?;
            if self.setup.messages_max.is_some_and(|most| self.messages.count >= most) {
                (self.reached, self.is_over) = (commit.end, true);
                break;
            }
            // A chunk that ends with a commit lets the slot restart there.
            if commit.views.is_some() || self.messages.out.end() >= CHUNK_BYTES {
                self.messages.send(Some(commit.end)).await;
            }
        }
        self.waiting_rows = 0;
        self.stored.deltas.trim();
        self.stored.count_memory();
        Ok(())
    }

    async fn send(&mut self, commit: &Commit, writer: &mut WindowWriter<'_>) -> Result<(), DecodeError> {
        self.messages.begin(commit);
        let (before_rows, after_rows) = commit.messages.split_at(if commit.has_definitions { commit.messages.len() } else { 0 });
        self.write_messages(before_rows)?;
        let large = match commit.views.as_deref() {
            Some(views) => Box::pin(self.begin_large(commit, views)).await?,
            None => vec![],
        };
        let mut large = large.into_iter();
        for write in &commit.writes {
            match large.next().flatten() {
                None => writer.write(self.setup, &mut self.messages, commit.end.lsn, write).await?,
                Some(large) => Box::pin(large.send(&mut self.stored, &mut self.messages, commit.end.lsn)).await?,
            }
        }
        self.write_messages(after_rows)?;
        let Some(text) = &self.setup.text else { return Ok(self.messages.commit()?) };
        if commit.messages.iter().all(|message| message.is_transactional) {
            self.messages.write_text_commit(text)?;
        }
        Ok(())
    }

    fn write_messages(&mut self, messages: &[LogicalMessage]) -> Result<(), DecodeError> {
        for message in messages {
            match &self.setup.text {
                Some(text) => self.messages.write_text_message(text, message)?,
                None => self.messages.logical_message(message)?,
            }
        }
        Ok(())
    }

    /// Sends a commit's truncations with the rows that precede them. Returns, for each write that is not small, what is left to send.
    async fn begin_large<'c>(&mut self, commit: &'c Commit, views: &'c [View; 2]) -> Result<Vec<Option<LargeWrite<'c>>>, DecodeError>
    where
        'a: 'c,
    {
        let (mut all, mut truncated, emptied) = (vec![], BTreeMap::new(), emptied_roots(&commit.writes));
        for write in &commit.writes {
            if write.is_small() {
                all.push(None);
                continue;
            }
            let truncation = truncation(write, &emptied, &views[0], commit.end.lsn)?;
            if truncation == Truncation::Message {
                truncated.insert(write.route.sent_as.id, write.route.as_ref());
            }
            let mut large = LargeWrite::new(self.setup, &self.stored, write, views, truncation).await?;
            if let Some(earlier) = large.take_truncated() {
                Box::pin(earlier.send(&mut self.stored, &mut self.messages, commit.end.lsn)).await?;
            }
            all.push(Some(large));
        }
        if let Some(text) = &self.setup.text {
            // Oids are random, so the names give the order.
            let mut routes: Vec<_> = truncated.into_values().collect();
            routes.sort_by(|one, other| one.sent_as.name.cmp(&other.sent_as.name));
            let tables: Vec<_> = routes.into_iter().filter_map(|route| route.text.as_ref()).collect();
            self.messages.write_text_truncations(text, &tables)?;
        } else if !truncated.is_empty() {
            self.messages.truncate(&truncated.into_values().collect::<Vec<_>>())?;
        }
        Ok(all)
    }
}
