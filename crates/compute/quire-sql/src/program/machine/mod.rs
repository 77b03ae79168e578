//! Runs a row program. Instructions run in a synchronous loop, which is left only to wait: for a page, a lock, a subquery or a function.

mod buffers;
mod catalogs;
mod locks;
mod nearest;
mod read_ahead;
mod read_sets;
mod scans;
mod sources;
mod windows;

use std::time::Duration;

use arrow::record_batch::RecordBatch;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_error::sqlstate;
use quire_kit::{cancel, clock};
use quire_operators::held_rows::Charge;
use quire_table::cursor::CursorCounts;
use quire_table::nearest::NearestRows;

use self::buffers::Buffer;
use self::catalogs::CatalogRows;
use self::scans::OpenScan;
use super::code::{Instruction, Label, Program, Slot};
use super::expr::{Frame, Runtime};
use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::lower::user_functions::UserCall;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

type Result<T> = std::result::Result<T, SqlError>;

/// The amount of work, a fraction of a millisecond, after which a query that runs without DataFusion checks its work budget and yields to
/// other tasks.
const SLICE_WORK: u64 = 2_048;
/// The cost that one call of an Arrow kernel adds to the work counter of a statement that runs without DataFusion.
const KERNEL_WORK: u64 = 4;
/// The memory that the interpreter for small queries may hold without a reservation. Beyond it the query falls back to DataFusion if it
/// can, because DataFusion streams and spills; otherwise memory is reserved in steps of this size.
const UNCOUNTED_BYTES_MAX: usize = 4 << 20;
/// The memory that a program with credit, or over system catalogs, may hold before it falls back to DataFusion: about a million values.
const CREDITED_BYTES_MAX: usize = 32 << 20;
/// Such a program also holds at most half of the memory limit divided by this number, since it does not wait for admission.
const CREDITED_MEMORY_DIVISOR: usize = 16;

/// The inputs of one execution of a prepared query: parameter values, a row limit and in-memory relations.
#[derive(Clone, Copy, Default)]
pub(crate) struct Inputs<'a> {
    pub(crate) parameters: &'a [RowValue],
    /// The maximum number of rows to return, like a LIMIT.
    pub(crate) rows_max: Option<usize>,
    /// The in-memory relations that the query reads. Each has at least one batch, in storage types.
    pub(crate) staged: &'a [&'a [RecordBatch]],
}

/// The EXPLAIN ANALYZE statistics of one run of a row program (a small statement compiled to run without DataFusion).
#[derive(Default)]
pub(super) struct RunStatistics {
    /// For each EXPLAIN ANALYZE counter in a query that runs row by row: how often it was reached, and the total time since the preceding
    /// counter.
    pub(super) counters: Vec<(u64, Duration)>,
    pub(super) scans: Vec<CursorCounts>,
    pub(super) searches: Vec<CursorCounts>,
}

/// The interpreter's state for one execution of a row program, a small statement compiled to run row by row without DataFusion.
pub(super) struct Machine<'a> {
    program: &'a Program,
    context: &'a mut StatementContext,
    transaction: &'a mut Transaction,
    inputs: Inputs<'a>,
    slots: Vec<RowValue>,
    buffers: Vec<Buffer>,
    scans: Vec<Option<OpenScan>>,
    searches: Vec<Option<NearestRows>>,
    catalogs: Vec<CatalogRows>,
    result: ValueRows,
    pub(super) work: u64,
    /// The work that the run may do beyond the budget of its program.
    credit: u64,
    slice_end: u64,
    may_give_up: bool,
    has_given_up: bool,
    /// Whether a cursor has missed data, and so the other tables have been read ahead.
    has_missed: bool,
    /// The number of tables that the run could not open without waiting.
    late_opens: usize,
    held_bytes: usize,
    reserved: Vec<Charge>,
    pub(super) figures: RunStatistics,
    last_count: Option<clock::Instant>,
}

/// Where control goes after an instruction.
enum Flow {
    Next,
    Jump(Label),
    /// The interpreter's current instruction has done nothing because it must wait, and runs asynchronously in [`Machine::wait`].
    Wait,
    /// The row-at-a-time interpreter runs its current instruction again.
    Again,
    Return,
}

