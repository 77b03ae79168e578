//! Locks the rows of a locking clause, with one request for all rows that the limit above still needs.

use quire_binder::tree::Id;
use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::page_reader::PageColumns;

use super::{Flow, Machine, Result};
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::program::code::LockCode;
use crate::program::plan::{LockTarget, LockedTable};
use crate::transaction::locks::row_locks::{FoundKeys, FoundRows};
use crate::transaction::scope::Scope;

/// The factor by which SKIP LOCKED increases the extra candidates in each further lock request, up to `SPARE_ROWS_MAX`.
const SPARE_GROWTH: usize = 4;
const SPARE_ROWS_MAX: usize = 1_024;

/// The buffered rows that a Lock operator may lock.
struct Candidates<'c> {
    rows: &'c ValueRows,
    columns: &'c [Id],
    scope: Scope,
    source: &'c PageColumns,
}

impl Machine<'_> {
    fn rows_to_lock(&self, code: &LockCode) -> usize {
        code.counters.map_or(usize::MAX, |counters| self.rows_wanted(counters))
    }

    pub(super) fn has_candidates(&self, code: &LockCode) -> bool {
        self.buffers[code.buffer].rows.len() >= self.rows_to_lock(code).saturating_add(code.spare.map_or(0, |slot| self.number(slot)))
    }

    pub(super) async fn lock(&mut self, code: &LockCode) -> Result<Flow> {
        let (enough, all) = (self.rows_to_lock(code), std::mem::take(&mut self.buffers[code.buffer].selected));
        self.may_give_up &= all.is_empty();
        if let Some(slot) = code.spare {
            self.slots[slot] = RowValue::Int((self.number(slot) * SPARE_GROWTH).min(SPARE_ROWS_MAX) as i64);
        }
        let buffer = &mut self.buffers[code.buffer];
        let candidates =
            Candidates { rows: &buffer.rows, columns: &code.columns, scope: self.context.cell.get(), source: &self.context.engine.source };
        let mut rest = &all[..];
        while !rest.is_empty() && buffer.selected.len() < enough {
            let mut locked = candidates.lock(&code.targets[0], &mut rest, enough - buffer.selected.len()).await?;
            for target in &code.targets[1..] {
                let kept = candidates.lock(target, &mut &locked[..], usize::MAX).await?;
                locked = kept;
            }
            buffer.selected.extend(locked);
        }
        Ok(Flow::Next)
    }
}

impl Candidates<'_> {
    /// Locks rows from the front of `positions`, consuming them, until `enough` are locked. Returns the positions of the locked rows.
    async fn lock(&self, target: &LockTarget, positions: &mut &[usize], enough: usize) -> Result<Vec<usize>> {
        let mut locked = vec![];
        while !positions.is_empty() && locked.len() < enough {
            let table = self.table_of(target, positions[0]);
            let (ids, values) = self.leading_rows(target, table, positions);
            let keys = table.key.as_ref().map_or(FoundKeys::None, |key| FoundKeys::Values(key, &values));
            let found = FoundRows { table: &table.def, ids: &ids, keys };
            let has = self.scope.lock_for_clause(&found, target.lock, ids.len().min(enough - locked.len()), self.source).await?;
            locked.extend(positions.iter().zip(&has).filter(|(_, has)| **has).map(|(position, _)| *position));
            *positions = &positions[has.len()..];
        }
        Ok(locked)
    }

    /// Returns the ids and keys of the leading rows that belong to `table`. One lock request can name the rows of only one table.
    fn leading_rows(&self, target: &LockTarget, table: &LockedTable, positions: &[usize]) -> (Vec<u64>, Vec<RowValue>) {
        let (mut ids, mut keys) = (vec![], vec![]);
        for position in positions.iter().take_while(|position| self.table_of(target, **position).def.id == table.def.id) {
            let id = self.value(*position, target.row_id).as_int().expect("no outer join pads a locked relation") as u64;
            ids.push(if id < OWN_SEGMENT_ROWS { id - table.id_offset } else { id });
            keys.extend(table.key_columns.iter().map(|column| self.value(*position, *column).clone()));
        }
        (ids, keys)
    }

    fn table_of<'t>(&self, target: &'t LockTarget, position: usize) -> &'t LockedTable {
        let oid = target.table_oid.and_then(|column| self.value(position, column).as_int());
        target
            .tables
            .iter()
            .find(|table| oid.is_none_or(|oid| oid == i64::from(table.def.id.0)))
            .expect("a row comes from one of the tables")
    }

    fn value(&self, position: usize, column: Id) -> &RowValue {
        &self.rows.row(position)[self.columns.binary_search(&column).expect("the operator keeps the columns of its targets")]
    }
}
