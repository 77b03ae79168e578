//! The plan node that locks rows.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use datafusion::common::{DFSchemaRef, Result, internal_err};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use quire_binder::tree::LockWait;

use crate::transaction::locks::row_handles::RowLocker;

/// A relation whose rows a query locks.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LockTarget {
    /// The name of the column that holds the relation's row handles: the table id, row id and key by which each row is locked.
    pub(crate) column: String,
    pub(crate) locker: RowLocker,
}

/// A plan node that locks the rows of its input in order, and outputs the rows that it has locked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LockRows {
    pub(crate) input: LogicalPlan,
    /// The relations to lock. Those with SKIP LOCKED come first, so that no row is waited for and then skipped.
    pub(crate) targets: Vec<LockTarget>,
    /// The names of the columns that hold LIMIT and OFFSET in every row, if these are computed at run time.
    pub(crate) counts: Vec<String>,
    /// The sum of LIMIT and OFFSET, if they are constants: the number of rows to lock.
    pub(crate) enough: Option<usize>,
    /// If the input of the row-locking node was cut to its first rows: the number of these rows, and the optimized plan that returns all
    /// rows.
    pub(crate) uncut: Option<(usize, LogicalPlan)>,
}

impl LockRows {
    pub(crate) fn new(input: LogicalPlan, mut targets: Vec<LockTarget>, counts: Vec<String>) -> LockRows {
        targets.sort_by_key(|target| target.locker.lock.wait != LockWait::SkipLocked);
        LockRows { input, targets, counts, enough: None, uncut: None }
    }

    pub(crate) fn of(plan: &LogicalPlan) -> Option<&LockRows> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }

    pub(crate) fn into_plan(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }

    /// Whether any relation has SKIP LOCKED, so that the node may output fewer rows than it reads.
    pub(crate) fn skips(&self) -> bool {
        self.targets.iter().any(|target| target.locker.lock.wait == LockWait::SkipLocked)
    }

    /// Returns the index of the input column with this name, which identifies the rows to lock or holds LIMIT or OFFSET.
    pub(crate) fn place_of(&self, column: &str) -> Option<usize> {
        self.input.schema().index_of_column_by_name(None, column)
    }
}

impl PartialOrd for LockRows {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.input.partial_cmp(&other.input).filter(|order| *order != Ordering::Equal || self == other)
    }
}

impl UserDefinedLogicalNodeCore for LockRows {
    fn name(&self) -> &str {
        quire_passes::LOCK_ROWS
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        vec![]
    }

    /// Allows all predicates to be pushed down. As in PostgreSQL, a condition on a locking subquery selects the rows to lock, unless the
    /// subquery has a limit.
    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        HashSet::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LockRows")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let Some(input) = inputs.pop() else { return internal_err!("LockRows has one input") };
        Ok(LockRows { input, ..self.clone() })
    }

    fn necessary_children_exprs(&self, read: &[usize]) -> Option<Vec<Vec<usize>>> {
        let own = self.targets.iter().map(|target| &target.column).chain(&self.counts).filter_map(|column| self.place_of(column));
        let mut needed: Vec<usize> = read.iter().copied().chain(own).collect();
        needed.sort_unstable();
        needed.dedup();
        Some(vec![needed])
    }

    fn supports_limit_pushdown(&self) -> bool {
        !self.skips()
    }
}
