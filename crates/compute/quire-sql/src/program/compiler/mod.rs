//! Compiles a plan to instructions. A function returns `None` if it meets an expression that only DataFusion can compute.

mod blocking;
mod nearest;
mod operators;
mod subprograms;

use std::borrow::Cow;
use std::ops::Range;

use foldhash::HashMap;
use quire_binder::Type;
use quire_binder::tree::walk::{VisitMut, replacing};
use quire_binder::tree::{Body, Column, Expr, ExprKind, Id, Query, SubqueryKind};
use quire_types::{Catalog, KeyKind};

use super::code::{Demand, Instruction, Label, Program, Slot};
use super::conditions::has_effects;
use super::expr::{Resolver, RowExpr};
use super::plan::{Plan, QueryPlan};
use crate::base::row_value::RowValue;
use crate::transaction::scope::ScopeCell;

/// The work after which the row-at-a-time interpreter hands a query over to DataFusion, as a multiple of the highest estimated cost that it
/// accepts. An execution that gives up then has lost little more than DataFusion's startup time.
const BUDGET_FACTOR: f64 = 3.0;
/// The share of its expected credit that a program gets in advance: enough to read and sort the outer rows before the first subquery runs.
const ADVANCE_SHARE: f64 = 1.0 / 64.0;
/// The largest advance, some tens of milliseconds. It is lost if hardly any row reaches the subquery.
const ADVANCE_MAX: f64 = 500_000.0;

/// Maps each operator, by its address, to its counters for EXPLAIN ANALYZE.
#[derive(Default)]
pub(super) struct Probes(HashMap<usize, Probe>);

#[derive(Clone, Copy)]
pub(super) struct Probe {
    /// The index of the EXPLAIN ANALYZE counter for an operator's starts. The next counter is for its rows.
    pub(super) counter: usize,
    /// The index of an operator's first table scan among all scans of the compiled query, for EXPLAIN ANALYZE.
    pub(super) scan: usize,
    /// The index of an operator's first vector search among all searches.
    pub(super) search: usize,
}

impl Probes {
    pub(super) fn of(&self, plan: &Plan) -> Option<Probe> {
        self.0.get(&std::ptr::from_ref(plan).addr()).copied()
    }
}

struct Compiler<'a> {
    cell: &'a ScopeCell,
    catalog: &'a Catalog,
    query: &'a QueryPlan,
    program: Program,
    slots: HashMap<Id, Slot>,
    /// The subplans and WITH queries that a row program's code refers to. Their own code follows the main program.
    subplans: Vec<Id>,
    with: Vec<WithCode>,
    probes: Option<&'a mut Probes>,
}

/// The buffer, entry label and state slots of a WITH query, which runs as a coroutine that appends one row each time it is resumed.
#[derive(Clone, Copy)]
struct WithCode {
    number: usize,
    buffer: usize,
    entry: Label,
    has_started: Slot,
    has_ended: Slot,
    /// A WITH query runs as a coroutine. This interpreter register holds the label at which the query's waiting reader resumes.
    reader: Slot,
    /// The slots that hold the start and end of a recursive query's working table within its row buffer.
    working: [Slot; 2],
}

pub(super) fn compile(query: &QueryPlan, cell: &ScopeCell, probes: Option<&mut Probes>) -> Option<Program> {
    let (program, catalog) =
        (Program { is_cheap: true, budget: (query.cost_max * BUDGET_FACTOR) as u64, ..Program::default() }, cell.catalog());
    let mut compiler =
        Compiler { cell, catalog: &catalog, query, program, slots: HashMap::default(), subplans: vec![], with: vec![], probes };
    compiler.program.advance = (query.root.estimate.credit * ADVANCE_SHARE).min(ADVANCE_MAX) as u64;
    let done = compiler.label();
    let next = compiler.rows(&query.root, done, Demand::All)?;
    compiler.program.outputs = compiler.slots_of(&query.outputs);
    compiler.push(Instruction::Yield);
    if !query.root.estimate.is_single {
        compiler.push(Instruction::Jump(next));
    }
    compiler.place(done);
    compiler.push(Instruction::Return);
    compiler.subprograms()?;
    Some(compiler.program)
}

impl Resolver for Compiler<'_> {
    fn slot(&mut self, id: Id) -> Option<usize> {
        Some(self.slot_of(id))
    }

    fn subquery(&mut self, expr: &Expr) -> Option<usize> {
        let ExprKind::Subquery(placeholder, _) = &expr.kind else { return None };
        let id = placeholder.columns.first()?.id;
        self.subplans.iter().position(|known| *known == id).or_else(|| {
            self.subplans.push(id);
            Some(self.subplans.len() - 1)
        })
    }
}

