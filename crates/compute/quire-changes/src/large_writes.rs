//! Loads, large updates and deletes, clones and truncations: writes whose rows are read in parts.
//!
//! Only the links between the rows stay in memory. The hashes by which rows are paired are sorted in as many rounds as the memory requires,
//! and each round reads the keys again.

use foldhash::{HashMap, HashSet};
use quire_client::View;
use quire_error::SqlError;
use quire_types::{Actions, ColumnDef, ConstraintKind, Lsn, ROW_GROUP_ROWS, RowId, RowSet, TableId, TableView};

use crate::commits::Write;
use crate::messages::Messages;
use crate::pairing::{Entry, Link, Pairing, Pass, ROWS_MAX};
use crate::routes::{Key, Route};
use crate::row_messages::{Row, RowMessages, ShownRows};
use crate::setup::{DecodeError, Setup};
use crate::stored_rows::StoredRows;

/// The most rows that are read at a time.
const PART_ROWS_MAX: usize = ROW_GROUP_ROWS / 4;
/// The most and the fewest hashes that one round sorts, at 16 bytes each. A round takes the most that the node's memory limit allows.
const ROUND_ROWS_MAX: usize = 1 << 23;
const ROUND_ROWS_MIN: usize = 1 << 18;

/// How a write's truncation is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Truncation {
    /// The write has no truncation, or the publications leave it out.
    Unsent,
    /// A Truncate message, which the caller writes.
    Message,
    /// Every row from before the commit is an old row of the write.
    OldRows,
}

/// Returns the tables under whose names a commit's writes are sent, if the commit leaves no earlier row in any of their partitions.
pub(crate) fn emptied_roots(writes: &[Write]) -> HashSet<TableId> {
    let emptied = || writes.iter().filter(|write| write.is_created || write.is_truncated && !write.hints.is_rewrite);
    let leaves: HashSet<TableId> = emptied().map(|write| write.route.table.id).collect();
    let mut roots: HashMap<TableId, &Route> = emptied().map(|write| (write.route.sent_as.id, write.route.as_ref())).collect();
    roots.retain(|_, route| route.catalog.with_rows(&route.sent_as).iter().all(|leaf| leaves.contains(&leaf.id)));
    roots.into_keys().collect()
}

/// Decides how a write's truncation is sent. `emptied` has the commit's [`emptied_roots`], and `before` is the view before the commit.
pub(crate) fn truncation(write: &Write, emptied: &HashSet<TableId>, before: &View, lsn: Lsn) -> Result<Truncation, DecodeError> {
    let (route, table) = (&write.route, &write.route.table);
    if !write.is_truncated || !write.hints.is_rewrite && !route.actions.contains(Actions::TRUNCATE) {
        return Ok(Truncation::Unsent);
    }
    let is_whole = route.sent_as.id == table.id || emptied.contains(&route.sent_as.id);
    let is_unchanged = |column: &ColumnDef| {
        before.catalog.tables.get(&table.id).and_then(|old| old.column(column.id)).is_some_and(|old| old.ty == column.ty)
    };
    let has_old_rows = table.has_replica_identity() && route.old_reads.iter().all(|position| is_unchanged(&table.columns[*position]));
    let (has_message, has_old_rows) = match write.hints.is_rewrite {
        false => (is_whole, has_old_rows && route.actions.contains(Actions::DELETE)),
        true => {
            let has_message = is_whole && route.actions.contains(Actions::TRUNCATE | Actions::INSERT);
            let has_old_rows = has_old_rows && !route.keys.is_empty();
            // A subscriber cannot truncate a table that another references.
            (has_message && !(has_old_rows && is_referenced(route)), has_old_rows)
        }
    };
    match (has_message, has_old_rows) {
        (true, _) => Ok(Truncation::Message),
        (false, true) => Ok(Truncation::OldRows),
        (false, false) => {
            let what = if write.hints.is_rewrite { "changed rows of and rewrote" } else { "truncated" };
            Err(DecodeError::unstreamable(
                lsn,
                format!("A transaction {what} table \"{}\", which its publications cannot express.", table.name),
            ))
        }
    }
}

