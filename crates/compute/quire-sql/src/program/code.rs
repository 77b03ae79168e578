//! A compiled row program: instructions over one frame of slots.
//!
//! The code of an operator falls through when it has set the slots of a row. It has one label at which it is resumed for the next row,
//! and it jumps to a label of its caller when it has no more. So nested loops, early stops and lazy WITH queries are all plain jumps.

use std::ops::Range;
use std::sync::Arc;

use quire_binder::tree::{Id, SortKey};
use quire_table::partitions::Partitions;
use quire_types::{SqlType, TableId, VectorKind};

use super::aggregates::RowAggregate;
use super::expr::{RowExpr, RowFunction, ValueKey};
use super::plan::{Fold, LockTarget, Pruning, RankedTable, ScanSource, TermTest};
use crate::base::row_value::RowValue;

/// The index of a register of the row-by-row query interpreter, which holds one value.
pub(super) type Slot = usize;
/// A jump target in a query compiled to run without DataFusion: an index into [`Program::labels`].
pub(super) type Label = usize;

/// The most rows, with those of the OFFSET, that a ranked search finds. It holds them in memory. For more, DataFusion scores all rows.
pub(super) const SHORTLIST_ROWS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Program {
    pub(super) code: Vec<Instruction>,
    /// The instruction index of each label.
    pub(super) labels: Vec<usize>,
    pub(super) slots: usize,
    pub(super) outputs: Vec<Slot>,
    /// For each row buffer of a compiled query, the slots (registers) that its rows are saved from and loaded into.
    pub(super) buffers: Vec<Vec<Slot>>,
    pub(super) scans: Vec<ScanCode>,
    pub(super) searches: Vec<NearestCode>,
    pub(super) subqueries: Vec<SubqueryCode>,
    /// The number of counters that a compiled query updates for EXPLAIN ANALYZE.
    pub(super) counters: usize,
    /// Whether all expressions of the compiled query are quick to evaluate.
    pub(super) is_cheap: bool,
    /// Whether the compiled query reads a single row, by the key that identifies rows in row locks.
    pub(super) is_keyed: bool,
    /// The amount of work after which the row-at-a-time interpreter gives up, and the query falls back to DataFusion.
    pub(super) budget: u64,
    /// The credit that a run has from its start. It is 0 unless subqueries are expected to earn more.
    pub(super) advance: u64,
}

/// An instruction of a row program, a small statement compiled to run row by row without DataFusion. A `Label` operand is usually the jump
/// target for when there is no row, or the row is rejected.
pub(super) enum Instruction {
    /// The interpreter instruction that ends a compiled query or subquery.
    Return,
    /// An instruction that adds the current row to the query's result.
    Yield,
    /// Marks that a side effect follows, so the row-at-a-time interpreter can no longer give up and leave the query to DataFusion.
    Persist,
    /// Raises the budget of the run by this much work.
    Credit(u64),
    Jump(Label),
    /// An instruction that jumps to the label that is stored in a slot.
    JumpVia(Slot),
    /// Jumps to the instruction at the label if the slot (a register of the query interpreter) holds true.
    JumpIf(Slot, Label),
    Set(Slot, RowValue),
    Evaluate(RowExpr, Slot),
    Test(RowExpr, Label),
    /// Folds a subquery row's `value` into `result`, and jumps to `decided` once the result is certain. `buffer` holds the earlier values.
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
    /// If the slot `counter` is above `floor`, decrements it and jumps.
    CountDown {
        counter: Slot,
        floor: i64,
        to: Label,
    },
    Seek(usize, Label),
    Step(usize, Label),
    /// A step of the ranked search with this number.
    Nearest(usize, NearestStep),
    /// Sets the OFFSET and LIMIT counters of a ranked search's shortlist from those of the query's limit.
    Shortlist {
        limit: [Slot; 2],
        counters: [Slot; 2],
        skips: bool,
    },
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
    /// An interpreter instruction that fills a row buffer with the rows of table functions, each listed with its number of columns.
    Functions(usize, Vec<(RowFunction, usize)>),
    Ephemeral {
        buffer: usize,
        number: u64,
        types: Vec<SqlType>,
    },
    Catalog(Box<CatalogCode>),
    Clear(usize),
    /// An interpreter instruction that appends a row to the row buffer with this index. The row's values come from the slots (registers)
    /// assigned to that buffer.
    Save(usize),
    /// Loads a buffer's next row into its slots, or jumps if there is none.
    Load(usize, Label),
    /// The instruction that restores the interpreter's registers from a buffer's last saved row, at which the input was paused, and clears
    /// the buffer.
    Restore(usize),
    /// Evaluates an expression for all rows of a buffer. Stores the results in `column`, or without a column filters the rows.
    EvaluateAll {
        buffer: usize,
        expr: RowExpr,
        column: Option<usize>,
    },
    /// Sorts a buffer's rows by the given columns.
    Sort(usize, Vec<SortKey<usize>>),
    /// Jumps if a sort buffer's last row has the same leading `columns` as its other rows. Otherwise the last row is held back for the next
    /// sort.
    JumpIfPeer {
        buffer: usize,
        columns: usize,
        to: Label,
    },
    /// Jumps if the buffer has seen the key in the given slots before; otherwise records the key.
    Distinct(usize, Range<Slot>, Label),
    /// An interpreter instruction that inserts the current row into a row buffer's hash table, under the key in the given slots
    /// (registers).
    Insert(usize, Range<Slot>),
    /// Selects the rows of a buffer's hash table that match a key, for `Load` to read.
    Probe(usize, Range<Slot>),
    /// Looks up the GROUP BY group for the key in the given slots, creates the group if it is new, and makes it the buffer's current group.
    Group(usize, Range<Slot>, Arc<[RowAggregate]>),
    /// Adds the current row to the aggregates of the selected GROUP BY group. The flag says that none of them has to await a subquery or a
    /// function.
    Accumulate(usize, Arc<[RowAggregate]>, bool),
    /// An instruction that stores in slots the aggregate results of the GROUP BY group that was just loaded.
    Finish(usize, Arc<[RowAggregate]>, Vec<Slot>),
    Window(Box<WindowCode>),
    /// Loads `slots` from the buffer row at `position`, and advances the position. Jumps to `empty` at `end`, or at the end of the buffer.
    Read {
        buffer: usize,
        position: Slot,
        end: Option<Slot>,
        slots: Vec<Slot>,
        empty: Label,
    },
    /// Starts the next iteration of a recursive query: the rows that its buffer has gained become the working table. Jumps if there are
    /// none.
    Iterate(usize, [Slot; 2], Label),
    Copy(Slot, Slot),
    /// An interpreter instruction that jumps to the label while too few candidate rows are buffered to send a row lock request.
    JumpIfFew(Arc<LockCode>, Label),
    /// An interpreter instruction that takes row locks on the rows in a buffer, and selects the locked rows for the `Load` instruction.
    Lock(Arc<LockCode>),
    Count(usize),
}

