//! Bound queries.

use std::collections::HashSet;

use quire_types::{LockMode, SequenceDef, TableDef, ViewDef};

use super::{Call, Column, DefinitionRef, Expr, ExprKind, Files, Id, Statement};
use crate::Type;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Query {
    pub with: Vec<Cte>,
    pub body: Body,
    /// The query's result columns. They have fresh ids, even where a target is a plain column.
    pub columns: Vec<Column>,
    /// The ORDER BY keys, as indexes into a SELECT's targets, or into the result columns of another body.
    pub order: Vec<SortKey<usize>>,
    /// The OFFSET expression, of type `bigint`.
    pub offset: Option<Expr>,
    /// The LIMIT expression, of type `bigint`.
    pub limit: Option<Expr>,
    pub with_ties: bool,
    /// The locking clauses as written, each with the relations after OF. Their effect is in [`Table::lock`].
    pub locks: Vec<(RowLock, Vec<Id>)>,
}

impl Query {
    /// Creates a query without WITH, ORDER BY, limits or locking clauses.
    pub fn new(body: Body, columns: Vec<Column>) -> Query {
        Query { with: vec![], body, columns, order: vec![], offset: None, limit: None, with_ties: false, locks: vec![] }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    Select(Box<Select>),
    /// The rows of a VALUES list. Each value has the type oid of its column.
    Values(Vec<Vec<Expr>>),
    SetOperation(SetOperation),
}

/// A UNION, INTERSECT or EXCEPT of two or more queries, from left to right. An operand's column may have a type that casts implicitly to
/// the result's.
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

/// A bound SELECT. Its fields are in the order of evaluation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Select {
    pub from: Vec<FromItem>,
    pub filter: Option<Expr>,
    /// The GROUP BY keys and aggregates, if the SELECT is grouped. Later clauses and their subqueries then read only the ids that the
    /// grouping defines, and no column of FROM.
    pub grouping: Option<Grouping>,
    pub having: Option<Expr>,
    pub windows: Vec<Window>,
    /// The target expressions: one for each result column, followed by those that only ORDER BY or DISTINCT ON needs. Targets and grouping
    /// keys may call set-returning functions.
    pub targets: Vec<Expr>,
    pub distinct: Option<Distinct>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Distinct {
    Rows,
    /// DISTINCT ON, with the indexes of its keys among the targets.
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
    /// The distinct grouping keys, each with the id by which later clauses read it.
    pub keys: Vec<(Id, Expr)>,
    /// The ungrouped columns that the query reads and that depend functionally on a grouped primary key. They count as keys of every
    /// grouping set.
    pub determined: Vec<(Id, Expr)>,
    /// The items of GROUP BY as written, if they include ROLLUP, CUBE or GROUPING SETS.
    pub written_sets: Vec<GroupingSet>,
    /// Whether the clause is GROUP BY DISTINCT, which removes duplicate grouping sets.
    pub is_distinct: bool,
    /// The expanded grouping sets, as lists of key ids. Empty for a plain GROUP BY.
    pub sets: Vec<Vec<Id>>,
    /// The aggregates that this query computes, including those written inside its subqueries. Only volatile ones appear twice.
    pub aggregates: Vec<(Id, Aggregate)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum GroupingSet {
    Keys(Vec<Id>),
    Rollup(Vec<Vec<Id>>),
    Cube(Vec<Vec<Id>>),
    Sets(Vec<GroupingSet>),
}

/// A bound call of an aggregate or window function. `count(*)` has no arguments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Aggregate {
    /// The aggregate function and its arguments. With WITHIN GROUP these are the direct arguments, which read grouping keys.
    pub call: Call,
    pub ty: Type,
    pub distinct: bool,
    /// The sort keys of the aggregate's ORDER BY or WITHIN GROUP.
    pub order: Vec<SortKey<Expr>>,
    pub filter: Option<Expr>,
    pub ignores_nulls: bool,
}

/// A bound window definition, including the clauses that it inherits from a named window, with the calls that are computed over it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Window {
    /// The window's name in the WINDOW clause, if it has one.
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

/// One end of a window frame. An offset is a `bigint`, or for RANGE of the type that `in_range` takes for the key. `None` means UNBOUNDED.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FrameBound {
    Preceding(Option<Expr>),
    CurrentRow,
    Following(Option<Expr>),
}

/// A bound WITH query. It reads only itself and the WITH queries before it in the list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cte {
    pub id: Id,
    pub name: String,
    /// The column names listed after the WITH query's name, as written.
    pub column_aliases: Vec<String>,
    pub materialized: Option<bool>,
    /// Whether the WITH query is recursive: a UNION of two queries, of which the second reads the WITH query itself.
    pub is_recursive: bool,
    pub statement: Statement,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FromItem {
    Relation(Box<Relation>),
    Join(Box<Join>),
}

/// Returns the ids of all columns of a FROM list, including hidden columns.
pub fn column_ids(from: &[FromItem]) -> HashSet<Id> {
    let mut ids = HashSet::new();
    let mut items = Vec::from_iter(from);
    while let Some(item) = items.pop() {
        match item {
            FromItem::Join(join) => items.extend([&join.left, &join.right]),
            FromItem::Relation(relation) => {
                ids.extend(relation.columns.iter().map(|column| column.id));
                ids.extend(HiddenColumn::ALL.map(|column| column.id(relation.id)));
            }
        }
    }
    ids
}

