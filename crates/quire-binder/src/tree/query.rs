//! Bound queries.

use quire_types::{LockMode, SequenceDef, TableDef, ViewDef};

use super::{Call, Column, Defined, Expr, Id, Statement};
use crate::Type;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Query {
    pub with: Vec<Cte>,
    pub body: Body,
    /// The result. Its ids are new, also where a target is a plain column.
    pub columns: Vec<Column>,
    /// Keys are places among a SELECT's targets, or among the columns of another body.
    pub order: Vec<SortKey<usize>>,
    /// A `bigint`.
    pub offset: Option<Expr>,
    /// A `bigint`.
    pub limit: Option<Expr>,
    pub with_ties: bool,
    /// The locking clauses as written, each with the relations behind OF. [`Table::lock`] has their effect.
    pub locks: Vec<(RowLock, Vec<Id>)>,
}

impl Query {
    /// A query without WITH, ORDER BY, limits and locks.
    pub fn new(body: Body, columns: Vec<Column>) -> Query {
        Query { with: vec![], body, columns, order: vec![], offset: None, limit: None, with_ties: false, locks: vec![] }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    Select(Box<Select>),
    /// Each value has the oid of its column.
    Values(Vec<Vec<Expr>>),
    SetOperation(SetOperation),
}

/// Combines two or more queries from left to right. A column of a query may have a type that casts implicitly to the result's.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SetOperation {
    pub operator: SetOperator,
    pub all: bool,
    pub queries: Vec<Query>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

/// The fields stand in the order of evaluation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Select {
    pub from: Vec<FromItem>,
    pub filter: Option<Expr>,
    /// Later clauses, and the subqueries in them, read only the ids that the grouping defines, and no column of FROM.
    pub grouping: Option<Grouping>,
    pub having: Option<Expr>,
    pub windows: Vec<Window>,
    /// One for each column of the result, then those that only ORDER BY or DISTINCT ON needs. Targets and group keys may call functions
    /// that return sets.
    pub targets: Vec<Expr>,
    pub distinct: Option<Distinct>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Distinct {
    Rows,
    /// Places among the targets.
    On(Vec<usize>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SortKey<T> {
    pub key: T,
    pub descending: bool,
    pub nulls_first: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Grouping {
    /// No two are equal.
    pub keys: Vec<(Id, Expr)>,
    /// Columns that the query reads and that a grouped primary key determines. They count as keys of every set.
    pub determined: Vec<(Id, Expr)>,
    /// The items of GROUP BY as written, if ROLLUP, CUBE or GROUPING SETS is among them.
    pub written_sets: Vec<GroupingSet>,
    /// GROUP BY DISTINCT
    pub is_distinct: bool,
    /// The sets of keys that `written_sets` stands for; none for a plain GROUP BY.
    pub sets: Vec<Vec<Id>>,
    /// Also those that stand in subqueries and belong to this query. Only volatile ones are there twice.
    pub aggregates: Vec<(Id, Aggregate)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum GroupingSet {
    Keys(Vec<Id>),
    Rollup(Vec<Vec<Id>>),
    Cube(Vec<Vec<Id>>),
    Sets(Vec<GroupingSet>),
}

/// A call of an aggregate or of a window function. `count(*)` has no arguments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Aggregate {
    /// With WITHIN GROUP, the arguments are the direct ones, which read group keys.
    pub call: Call,
    pub ty: Type,
    pub distinct: bool,
    /// ORDER BY, or WITHIN GROUP.
    pub order: Vec<SortKey<Expr>>,
    pub filter: Option<Expr>,
    pub ignores_nulls: bool,
}

/// A window, complete with what it takes from a named one, and the calls over it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Window {
    /// The name in the WINDOW clause.
    pub name: Option<String>,
    pub partition: Vec<Expr>,
    pub order: Vec<SortKey<Expr>>,
    pub frame: Option<Frame>,
    pub calls: Vec<(Id, Aggregate)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Frame {
    pub units: FrameUnits,
    pub start: FrameBound,
    pub end: FrameBound,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

/// A distance is a `bigint`, or for RANGE of the type that `in_range` takes for the key. `None` is UNBOUNDED.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FrameBound {
    Preceding(Option<Expr>),
    CurrentRow,
    Following(Option<Expr>),
}

/// A WITH query. It reads only those that stand before it in the list, and itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cte {
    pub id: Id,
    pub name: String,
    /// The names behind the query's name, as written.
    pub column_aliases: Vec<String>,
    pub materialized: Option<bool>,
    /// The statement is a UNION of two queries, of which the second reads this WITH query.
    pub is_recursive: bool,
    pub statement: Statement,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FromItem {
    Relation(Box<Relation>),
    Join(Box<Join>),
}

/// A join has no columns of its own: a column that USING merges is bound as an expression over the two sides.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Join {
    pub kind: JoinKind,
    pub left: FromItem,
    pub right: FromItem,
    /// Also of USING and NATURAL; `None` for a cross join.
    pub condition: Option<Expr>,
    /// The columns that USING or NATURAL merges, with their values.
    pub using: Vec<(String, Expr)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Relation {
    /// The ids behind this one are those of the [`HiddenColumn`]s.
    pub id: Id,
    /// The alias, or else the source's name.
    pub name: String,
    /// One for each column that the source has today, in the source's order, under its alias if it has one.
    pub columns: Vec<Column>,
    /// The type of [`HiddenColumn::WholeRow`].
    pub row_type: Type,
    /// The source reads columns of relations to its left.
    pub is_lateral: bool,
    pub source: Source,
}

/// Columns that `*` does not show. All but the first belong to tables only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HiddenColumn {
    /// All columns as one value, which is NULL where an outer join has no row.
    WholeRow,
    /// The `bigint` by which a change names a row. No user can name it.
    RowId,
    TableOid,
    Ctid,
    Xmin,
    Xmax,
    Cmin,
    Cmax,
}

impl HiddenColumn {
    pub const ALL: [HiddenColumn; 8] = {
        use HiddenColumn::*;
        [WholeRow, RowId, TableOid, Ctid, Xmin, Xmax, Cmin, Cmax]
    };

    /// The name of a system column.
    pub fn name(self) -> Option<&'static str> {
        (self as usize).checked_sub(2).map(|at| ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"][at])
    }

    /// The column's id in the relation with this id.
    pub fn id(self, relation: Id) -> Id {
        Id(relation.0 + 1 + self as u32)
    }

    pub fn ty(self, row_type: Type) -> Type {
        match self {
            HiddenColumn::WholeRow => row_type,
            HiddenColumn::TableOid => Type::OID,
            HiddenColumn::Ctid => Type::TID,
            _ => Type::INT8,
        }
    }
}

impl Relation {
    pub fn hidden(&self, column: HiddenColumn) -> Expr {
        Expr::column(column.id(self.id), column.ty(self.row_type))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Source {
    Table(Table),
    /// The query is there if the binder expands definitions. Its columns have the types of the view's.
    View(Defined<ViewDef>, Option<Box<Query>>),
    Sequence(Defined<SequenceDef>),
    /// A system catalog: its schema and name.
    System(&'static str, &'static str),
    /// Rows that the session holds under this number: a transition table, or what a change has returned.
    Ephemeral(u64),
    Subquery(Box<Query>),
    Cte(Id),
    /// Functions whose rows stand side by side, as in ROWS FROM. With ordinality the relation's last column counts the rows.
    Functions {
        functions: Vec<TableFunction>,
        with_ordinality: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Table {
    pub def: Defined<TableDef>,
    /// ONLY: without the rows of partitions and children.
    pub only: bool,
    pub purpose: Purpose,
    /// What row security asks of the relation's columns. No other condition may see a row that fails it.
    pub policy: Option<Expr>,
    /// By a locking clause of this query, or of a query that has this one in its FROM.
    pub lock: Option<RowLock>,
    pub sample: Option<Box<Sample>>,
}

/// Why a statement reads a table, and so which permit it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// The statement names the table in a query.
    Select,
    /// The statement finds rows to change, or reads through a view or a policy.
    Find,
    /// Quire checks a constraint or rewrites the table. No row reaches the client.
    Constraint,
}

/// TABLESAMPLE
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Sample {
    pub method: &'static str,
    /// A `real`.
    pub percent: Expr,
    /// A `double precision`.
    pub seed: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TableFunction {
    /// Yields one row, unless it calls a function that returns a set.
    pub expr: Expr,
    /// The number of fields if the value is a row whose fields are the columns; `None` if the value is the one column.
    pub fields: Option<usize>,
    pub has_definition_list: bool,
}

/// How a locking clause locks rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RowLock {
    /// One of the four from `ForKeyShare` to `ForUpdate`.
    pub mode: LockMode,
    pub wait: LockWait,
}

/// What a locking clause does about a row that another transaction has locked. Of several clauses for one table the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockWait {
    Wait,
    SkipLocked,
    NoWait,
}

impl RowLock {
    /// What two clauses for one table come to.
    pub fn and(self, other: RowLock) -> RowLock {
        RowLock { mode: self.mode.max(other.mode), wait: self.wait.max(other.wait) }
    }

    /// The words behind FOR.
    pub fn strength(self) -> &'static str {
        match self.mode {
            LockMode::ForKeyShare => "KEY SHARE",
            LockMode::ForShare => "SHARE",
            LockMode::ForNoKeyUpdate => "NO KEY UPDATE",
            _ => "UPDATE",
        }
    }
}
