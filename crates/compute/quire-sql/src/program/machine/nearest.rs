//! The instructions of a ranked search.

use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::cursor::Step;
use quire_table::nearest::{NearestRows, SearchedTable, Sought};
use quire_types::TableId;

use super::scans::view_of;
use super::{Flow, Machine, Result};
use crate::base::row_value::RowValue;
use crate::program::code::{Demand, Label, NearestCode, NearestStep, SHORTLIST_ROWS_MAX, Slot};
use crate::program::plan::Pruning;

/// The number of results that a search first aims at, if no limit tells it.
const UNKNOWN_RESULTS: usize = 16;

impl Machine<'_> {
    fn search_of(&mut self, number: usize) -> &mut NearestRows {
        self.searches[number].get_or_insert_default()
    }

    pub(super) fn step_nearest(&mut self, number: usize, step: NearestStep) -> Result<Flow> {
        let code = &self.program.searches[number];
        match step {
            NearestStep::Seek => Ok(Flow::Wait),
            NearestStep::Candidate(ended) => {
                let step = self.search_of(number).step_candidate()?;
                Ok(self.set_row(number, step, &code.tested, ended))
            }
            NearestStep::Choose(more) => Ok(Flow::unless(self.search_of(number).choose()?, more)),
            NearestStep::Result(ended) => {
                let step = self.search_of(number).step_result()?;
                if step == Step::Row {
                    self.set_hidden_columns(number, code);
                }
                Ok(self.set_row(number, step, &code.read, ended))
            }
            NearestStep::JumpIfMore(more) => Ok(Flow::unless(self.search_of(number).is_finished(), more)),
        }
    }

    fn set_hidden_columns(&mut self, number: usize, code: &NearestCode) {
        let search = self.search_of(number);
        let rank = RowValue::Float(search.rank().into());
        let (table, id) = search.origin();
        let source = &code.tables[table].source;
        let row_id = RowValue::Int((if id < OWN_SEGMENT_ROWS { id + source.id_offset } else { id }) as i64);
        for (slot, value) in [(code.row_id, row_id), (code.table_oid, RowValue::Int(source.access.def.id.0.into())), (code.rank, rank)] {
            if let Some(slot) = slot {
                self.slots[slot] = value;
            }
        }
    }

    fn set_row(&mut self, number: usize, step: Step, columns: &[(usize, Slot)], ended: Label) -> Flow {
        match step {
            Step::End => Flow::Jump(ended),
            Step::Load => Flow::Wait,
            Step::Row => {
                let search = self.searches[number].as_mut().expect("the search has begun");
                columns.iter().zip(search.values()).for_each(|((_, slot), value)| self.slots[*slot] = value);
                self.work += 1;
                Flow::Next
            }
        }
    }

    /// Begins a search, or fetches what its last step has lacked.
    pub(super) async fn wait_for_nearest(&mut self, number: usize, step: NearestStep) -> Result<Flow> {
        if !matches!(step, NearestStep::Seek) {
            return self.search_of(number).load().await.map(|()| Flow::Again);
        }
        let code = &self.program.searches[number];
        let tables = self.unpruned_tables(code)?;
        for table in tables.iter().copied() {
            if !self.search_of(number).has_table(table) {
                let opened = self.open_ranked(code, table).await?;
                self.search_of(number).add_table(opened)?;
            }
        }
        let target = self.slots[code.target].clone();
        let sought = match code.kind {
            Some(kind) => Sought::Vector { kind, stored: target.as_bytes(), effort: self.context.in_force().ef_search },
            None => Sought::Words(target.as_bytes()),
        };
        let wanted = if let Demand::Counted(counters) = code.demand { self.rows_wanted(counters) } else { UNKNOWN_RESULTS };
        self.search_of(number).seek(&tables, sought, wanted).await.map(|()| Flow::Next)
    }

    async fn open_ranked(&mut self, code: &NearestCode, number: usize) -> Result<SearchedTable> {
        let ranked = &code.tables[number];
        let access = &ranked.source.access;
        let scope = self.context.cell.get();
        let permit = self.permit(&scope, &ranked.source)?;
        // Any new row might be among the results.
        scope.reads_of(access.def.id).into_iter().for_each(|reads| reads.note_everything());
        let table = access.open(view_of(&scope, &ranked.source), permit, scope.own.get(&access.def.id)).await?;
        let positions = |columns: &[(usize, Slot)]| columns.iter().map(|(place, _)| ranked.positions[*place]).collect();
        Ok(SearchedTable { number, table, index: ranked.index.clone(), tested: positions(&code.tested), read: positions(&code.read) })
    }

    /// Returns the numbers of the tables that the conditions on partition keys leave.
    fn unpruned_tables(&self, code: &NearestCode) -> Result<Vec<usize>> {
        let mut is_left = vec![true; code.tables.len()];
        for (pruning, slot) in &code.prunings {
            let Some(matching) = matching_children(pruning, &self.slots[*slot])? else { continue };
            let excluded = pruning.children.iter().zip(&pruning.tables).filter(|(child, _)| !matching.contains(child));
            excluded.flat_map(|(_, tables)| tables).for_each(|table| is_left[*table] = false);
        }
        Ok((0..is_left.len()).filter(|table| is_left[*table]).collect())
    }

    /// Sets the counters of a shortlist from those of the limit that it serves.
    pub(super) fn size_shortlist(&mut self, limit: [Slot; 2], [offset, rows]: [Slot; 2], skips: bool) -> Result<()> {
        let wanted = self.rows_wanted(limit);
        if skips {
            self.slots[offset] = std::mem::replace(&mut self.slots[limit[0]], RowValue::Int(0));
            self.slots[rows] = self.slots[limit[1]].clone();
        } else {
            self.slots[offset] = RowValue::Int(0);
            self.slots[rows] = RowValue::Int(i64::try_from(wanted).unwrap_or(i64::MAX));
        }
        if wanted > SHORTLIST_ROWS_MAX { self.expect_work(u64::MAX) } else { Ok(()) }
    }
}

/// Returns the partitions that may have rows which pass a comparison with `value`. Returns `None` if the key's type cannot hold the value.
fn matching_children(pruning: &Pruning, value: &RowValue) -> Result<Option<Vec<TableId>>> {
    let ty = pruning.partitions.types()[0];
    let elements = pruning.element.map(|element| value.elements(element));
    let mut matching = vec![];
    for value in elements.as_deref().map_or(std::slice::from_ref(value), Vec::as_slice) {
        let Some(key) = value.to_array(ty).ok().filter(|key| RowValue::from_array(key, 0, ty) == *value) else { return Ok(None) };
        matching.extend(pruning.partitions.matching(&pruning.children, pruning.comparison, &key)?);
    }
    matching.sort_unstable();
    matching.dedup();
    Ok(Some(matching))
}