impl Flow {
    #[inline]
    fn unless(is_met: bool, label: Label) -> Flow {
        if is_met { Flow::Next } else { Flow::Jump(label) }
    }
}

impl<'a> Machine<'a> {
    #[inline]
    pub(super) fn new(
        program: &'a Program,
        context: &'a mut StatementContext,
        transaction: &'a mut Transaction,
        inputs: Inputs<'a>,
    ) -> Self {
        Machine {
            program,
            context,
            transaction,
            inputs,
            slots: std::iter::repeat_with(RowValue::default).take(program.slots).collect(),
            buffers: program.buffers.iter().map(|slots| Buffer::new(slots.len())).collect(),
            scans: program.scans.iter().map(|_| None).collect(),
            searches: program.searches.iter().map(|_| None).collect(),
            catalogs: vec![],
            result: ValueRows::new(program.outputs.len()),
            work: 0,
            credit: program.advance,
            slice_end: SLICE_WORK,
            may_give_up: program.budget < u64::MAX,
            has_given_up: false,
            has_missed: false,
            late_opens: 0,
            held_bytes: 0,
            reserved: vec![],
            figures: RunStatistics { counters: vec![Default::default(); program.counters], scans: vec![], searches: vec![] },
            last_count: None,
        }
    }

    /// Runs a query in the row-by-row interpreter and returns its rows. Returns `None` if the interpreter gave up and leaves the query to
    /// DataFusion, which happens only before any side effect.
    pub(super) async fn run(&mut self) -> Result<Option<ValueRows>> {
        let may_lack_rows = self.program.scans.iter().any(|scan| scan.source.may_lack_rows());
        let mut ended = if may_lack_rows { self.open_before_effects().boxed().await } else { Ok(()) };
        if ended.is_ok() {
            ended = self.run_from(0).await;
        }
        match ended {
            Err(_) if self.has_given_up => Ok(None),
            // The failing value may belong to a row that a later condition or a join drops. DataFusion's plans defer such errors.
            Err(error) if self.may_give_up && error.code.starts_with(sqlstate::class::DATA_EXCEPTION) && !self.program.scans.is_empty() => {
                Ok(None)
            }
            // Functions that describe an object refuse objects of other kinds, with errors of any class.
            Err(_) if self.may_give_up && !self.catalogs.is_empty() && cancel::check().is_ok() => Ok(None),
            ended => {
                self.close_scans();
                ended.map(|()| Some(std::mem::take(&mut self.result)))
            }
        }
    }

    async fn run_from(&mut self, mut place: usize) -> Result<()> {
        while let Some(waiting) = self.advance(place)? {
            place = match self.wait(waiting).await? {
                Flow::Next => waiting + 1,
                Flow::Jump(label) => self.program.labels[label],
                Flow::Again | Flow::Wait => waiting,
                Flow::Return => break,
            };
        }
        Ok(())
    }

    /// Runs instructions until one has to wait, and returns its index. Returns `None` when the program ends.
    fn advance(&mut self, mut place: usize) -> Result<Option<usize>> {
        let program = self.program;
        while self.work < self.slice_end {
            place = match self.execute(&program.code[place])? {
                Flow::Next => place + 1,
                Flow::Jump(label) => program.labels[label],
                Flow::Again => place,
                Flow::Wait => break,
                Flow::Return => return Ok(None),
            };
        }
        Ok(Some(place))
    }

