//! A compiled row program: instructions over one frame of slots.
//!
//! The code of an operator falls through when it has set the slots of a row. It has one label at which it is resumed for the next row,
//! and it jumps to a label of its caller when it has no more. So nested loops, early stops and lazy WITH queries are all plain jumps.

use std::ops::Range;
use std::sync::Arc;

use quire_binder::tree::{Id, SortKey};
use quire_table::partitions::Partitions;
use quire_types::{SqlType, TableId};

use super::aggregates::RowAggregate;
use super::expr::{RowExpr, RowFunction, ValueKey};
use super::plan::{Fold, LockTarget, ScanSource, TermTest};
use crate::base::row_value::RowValue;

/// A place in the frame.
pub(super) type Slot = usize;
/// A place in [`Program::labels`].
pub(super) type Label = usize;

#[derive(Default)]
pub(super) struct Program {
    pub(super) code: Vec<Instruction>,
    /// Places in the code.
    pub(super) labels: Vec<usize>,
    pub(super) slots: usize,
    pub(super) outputs: Vec<Slot>,
    /// The slots that each buffer saves and loads.
    pub(super) buffers: Vec<Vec<Slot>>,
    pub(super) scans: Vec<ScanCode>,
    pub(super) subqueries: Vec<SubqueryCode>,
    /// Places in the counts of EXPLAIN ANALYZE.
    pub(super) counters: usize,
    /// All expressions take little time.
    pub(super) is_cheap: bool,
    /// It reads one row by the key by which that is locked.
    pub(super) is_keyed: bool,
    /// A run gives up after so much work.
    pub(super) budget: u64,
}

/// A label is where the instruction jumps if it has no row, or rejects the row.
pub(super) enum Instruction {
    /// Ends the program, or a subquery.
    Return,
    /// Adds a row to the result.
    Yield,
    /// A side effect follows, so the run can no longer give up.
    Persist,
    Jump(Label),
    /// Jumps to the label in a slot.
    JumpVia(Slot),
    /// Jumps if the slot is true.
    JumpIf(Slot, Label),
    Set(Slot, RowValue),
    Evaluate(RowExpr, Slot),
    Test(RowExpr, Label),
    /// Folds `value` into `result`, and jumps once the result is certain. The buffer has the earlier values.
    Fold {
        fold: Fold,
        value: Slot,
        result: Slot,
        buffer: usize,
        decided: Label,
    },
    /// Makes an array of a buffer's values.
    Collect {
        buffer: usize,
        result: Slot,
    },
    /// Checks OFFSET and LIMIT, and jumps if the limit is 0.
    CheckCounts([Slot; 2], Label),
    /// If the slot is above `floor`, counts it down and jumps.
    CountDown {
        counter: Slot,
        floor: i64,
        to: Label,
    },
    Seek(usize, Label),
    Step(usize, Label),
    Route {
        partitions: Arc<Partitions>,
        key: Range<Slot>,
        children: Vec<(TableId, Label)>,
    },
    /// Fills a buffer with the sorted, distinct elements of an array.
    Keys {
        buffer: usize,
        array: Slot,
        element: SqlType,
        key: Option<ValueKey>,
        descending: bool,
    },
    /// Fills a buffer with the rows of functions, each with its number of columns.
    Functions(usize, Vec<(RowFunction, usize)>),
    Ephemeral {
        buffer: usize,
        number: u64,
        types: Vec<SqlType>,
    },
    Clear(usize),
    /// Appends the buffer's slots as a row.
    Save(usize),
    /// Sets the buffer's slots from its next row.
    Load(usize, Label),
    /// Sets the slots from the row that was saved last, at which the input is paused, and clears the buffer.
    Restore(usize),
    /// Evaluates an expression for all rows of a buffer: into a column, or else as a filter.
    EvaluateAll {
        buffer: usize,
        expr: RowExpr,
        column: Option<usize>,
    },
    /// The keys are columns of the buffer.
    Sort(usize, Vec<SortKey<usize>>),
    /// Jumps if the last saved row has the same first columns as the others. Otherwise that row is held back for the next sort.
    JumpIfPeer {
        buffer: usize,
        columns: usize,
        to: Label,
    },
    /// Rejects a row whose key the buffer has seen.
    Distinct(usize, Range<Slot>, Label),
    /// Saves a row under a key.
    Insert(usize, Range<Slot>),
    /// Selects the rows of a key for `Load`.
    Probe(usize, Range<Slot>),
    /// Selects the group of a key, which is saved if it is new.
    Group(usize, Range<Slot>, Arc<[RowAggregate]>),
    /// Adds the row to the selected group's aggregates. The flag says that all of them are pure.
    Accumulate(usize, Arc<[RowAggregate]>, bool),
    /// Sets slots to the aggregates of the group that was just loaded.
    Finish(usize, Arc<[RowAggregate]>, Vec<Slot>),
    Window(Box<WindowCode>),
    /// Sets slots from the row of a buffer at a position, which it advances. `end` bounds the position.
    Read {
        buffer: usize,
        position: Slot,
        end: Option<Slot>,
        slots: Vec<Slot>,
        empty: Label,
    },
    /// Moves the range of a working table to the rows that its buffer has gained.
    Iterate(usize, [Slot; 2], Label),
    Copy(Slot, Slot),
    /// Jumps while the buffer has too few candidates for a lock request.
    JumpIfFew(Arc<LockCode>, Label),
    /// Locks rows of a buffer, and selects these for `Load`.
    Lock(Arc<LockCode>),
    Count(usize),
}

pub(super) struct ScanCode {
    pub(super) source: ScanSource,
    pub(super) positions: Arc<[usize]>,
    pub(super) slots: Vec<Slot>,
    pub(super) row_id: Option<Slot>,
    /// The fields of the plan's `Search`, as slots.
    pub(super) equal: Range<Slot>,
    pub(super) bounds: [Option<(Range<Slot>, bool)>; 2],
    pub(super) pattern: Option<Slot>,
    pub(super) terms: Vec<(TermTest, Slot, SqlType)>,
    /// No row matches if one of these is NULL.
    pub(super) strict: Vec<Slot>,
    pub(super) demand: Demand,
    pub(super) is_single: bool,
}

/// Computes a window function for all rows of a buffer, which are sorted.
pub(super) struct WindowCode {
    pub(super) buffer: usize,
    pub(super) function: WindowFunction,
    /// Columns of the buffer.
    pub(super) partition: Range<usize>,
    pub(super) order: Range<usize>,
    pub(super) result: usize,
}

pub(super) enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    /// Over the partition's rows up to the last peer.
    Aggregate(Box<RowAggregate>),
}

/// How many of an operator's rows are read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Demand {
    All,
    /// The reader may stop at any time.
    Unknown,
    /// About as many as the counters of a limit say.
    Counted([Slot; 2]),
}

pub(super) struct SubqueryCode {
    pub(super) start: Label,
    pub(super) result: Slot,
    /// For a subquery that runs once: the slot that says that it has run.
    pub(super) has_run: Option<Slot>,
}

pub(super) struct LockCode {
    pub(super) buffer: usize,
    pub(super) targets: Vec<Arc<LockTarget>>,
    /// The ids of the buffer's columns.
    pub(super) columns: Vec<Id>,
    pub(super) counters: Option<[Slot; 2]>,
    /// With SKIP LOCKED: the slot with the number of candidates to offer beyond the rows that are needed.
    pub(super) spare: Option<Slot>,
}