/// A bound join of two FROM items. It has no columns of its own: a column that USING merges is an expression over the two sides.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Join {
    pub kind: JoinKind,
    pub left: FromItem,
    pub right: FromItem,
    /// The join condition, also when it comes from USING or NATURAL. `None` for a cross join.
    pub condition: Option<Expr>,
    /// The names and values of the columns that USING or NATURAL merges.
    pub using: Vec<(String, Expr)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    /// A left join in which each left row has only its closest partner. [`AsOfConditions`] reads its condition.
    AsOf,
}

/// The condition of an ASOF join: equalities, and then the comparison of MATCH_CONDITION.
pub struct AsOfConditions<'a> {
    /// The operands of each of these conditions. Both have one type; the first reads the left side, and the second the right side.
    pub operands: Vec<&'a [Expr]>,
    /// The operator of the last condition: `>=`, `>`, `<=` or `<`.
    pub comparison: &'static str,
}

impl<'a> AsOfConditions<'a> {
    pub fn of(condition: &'a Expr) -> Option<AsOfConditions<'a>> {
        let mut found = AsOfConditions { operands: vec![], comparison: "" };
        for part in condition.conjuncts() {
            let ExprKind::Operator(operator, operands) = &part.kind else { return None };
            found.operands.push(operands);
            found.comparison = operator.name;
        }
        Some(found)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Relation {
    /// The relation's id. The ids that follow it belong to its [`HiddenColumn`]s.
    pub id: Id,
    /// The relation's alias, or else the name of its source.
    pub name: String,
    /// The current columns of the relation's source, in the source's order, renamed by the alias if it lists names.
    pub columns: Vec<Column>,
    /// The type of the relation's whole-row value, [`HiddenColumn::WholeRow`].
    pub row_type: Type,
    /// Whether the relation is lateral: its source reads columns of relations to its left.
    pub is_lateral: bool,
    pub source: Source,
}

/// A column of a relation that `*` does not show: the whole row, or a system column of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HiddenColumn {
    /// All columns of a relation as one value, which is NULL where an outer join has no matching row.
    WholeRow,
    /// The `bigint` row id by which UPDATE and DELETE identify a row. Users cannot refer to it.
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

    /// Returns the SQL name of a system column, or `None` for the whole row and the row id.
    pub fn name(self) -> Option<&'static str> {
        (self as usize).checked_sub(2).map(|at| ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"][at])
    }

    /// Returns the column id of this hidden column, such as `ctid` or `tableoid`, in the bound relation with the given id.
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
    /// A view, with its query if the binder expands definitions. The query's columns have the types of the view's.
    View(DefinitionRef<ViewDef>, Option<Box<Query>>),
    Sequence(DefinitionRef<SequenceDef>),
    /// A system catalog, by its schema and name.
    System(&'static str, &'static str),
    /// Rows that the session holds under this number: a trigger's transition table, or the rows that a data-modifying statement returned.
    Ephemeral(u64),
    Files(Box<Files>),
    Subquery(Box<Query>),
    Cte(Id),
    /// Function calls whose rows are placed side by side, as in ROWS FROM. With ordinality, the relation's last column numbers the rows.
    Functions {
        functions: Vec<TableFunction>,
        with_ordinality: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Table {
    pub def: DefinitionRef<TableDef>,
    /// Whether the table is named with ONLY, which excludes the rows of partitions and child tables.
    pub only: bool,
    pub purpose: Purpose,
    /// The row security condition over the table's columns. No other condition may see a row that fails it.
    pub policy: Option<Expr>,
    /// The row lock from a locking clause of this query, or of a query that has this query in its FROM.
    pub lock: Option<RowLock>,
    pub sample: Option<Box<Sample>>,
}

/// The reason why a statement reads a table, which decides the permission that the read needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// The table is read because a query names it.
    Select,
    /// The table is read to find the rows to modify, or through a view or a policy.
    Find,
    /// The table is read to check a constraint or to rewrite it. No row reaches the client.
    Constraint,
}

/// A bound TABLESAMPLE clause.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Sample {
    pub method: &'static str,
    /// The percentage of rows to sample, of type `real`.
    pub percent: Expr,
    /// The seed of REPEATABLE, of type `double precision`.
    pub seed: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TableFunction {
    /// The function call in FROM. It yields one row, unless the function returns a set.
    pub expr: Expr,
    /// The number of fields if the function returns a row whose fields become the columns, or `None` if its value is the only column.
    pub fields: Option<usize>,
    pub has_definition_list: bool,
}

/// The lock mode and the wait policy of a locking clause such as FOR UPDATE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RowLock {
    /// The row lock mode: one of the four from `ForKeyShare` to `ForUpdate`.
    pub mode: LockMode,
    pub wait: LockWait,
}

/// How a locking clause treats a row that another transaction has locked: wait, skip or fail. Among several clauses for one table, the
/// greatest applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockWait {
    Wait,
    SkipLocked,
    NoWait,
}

impl RowLock {
    /// Combines two locking clauses for one table into the stronger mode and the stricter wait policy.
    pub fn and(self, other: RowLock) -> RowLock {
        RowLock { mode: self.mode.max(other.mode), wait: self.wait.max(other.wait) }
    }

    /// Returns the keywords after FOR that name the lock mode, such as `NO KEY UPDATE`.
    pub fn strength(self) -> &'static str {
        match self.mode {
            LockMode::ForKeyShare => "KEY SHARE",
            LockMode::ForShare => "SHARE",
            LockMode::ForNoKeyUpdate => "NO KEY UPDATE",
            _ => "UPDATE",
        }
    }
}