    #[inline(always)]
    fn execute(&mut self, instruction: &Instruction) -> Result<Flow> {
        match instruction {
            Instruction::Return => return Ok(Flow::Return),
            Instruction::Yield => return self.add_to_result(),
            Instruction::Persist => self.may_give_up = false,
            Instruction::Credit(work) => self.credit += *work,
            Instruction::Jump(label) => return Ok(Flow::Jump(*label)),
            Instruction::JumpVia(slot) => {
                self.work += 1;
                return Ok(Flow::Jump(self.number(*slot)));
            }
            Instruction::JumpIf(slot, label) => return Ok(Flow::unless(!self.slots[*slot].is_true(), *label)),
            Instruction::Set(slot, value) => self.slots[*slot] = value.clone(),
            Instruction::Copy(from, to) => self.slots[*to] = self.slots[*from].clone(),
            Instruction::Evaluate(expr, _) | Instruction::Test(expr, _) if !expr.is_pure() => return Ok(Flow::Wait),
            Instruction::Evaluate(expr, slot) => {
                self.note_kernel(expr.has_kernel())?;
                self.slots[*slot] = expr.evaluate(&self.frame())?;
            }
            Instruction::Test(condition, label) => {
                self.note_kernel(condition.has_kernel())?;
                return Ok(Flow::unless(condition.is_true(&self.frame())?, *label));
            }
            Instruction::CheckCounts(counters, label) => return Ok(Flow::unless(self.check_counts(*counters)?, *label)),
            Instruction::CountDown { counter, floor, to } => {
                if let RowValue::Int(count) = &mut self.slots[*counter]
                    && *count > *floor
                {
                    *count -= 1;
                    return Ok(Flow::Jump(*to));
                }
            }
            Instruction::Seek(scan, empty) => return self.seek(*scan, *empty),
            Instruction::Step(scan, ended) => return self.step(*scan, *ended),
            Instruction::Nearest(search, step) => return self.step_nearest(*search, *step),
            Instruction::Shortlist { limit, counters, skips } => self.size_shortlist(*limit, *counters, *skips)?,
            Instruction::Route { partitions, key, children } => return self.route(partitions, key.clone(), children),
            Instruction::JumpIfFew(lock, label) => return Ok(Flow::unless(self.has_candidates(lock), *label)),
            Instruction::Lock(_) | Instruction::Functions(..) | Instruction::Accumulate(_, _, false) => return Ok(Flow::Wait),
            Instruction::Count(counter) => self.count(*counter),
            Instruction::Ephemeral { buffer, number, types } => self.fill_with_ephemeral(*buffer, *number, types)?,
            Instruction::Catalog(code) => self.fill_with_catalog(code)?,
            Instruction::Keys { buffer, array, element, key, descending } => {
                self.fill_with_keys(*buffer, &self.slots[*array].elements(*element), key.as_ref(), *descending)?;
            }
            other => return self.execute_on_buffer(other),
        }
        Ok(Flow::Next)
    }

