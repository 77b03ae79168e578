//! Compiles the operators that pass rows on one by one.

use quire_binder::tree::{Expr, Id, TableFunction};
use quire_types::KeyKind;

use super::Compiler;
use crate::base::row_value::RowValue;
use crate::program::code::{CatalogCode, Demand, Instruction, Label, ScanCode, Slot};
use crate::program::expr::{RowFunction, ValueKey};
use crate::program::plan::{CatalogRead, Operator, Plan, Scan};

impl Compiler<'_> {
    pub(super) fn operator(&mut self, plan: &Plan, done: Label, demand: Demand) -> Option<Label> {
        match &plan.operator {
            Operator::Row => Some(done),
            Operator::Scan(scan) => self.scan(scan, plan.estimate.is_single, done, demand),
            Operator::Candidates(search) => self.candidates(search, done),
            Operator::Nearest(nearest) => self.nearest(plan, nearest, done, demand),
            Operator::Shortlist { limit, counters, skips } => self.shortlist(plan, *limit, *counters, *skips, done),
            Operator::Keys { id, array, descending } => self.keys(*id, array, *descending, done),
            Operator::Functions(functions, ids) => self.functions(functions, ids, done),
            Operator::Ephemeral(number, columns) => {
                let types = columns.iter().map(|column| column.ty.sql_type(self.catalog)).collect::<Option<_>>()?;
                let slots = columns.iter().map(|column| self.slot_of(column.id)).collect();
                let buffer = self.cleared_buffer(slots);
                self.push(Instruction::Ephemeral { buffer, number: *number, types });
                Some(self.labeled(Instruction::Load(buffer, done)))
            }
            Operator::Catalog(read) => self.catalog_read(read, done),
            Operator::With { number, ids, is_working_table } => Some(self.with_scan(*number, ids, *is_working_table, done)),
            Operator::Iterations(number) => Some(self.iterations(*number, done)),
            Operator::Reset(number) => {
                self.reset(*number);
                self.rows(&plan.inputs[0], done, demand)
            }
            Operator::Credit(work) => {
                self.push(Instruction::Credit(*work));
                self.rows(&plan.inputs[0], done, demand)
            }
            Operator::Filter(conditions) => self.steps(plan, conditions.iter().map(|condition| (None, condition)).collect(), done, demand),
            Operator::Compute(values) => self.steps(plan, values.iter().map(|(id, value)| (Some(*id), value)).collect(), done, demand),
            Operator::Join { is_left } => {
                let next_outer = self.rows(&plan.inputs[0], done, demand)?;
                if *is_left { self.nullable(plan, next_outer, demand) } else { self.rows(&plan.inputs[1], next_outer, demand) }
            }
            Operator::Hash(pairs) => self.hash(plan, pairs, done),
            Operator::Append | Operator::Route { .. } => self.alternatives(plan, done, demand),
            Operator::SetOp { keys, is_except } => self.set_op(plan, keys, *is_except, done, demand),
            Operator::Group(grouping) => self.group(plan, grouping, done),
            Operator::Window(window) => self.window(plan, window, done),
            Operator::Distinct(keys) => {
                let seen = self.cleared_buffer(vec![]);
                let next = self.rows(&plan.inputs[0], done, demand)?;
                let keys = self.equality_keys(&mut keys.iter())?;
                self.push(Instruction::Distinct(seen, keys, next));
                Some(next)
            }
            Operator::Sort { keys, presorted } => self.sort(plan, keys, *presorted, done, demand),
            Operator::Limit(counts, counters) => self.limit(plan, counts, *counters, done, demand),
            Operator::Lock(targets, counters) => self.lock(plan, targets, *counters, done, demand),
        }
    }

    fn scan(&mut self, scan: &Scan, is_single: bool, done: Label, demand: Demand) -> Option<Label> {
        let (search, values) = (&scan.search, self.new_slots(scan.search.values().count()));
        for (value, slot) in search.values().zip(values.clone()) {
            value.map_or(Some(()), |value| self.evaluate_searched(value, slot))?;
        }
        let mut end = values.start;
        let mut take = |count: usize| {
            end += count;
            end - count..end
        };
        let equal = take(search.equal.len());
        let bounds = search.bounds.each_ref().map(|bound| bound.as_ref().map(|(values, is_inclusive)| (take(values.len()), *is_inclusive)));
        let pattern = search.pattern.as_ref().map(|_| take(1).start);
        let terms = search.terms.iter().map(|(test, value)| Some((test.clone(), take(1).start, value.ty.sql_type(self.catalog)?)));
        let terms: Vec<_> = terms.collect::<Option<_>>()?;
        let compared = equal.clone().zip(&search.equal).filter(|(_, value)| value.is_some()).map(|(slot, _)| slot);
        let first_bounds = bounds.iter().flatten().map(|(slots, _)| slots.start);
        let strict = compared.chain(first_bounds).chain(pattern).chain(terms.iter().map(|(_, slot, _)| *slot)).collect();
        let positions = scan.columns.iter().map(|(position, _)| *position).collect();
        let slots = scan.columns.iter().map(|(_, id)| self.slot_of(*id)).collect();
        let (source, row_id, number) = (scan.source.clone(), scan.row_id.map(|id| self.slot_of(id)), self.program.scans.len());
        self.program.is_cheap &= terms.is_empty();
        self.program.scans.push(ScanCode { source, positions, slots, row_id, equal, bounds, pattern, terms, strict, demand, is_single });
        self.push(Instruction::Seek(number, done));
        let next = self.labeled(Instruction::Step(number, done));
        Some(if is_single { done } else { next })
    }

    fn catalog_read(&mut self, read: &CatalogRead, done: Label) -> Option<Label> {
        let key = read.key.as_ref().map(|(column, _)| (*column, self.new_slot()));
        read.key.iter().zip(key).try_for_each(|((_, value), (_, slot))| self.evaluate(value, None, slot))?;
        let columns = read.columns.iter().map(|(place, (_, ty))| Some((*place, ty.sql_type(self.catalog)?))).collect::<Option<_>>()?;
        let slots = read.columns.iter().map(|(_, (id, _))| self.slot_of(*id)).collect();
        let buffer = self.cleared_buffer(slots);
        // A catalog may have to build the rows of all objects.
        self.program.is_cheap = false;
        self.push(Instruction::Catalog(Box::new(CatalogCode { buffer, name: read.name, key, columns })));
        Some(self.labeled(Instruction::Load(buffer, done)))
    }

    fn keys(&mut self, id: Id, list: &Expr, descending: bool, done: Label) -> Option<Label> {
        let (ty, array, slot) = (list.ty.element(self.catalog)?, self.new_slot(), self.slot_of(id));
        self.evaluate(list, None, array)?;
        let (buffer, element) = (self.cleared_buffer(vec![slot]), ty.sql_type(self.catalog)?);
        self.push(Instruction::Keys { buffer, array, element, key: ValueKey::of(ty, KeyKind::Order, self.catalog), descending });
        Some(self.labeled(Instruction::Load(buffer, done)))
    }

    fn functions(&mut self, functions: &[TableFunction], ids: &[Id], done: Label) -> Option<Label> {
        let (slots, mut compiled) = (self.slots_of(ids), vec![]);
        for TableFunction { expr, fields, .. } in functions {
            self.persist_for(expr);
            let function = RowFunction::compile(self.cell, &self.marked(expr), *fields, self).ok().filter(|_| *fields != Some(0))?;
            self.program.is_cheap &= function.is_cheap();
            compiled.push((function, fields.unwrap_or(1)));
        }
        let buffer = self.cleared_buffer(slots);
        self.push(Instruction::Functions(buffer, compiled));
        Some(self.labeled(Instruction::Load(buffer, done)))
    }

    /// Compiles the inner side of a left join, which yields its matching rows or else one row of NULLs.
    fn nullable(&mut self, join: &Plan, done: Label, demand: Demand) -> Option<Label> {
        let (has_matched, resume, ended, row) = (self.new_slot(), self.new_slot(), self.label(), self.label());
        self.set_flag(has_matched, false);
        let next_match = self.rows(&join.inputs[1], ended, demand)?;
        self.set_flag(has_matched, true);
        self.set_number(resume, next_match);
        self.push(Instruction::Jump(row));
        let next = self.labeled(Instruction::JumpVia(resume));
        self.place(ended);
        self.push(Instruction::JumpIf(has_matched, done));
        self.slots_of(&join.kept).into_iter().for_each(|slot| self.push(Instruction::Set(slot, RowValue::Null)));
        self.set_number(resume, done);
        self.place(row);
        Some(next)
    }

    /// Compiles an Append operator, which runs its inputs in turn, or a Route operator, which runs only one of its inputs.
    fn alternatives(&mut self, plan: &Plan, done: Label, demand: Demand) -> Option<Label> {
        let (resume, row) = (self.new_slot(), self.label());
        let starts: Vec<Label> = plan.inputs.iter().map(|_| self.label()).collect();
        let successor = |place: usize| starts.get(place).copied().filter(|_| matches!(plan.operator, Operator::Append)).unwrap_or(done);
        if let Operator::Route { partitions, key, children } = &plan.operator {
            let slots = self.new_slots(key.len());
            key.iter().zip(slots.clone()).try_for_each(|(value, slot)| self.evaluate_searched(value, slot))?;
            let children = children.iter().copied().zip(starts.iter().copied()).collect();
            self.push(Instruction::Route { partitions: partitions.clone(), key: slots, children });
        }
        self.push(Instruction::Jump(successor(0)));
        for (place, input) in plan.inputs.iter().enumerate() {
            self.place(starts[place]);
            let next = self.rows(input, successor(place + 1), demand)?;
            self.set_number(resume, next);
            self.push(Instruction::Jump(row));
        }
        let next = self.labeled(Instruction::JumpVia(resume));
        self.place(row);
        Some(next)
    }

    fn limit(&mut self, plan: &Plan, counts: &[Option<Expr>; 2], counters: [Id; 2], done: Label, demand: Demand) -> Option<Label> {
        let counters = counters.map(|id| self.slot_of(id));
        for (count, slot) in counts.iter().zip(counters) {
            match count {
                Some(count) => self.evaluate(count, None, slot)?,
                None => self.push(Instruction::Set(slot, RowValue::Null)),
            }
        }
        self.push(Instruction::CheckCounts(counters, done));
        self.counted(plan, counters, done, if counts[1].is_some() { Demand::Counted(counters) } else { demand })
    }

    /// Compiles an operator's input, of which the OFFSET and LIMIT in `counters` skip and take rows.
    pub(super) fn counted(&mut self, plan: &Plan, counters: [Slot; 2], done: Label, demand: Demand) -> Option<Label> {
        let row = self.label();
        let next_input = self.rows(&plan.inputs[0], done, demand)?;
        self.push(Instruction::CountDown { counter: counters[0], floor: 0, to: next_input });
        self.push(Instruction::Jump(row));
        let next = self.labeled(Instruction::CountDown { counter: counters[1], floor: 1, to: next_input });
        self.jump_then(done, row);
        Some(next)
    }
}
