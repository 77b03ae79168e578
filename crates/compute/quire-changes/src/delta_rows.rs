//! The rows that the log has carried and that are in no segment yet, as of the decoder's view.
//!
//! The node's own cache of such rows follows the newest view. A decoder that is behind would lose its rows there, and storage would have
//! to rebuild an earlier point for each miss.

use std::collections::BTreeMap;

use arrow::array::UInt32Array;
use bytes::Bytes;
use quire_client::{StorageClient, View};
use quire_error::SqlError;
use quire_operators::errors::scan_error;
use quire_segment::RowDecoder;
use quire_table::page_reader::widen;
use quire_types::{Delta, DeltaMeta, RowId, TableDef, TableId};

use crate::setup::unreadable;
use crate::stored_rows::{Found, Wanted, values_at};

/// The most encoded rows that a decoder keeps between two windows: twice a table's delta. Beyond that, rows are fetched again.
const BYTES_MAX: usize = 128 << 20;

/// A decoder's cache of encoded delta batches, by table and first row id.
#[derive(Default)]
pub(crate) struct DeltaRows {
    batches: BTreeMap<(TableId, u64), Bytes>,
    bytes: usize,
    decoder: RowDecoder,
}

impl DeltaRows {
    pub(crate) fn keep(&mut self, table: TableId, first: RowId, rows: &[u8]) {
        // A copy, since the rows share their buffer with a whole reply.
        self.bytes += rows.len();
        self.bytes -= self.batches.insert((table, first.0), Bytes::copy_from_slice(rows)).map_or(0, |earlier| earlier.len());
    }

    /// Evicts a table's batches below a row id.
    pub(crate) fn forget(&mut self, table: TableId, end: RowId) {
        let gone = self.batches.extract_if((table, 0)..(table, end.0), |_, _| true);
        self.bytes -= gone.map(|(_, rows)| rows.len()).sum::<usize>();
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.bytes
    }

    /// Empties the cache if it is full.
    pub(crate) fn trim(&mut self) {
        if self.bytes > BYTES_MAX {
            (self.batches, self.bytes) = Default::default();
        }
    }

    /// Reads those of the ascending `wanted` rows that are in the table's delta, and removes them from the list.
    pub(crate) async fn take(
        &mut self,
        client: &StorageClient,
        view: &View,
        table: &TableDef,
        positions: &[usize],
        wanted: &mut Vec<Wanted>,
    ) -> Result<Vec<Found>, SqlError> {
        let Some(delta) = view.tables.get(&table.id).map(|rows| &rows.delta) else { return Ok(vec![]) };
        let (batches, rows) = locate(delta, wanted);
        if batches.iter().any(|batch| !self.batches.contains_key(&(table.id, batch.first.0))) {
            Box::pin(self.fetch(client, view, table, delta)).await?;
        }
        let encoded: Vec<Bytes> = batches.iter().filter_map(|batch| self.batches.get(&(table.id, batch.first.0)).cloned()).collect();
        // Rows from before a rewrite need not fit the table's other columns.
        let columns = positions.iter().map(|position| table.columns[*position].clone()).collect();
        let narrow = TableDef { columns, arrow: Default::default(), ..table.clone() };
        let (mut found, mut rows, mut first) = (vec![], rows.as_slice(), 0);
        for decoded in self.decoder.decode_all(&encoded).map_err(unreadable)? {
            let end = first + decoded.num_rows() as u32;
            let own = rows.split_off(..rows.partition_point(|(row, _)| *row < end)).unwrap_or_default();
            let (decoded, taken) =
                (widen(&narrow, decoded).map_err(scan_error)?, own.iter().map(|(row, _)| row - first).collect::<UInt32Array>());
            let columns = decoded.columns().iter().map(|values| values_at(values, &taken)).collect::<Result<_, _>>()?;
            found.push(Found { places: own.iter().map(|(_, place)| *place).collect(), columns });
            first = end;
        }
        Ok(found)
    }

    /// Fetches all batches of a delta that the cache lacks.
    async fn fetch(&mut self, client: &StorageClient, view: &View, table: &TableDef, delta: &Delta) -> Result<(), SqlError> {
        let missing: Vec<DeltaMeta> =
            delta.iter().filter(|batch| !self.batches.contains_key(&(table.id, batch.first.0))).copied().collect();
        for (batch, rows) in missing.iter().zip(client.deltas(table.id, &missing, view.lsn).await.map_err(unreadable)?) {
            let rows = rows.ok_or_else(|| unreadable(format_args!("rows of table \"{}\" at LSN {} are gone", table.name, view.lsn)))?;
            self.keep(table.id, batch.first, &rows);
        }
        Ok(())
    }
}

/// Removes from `wanted` the rows that a delta has. Returns their batches, and for each row its position in these batches and its place.
fn locate(delta: &Delta, wanted: &mut Vec<Wanted>) -> (Vec<DeltaMeta>, Vec<(u32, u32)>) {
    let (mut batches, mut rows, mut before) = (Vec::<DeltaMeta>::new(), vec![], 0);
    let oldest = delta.first().map_or(u64::MAX, |batch| batch.first.0);
    let from = wanted.iter().find(|(id, _)| *id >= oldest).map_or(u64::MAX, |(id, _)| *id);
    let mut candidates = delta.iter_from(RowId(from)).peekable();
    wanted.retain(|(id, place)| {
        while candidates.next_if(|batch| batch.first.0 + batch.rows <= *id).is_some() {}
        let Some(batch) = candidates.peek().filter(|batch| batch.first.0 <= *id) else { return true };
        if batches.last() != Some(*batch) {
            before += batches.last().map_or(0, |last| last.rows);
            batches.push(**batch);
        }
        rows.push(((before + id - batch.first.0) as u32, *place));
        false
    });
    (batches, rows)
}