    /// Runs the instruction at `place` asynchronously. Each kind of wait is boxed separately, so that the frequent futures stay small.
    fn wait(&mut self, place: usize) -> BoxFuture<'_, Result<Flow>> {
        match &self.program.code[place] {
            _ if self.work >= self.slice_end => self.end_slice().boxed(),
            Instruction::Evaluate(expr, slot) => Box::pin(async move {
                self.slots[*slot] = expr.evaluate_in(self).await?;
                Ok(Flow::Next)
            }),
            Instruction::Test(condition, label) => {
                Box::pin(async move { Ok(Flow::unless(condition.evaluate_in(self).await?.is_true(), *label)) })
            }
            Instruction::Seek(scan, _) => self.open_and_seek(*scan).boxed(),
            Instruction::Step(scan, _) => self.load(*scan).boxed(),
            Instruction::Nearest(search, step) => self.wait_for_nearest(*search, *step).boxed(),
            Instruction::Functions(buffer, functions) => self.fill_with_functions(*buffer, functions).boxed(),
            Instruction::Accumulate(buffer, aggregates, _) => self.accumulate_waiting(*buffer, aggregates).boxed(),
            Instruction::Lock(lock) => self.lock(lock).boxed(),
            _ => unreachable!("no other instruction waits"),
        }
    }

    async fn end_slice(&mut self) -> Result<Flow> {
        self.expect_work(0)?;
        self.slice_end = self.work + SLICE_WORK;
        tokio::task::yield_now().await;
        cancel::check()?;
        Ok(Flow::Again)
    }

    /// If an Arrow kernel is about to run, adds its cost to the interpreter's work counter and checks for cancellation, since a kernel may
    /// take long for one value.
    #[inline]
    fn note_kernel(&mut self, has_kernel: bool) -> Result<()> {
        if has_kernel {
            self.work += KERNEL_WORK;
            cancel::check()?;
        }
        Ok(())
    }

    /// Stops row-by-row execution of a query in favour of DataFusion, if `more` work would exceed its budget and that fallback is still
    /// possible.
    #[inline]
    fn expect_work(&mut self, more: u64) -> Result<()> {
        if self.may_give_up && self.work.saturating_add(more) > self.program.budget + self.credit { Err(self.give_up()) } else { Ok(()) }
    }

    /// Records that the row-at-a-time interpreter abandons its query to DataFusion, and returns an error that only serves to unwind to
    /// [`Machine::run`].
    fn give_up(&mut self) -> SqlError {
        self.has_given_up = self.may_give_up;
        SqlError::internal("a row program cannot go on")
    }

    /// Accounts for `bytes` more memory held by a statement that runs row by row. Fails with 53200 if the memory limit is exceeded.
    #[inline]
    fn hold(&mut self, bytes: usize) -> Result<()> {
        self.held_bytes += bytes;
        while self.held_bytes > (self.reserved.len() + 1) * UNCOUNTED_BYTES_MAX {
            self.reserve_more()?;
        }
        Ok(())
    }

    /// Reserves the next step of memory. A run that can still give up does so instead, unless the memory is at hand, and it
    /// has credit or reads system catalogs.
    fn reserve_more(&mut self) -> Result<()> {
        let bytes_max = CREDITED_BYTES_MAX.min(self.context.engine.admission.half_memory() / CREDITED_MEMORY_DIVISOR);
        if self.credit == 0 && self.catalogs.is_empty() || self.held_bytes > bytes_max {
            self.expect_work(u64::MAX)?;
        }
        let charge = self.context.engine.held_rows.reserve(UNCOUNTED_BYTES_MAX);
        if charge.is_err() {
            self.expect_work(u64::MAX)?;
        }
        self.reserved.push(charge?.expect("so many bytes are counted"));
        Ok(())
    }

    #[inline]
    fn add_to_result(&mut self) -> Result<Flow> {
        self.result.push(self.program.outputs.iter().map(|slot| self.slots[*slot].clone()));
        self.hold(bytes_of(self.result.row(self.result.len() - 1)))?;
        Ok(if self.inputs.rows_max.is_some_and(|rows| self.result.len() >= rows) { Flow::Return } else { Flow::Next })
    }

    /// Reads the count, position or jump label that is stored in one of the query interpreter's slots (registers).
    #[inline]
    fn number(&self, slot: Slot) -> usize {
        self.slots[slot].as_int().expect("the code sets a counter before it reads it") as usize
    }

    /// Returns how many rows a limit will still skip or return.
    #[inline]
    fn rows_wanted(&self, [offset, limit]: [Slot; 2]) -> usize {
        self.number(offset).saturating_add(self.number(limit))
    }

    /// Validates OFFSET and LIMIT, and replaces NULL with their defaults. Returns whether the limit allows any row.
    fn check_counts(&mut self, [offset, limit]: [Slot; 2]) -> Result<bool> {
        for (slot, absent, code, clause) in [
            (offset, 0, sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET"),
            (limit, i64::MAX, sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT"),
        ] {
            match self.slots[slot].as_int() {
                None => self.slots[slot] = RowValue::Int(absent),
                Some(..0) => return Err(SqlError::new(code, format!("{clause} must not be negative"))),
                Some(_) => {}
            }
        }
        Ok(self.number(limit) > 0)
    }

    fn count(&mut self, counter: usize) {
        let (count, time) = &mut self.figures.counters[counter];
        *count += 1;
        *time += self.last_count.replace(clock::now()).map_or(Duration::ZERO, clock::since);
    }
}

impl Runtime for Machine<'_> {
    #[inline]
    fn frame(&self) -> Frame<'_> {
        Frame::new(&self.context.cell, &self.slots, self.inputs.parameters)
    }

    fn subquery(&mut self, index: usize) -> BoxFuture<'_, Result<RowValue>> {
        let code = &self.program.subqueries[index];
        Box::pin(async move {
            if !code.has_run.is_some_and(|slot| self.slots[slot].is_true()) {
                self.run_from(self.program.labels[code.start]).await?;
            }
            Ok(self.slots[code.result].clone())
        })
    }

    fn call<'c>(&'c mut self, call: &'c UserCall, arguments: Vec<RowValue>) -> BoxFuture<'c, Result<RowValue>> {
        Box::pin(async move {
            cancel::check()?;
            self.context.call_row(call, &arguments, self.transaction).await
        })
    }
}

#[inline]
fn bytes_of(row: &[RowValue]) -> usize {
    size_of_val(row) + row.iter().map(RowValue::heap_bytes).sum::<usize>()
}
