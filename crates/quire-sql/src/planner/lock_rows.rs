//! The node of a plan that locks rows, and the mark that stands for it while the query's syntax tree is planned.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::{DFSchemaRef, Result, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Extension, Limit, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    UserDefinedLogicalNodeCore, Volatility,
};

use crate::syntax::tokens_locking::LockWait;
use crate::transaction::row_handles::RowLocker;

/// `OFFSET quire_locking(keeps handles [, offset])` marks a query that locks rows: DataFusion ignores locking clauses.
pub(crate) const MARK: &str = "quire_locking";

/// The function of that name.
pub(crate) fn mark() -> ScalarUDF {
    ScalarUDF::from(Mark { signature: Signature::variadic_any(Volatility::Volatile) })
}

/// The arguments of a limit's mark, if it has one.
pub(super) fn mark_of(limit: &Limit) -> Option<&[Expr]> {
    match limit.skip.as_deref()? {
        Expr::ScalarFunction(call) if call.func.name() == MARK => Some(call.args.as_slice()),
        _ => None,
    }
}

/// Whether a node locks rows, or marks a query that will.
pub(super) fn locks_rows(plan: &LogicalPlan) -> bool {
    LockRows::of(plan).is_some() || matches!(plan, LogicalPlan::Limit(limit) if mark_of(limit).is_some())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Mark {
    signature: Signature,
}

impl ScalarUDFImpl for Mark {
    fn name(&self) -> &str {
        MARK
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("a locking clause was left in a plan")
    }
}

/// One locked relation of a query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LockTarget {
    /// The name of the column with its row handles.
    pub(super) column: String,
    pub(super) locker: RowLocker,
}

/// Locks the rows of its input in their order, and gives those that it has locked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LockRows {
    pub(super) input: LogicalPlan,
    /// Those with SKIP LOCKED come first, so that no row is waited for and then skipped.
    pub(super) targets: Vec<LockTarget>,
    /// Where LIMIT and OFFSET are computed at run time: the names of the columns that have them in every row.
    pub(super) counts: Vec<String>,
    /// Where they are constants: their sum.
    pub(super) enough: Option<usize>,
    /// Where `input` gives only the first so many rows: that number, and the optimized plan of all rows.
    pub(super) uncut: Option<(usize, LogicalPlan)>,
}

impl LockRows {
    pub(super) fn new(input: LogicalPlan, mut targets: Vec<LockTarget>, counts: Vec<String>) -> LockRows {
        targets.sort_by_key(|target| target.locker.lock.wait != LockWait::SkipLocked);
        LockRows { input, targets, counts, enough: None, uncut: None }
    }

    pub(super) fn of(plan: &LogicalPlan) -> Option<&LockRows> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }

    pub(super) fn into_plan(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }

    /// Whether it may give fewer rows than it reads.
    pub(super) fn skips(&self) -> bool {
        self.targets.iter().any(|target| target.locker.lock.wait == LockWait::SkipLocked)
    }

    /// The place of a column of handles or counts.
    pub(super) fn place_of(&self, column: &str) -> Option<usize> {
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
        "LockRows"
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

    /// As in PostgreSQL, a condition on a locking subquery chooses the rows to lock, unless the subquery has a limit.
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
