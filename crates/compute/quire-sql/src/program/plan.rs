//! The plan of a row program: a tree of operators over bound expressions, with estimates.
//!
//! An operator yields a row by setting columns, which are known by their ids. The inner side of a join and a correlated subquery simply
//! read the columns that outer operators have set. Costs are counted in rows that a cursor reads.

use std::sync::Arc;

use foldhash::HashMap;
use quire_binder::Type;
use quire_binder::tree::{Column, Expr, Grouping, Id, Purpose, Quantifier, RowLock, SortKey, TableFunction, Window};
use quire_table::access::{AccessPath, TableAccess};
use quire_table::cursor::Direction;
use quire_table::nearest::SearchedIndex;
use quire_table::partitions::{Comparison, Partitions};
use quire_types::{SqlType, TableDef, TableId, VectorKind};
use quire_values::terms::Scheme;

use crate::transaction::row_keys::RowKey;

/// The cost of one index search, in rows read.
pub(super) const SEEK_COST: u64 = 8;
/// The cost of asking a system catalog for the rows about one object.
pub(super) const CATALOG_COST: u64 = 64;
/// Taking this many columns from a row of a system catalog costs as much as one row read.
pub(super) const COLUMNS_PER_COST: u64 = 4;

/// The plan of a whole query that is to run in the row-at-a-time interpreter instead of DataFusion.
pub(super) struct QueryPlan {
    pub(super) root: Plan,
    pub(super) outputs: Vec<Id>,
    /// The plans of subqueries, each under the column id that stands for it in expressions.
    pub(super) subplans: HashMap<Id, SubPlan>,
    pub(super) with: Vec<WithPlan>,
    /// The estimated cost above which DataFusion is expected to run the query faster than the row-at-a-time interpreter.
    pub(super) cost_max: f64,
}

