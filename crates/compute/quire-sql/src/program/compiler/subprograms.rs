//! Compiles subqueries, WITH queries, and the operators that read WITH queries.

use quire_binder::tree::{Id, Quantifier};

use super::{Compiler, WithCode};
use crate::base::row_value::RowValue;
use crate::program::code::{Demand, Instruction, Label, SubqueryCode};
use crate::program::plan::{Fold, SubPlan};

impl Compiler<'_> {
    /// Compiles to interpreter instructions all subqueries and WITH queries that the query's code refers to, directly or indirectly.
    pub(super) fn subprograms(&mut self) -> Option<()> {
        let (query, mut coroutines) = (self.query, 0);
        loop {
            if let Some(id) = self.subplans.get(self.program.subqueries.len()) {
                self.subplan(query.subplans.get(id)?)?;
            } else if let Some(with) = self.with.get(coroutines).copied() {
                self.coroutine(with)?;
                coroutines += 1;
            } else {
                return Some(());
            }
        }
    }

    fn subplan(&mut self, subplan: &SubPlan) -> Option<()> {
        let (fold, result, value, done) = (subplan.fold, self.new_slot(), self.new_slot(), self.label());
        let (of_no_rows, demand) = match fold {
            Fold::Quantified(quantifier) => (RowValue::Bool(quantifier == Quantifier::All), Demand::Unknown),
            Fold::Only => (RowValue::Null, Demand::Unknown),
            Fold::Array => (RowValue::Null, Demand::All),
        };
        let start = self.labeled(Instruction::Set(result, of_no_rows));
        if fold != Fold::Array && subplan.plan.estimate.is_single {
            self.rows(&subplan.plan, done, demand)?;
            self.evaluate(&subplan.value, None, result)?;
            self.place(done);
        } else {
            let buffer = self.cleared_buffer(vec![value]);
            let next = self.rows(&subplan.plan, done, demand)?;
            self.evaluate(&subplan.value, None, value)?;
            self.push(Instruction::Fold { fold, value, result, buffer, decided: done });
            self.jump_then(next, done);
            self.program.code.extend((fold == Fold::Array).then_some(Instruction::Collect { buffer, result }));
        }
        let has_run = subplan.is_constant.then(|| self.new_slot());
        has_run.into_iter().for_each(|slot| self.set_flag(slot, true));
        self.push(Instruction::Return);
        self.program.subqueries.push(SubqueryCode { start, result, has_run });
        Some(())
    }

    fn with_code(&mut self, number: usize) -> WithCode {
        self.with.iter().find(|with| with.number == number).copied().unwrap_or_else(|| {
            let slots = self.slots_of(&self.query.with[number].outputs);
            let [has_started, has_ended, reader, from, to] = std::array::from_fn(|_| self.new_slot());
            let with =
                WithCode { number, buffer: self.buffer(slots), entry: self.label(), has_started, has_ended, reader, working: [from, to] };
            self.with.push(with);
            with
        })
    }

    fn coroutine(&mut self, with: WithCode) -> Option<()> {
        let (start, ended) = (self.labeled(Instruction::Set(with.has_started, RowValue::Bool(true))), self.label());
        let next = self.rows(&self.query.with[with.number].plan, ended, Demand::Unknown)?;
        self.push(Instruction::Save(with.buffer));
        self.push(Instruction::JumpVia(with.reader));
        self.place(with.entry);
        self.push(Instruction::JumpIf(with.has_started, next));
        self.jump_then(start, ended);
        self.set_flag(with.has_ended, true);
        self.push(Instruction::JumpVia(with.reader));
        Some(())
    }

    pub(super) fn reset(&mut self, number: usize) {
        let with = self.with_code(number);
        self.push(Instruction::Clear(with.buffer));
        self.set_flag(with.has_started, false);
        self.set_flag(with.has_ended, false);
    }

    pub(super) fn iterations(&mut self, number: usize, done: Label) -> Label {
        let with = self.with_code(number);
        self.set_number(with.working[1], 0);
        self.labeled(Instruction::Iterate(with.buffer, with.working, done))
    }

    pub(super) fn with_scan(&mut self, number: usize, ids: &[Id], is_working_table: bool, done: Label) -> Label {
        let (with, position, slots) = (self.with_code(number), self.new_slot(), self.slots_of(ids));
        if is_working_table {
            self.push(Instruction::Copy(with.working[0], position));
            return self.labeled(Instruction::Read { buffer: with.buffer, position, end: Some(with.working[1]), slots, empty: done });
        }
        let (next, empty) = (self.label(), self.label());
        self.set_number(position, 0);
        self.jump_then(next, empty);
        self.push(Instruction::JumpIf(with.has_ended, done));
        self.set_number(with.reader, next);
        self.jump_then(with.entry, next);
        self.push(Instruction::Read { buffer: with.buffer, position, end: None, slots, empty });
        next
    }
}
