//! The instructions of a search by a vector index.

use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::cursor::Step;
use quire_table::nearest::NearestRows;

use super::scans::view_of;
use super::{Flow, Machine, Result};
use crate::base::row_value::RowValue;
use crate::program::code::{Demand, Label, NearestStep, SHORTLIST_FACTOR, SHORTLIST_ROWS_MAX, Slot};

impl Machine<'_> {
    fn search_of(&mut self, number: usize) -> &mut NearestRows {
        self.searches[number].as_mut().expect("the search has begun")
    }

    pub(super) fn step_nearest(&mut self, number: usize, step: NearestStep) -> Result<Flow> {
        let code = &self.program.searches[number];
        match step {
            NearestStep::Seek => Ok(Flow::Wait),
            NearestStep::Candidate(ended) => {
                let step = self.search_of(number).step_candidate()?;
                Ok(self.set_row(number, step, &code.tested.1, ended))
            }
            NearestStep::Choose(more) => {
                let wanted = if let Demand::Counted(counters) = code.demand { self.rows_wanted(counters) } else { 0 };
                Ok(Flow::unless(self.search_of(number).choose(wanted), more))
            }
            NearestStep::Chosen(ended) => {
                let step = self.search_of(number).step_chosen()?;
                if let Some(slot) = code.row_id.filter(|_| step == Step::Row) {
                    let id = self.search_of(number).id();
                    self.slots[slot] = RowValue::Int((if id < OWN_SEGMENT_ROWS { id + code.source.id_offset } else { id }) as i64);
                }
                Ok(self.set_row(number, step, &code.read.1, ended))
            }
        }
    }

    fn set_row(&mut self, number: usize, step: Step, slots: &[Slot], ended: Label) -> Flow {
        match step {
            Step::End => Flow::Jump(ended),
            Step::Load => Flow::Wait,
            Step::Row => {
                let search = self.searches[number].as_mut().expect("the search has begun");
                slots.iter().zip(search.values()).for_each(|(slot, value)| self.slots[*slot] = value);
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
        if self.searches[number].is_none() {
            let (scope, access) = (self.context.cell.get(), &code.source.access);
            let permit = self.permit(&scope, &code.source)?;
            // Any new row might be among the nearest.
            scope.reads_of(access.def.id).into_iter().for_each(|reads| reads.note_everything());
            let table = access.open(view_of(&scope, &code.source), permit, scope.own.get(&access.def.id)).await?;
            self.searches[number] = Some(NearestRows::new(table, code.run, code.tested.0.clone(), code.read.0.clone())?);
        }
        let target = self.slots[code.target].clone();
        self.search_of(number).seek(code.kind, target.as_bytes()).await.map(|()| Flow::Next)
    }

    /// Sets the counters of a shortlist from those of the limit that it serves.
    pub(super) fn size_shortlist(&mut self, limit: [Slot; 2], [offset, rows]: [Slot; 2]) -> Result<()> {
        let wanted = self.rows_wanted(limit).saturating_mul(SHORTLIST_FACTOR).max(self.context.in_force().ef_search as usize);
        (self.slots[offset], self.slots[rows]) = (RowValue::Int(0), RowValue::Int(i64::try_from(wanted).unwrap_or(i64::MAX)));
        if wanted > SHORTLIST_ROWS_MAX { self.expect_work(u64::MAX) } else { Ok(()) }
    }
}