impl Compiler<'_> {
    /// Compiles a plan to interpreter instructions that jump to `done` when there are no more rows. Returns the label at which they resume
    /// for the next row.
    #[recursive::recursive]
    fn rows(&mut self, plan: &Plan, done: Label, demand: Demand) -> Option<Label> {
        let Some(probes) = &mut self.probes else { return self.operator(plan, done, demand) };
        let counter = self.program.counters;
        probes.0.insert(
            std::ptr::from_ref(plan).addr(),
            Probe { counter, scan: self.program.scans.len(), search: self.program.searches.len() },
        );
        self.program.counters += 2;
        self.push(Instruction::Count(counter));
        let next = self.operator(plan, done, demand)?;
        self.push(Instruction::Count(counter + 1));
        Some(next)
    }

    fn push(&mut self, instruction: Instruction) {
        self.program.code.push(instruction);
    }

    /// Creates a jump label in the instructions that a query is being compiled to. The label's position is set later.
    fn label(&mut self) -> Label {
        self.program.labels.push(usize::MAX);
        self.program.labels.len() - 1
    }

    fn place(&mut self, label: Label) {
        self.program.labels[label] = self.program.code.len();
    }

    /// Emits an instruction, and returns a label for it.
    fn labeled(&mut self, instruction: Instruction) -> Label {
        let label = self.label();
        self.place(label);
        self.push(instruction);
        label
    }

    /// Emits a jump to `to`, and places the label `placed` after the jump.
    fn jump_then(&mut self, to: Label, placed: Label) {
        self.push(Instruction::Jump(to));
        self.place(placed);
    }

    fn set_flag(&mut self, slot: Slot, value: bool) {
        self.push(Instruction::Set(slot, RowValue::Bool(value)));
    }

    fn set_number(&mut self, slot: Slot, number: usize) {
        self.push(Instruction::Set(slot, RowValue::Int(number as i64)));
    }

    fn new_slots(&mut self, count: usize) -> Range<Slot> {
        self.program.slots += count;
        self.program.slots - count..self.program.slots
    }

    fn new_slot(&mut self) -> Slot {
        self.new_slots(1).start
    }

    fn slot_of(&mut self, id: Id) -> Slot {
        *self.slots.entry(id).or_insert_with(|| {
            self.program.slots += 1;
            self.program.slots - 1
        })
    }

    fn slots_of(&mut self, ids: &[Id]) -> Vec<Slot> {
        ids.iter().map(|id| self.slot_of(*id)).collect()
    }

    fn buffer(&mut self, slots: Vec<Slot>) -> usize {
        self.program.buffers.push(slots);
        self.program.buffers.len() - 1
    }

    fn cleared_buffer(&mut self, slots: Vec<Slot>) -> usize {
        let buffer = self.buffer(slots);
        self.push(Instruction::Clear(buffer));
        buffer
    }

    /// Replaces the columns that stand for subplans by empty subqueries, which [`Resolver::subquery`] recognizes.
    fn mark_subplans(&self, walk: &mut dyn FnMut(&mut VisitMut<'_>)) {
        walk(&mut replacing(|expr| {
            let id = expr.as_column().filter(|id| self.query.subplans.contains_key(id))?;
            let placeholder =
                Query::new(Body::Values(vec![]), vec![Column { id, name: String::new(), ty: expr.ty, origin: None, collation: None }]);
            Some(Expr::new(ExprKind::Subquery(Box::new(placeholder), SubqueryKind::Scalar), expr.ty))
        }));
    }

    fn marked<'e>(&self, expr: &'e Expr) -> Cow<'e, Expr> {
        let mut expr = Cow::Borrowed(expr);
        if !self.query.subplans.is_empty() {
            self.mark_subplans(&mut |visit| expr.to_mut().walk_mut(visit));
        }
        expr
    }

    fn expr(&mut self, expr: &Expr, key: Option<KeyKind>) -> Option<RowExpr> {
        let (cell, expr) = (self.cell, self.marked(expr));
        let compiled = match key {
            Some(kind) => RowExpr::compile_key(cell, &expr, kind, self),
            None => RowExpr::compile(cell, &expr, self),
        };
        compiled.ok().inspect(|compiled| self.program.is_cheap &= compiled.is_cheap())
    }

    fn persist_for(&mut self, expr: &Expr) {
        if has_effects(expr) {
            self.push(Instruction::Persist);
        }
    }

    fn evaluate(&mut self, expr: &Expr, key: Option<KeyKind>, slot: Slot) -> Option<()> {
        self.persist_for(expr);
        self.expr(expr, key).map(|compiled| self.push(Instruction::Evaluate(compiled, slot)))
    }

    /// Emits code that evaluates a value for an index search into a slot. Trailing blanks of a `char(n)` are trimmed, as in stored values.
    fn evaluate_searched(&mut self, value: &Expr, slot: Slot) -> Option<()> {
        self.evaluate(value, value.ty.is(Type::BPCHAR).then_some(KeyKind::Equality), slot)
    }

    /// Evaluates keys for a hash table into adjacent slots.
    fn equality_keys(&mut self, keys: &mut dyn ExactSizeIterator<Item = &Expr>) -> Option<Range<Slot>> {
        let slots = self.new_slots(keys.len());
        keys.zip(slots.clone()).try_for_each(|(key, slot)| self.evaluate(key, Some(KeyKind::Equality), slot))?;
        Some(slots)
    }
}
