//! Compiles the operators of a ranked search.

use quire_binder::tree::Id;

use super::Compiler;
use crate::program::code::{Demand, Instruction, Label, NearestCode, NearestStep, Slot};
use crate::program::plan::{Candidates, Nearest, Plan};

impl Compiler<'_> {
    fn places_and_slots(&mut self, columns: &[(usize, Id)]) -> Vec<(usize, Slot)> {
        columns.iter().map(|(place, id)| (*place, self.slot_of(*id))).collect()
    }

    pub(super) fn candidates(&mut self, search: &Candidates, done: Label) -> Option<Label> {
        let number = self.program.searches.len();
        let code = NearestCode {
            tables: search.tables.clone(),
            prunings: search.prunings.iter().map(|(pruning, _)| (pruning.clone(), self.new_slot())).collect(),
            target: self.new_slot(),
            kind: search.kind,
            tested: self.places_and_slots(&search.columns),
            read: vec![],
            row_id: None,
            table_oid: None,
            rank: None,
            demand: Demand::All,
        };
        let target = code.target;
        let compared: Vec<Slot> = code.prunings.iter().map(|(_, slot)| *slot).collect();
        // A subquery among the values may have a search of its own.
        self.program.searches.push(code);
        self.evaluate(&search.target, None, target)?;
        search.prunings.iter().zip(compared).try_for_each(|((_, value), slot)| self.evaluate_searched(value, slot))?;
        self.program.is_cheap = false;
        // DataFusion would score all rows, however long the search has taken.
        self.push(Instruction::Persist);
        self.push(Instruction::Nearest(number, NearestStep::Seek));
        Some(self.labeled(Instruction::Nearest(number, NearestStep::Candidate(done))))
    }

    /// Compiles the operator that chooses the candidates which its input yields, and yields the results as they become certain.
    pub(super) fn nearest(&mut self, plan: &Plan, nearest: &Nearest, done: Label, demand: Demand) -> Option<Label> {
        let number = self.program.searches.len();
        let [next, drained, row] = [(); 3].map(|()| self.label());
        let next_candidate = self.rows(&plan.inputs[0], next, Demand::Unknown)?;
        let read = self.places_and_slots(&nearest.columns);
        let [row_id, table_oid, rank] = [nearest.row_id, nearest.table_oid, nearest.rank].map(|id| id.map(|id| self.slot_of(id)));
        let code = &mut self.program.searches[number];
        code.read = read;
        code.row_id = row_id;
        code.table_oid = table_oid;
        code.rank = rank;
        code.demand = demand;
        self.push(Instruction::Nearest(number, NearestStep::Choose(next_candidate)));
        self.place(next);
        self.push(Instruction::Nearest(number, NearestStep::Result(drained)));
        self.jump_then(row, drained);
        self.push(Instruction::Nearest(number, NearestStep::JumpIfMore(next_candidate)));
        self.jump_then(done, row);
        Some(next)
    }

    pub(super) fn shortlist(&mut self, plan: &Plan, limit: [Id; 2], counters: [Id; 2], skips: bool, done: Label) -> Option<Label> {
        let [limit, counters] = [limit, counters].map(|ids| ids.map(|id| self.slot_of(id)));
        self.push(Instruction::Shortlist { limit, counters, skips });
        self.counted(plan, counters, done, Demand::Counted(counters))
    }
}