pub(super) struct ScanCode {
    pub(super) source: ScanSource,
    pub(super) positions: Arc<[usize]>,
    pub(super) slots: Vec<Slot>,
    pub(super) row_id: Option<Slot>,
    /// The slots (interpreter registers) with the values that the leading index keys must equal. This field and the next three mirror the
    /// plan's `Search`.
    pub(super) equal: Range<Slot>,
    pub(super) bounds: [Option<(Range<Slot>, bool)>; 2],
    pub(super) pattern: Option<Slot>,
    pub(super) terms: Vec<(TermTest, Slot, SqlType)>,
    /// The interpreter registers of the index search values that, if NULL, make the scan match no row.
    pub(super) strict: Vec<Slot>,
    pub(super) demand: Demand,
    pub(super) is_single: bool,
}

#[derive(Clone, Copy)]
pub(super) enum NearestStep {
    /// Opens the tables, and begins the search.
    Seek,
    /// Sets the slots of the next candidate, or jumps if the next results need none.
    Candidate(Label),
    /// Chooses the candidate, and jumps while more are to be chosen.
    Choose(Label),
    /// Sets the slots of the next result, or jumps if none is certain.
    Result(Label),
    /// Jumps unless all rows have been results.
    JumpIfMore(Label),
}

/// The operands of a ranked search. They mirror the plan's `Candidates` and `Nearest`.
pub(super) struct NearestCode {
    pub(super) tables: Vec<RankedTable>,
    pub(super) prunings: Vec<(Arc<Pruning>, Slot)>,
    pub(super) target: Slot,
    pub(super) kind: Option<VectorKind>,
    /// The place in the relation and the slot of each column of a candidate.
    pub(super) tested: Vec<(usize, Slot)>,
    /// The place in the relation and the slot of each column of a result.
    pub(super) read: Vec<(usize, Slot)>,
    pub(super) row_id: Option<Slot>,
    pub(super) table_oid: Option<Slot>,
    pub(super) rank: Option<Slot>,
    pub(super) demand: Demand,
}

/// The operands of the instruction that fills a buffer with rows of a system catalog. They mirror the plan's `CatalogRead`.
pub(super) struct CatalogCode {
    pub(super) buffer: usize,
    pub(super) name: [&'static str; 2],
    pub(super) key: Option<(&'static str, Slot)>,
    pub(super) columns: Vec<(usize, SqlType)>,
}

/// The operands of the instruction that computes a window function over the sorted rows of a buffer.
pub(super) struct WindowCode {
    pub(super) buffer: usize,
    pub(super) function: WindowFunction,
    /// The buffer columns that hold the PARTITION BY keys.
    pub(super) partition: Range<usize>,
    pub(super) order: Range<usize>,
    pub(super) result: usize,
}

pub(super) enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    /// An aggregate over the rows from the start of the partition to the end of the frame.
    Aggregate(Box<RowAggregate>, FrameEnd),
    Shift(Box<ShiftCode>),
}

/// The last row of a window frame.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum FrameEnd {
    CurrentRow,
    LastPeer,
    LastRow,
}

/// A call of `lag` or `lead`. Its expressions read a row of the window's buffer.
pub(super) struct ShiftCode {
    pub(super) value: RowExpr,
    pub(super) offset: RowExpr,
    pub(super) default: RowExpr,
    pub(super) is_backward: bool,
}

/// How many of an operator's rows its consumer will read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Demand {
    All,
    /// The consumer may stop reading rows at any time.
    Unknown,
    /// The operator's consumer reads about OFFSET plus LIMIT rows. These two interpreter registers hold the counts.
    Counted([Slot; 2]),
}

pub(super) struct SubqueryCode {
    pub(super) start: Label,
    pub(super) result: Slot,
    /// For a subquery that runs only once, the slot that records whether it has run.
    pub(super) has_run: Option<Slot>,
}

pub(super) struct LockCode {
    pub(super) buffer: usize,
    pub(super) targets: Vec<Arc<LockTarget>>,
    /// The column ids of the buffer that holds the rows to lock.
    pub(super) columns: Vec<Id>,
    pub(super) counters: Option<[Slot; 2]>,
    /// With SKIP LOCKED: the slot with the number of candidate rows that a lock request offers beyond the rows that are needed.
    pub(super) spare: Option<Slot>,
}
