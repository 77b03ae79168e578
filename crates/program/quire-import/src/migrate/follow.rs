//! Applies the source's stream of changes to the target, exactly once.
//!
//! A commit in Quire contains whole transactions of the source and the WAL position after them. The stream resumes at that position, and
//! only committed positions are acknowledged to the source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use indicatif::HumanBytes;
use pg_walstream::LogicalReplicationMessage as Message;
use quire_kit::clock::{self, Instant};
use tokio::sync::watch;

use super::apply::{Change, Writer};
use super::replication::{Event, Position, Receiver, Replication, Sender, malformed};
use super::session::{Redefined, Retry, is_transient};
use super::source::{Source, publications};
use super::state::{Progress, State};
use super::{catalog, reconcile};
use crate::output::say;

/// The time window in which source transactions are grouped into one commit on the target, since a commit costs a few statements per table.
const GATHER: Duration = Duration::from_millis(100);
/// The size at which buffered changes are flushed to the target's open transaction, so that memory does not grow with a source
/// transaction's size.
const BATCH_BYTES_MAX: usize = 32 << 20;
/// The interval between acknowledgements to the source. Far below `wal_sender_timeout`, after which the source closes a silent connection.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(500);
/// The interval at which the WAL position is stored even without changes, and the source's catalog is checked.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The pause between catalog checks as a multiple of the check's duration, so that a large catalog is read less often.
const POLL_PAUSE_FACTOR: u32 = 20;
/// The timeout of a catalog check, after which the connection to the source counts as lost.
const POLL_MAX: Duration = Duration::from_secs(120);
/// The interval between progress messages while changes are applied, long enough to suit a log file.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// Applies the source's changes to the target: exactly the transactions before `until`, or without `until`, all until another `quire
/// migrate` process takes over. Returns the names of the changed tables.
pub(super) async fn follow(source: &Source, state: &mut State, until: Option<Position>) -> Result<BTreeSet<String>> {
    let position = state.position.expect("the slot exists");
    let (receiver, sender) = Replication::open(&source.server).await?.start(&state.slot, &publications(&state.slot), position).await?;
    let followed = state.tables.values().filter_map(|(table, progress)| match *progress {
        Progress::Copied(copied_at) => Some((table.oid, Relation { writer: Writer::new(table.clone()), copied_at })),
        Progress::Excluded | Progress::Pending => None,
    });
    let (committed, to_acknowledge) = watch::channel(position);
    let mut follower = Follower {
        relations: followed.collect(),
        source,
        state,
        committed,
        received: position,
        transaction: None,
        open_since: None,
        batch_bytes: 0,
        changed: BTreeSet::new(),
        unreported_changes: 0,
        reported: clock::now(),
    };
    tokio::select! {
        biased;
        () = acknowledge(source, sender, to_acknowledge) => bail!(Retry("the source has closed the connection".into())),
        result = Box::pin(follower.run(receiver, until)) => result?,
    }
    Ok(follower.changed.iter().map(|oid| follower.relations[oid].writer.table.label.clone()).collect())
}

/// Acknowledges the committed position to the source periodically, even during a long write to the target. Returns when the source has
/// ended its other session. The stream must then be closed, because a source that shuts down waits until all that it has sent is confirmed.
async fn acknowledge(source: &Source, mut sender: Sender, committed: watch::Receiver<Position>) {
    let mut is_open = true;
    while !source.session.client.is_closed() {
        let position = *committed.borrow();
        // The receiver reports a failed stream, with the source's reason.
        is_open = is_open && sender.acknowledge(position).await.is_ok();
        clock::sleep(ACKNOWLEDGE_EVERY).await;
    }
}

struct Relation {
    writer: Writer,
    copied_at: Position,
}

struct Follower<'a> {
    source: &'a Source,
    state: &'a mut State,
    /// The replicated tables, by their oids on the source.
    relations: BTreeMap<u32, Relation>,
    committed: watch::Sender<Position>,
    /// The WAL position before which all transactions have been received.
    received: Position,
    /// The commit position of the source transaction that is being received, if any.
    transaction: Option<Position>,
    /// When the open transaction on the migration's target database began.
    open_since: Option<Instant>,
    batch_bytes: usize,
    changed: BTreeSet<u32>,
    unreported_changes: u64,
    reported: Instant,
}