pub(super) struct Plan {
    pub(super) operator: Operator,
    pub(super) inputs: Vec<Plan>,
    pub(super) estimate: Estimate,
    /// The columns of the operator's last input that this or a later operator reads. `unused_columns` finds them.
    pub(super) kept: Vec<Id>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Estimate {
    /// The estimated number of rows. It is less than 1 for a lookup that mostly finds nothing.
    pub(super) rows: f64,
    /// The estimated cost until the first row is returned.
    pub(super) startup: f64,
    pub(super) cost: f64,
    /// The cost of hash tables, which are built once however often the plan runs.
    pub(super) once: f64,
    /// The credit that the runs of subqueries are expected to earn.
    pub(super) credit: f64,
    /// The number of leading keys of the requested order by which the rows are sorted.
    pub(super) sorted: usize,
    /// Whether a ranked search sorts the rows by the first key, which may put a row too late. Only a goal that allows estimates gets such
    /// a plan.
    pub(super) is_nearly_sorted: bool,
    /// The column by which such rows are sorted exactly, if all of them have one.
    pub(super) rank: Option<Rank>,
    /// Whether the plan is guaranteed to return at most one row.
    pub(super) is_single: bool,
    /// Whether the plan locks rows, or calls a volatile or user-defined function.
    pub(super) has_effects: bool,
}

/// The `double precision` column with the score by which a ranked search orders its rows.
#[derive(Clone, Copy)]
pub(super) struct Rank {
    pub(super) id: Id,
    /// Whether the column equals the sort key. Otherwise it only grows with the key.
    pub(super) is_key: bool,
}

pub(super) enum Operator {
    /// Yields one row without columns.
    Row,
    Scan(Box<Scan>),
    /// Yields the rows of some tables by ascending lower bounds of a score, with the columns that the filters below `Nearest` test.
    Candidates(Box<Candidates>),
    /// Yields the candidates that its input yields by ascending scores, and reads their columns.
    Nearest(Box<Nearest>),
    /// Passes on the rows that the limit with the counters `limit` needs, and counts them down in `counters`.
    Shortlist {
        limit: [Id; 2],
        counters: [Id; 2],
        /// Whether the shortlist skips the rows of the OFFSET, in place of the limit.
        skips: bool,
    },
    /// Yields the distinct elements of an array in sorted order, as search keys for an index scan.
    Keys {
        id: Id,
        array: Expr,
        descending: bool,
    },
    /// Yields the rows of table functions in the given columns. An extra last column is the ordinality.
    Functions(Vec<TableFunction>, Vec<Id>),
    Ephemeral(u64, Vec<Column>),
    Catalog(Box<CatalogRead>),
    /// Reads a WITH query; within its recursive term, the rows of the previous iteration.
    With {
        number: usize,
        ids: Vec<Id>,
        is_working_table: bool,
    },
    /// Yields one row for each iteration of a recursive WITH query.
    Iterations(usize),
    /// Discards the buffered rows of a correlated WITH query, then runs the input.
    Reset(usize),
    /// Raises the budget by this much work, then runs the input: see `planning/credit`.
    Credit(u64),
    /// Yields the rows that meet all conditions, which are tested in order.
    Filter(Vec<Expr>),
    Compute(Vec<(Id, Expr)>),
    /// A nested loop join.
    Join {
        is_left: bool,
    },
    /// Builds a hash table of its uncorrelated input once, and yields the rows for which the two expressions of each pair are equal.
    Hash(Vec<[Expr; 2]>),
    /// Yields the rows of all inputs in turn. The inputs set the same columns.
    Append,
    /// INTERSECT or EXCEPT of two inputs that set the same columns. The first has no duplicates.
    SetOp {
        keys: Vec<Expr>,
        is_except: bool,
    },
    /// Runs only the input for the table partition that holds a given value of the partition key.
    Route {
        partitions: Arc<Partitions>,
        key: Vec<Expr>,
        children: Vec<TableId>,
    },
    Group(Box<Grouping>),
    /// Computes window functions over an input that is sorted by the window's keys.
    Window(Box<Window>),
    /// Yields the first row for each distinct value of the key expressions.
    Distinct(Vec<Expr>),
    /// Sorts its input, which is already sorted by the first `presorted` keys.
    Sort {
        keys: Vec<SortKey<Expr>>,
        presorted: usize,
    },
    /// Applies OFFSET and LIMIT. The ids are the columns in which the two are counted down.
    Limit(Box<[Option<Expr>; 2]>, [Id; 2]),
    /// Locks rows for a clause such as FOR UPDATE. With the ids of the LIMIT and OFFSET counters above it, locks only as many rows as those
    /// need.
    Lock(Vec<Arc<LockTarget>>, Option<[Id; 2]>),
}

/// A read of a system catalog.
pub(super) struct CatalogRead {
    /// The catalog's schema and its name.
    pub(super) name: [&'static str; 2],
    /// The name of a column, and the value that the rows must have in it. Without a key all rows are read.
    pub(super) key: Option<(&'static str, Expr)>,
    /// The columns to read: each one's position in the catalog, its id in the plan and its type.
    pub(super) columns: Vec<(usize, (Id, Type))>,
}

/// A scan of one table, excluding its partitions.
pub(super) struct Scan {
    pub(super) source: ScanSource,
    /// The columns to read: each one's position in the table, and its id in the plan.
    pub(super) columns: Vec<(usize, Id)>,
    pub(super) row_id: Option<Id>,
    pub(super) search: Search,
    /// The conditions that the index search was derived from, for EXPLAIN.
    pub(super) conditions: Vec<Expr>,
}

/// A ranked search, by a vector index or a `bm25` index in each table.
pub(super) struct Candidates {
    pub(super) tables: Vec<RankedTable>,
    /// The tests that exclude partitions, each with the value that it compares with.
    pub(super) prunings: Vec<(Arc<Pruning>, Expr)>,
    /// The columns to read: each one's place in the relation, and its id.
    pub(super) columns: Vec<(usize, Id)>,
    /// The vector whose nearest rows are sought, or the weights of a query's words.
    pub(super) target: Expr,
    /// The kind of that vector.
    pub(super) kind: Option<VectorKind>,
    /// The sort key, and the column that stands for it, for EXPLAIN.
    pub(super) key: (Id, Expr),
}

/// A table of a ranked search.
#[derive(Clone)]
pub(super) struct RankedTable {
    pub(super) source: ScanSource,
    /// The index's name.
    pub(super) name: String,
    pub(super) index: SearchedIndex,
    /// The position in the table of each column of the relation.
    pub(super) positions: Vec<usize>,
}

/// A comparison of the first part of a partition key, which leaves some partitions out of a ranked search.
pub(super) struct Pruning {
    pub(super) partitions: Arc<Partitions>,
    pub(super) comparison: Comparison,
    /// The type of the elements, if the key must equal one of an array's.
    pub(super) element: Option<SqlType>,
    pub(super) children: Vec<TableId>,
    /// For each child, the numbers of the searched tables that store its rows.
    pub(super) tables: Vec<Vec<usize>>,
}

/// The columns that a ranked search sets for each result.
pub(super) struct Nearest {
    /// Each column's place in the relation, and its id.
    pub(super) columns: Vec<(usize, Id)>,
    pub(super) row_id: Option<Id>,
    pub(super) table_oid: Option<Id>,
    pub(super) rank: Option<Id>,
}

#[derive(Clone)]
pub(super) struct ScanSource {
    pub(super) access: Arc<TableAccess>,
    pub(super) path: Option<Arc<AccessPath>>,
    pub(super) direction: Direction,
    pub(super) purpose: Purpose,
    /// Whether the statement modifies the scanned rows.
    pub(super) is_target: bool,
    /// The offset added to committed row ids, to distinguish the rows of different partitions.
    pub(super) id_offset: u64,
}

impl ScanSource {
    /// Whether the index may lack the keys of some rows, because computing them fails.
    #[inline]
    pub(super) fn may_lack_rows(&self) -> bool {
        self.path.as_ref().is_some_and(|path| path.form.may_fail)
    }
}

/// The keys, bounds or terms that a scan looks up in its index.
#[derive(Default)]
pub(super) struct Search {
    /// The values that the leading index keys must equal; `None` stands for IS NULL.
    pub(super) equal: Vec<Option<Expr>>,
    /// The lower and upper bound for the index keys after the equalities, each with whether it is inclusive.
    pub(super) bounds: [Option<(Vec<Expr>, bool)>; 2],
    /// A LIKE pattern for the index key after the equalities.
    pub(super) pattern: Option<Expr>,
    pub(super) terms: Vec<(TermTest, Expr)>,
}

/// An operator that an inverted index answers.
#[derive(Clone)]
pub(super) struct TermTest {
    pub(super) scheme: Scheme,
    pub(super) operator: &'static str,
    pub(super) is_key_left: bool,
    /// The session's threshold, for an operator of pg_trgm.
    pub(super) threshold: Option<f64>,
}

/// A relation whose rows a locking clause locks.
pub(super) struct LockTarget {
    pub(super) lock: RowLock,
    pub(super) row_id: Id,
    /// The column with the oid of each row's table, if there are several tables.
    pub(super) table_oid: Option<Id>,
    pub(super) tables: Vec<LockedTable>,
}

pub(super) struct LockedTable {
    pub(super) def: Arc<TableDef>,
    pub(super) id_offset: u64,
    pub(super) key: Option<RowKey>,
    pub(super) key_columns: Vec<Id>,
}

/// The plan of a subquery that occurs in an expression.
pub(super) struct SubPlan {
    pub(super) plan: Plan,
    pub(super) fold: Fold,
    /// The expression that is computed for each of the subquery's rows and folded into its result.
    pub(super) value: Expr,
    /// The outer columns that the subquery depends on.
    pub(super) reads: Vec<Id>,
    /// Whether the subquery runs at most once in a statement.
    pub(super) is_constant: bool,
    pub(super) is_volatile: bool,
}

/// How the values of a subquery's rows become one value. EXISTS is ANY of `true`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Fold {
    Only,
    Array,
    Quantified(Quantifier),
}

/// The plan of a materialized WITH query. It runs only as far as its rows are read.
pub(super) struct WithPlan {
    pub(super) name: String,
    pub(super) plan: Plan,
    pub(super) outputs: Vec<Id>,
}

impl Estimate {
    /// Returns the estimated cost of producing the first `wanted` rows.
    pub(super) fn cost_of(&self, wanted: f64) -> f64 {
        self.startup + (self.cost - self.startup) * (wanted / self.rows).min(1.0)
    }

