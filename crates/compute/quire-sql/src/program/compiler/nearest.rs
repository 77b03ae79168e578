//! Compiles the operators of a search by a vector index.

use std::sync::Arc;

use quire_binder::tree::Id;

use super::Compiler;
use crate::program::code::{Demand, Instruction, Label, NearestCode, NearestStep, Slot};
use crate::program::plan::{Candidates, Plan};

impl Compiler<'_> {
    fn positions_and_slots(&mut self, columns: &[(usize, Id)]) -> (Arc<[usize]>, Vec<Slot>) {
        (columns.iter().map(|(position, _)| *position).collect(), columns.iter().map(|(_, id)| self.slot_of(*id)).collect())
    }

    pub(super) fn candidates(&mut self, search: &Candidates, done: Label) -> Option<Label> {
        let (target, number, tested) = (self.new_slot(), self.program.searches.len(), self.positions_and_slots(&search.columns));
        self.evaluate(&search.target, None, target)?;
        let Candidates { source, name, run, kind, .. } = search;
        self.program.searches.push(NearestCode {
            source: source.clone(),
            name: name.clone(),
            run: *run,
            target,
            kind: *kind,
            tested,
            read: Default::default(),
            row_id: None,
            demand: Demand::All,
        });
        self.program.is_cheap = false;
        // DataFusion would read all vectors, however long the search has taken.
        self.push(Instruction::Persist);
        self.push(Instruction::Nearest(number, NearestStep::Seek));
        Some(self.labeled(Instruction::Nearest(number, NearestStep::Candidate(done))))
    }

    /// Compiles the operator that chooses the candidates which its input yields, and reads the chosen rows in rounds.
    pub(super) fn nearest(
        &mut self,
        plan: &Plan,
        (columns, row_id): (&[(usize, Id)], Option<Id>),
        done: Label,
        demand: Demand,
    ) -> Option<Label> {
        let (number, has_ended) = (self.program.searches.len(), self.new_slot());
        let [ended, next, drained, row] = [(); 4].map(|()| self.label());
        self.set_flag(has_ended, false);
        let next_candidate = self.rows(&plan.inputs[0], ended, Demand::Unknown)?;
        let (read, row_id) = (self.positions_and_slots(columns), row_id.map(|id| self.slot_of(id)));
        let code = &mut self.program.searches[number];
        (code.read, code.row_id, code.demand) = (read, row_id, demand);
        self.push(Instruction::Nearest(number, NearestStep::Choose(next_candidate)));
        self.jump_then(next, ended);
        self.set_flag(has_ended, true);
        self.place(next);
        self.push(Instruction::Nearest(number, NearestStep::Chosen(drained)));
        self.jump_then(row, drained);
        self.push(Instruction::JumpIf(has_ended, done));
        self.jump_then(next_candidate, row);
        Some(next)
    }

    pub(super) fn shortlist(&mut self, plan: &Plan, [limit, counters]: [[Id; 2]; 2], done: Label) -> Option<Label> {
        let [limit, counters] = [limit, counters].map(|ids| ids.map(|id| self.slot_of(id)));
        self.push(Instruction::Shortlist { limit, counters });
        self.counted(plan, counters, done, Demand::Counted(counters))
    }
}