fn is_referenced(route: &Route) -> bool {
    let id = route.table.id;
    let constraints = route.catalog.tables_using([id]).into_iter().filter(|other| other.id != id).flat_map(|other| &other.constraints);
    constraints.into_iter().any(|key| matches!(key.kind, ConstraintKind::ForeignKey { references, .. } if references == id))
}

/// A write that is being sent.
pub(crate) struct LargeWrite<'a> {
    setup: &'a Setup,
    route: &'a Route,
    /// The views that have the old rows and the new rows.
    views: [&'a View; 2],
    actions: Actions,
    has_identity: bool,
    /// The ids of the rows in the order in which they are sent: old rows, dead rows of segments, dead rows of the log, and live rows.
    /// The transaction wrote its segments before the rows that it still had in memory, but the log numbers those first.
    rows: [RowSet; 4],
    part_rows: usize,
    /// Whether the write's truncation has removed the dead rows, so that they get no DELETE.
    are_dead_truncated: bool,
}

/// Consecutive rows of a write, all old or all new.
struct Part {
    /// The number of the first row in the write.
    first: usize,
    ids: Vec<u64>,
    is_old: bool,
    /// The index in [`LargeWrite::rows`] of the set that has the rows.
    set: usize,
}

impl<'a> LargeWrite<'a> {
    pub(crate) async fn new(
        setup: &'a Setup,
        stored: &StoredRows,
        write: &'a Write,
        [before, after]: &'a [View; 2],
        truncation: Truncation,
    ) -> Result<LargeWrite<'a>, SqlError> {
        let (route, table) = (write.route.as_ref(), &write.route.table);
        let next_id = |view: &View| view.tables.get(&table.id).map_or(0, |rows| rows.next_row_id.0);
        let first = if write.is_created { 0 } else { next_id(before) };
        let deleted = |from: u64, to: u64| write.deleted.iter_from(RowId(from)).take_while(|row| row.0 < to).collect::<RowSet>();
        let of_segments = first.max(write.logged.end);
        let mut live = if write.is_created { stored.live_ids(after, table).await? } else { (first..next_id(after)).map(RowId).collect() };
        live.remove(&write.deleted);
        let old = if truncation == Truncation::OldRows { stored.live_ids(before, table).await? } else { deleted(0, first) };
        let rows = [old, deleted(of_segments, u64::MAX), deleted(first, of_segments), live];
        let mut actions = write.actions(rows[1..].iter().any(|ids| !ids.is_empty()));
        if write.is_created || truncation == Truncation::OldRows {
            actions |= Actions::INSERT | Actions::DELETE;
        }
        let part_rows = part_rows(&*stored.stored(after, table).await?);
        let views = [if write.is_truncated { before } else { after }, after];
        let has_deletes = write.hints.is_rewrite || write.hints.actions.intersects(Actions::UPDATE | Actions::DELETE);
        let are_dead_truncated = write.is_truncated && !has_deletes && truncation != Truncation::OldRows;
        Ok(LargeWrite { setup, route, views, actions, has_identity: write.has_identity, rows, part_rows, are_dead_truncated })
    }

    /// Removes the rows that the transaction inserted before it truncated the table, and returns them as a write of their own, which is
    /// sent before the Truncate message.
    pub(crate) fn take_truncated(&mut self) -> Option<LargeWrite<'a>> {
        self.are_dead_truncated.then(|| {
            let rows = [RowSet::default(), std::mem::take(&mut self.rows[1]), std::mem::take(&mut self.rows[2]), RowSet::default()];
            LargeWrite { rows, actions: Actions::INSERT, ..*self }
        })
    }

    pub(crate) async fn send(&self, stored: &mut StoredRows, messages: &mut Messages, lsn: Lsn) -> Result<(), DecodeError> {
        let [old, dead, dead_logged, live] = self.rows.each_ref().map(|ids| ids.len() as usize);
        let (dead, count) = (dead + dead_logged, old + dead + dead_logged + live);
        let is_paired = self.actions.contains(Actions::UPDATE) && old + dead > 0 && count > old && !self.route.keys.is_empty();
        if is_paired && count as u64 > ROWS_MAX {
            return Err(DecodeError::unstreamable(
                lsn,
                format!("A transaction updated too many rows of table \"{}\".", self.route.table.name),
            ));
        }
        let needs_old = is_paired && self.route.sends_old_rows();
        let row_bytes = usize::from(is_paired) * Pairing::ROW_BYTES + usize::from(needs_old) * size_of::<u64>();
        let _links = self.setup.held_rows.reserve(count * row_bytes)?;
        let mut pairing = Pairing::default();
        if is_paired {
            pairing.begin(old, (0..count - old).map(|row| row < dead));
            for key in &self.route.keys {
                self.pair(stored, messages, key, count, &mut pairing).await?;
            }
        }
        let deleted_ids: Vec<u64> = self.rows[..3].iter().filter(|_| needs_old).flat_map(RowSet::iter).map(|row| row.0).collect();
        let rows =
            RowMessages { route: self.route, lsn, actions: self.actions, has_identity: self.has_identity, text: self.setup.text.as_ref() };
        let mut next = self.part_after(None);
        while let Some(part) = next.filter(|_| !messages.is_closed()) {
            let links = Links { pairing: is_paired.then_some(&pairing), deleted_ids: &deleted_ids, old };
            match part.is_old {
                true => self.send_old(stored, messages, &rows, &part, links).await?,
                false => self.send_new(stored, messages, &rows, &part, links).await?,
            }
            next = self.part_after(Some(&part));
        }
        Ok(())
    }

    /// Runs one pass of pairing over all `count` rows.
    async fn pair(
        &self,
        stored: &mut StoredRows,
        messages: &Messages,
        key: &Key,
        count: usize,
        pairing: &mut Pairing,
    ) -> Result<(), SqlError> {
        let mut round_rows = count.min(ROUND_ROWS_MAX);
        let _entries = loop {
            match self.setup.held_rows.reserve(round_rows * size_of::<Entry>()) {
                Err(_) if round_rows > ROUND_ROWS_MIN => round_rows /= 2,
                reserved => break reserved?,
            }
        };
        // Hashes fill the rounds about evenly, and the margin saves a reallocation.
        let (rounds, mut entries) = (count.div_ceil(round_rows) as u32, Vec::with_capacity(round_rows + round_rows / 64));
        for round in 0..rounds {
            entries.clear();
            let mut next = self.part_after(None);
            while let Some(part) = next.filter(|_| !messages.is_closed()) {
                let rows = stored.read(self.views[usize::from(!part.is_old)], &self.route.table, &key.columns.positions, &part.ids).await?;
                let hashes = (part.first..).zip(key.hashes(&rows)?).filter_map(|(row, hash)| Some((row, hash?)));
                entries.extend(hashes.filter(|(_, hash)| *hash as u32 % rounds == round).map(|(row, hash)| Entry::new(hash, row)));
                next = self.part_after(Some(&part));
                tokio::task::yield_now().await;
            }
            pairing.run(key.pass, &mut entries);
        }
        if key.pass == Pass::Computed {
            pairing.split_uncertain();
        }
        Ok(())
    }

    async fn send_old(
        &self,
        stored: &mut StoredRows,
        messages: &mut Messages,
        rows: &RowMessages<'_>,
        part: &Part,
        links: Links<'_>,
    ) -> Result<(), DecodeError> {
        let unpaired = (part.first..).zip(&part.ids).map(|(row, id)| (links.successor(row), *id));
        let (successors, ids): (Vec<Link>, Vec<u64>) = unpaired.filter(|(successor, _)| !matches!(successor, Link::To(_))).unzip();
        let shown = self.shown(stored, true, &ids).await?;
        let printers = shown.printers(self.setup, self.route);
        for (at, successor) in successors.into_iter().enumerate() {
            rows.deleted(messages, Row(&printers, at), successor)?;
            if messages.out.is_full() {
                messages.send(None).await;
            }
        }
        Ok(())
    }

    async fn send_new(
        &self,
        stored: &mut StoredRows,
        messages: &mut Messages,
        rows: &RowMessages<'_>,
        part: &Part,
        links: Links<'_>,
    ) -> Result<(), DecodeError> {
        let numbers = part.first..part.first + part.ids.len();
        // The predecessors that the messages need, among the old rows and among the dead ones.
        let mut earlier = [vec![], vec![]];
        for (is_new, id) in numbers.clone().filter_map(|row| links.needed_predecessor(row)) {
            earlier[usize::from(is_new)].push(id);
        }
        let shown = [
            self.shown(stored, true, &earlier[0]).await?,
            self.shown(stored, false, &earlier[1]).await?,
            self.shown(stored, false, &part.ids).await?,
        ];
        let (printers, mut used) = (shown.each_ref().map(|rows| rows.printers(self.setup, self.route)), [0, 0]);
        for (at, row) in numbers.enumerate() {
            let new = Row(&printers[2], at);
            match links.predecessor(row) {
                Link::To(_) => {
                    let old = links.needed_predecessor(row).map(|(is_new, _)| usize::from(is_new)).map(|kind| {
                        used[kind] += 1;
                        Row(&printers[kind], used[kind] - 1)
                    });
                    rows.updated(messages, old, new)?;
                }
                link => rows.inserted(messages, new, link)?,
            }
            if part.set < 3 && !self.are_dead_truncated {
                rows.deleted(messages, new, links.successor(row))?;
            }
            if messages.out.is_full() {
                messages.send(None).await;
            }
        }
        Ok(())
    }

    async fn shown(&self, stored: &mut StoredRows, are_old: bool, ids: &[u64]) -> Result<ShownRows, SqlError> {
        let (route, view) = (self.route, self.views[usize::from(!are_old)]);
        let rows = stored.read(view, &route.table, if are_old { &route.old_reads } else { &route.new_reads }, ids).await?;
        ShownRows::new(self.setup, route, &rows)
    }

    /// Returns the part that follows another, or the first.
    fn part_after(&self, last: Option<&Part>) -> Option<Part> {
        let (first, last_set) = last.map_or((0, 0), |last| (last.first + last.ids.len(), last.set));
        (last_set..self.rows.len()).find_map(|set| {
            let from = last.filter(|_| set == last_set).and_then(|last| last.ids.last()).map_or(0, |id| id + 1);
            let ids: Vec<u64> = self.rows[set].iter_from(RowId(from)).take(self.part_rows).map(|row| row.0).collect();
            (!ids.is_empty()).then_some(Part { first, ids, is_old: set == 0, set })
        })
    }
}