    /// Returns the estimate for a nested loop with `self` as the outer side.
    pub(super) fn joined(self, inner: Estimate) -> Estimate {
        Estimate {
            rows: self.rows.max(1.0) * inner.rows,
            startup: self.startup + inner.startup,
            cost: self.cost + self.rows.max(1.0) * inner.cost,
            once: self.once + inner.once,
            credit: self.credit + self.rows.max(1.0) * inner.credit,
            sorted: if self.is_single { inner.sorted } else { self.sorted },
            is_nearly_sorted: self.is_nearly_sorted || inner.is_nearly_sorted,
            rank: if self.is_single { inner.rank } else { self.rank },
            is_single: self.is_single && inner.is_single,
            has_effects: self.has_effects || inner.has_effects,
        }
    }
}

impl Plan {
    pub(super) fn leaf(operator: Operator, rows: f64) -> Plan {
        Plan { operator, inputs: vec![], estimate: Estimate { rows: rows.max(1.0), cost: rows, ..Estimate::default() }, kept: vec![] }
    }

    pub(super) fn one_row() -> Plan {
        Plan::leaf(Operator::Row, 0.0).estimated(|estimate| estimate.is_single = true)
    }

    /// Puts an operator on top of this plan, keeping the estimate.
    pub(super) fn then(self, operator: Operator) -> Plan {
        Plan { operator, estimate: self.estimate, inputs: vec![self], kept: vec![] }
    }

