//! Small writes of many commits, whose rows are read and prepared together, table by table.
//!
//! A transaction of an application changes a few rows. Decoding a batch, finding old rows and converting values cost far more for each
//! batch than for each row.

use std::sync::Arc;

use foldhash::HashMap;
use quire_client::View;
use quire_error::SqlError;
use quire_types::{Actions, Lsn, TableId};

use crate::commits::{Commit, Write};
use crate::messages::Messages;
use crate::pairing::{Entry, Link, Pairing, Pass};
use crate::routes::Route;
use crate::row_messages::{Printers, Row, RowMessages, ShownRows};
use crate::setup::{DecodeError, Setup};
use crate::stored_rows::StoredRows;

/// The old rows and the new rows of the small writes of some commits, by table. The commits share a catalog.
pub(crate) struct Window(Vec<TableRows>);

struct TableRows {
    route: Arc<Route>,
    /// The old rows and the new rows, each in the order of the commits.
    rows: [ShownRows; 2],
    /// For each of the route's keys, the hashes of the old rows and of the new rows. Empty if no write needs them.
    hashes: Vec<[Vec<Option<u128>>; 2]>,
}

impl Window {
    /// Reads the rows of the commits' small writes. `view` has the rows of all the commits.
    pub(crate) async fn read(setup: &Setup, stored: &mut StoredRows, view: &View, commits: &[Commit]) -> Result<Window, SqlError> {
        let mut wanted: HashMap<TableId, (&Arc<Route>, [Vec<u64>; 2], bool)> = HashMap::default();
        for write in commits.iter().flat_map(|commit| &commit.writes).filter(|write| write.is_small()) {
            let (_, [old, new], is_paired) =
                wanted.entry(write.route.table.id).or_insert_with(|| (&write.route, Default::default(), false));
            old.extend(write.deleted.iter().take(write.old_count()).map(|row| row.0));
            new.extend(write.logged.clone());
            *is_paired |= needs_pairing(write);
        }
        let mut tables = vec![];
        for (route, [old, new], is_paired) in wanted.into_values() {
            let old = stored.read(view, &route.table, &route.old_reads, &old).await?;
            let new = stored.read(view, &route.table, &route.new_reads, &new).await?;
            let hashes = route.keys.iter().filter(|_| is_paired).map(|key| Ok([key.hashes(&old)?, key.hashes(&new)?]));
            let (hashes, rows) =
                (hashes.collect::<Result<_, SqlError>>()?, [ShownRows::new(setup, route, &old)?, ShownRows::new(setup, route, &new)?]);
            tables.push(TableRows { route: route.clone(), rows, hashes });
        }
        Ok(Window(tables))
    }

    pub(crate) fn writer(&self, setup: &Setup) -> WindowWriter<'_> {
        let tables = self.0.iter().map(|table| {
            let printers = table.rows.each_ref().map(|rows| rows.printers(setup, &table.route));
            (table.route.table.id, TableWriter { printers, hashes: &table.hashes, written: [0, 0] })
        });
        WindowWriter { tables: tables.collect(), pairing: Pairing::default(), entries: vec![] }
    }
}

fn needs_pairing(write: &Write) -> bool {
    !write.deleted.is_empty() && !write.logged.is_empty() && write.actions(true).contains(Actions::UPDATE)
}

/// Writes the messages of a window's writes, which must come in their order.
pub(crate) struct WindowWriter<'a> {
    tables: HashMap<TableId, TableWriter<'a>>,
    pairing: Pairing,
    entries: Vec<Entry>,
}

struct TableWriter<'a> {
    printers: [Printers<'a>; 2],
    hashes: &'a [[Vec<Option<u128>>; 2]],
    /// The numbers of old rows and of new rows that earlier writes had.
    written: [usize; 2],
}

impl WindowWriter<'_> {
    pub(crate) async fn write(&mut self, setup: &Setup, messages: &mut Messages, lsn: Lsn, write: &Write) -> Result<(), DecodeError> {
        let (route, pairing, old) = (write.route.as_ref(), &mut self.pairing, write.old_count());
        let table = self.tables.get_mut(&route.table.id).expect("the window has read the rows of each small write");
        let (count, written) = (old + (write.logged.end - write.logged.start) as usize, table.written);
        table.written = [written[0] + old, written[1] + count - old];
        // Maps a row's number in the write to its batch and its position there.
        let place = |row: usize| if row < old { (0, written[0] + row) } else { (1, written[1] + row - old) };
        let hash = |key: usize, row: usize| table.hashes.get(key).and_then(|hashes| hashes[place(row).0][place(row).1]);
        let actions = write.actions(count > old);
        pairing.begin(old, write.logged.clone().map(|id| write.is_dead(id)));
        if actions == Actions::UPDATE && old == 1 && write.deleted.len() as usize == count - 1 {
            pairing.link_all();
        } else if needs_pairing(write) {
            for (number, key) in route.keys.iter().enumerate() {
                self.entries.clear();
                self.entries.extend((0..count).filter_map(|row| Some(Entry::new(hash(number, row)?, row))));
                pairing.run(key.pass, &mut self.entries);
                if key.pass == Pass::Computed {
                    pairing.split_uncertain();
                }
            }
        }
        let rows = RowMessages { route, lsn, actions, has_identity: write.has_identity, text: setup.text.as_ref() };
        let row_at = |row: usize| Row(&table.printers[place(row).0], place(row).1);
        for row in 0..count {
            match (row >= old).then(|| pairing.predecessor(row)) {
                Some(Link::To(before)) => {
                    let needs_old = route.sends_old_rows() || hash(0, before) != hash(0, row);
                    rows.updated(messages, needs_old.then(|| row_at(before)), row_at(row))?;
                }
                Some(link) => rows.inserted(messages, row_at(row), link)?,
                None => {}
            }
            if pairing.is_deleted(row) {
                rows.deleted(messages, row_at(row), pairing.successor(row))?;
            }
            if messages.out.is_full() {
                messages.send(None).await;
            }
        }
        Ok(())
    }
}