impl Follower<'_> {
    async fn run(&mut self, mut receiver: Receiver, until: Option<Position>) -> Result<()> {
        let mut next_poll = clock::now() + POLL_EVERY;
        loop {
            if let Ok(event) = clock::timeout(GATHER, receiver.event()).await {
                match event.context("cannot receive changes")? {
                    Event::Message(message) => self.receive(*message).await?,
                    Event::Keepalive(sent) if self.transaction.is_none() => self.received = self.received.max(sent),
                    Event::Keepalive(_) => {}
                }
            }
            // Of a transaction that is not before `until`, only the BEGIN has been read here.
            if until.is_some_and(|until| until <= self.transaction.unwrap_or(self.received)) {
                self.commit().await?;
                return self.check_catalog().await;
            }
            if self.transaction.is_some() {
                continue;
            }
            if next_poll <= clock::now() {
                self.commit().await?;
                if until.is_none() && self.state.is_asked_to_hand_over().await? {
                    return Ok(());
                }
                let began = clock::now();
                self.check_catalog().await?;
                next_poll = clock::now() + (clock::since(began) * POLL_PAUSE_FACTOR).clamp(POLL_EVERY, POLL_MAX);
                self.report().await?;
            } else if self.open_since.is_some_and(|began| clock::since(began) >= GATHER) {
                self.commit().await?;
            }
        }
    }

    async fn receive(&mut self, message: Message) -> Result<()> {
        match message {
            Message::Begin { final_lsn, .. } => ensure!(self.transaction.replace(Position(final_lsn)).is_none(), malformed("BEGIN twice")),
            Message::Commit { commit_lsn, end_lsn, .. } => {
                ensure!(self.transaction.take() == Some(Position(commit_lsn)), malformed("COMMIT without its BEGIN"));
                self.received = self.received.max(Position(end_lsn));
            }
            Message::Relation { relation_id, columns, .. } => {
                if let Some(relation) = self.relations.get_mut(&relation_id) {
                    relation.writer.describe(&columns);
                }
            }
            Message::Insert { relation_id, tuple } => self.change(relation_id, &Change::Insert(tuple)).await?,
            Message::Update { relation_id, old_tuple, new_tuple, .. } => {
                self.change(relation_id, &Change::Update { old: old_tuple.map(Box::new), new: new_tuple }).await?;
            }
            Message::Delete { relation_id, old_tuple, .. } => self.change(relation_id, &Change::Delete(old_tuple)).await?,
            Message::Truncate { relation_ids, .. } => {
                for oid in relation_ids {
                    self.change(oid, &Change::Truncate).await?;
                }
            }
            Message::Type { .. } | Message::Origin { .. } => {}
            _ => bail!(malformed("a message that was not asked for")),
        }
        Ok(())
    }

    async fn change(&mut self, oid: u32, change: &Change) -> Result<()> {
        let transaction = self.transaction.with_context(|| malformed("a change outside a transaction"))?;
        // The stream still has the earlier changes of a table that has since been excluded, dropped or copied.
        let Some(relation) = self.relations.get_mut(&oid).filter(|relation| relation.copied_at <= transaction) else { return Ok(()) };
        if self.open_since.is_none() {
            self.state.begin().await?;
            self.open_since = Some(clock::now());
        }
        let writer = &mut relation.writer;
        if !writer.fits_stream() {
            let table = writer.table.clone();
            self.state.target.run("ROLLBACK").await?;
            self.check_catalog().await?;
            // The catalog does not show a change that has been undone since.
            self.state.mark(&table, Progress::Pending).await?;
            bail!(Retry(format!("{} has had other columns for a while, and needs a new copy", table.label)));
        }
        self.batch_bytes += writer.add(&self.state.target, change).await.map_err(|error| not_applied(error, writer))?;
        self.changed.insert(oid);
        self.unreported_changes += 1;
        if self.batch_bytes > BATCH_BYTES_MAX {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        for Relation { writer, .. } in self.relations.values_mut() {
            writer.flush(&self.state.target).await.map_err(|error| not_applied(error, writer))?;
        }
        self.batch_bytes = 0;
        Ok(())
    }

    /// Commits the received changes and their WAL position on the target. Without changes it stores only the position, so that the source
    /// can discard the WAL of other tables and databases.
    async fn commit(&mut self) -> Result<()> {
        match self.open_since.take() {
            Some(_) => self.flush().await?,
            None if self.state.position == Some(self.received) => return Ok(()),
            None => self.state.begin().await?,
        }
        self.state.position = Some(self.received);
        self.state.commit().await.context("cannot commit the changes in Quire")?;
        self.committed.send_replace(self.received);
        Ok(())
    }

    async fn check_catalog(&mut self) -> Result<()> {
        let read = Box::pin(catalog::read(&self.source.session));
        let (version, tables) = clock::timeout(POLL_MAX, read).await.context("the source does not answer")??;
        ensure!(version == self.state.catalog_version, Redefined);
        reconcile::unchanged(self.state, &tables).await
    }

    async fn report(&mut self) -> Result<()> {
        if self.unreported_changes > 0 && clock::since(self.reported) >= REPORT_EVERY {
            let end = self.source.position().await?;
            say!("applied {} changes; {} of WAL behind", self.unreported_changes, HumanBytes(end.0.saturating_sub(self.received.0)));
            (self.unreported_changes, self.reported) = (0, clock::now());
        }
        Ok(())
    }
}

fn not_applied(error: anyhow::Error, writer: &Writer) -> anyhow::Error {
    let label = &writer.table.label;
    let advice = if is_transient(&error) { String::new() } else { format!(" (--recopy {label} copies the table again)") };
    error.context(format!("cannot apply the changes of {label}{advice}"))
}