/// The links of a write's rows, if they were paired.
#[derive(Clone, Copy)]
struct Links<'a> {
    pairing: Option<&'a Pairing>,
    /// The ids of the old and the dead rows by their numbers; empty unless an UPDATE carries its old row.
    deleted_ids: &'a [u64],
    old: usize,
}

impl Links<'_> {
    fn successor(self, row: usize) -> Link {
        self.pairing.map_or(Link::None, |pairing| pairing.successor(row))
    }

    fn predecessor(self, row: usize) -> Link {
        self.pairing.map_or(Link::None, |pairing| pairing.predecessor(row))
    }

    /// Returns whether a row's predecessor is a new row, and its id, if the row's message carries it.
    fn needed_predecessor(self, row: usize) -> Option<(bool, u64)> {
        let Link::To(before) = self.predecessor(row) else { return None };
        Some((before >= self.old, *self.deleted_ids.get(before)?))
    }
}

/// Returns how many of a table's rows are read at a time. The encoder closes a row group early if its rows are wide.
fn part_rows(rows: &TableView) -> usize {
    let closed_early = rows.segments.iter().flat_map(|segment| segment.row_groups.iter().rev().skip(1));
    closed_early.map(|group| group.rows as usize).fold(PART_ROWS_MAX, usize::min).max(1)
}
