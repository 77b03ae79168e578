//! Compiles the operators that collect rows in a buffer.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Aggregate, Expr, FrameBound, FrameUnits, Function, Grouping, Id, LockWait, SortKey, Window};
use quire_types::KeyKind;

use super::Compiler;
use crate::lower::kernels::{Builtin, RowForm};
use crate::program::aggregates::RowAggregate;
use crate::program::code::{Demand, FrameEnd, Instruction, Label, LockCode, ShiftCode, Slot, WindowCode, WindowFunction};
use crate::program::conditions::{converted, has_effects, is_anonymous, is_effect};
use crate::program::expr::{Resolver, RowExpr};
use crate::program::plan::{LockTarget, Plan};

/// The number of extra candidates in the first lock request of SKIP LOCKED. Finding them costs less than a second request.
const SPARE_ROWS: usize = 16;

/// A filter condition, or a computed value with the id of its column.
type Step<'p> = (Option<Id>, &'p Expr);

/// The column ids of a row buffer, in slot order, for compiling the expressions that are evaluated over its rows.
struct Layout(Vec<Id>);

impl Resolver for Layout {
    fn slot(&mut self, id: Id) -> Option<usize> {
        self.0.iter().position(|known| *known == id).or_else(|| {
            self.0.push(id);
            Some(self.0.len() - 1)
        })
    }
}

/// The interpreter state of an operator that processes its input in batches: its row buffer, the register that flags the input's end, and
/// the label to jump to then.
struct Batches {
    buffer: usize,
    has_ended: Slot,
    ended: Label,
}