    pub(super) fn estimated(mut self, change: impl FnOnce(&mut Estimate)) -> Plan {
        change(&mut self.estimate);

        self
    }

    pub(super) fn join(self, inner: Plan, is_left: bool) -> Plan {
        if matches!(self.operator, Operator::Row) && !is_left {
            return inner;
        }
        let rows = if is_left { inner.estimate.rows.max(1.0) } else { inner.estimate.rows };
        let estimate = self.estimate.joined(Estimate { rows, ..inner.estimate });
        Plan { operator: Operator::Join { is_left }, estimate, inputs: vec![self, inner], kept: vec![] }
    }

    pub(super) fn append(mut inputs: Vec<Plan>) -> Plan {
        if inputs.len() == 1 {
            return inputs.remove(0);
        }
        let sum = |part: fn(&Estimate) -> f64| inputs.iter().map(|input| part(&input.estimate)).sum::<f64>();
        let estimate = Estimate {
            rows: sum(|input| input.rows).max(1.0),
            startup: sum(|input| input.startup),
            cost: sum(|input| input.cost),
            once: sum(|input| input.once),
            credit: sum(|input| input.credit),
            has_effects: inputs.iter().any(|input| input.estimate.has_effects),
            ..Estimate::default()
        };
        Plan { operator: Operator::Append, inputs, estimate, kept: vec![] }
    }
}

impl Operator {
    /// Visits the expressions that the operator evaluates.
    pub(super) fn each_expr(&self, visit: &mut dyn FnMut(&Expr)) {
        match self {
            Operator::Scan(scan) => scan.search.values().flatten().for_each(visit),
            Operator::Candidates(search) => search.prunings.iter().map(|(_, value)| value).chain([&search.target]).for_each(visit),
            Operator::Compute(values) => values.iter().for_each(|(_, value)| visit(value)),
            Operator::Keys { array, .. } => visit(array),
            Operator::Catalog(read) => read.key.iter().for_each(|(_, value)| visit(value)),
            Operator::Functions(functions, _) => functions.iter().for_each(|function| visit(&function.expr)),
            Operator::Filter(exprs) | Operator::Distinct(exprs) | Operator::Route { key: exprs, .. } => exprs.iter().for_each(visit),
            Operator::SetOp { keys, .. } => keys.iter().for_each(visit),
            Operator::Hash(pairs) => pairs.iter().flatten().for_each(visit),
            Operator::Group(grouping) => {
                grouping.keys.iter().chain(&grouping.determined).for_each(|(_, key)| visit(key));
                for (_, aggregate) in &grouping.aggregates {
                    let order = aggregate.order.iter().map(|order| &order.key);
                    aggregate.call.args.iter().chain(order).chain(&aggregate.filter).for_each(&mut *visit);
                }
            }
            Operator::Window(window) => {
                window.partition.iter().chain(window.order.iter().map(|order| &order.key)).for_each(&mut *visit);
                window.calls.iter().flat_map(|(_, call)| call.call.args.iter().chain(&call.filter)).for_each(visit);
            }
            Operator::Sort { keys, .. } => keys.iter().for_each(|order| visit(&order.key)),
            Operator::Limit(counts, _) => counts.iter().flatten().for_each(visit),
            Operator::Row | Operator::Ephemeral(..) | Operator::With { .. } | Operator::Iterations(_) | Operator::Reset(_) => {}
            Operator::Join { .. } | Operator::Append | Operator::Lock(..) | Operator::Nearest(_) | Operator::Shortlist { .. } => {}
            Operator::Credit(_) => {}
        }
    }
}

impl Search {
    /// Returns the values that the search needs: equalities, bounds, pattern and terms, in that order.
    pub(super) fn values(&self) -> impl Iterator<Item = Option<&Expr>> {
        let bounds = self.bounds.iter().flatten().flat_map(|(values, _)| values);
        self.equal.iter().map(Option::as_ref).chain(bounds.chain(&self.pattern).chain(self.terms.iter().map(|(_, value)| value)).map(Some))
    }
}

impl LockTarget {
    pub(super) fn columns(&self) -> impl Iterator<Item = Id> {
        self.tables.iter().flat_map(|table| table.key_columns.iter().copied()).chain([self.row_id]).chain(self.table_oid)
    }
}