impl Compiler<'_> {
    /// Compiles a Filter or Compute operator to run without DataFusion. If all rows are needed anyway, they are buffered before the first
    /// expression that has an Arrow kernel or a side effect. The kernel then runs once for many rows, and the query can still fall back to
    /// DataFusion before any side effect if there are too many rows.
    pub(super) fn steps(&mut self, plan: &Plan, steps: Vec<Step<'_>>, done: Label, demand: Demand) -> Option<Label> {
        let input = &plan.inputs[0];
        let mut steps = steps.into_iter().map(|step| Some((step, self.expr(step.1, None)?))).collect::<Option<Vec<_>>>()?;
        let is_vectorized = |((_, expr), compiled): &(Step<'_>, RowExpr)| compiled.is_pure() && !has_effects(expr);
        let wants_buffer = |step: &(Step<'_>, RowExpr)| has_effects(step.0.1) || step.1.has_kernel() && is_vectorized(step);
        let may_collect = demand == Demand::All && !input.estimate.is_single && !input.estimate.has_effects;
        let Some(first) = may_collect.then(|| steps.iter().position(wants_buffer)).flatten() else {
            let next = self.rows(input, done, demand)?;
            return Some(self.for_each_row(steps, next));
        };
        let mut vectorized = steps.split_off(first);
        let later = vectorized.split_off(vectorized.iter().take_while(|step| is_vectorized(step)).count());
        let mut layout = Layout(plan.kept.iter().copied().chain(steps.iter().filter_map(|((id, _), _)| *id)).collect());
        let (buffer, filled) = (self.cleared_buffer(vec![]), self.label());
        let next = self.rows(input, filled, demand)?;
        self.for_each_row(steps, next);
        self.push(Instruction::Save(buffer));
        self.jump_then(next, filled);
        for ((id, expr), _) in vectorized {
            let expr = RowExpr::compile(self.cell, expr, &mut layout).ok()?;
            self.push(Instruction::EvaluateAll { buffer, expr, column: id.and_then(|id| layout.slot(id)) });
        }
        self.program.buffers[buffer] = self.slots_of(&layout.0);
        let next = self.labeled(Instruction::Load(buffer, done));
        Some(self.for_each_row(later, next))
    }

    fn for_each_row(&mut self, steps: Vec<(Step<'_>, RowExpr)>, next: Label) -> Label {
        for ((id, expr), compiled) in steps {
            self.persist_for(expr);
            match id.map(|id| self.slot_of(id)) {
                Some(slot) => self.push(Instruction::Evaluate(compiled, slot)),
                None => self.push(Instruction::Test(compiled, next)),
            }
        }
        next
    }

    pub(super) fn hash(&mut self, plan: &Plan, pairs: &[[Expr; 2]], done: Label) -> Option<Label> {
        let (slots, is_built, built) = (self.slots_of(&plan.kept), self.new_slot(), self.label());
        let buffer = self.buffer(slots);
        self.push(Instruction::JumpIf(is_built, built));
        self.set_flag(is_built, true);
        let next = self.rows(&plan.inputs[0], built, Demand::All)?;
        let keys = self.equality_keys(&mut pairs.iter().map(|[own, _]| own))?;
        self.push(Instruction::Insert(buffer, keys));
        self.jump_then(next, built);
        let keys = self.equality_keys(&mut pairs.iter().map(|[_, outer]| outer))?;
        self.push(Instruction::Probe(buffer, keys));
        Some(self.labeled(Instruction::Load(buffer, done)))
    }

    /// Compiles INTERSECT or EXCEPT: collects the keys of the second input, then looks up each row of the first.
    pub(super) fn set_op(&mut self, plan: &Plan, keys: &[Expr], is_except: bool, done: Label, demand: Demand) -> Option<Label> {
        let (seen, filled, row) = (self.cleared_buffer(vec![]), self.label(), self.label());
        let next = self.rows(&plan.inputs[1], filled, Demand::All)?;
        let key = self.equality_keys(&mut keys.iter())?;
        self.push(Instruction::Distinct(seen, key, next));
        self.jump_then(next, filled);
        let next = self.rows(&plan.inputs[0], done, demand)?;
        let key = self.equality_keys(&mut keys.iter())?;
        let (if_found, otherwise) = if is_except { (next, row) } else { (row, next) };
        self.push(Instruction::Distinct(seen, key, if_found));
        self.jump_then(otherwise, row);
        Some(next)
    }

    pub(super) fn group(&mut self, plan: &Plan, grouping: &Grouping, done: Label) -> Option<Label> {
        let (aggregates, has_effects) = self.aggregates(grouping)?;
        let shown = || grouping.keys.iter().chain(&grouping.determined);
        let slots: Vec<Slot> = shown().map(|(id, _)| self.slot_of(*id)).collect();
        let (buffer, filled) = (self.cleared_buffer(slots.clone()), self.label());
        if grouping.keys.is_empty() {
            self.push(Instruction::Group(buffer, 0..0, aggregates.clone()));
        }
        let next = self.rows(&plan.inputs[0], filled, Demand::All)?;
        if !grouping.keys.is_empty() {
            shown().zip(slots).try_for_each(|((_, value), slot)| self.evaluate(value, None, slot))?;
            let keys = self.equality_keys(&mut grouping.keys.iter().map(|(_, key)| key))?;
            self.push(Instruction::Group(buffer, keys, aggregates.clone()));
        }
        if has_effects {
            self.push(Instruction::Persist);
        }
        self.push(Instruction::Accumulate(buffer, aggregates.clone(), aggregates.iter().all(RowAggregate::is_pure)));
        self.jump_then(next, filled);
        let next = self.labeled(Instruction::Load(buffer, done));
        let results = grouping.aggregates.iter().map(|(id, _)| self.slot_of(*id)).collect();
        self.push(Instruction::Finish(buffer, aggregates, results));
        Some(next)
    }

    /// Compiles the aggregates of a grouping. Also returns whether any of them has a side effect.
    fn aggregates(&mut self, grouping: &Grouping) -> Option<(Arc<[RowAggregate]>, bool)> {
        let (mut all, mut has_effects) = (vec![], false);
        for (_, aggregate) in &grouping.aggregates {
            aggregate.walk(&mut |node| {
                has_effects |= matches!(node, Node::Expr(expr) if is_effect(expr));
                true
            });
            let mut aggregate = aggregate.clone();
            self.mark_subplans(&mut |visit| aggregate.walk_mut(visit));
            all.push(RowAggregate::compile(self.cell, &aggregate, self).ok()?);
        }
        self.program.is_cheap &= all.iter().all(RowAggregate::is_cheap);
        Some((all.into(), has_effects))
    }

    /// Compiles a window operator. Each buffered row has the columns needed later, the functions' operands and results, and then the
    /// window's keys.
    pub(super) fn window(&mut self, plan: &Plan, window: &Window, done: Label) -> Option<Label> {
        let (mut layout, mut functions) = (Layout(plan.kept.clone()), vec![]);
        for (id, call) in &window.calls {
            functions.push((self.window_function(window, call, &mut layout)?, layout.slot(*id)?));
        }
        let (buffer, filled) = (self.cleared_buffer(vec![]), self.label());
        let next = self.rows(&plan.inputs[0], filled, Demand::All)?;
        let partition_slots = self.equality_keys(&mut window.partition.iter())?;
        let order_slots = self.equality_keys(&mut window.order.iter().map(|order| &order.key))?;
        self.program.buffers[buffer] = self.slots_of(&layout.0).into_iter().chain(partition_slots).chain(order_slots).collect();
        self.push(Instruction::Save(buffer));
        self.jump_then(next, filled);
        for (function, result) in functions {
            let partition = layout.0.len()..layout.0.len() + window.partition.len();
            let order = partition.end..partition.end + window.order.len();
            self.push(Instruction::Window(Box::new(WindowCode { buffer, function, partition, order, result })));
        }
        Some(self.labeled(Instruction::Load(buffer, done)))
    }

    fn window_function(&mut self, window: &Window, call: &Aggregate, layout: &mut Layout) -> Option<WindowFunction> {
        let function @ Function::Builtin(_) = &call.call.function else { return None };
        let end = frame_end(window)?;
        match Builtin::row_form(function) {
            Some(RowForm::RowNumber) => Some(WindowFunction::RowNumber),
            Some(RowForm::Rank) => Some(WindowFunction::Rank),
            Some(RowForm::DenseRank) => Some(WindowFunction::DenseRank),
            Some(RowForm::Lag) => self.shift(call, true, layout),
            Some(RowForm::Lead) => self.shift(call, false, layout),
            _ => {
                let aggregate = RowAggregate::compile(self.cell, call, layout).ok()?;
                self.program.is_cheap &= aggregate.is_cheap();
                (end == FrameEnd::LastRow || aggregate.is_incremental()).then(|| WindowFunction::Aggregate(Box::new(aggregate), end))
            }
        }
    }

    fn shift(&mut self, call: &Aggregate, is_backward: bool, layout: &mut Layout) -> Option<WindowFunction> {
        if is_anonymous(call.ty) || call.filter.is_some() {
            return None;
        }
        let mut argument = |place: usize, absent: Expr| {
            let ty = absent.ty;
            let expr = call.call.args.get(place).map_or(absent, |given| converted(given.clone(), ty));
            RowExpr::compile(self.cell, &expr, layout).ok().inspect(|compiled| self.program.is_cheap &= compiled.is_cheap())
        };
        let value = argument(0, Expr::null(call.ty))?;
        let offset = argument(1, Expr::integer(1, Type::INT8))?;
        let default = argument(2, Expr::null(call.ty))?;
        Some(WindowFunction::Shift(Box::new(ShiftCode { value, offset, default, is_backward })))
    }

    /// Compiles a sort. An input that is presorted by the leading keys is sorted one group of peers at a time, unless all rows are needed.
    pub(super) fn sort(&mut self, plan: &Plan, keys: &[SortKey<Expr>], presorted: usize, done: Label, demand: Demand) -> Option<Label> {
        let (key_slots, is_incremental) = (self.new_slots(keys.len()), presorted > 0 && demand != Demand::All);
        let slots = key_slots.clone().chain(self.slots_of(&plan.kept)).collect();
        let batches = self.begin_batches(slots);
        let next = self.rows(&plan.inputs[0], batches.ended, if is_incremental { demand } else { Demand::All })?;
        keys.iter().zip(key_slots).try_for_each(|(order, slot)| self.evaluate(&order.key, Some(KeyKind::Order), slot))?;
        let (buffer, save) = (batches.buffer, self.labeled(Instruction::Save(batches.buffer)));
        self.push(if is_incremental { Instruction::JumpIfPeer { buffer, columns: presorted, to: next } } else { Instruction::Jump(next) });
        let keys =
            keys.iter().enumerate().map(|(key, order)| SortKey { key, descending: order.descending, nulls_first: order.nulls_first });
        Some(self.end_batches(batches, Instruction::Sort(buffer, keys.collect()), save, done))
    }

    pub(super) fn lock(
        &mut self,
        plan: &Plan,
        targets: &[Arc<LockTarget>],
        counters: Option<[Id; 2]>,
        done: Label,
        demand: Demand,
    ) -> Option<Label> {
        let (slots, counters) = (self.slots_of(&plan.kept), counters.map(|ids| ids.map(|id| self.slot_of(id))));
        let batches = self.begin_batches(slots);
        // A condition with side effects must not see rows that are not needed.
        let spare = (targets[0].lock.wait == LockWait::SkipLocked && !plan.inputs[0].estimate.has_effects).then(|| self.new_slot());
        spare.into_iter().for_each(|slot| self.set_number(slot, SPARE_ROWS));
        let lock = Arc::new(LockCode { buffer: batches.buffer, targets: targets.to_vec(), columns: plan.kept.clone(), counters, spare });
        let next = self.rows(&plan.inputs[0], batches.ended, demand)?;
        self.push(Instruction::Save(batches.buffer));
        self.push(Instruction::JumpIfFew(lock.clone(), next));
        Some(self.end_batches(batches, Instruction::Lock(lock), next, done))
    }

    fn begin_batches(&mut self, slots: Vec<Slot>) -> Batches {
        let batches = Batches { buffer: self.cleared_buffer(slots), has_ended: self.new_slot(), ended: self.label() };
        self.set_flag(batches.has_ended, false);
        batches
    }

    /// Emits the instructions of a loop that processes a batch and yields its rows one by one. The preceding code falls through with a full
    /// batch; `process` selects its rows, and `refill` begins the next batch.
    fn end_batches(&mut self, Batches { buffer, has_ended, ended }: Batches, process: Instruction, refill: Label, done: Label) -> Label {
        let (full, drained) = (self.label(), self.label());
        self.jump_then(full, drained);
        self.push(Instruction::JumpIf(has_ended, done));
        self.push(Instruction::Restore(buffer));
        self.jump_then(refill, ended);
        self.set_flag(has_ended, true);
        self.place(full);
        self.push(process);
        self.labeled(Instruction::Load(buffer, drained))
    }
}

/// Returns where a window's frames end. Returns `None` if they do not begin with the partition, or end at an offset.
fn frame_end(window: &Window) -> Option<FrameEnd> {
    let last_peer = if window.order.is_empty() { FrameEnd::LastRow } else { FrameEnd::LastPeer };
    let Some(frame) = &window.frame else { return Some(last_peer) };
    match (&frame.start, &frame.end) {
        (FrameBound::Preceding(None), FrameBound::Following(None)) => Some(FrameEnd::LastRow),
        (FrameBound::Preceding(None), FrameBound::CurrentRow) if frame.units == FrameUnits::Rows => Some(FrameEnd::CurrentRow),
        (FrameBound::Preceding(None), FrameBound::CurrentRow) => Some(last_peer),
        _ => None,
    }
}
