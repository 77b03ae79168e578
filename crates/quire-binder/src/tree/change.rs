//! Bound INSERT, UPDATE, DELETE and MERGE.
//!
//! A binder that expands definitions replaces an updatable view by the relation below it, so all expressions and column positions
//! refer to the relation whose rows change. Other binders leave the statement as it was written.

pub use quire_syntax::marks::Overriding;
use std::sync::Arc;

use quire_types::{ColumnDef, ColumnId, TableDef, TableId, ViewDef};

use super::walk::{Visit, VisitMut, each};
use super::{Column, Cte, Defined, Expr, FromItem, Id, Query, Relation, Source};

/// The column that stands for the word DEFAULT in VALUES and SET, unless the binder expands definitions.
pub const DEFAULT: Id = Id(0);

/// A statement that changes rows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub with: Vec<Cte>,
    /// A table or a view. A view that is left after expansion has an INSTEAD OF trigger.
    pub target: Relation,
    /// The expanded views above the target, the lowest first, each with its WHERE.
    pub views: Vec<(Defined<ViewDef>, Option<Expr>)>,
    /// UPDATE's FROM, DELETE's USING, or the one source of a MERGE.
    pub from: Vec<FromItem>,
    /// WHERE, or MERGE's ON. CURRENT OF is a call of `quire_current_of` with the cursor's name, the table's oid and the row id.
    pub filter: Option<Expr>,
    pub action: Action,
    /// In the order in which they are tested.
    pub checks: Vec<RowCheck>,
    pub returning: Option<Returning>,
    /// Greater than every id in the change and in the WITH queries that it reads.
    pub next_id: Id,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Insert(Insert, Option<Box<OnConflict>>),
    Update(Assignments),
    Delete,
    Merge(Vec<MergeClause>),
}

/// New rows. The columns that are not listed get their defaults.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Insert {
    /// Positions among the target's columns, each once.
    pub columns: Vec<usize>,
    /// The rows of VALUES, with one value of each column's type. DEFAULT VALUES is one empty row. Values for parts of a column are
    /// nested [`WithPart`](super::ExprKind::WithPart) around a NULL.
    pub rows: Vec<Vec<Expr>>,
    /// With a query, `rows` has one row, which reads the query's result columns.
    pub query: Option<Box<Query>>,
    /// Expansion has applied the clause to the other fields.
    pub overriding: Option<Overriding>,
}

/// The name of the built-in function that WHERE CURRENT OF is bound to.
pub const CURRENT_OF: &str = "quire_current_of";

/// SET
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Assignments {
    /// Positions among the target's columns, each once.
    pub columns: Vec<usize>,
    /// One value of each column's type.
    pub values: Vec<Expr>,
    /// The subqueries of `(a, b) = (SELECT …)`. The values read the fields of such a row from the column with this id.
    pub subqueries: Vec<(Id, Expr)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OnConflict {
    pub target: ConflictTarget,
    /// The place among the table's constraints of the one that `target` means; `None` for all of them. Expansion finds it.
    pub arbiter: Option<usize>,
    /// The arbiter of each partition that has one, if the partitioned table has no index that `target` means.
    pub partition_arbiters: Vec<(TableId, usize)>,
    /// `None` for DO NOTHING.
    pub update: Option<ConflictUpdate>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConflictTarget {
    Any,
    Constraint(String),
    Index { keys: Vec<Expr>, predicate: Option<Expr> },
}

/// DO UPDATE
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConflictUpdate {
    /// The new row, with one column for each of the target's. Walks do not visit this relation, whose source has no meaning.
    pub excluded: Relation,
    pub set: Assignments,
    pub filter: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MergeClause {
    pub is_matched: bool,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MergeAction {
    /// One row, and no query.
    Insert(Insert),
    Update(Assignments),
    Delete,
    Nothing,
}

/// A condition over the target's columns that has to be true of certain rows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RowCheck {
    pub kind: CheckKind,
    /// The name of the view, or of the table that has the policies. The rows may be those of a partition.
    pub relation: String,
    /// The restrictive policy; `None` for the permissive policies together, and for a view.
    pub name: Option<String>,
    pub condition: Expr,
}

/// Which rows a check tests. All but the first kind are policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CheckKind {
    /// A view's CHECK OPTION tests all written rows.
    View,
    Inserted,
    /// The new versions of updated rows.
    Updated,
    /// The existing rows that DO UPDATE meets.
    Conflicting,
    /// The existing rows that a MERGE updates.
    MergeUpdate,
    /// The existing rows that a MERGE deletes.
    MergeDelete,
}

/// RETURNING. The target's columns are those of the row as it was written or deleted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Returning {
    pub columns: Vec<Column>,
    pub values: Vec<Expr>,
}

impl Change {
    /// The result's columns; `None` without RETURNING.
    pub fn columns(&self) -> Option<&[Column]> {
        self.returning.as_ref().map(|returning| returning.columns.as_slice())
    }

    /// The first word of the command tag.
    pub fn command(&self) -> &'static str {
        match self.action {
            Action::Insert(..) => "INSERT",
            Action::Update(_) => "UPDATE",
            Action::Delete => "DELETE",
            Action::Merge(_) => "MERGE",
        }
    }

    /// The DO UPDATE of an INSERT.
    pub fn conflict_update(&mut self) -> Option<&mut ConflictUpdate> {
        if let Action::Insert(_, Some(conflict)) = &mut self.action { conflict.update.as_mut() } else { None }
    }

    /// Each list of columns that get values, and whether it belongs to new rows.
    pub fn assigned_columns(&mut self) -> Vec<(&mut Vec<usize>, bool)> {
        let mut lists = vec![];
        match &mut self.action {
            Action::Insert(insert, conflict) => {
                lists.push((&mut insert.columns, true));
                lists
                    .extend(conflict.as_mut().and_then(|conflict| conflict.update.as_mut()).map(|update| (&mut update.set.columns, false)));
            }
            Action::Update(set) => lists.push((&mut set.columns, false)),
            Action::Delete => {}
            Action::Merge(clauses) => lists.extend(clauses.iter_mut().filter_map(|clause| match &mut clause.action {
                MergeAction::Insert(insert) => Some((&mut insert.columns, true)),
                MergeAction::Update(set) => Some((&mut set.columns, false)),
                MergeAction::Delete | MergeAction::Nothing => None,
            })),
        }
        lists
    }
}

/// Defines a walk once for shared and for mutable references.
macro_rules! define_change_walk {
    ($visit:ident, $walk:ident $(, $mut:tt)?) => {
        impl Change {
            pub fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                let Change { with, target, views, from, filter, action, checks, returning, next_id: _ } = self;
                each!(with, $walk, visit);
                target.$walk(visit);
                each!((_, condition) in views => each!(condition, $walk, visit));
                each!(from, $walk, visit);
                each!(filter, $walk, visit);
                match action {
                    Action::Insert(insert, conflict) => {
                        insert.$walk(visit);
                        each!(conflict, $walk, visit);
                    }
                    Action::Update(set) => set.$walk(visit),
                    Action::Delete => {}
                    Action::Merge(clauses) => each!(clauses, $walk, visit),
                }
                each!(check in checks => check.condition.$walk(visit));
                each!(returning in returning => each!(&$($mut)? returning.values, $walk, visit));
            }
        }

        impl Insert {
            fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                each!(&$($mut)? self.query, $walk, visit);
                each!(row in &$($mut)? self.rows => each!(row, $walk, visit));
            }
        }

        impl Assignments {
            fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                each!((_, subquery) in &$($mut)? self.subqueries => subquery.$walk(visit));
                each!(&$($mut)? self.values, $walk, visit);
            }
        }

        impl OnConflict {
            fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                if let ConflictTarget::Index { keys, predicate } = &$($mut)? self.target {
                    each!(keys, $walk, visit);
                    each!(predicate, $walk, visit);
                }
                if let Some(update) = &$($mut)? self.update {
                    update.set.$walk(visit);
                    each!(&$($mut)? update.filter, $walk, visit);
                }
            }
        }

        impl MergeClause {
            fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                each!(&$($mut)? self.condition, $walk, visit);
                match &$($mut)? self.action {
                    MergeAction::Insert(insert) => insert.$walk(visit),
                    MergeAction::Update(set) => set.$walk(visit),
                    MergeAction::Delete | MergeAction::Nothing => {}
                }
            }
        }
    };
}

define_change_walk!(Visit, walk);
define_change_walk!(VisitMut, walk_mut, mut);

/// A view as a table with just its columns.
pub fn as_table(view: &ViewDef) -> TableDef {
    let columns: Vec<_> = view.columns.iter().zip(1..).map(|((name, ty), number)| ColumnDef::new(ColumnId(number), name, *ty)).collect();
    TableDef {
        id: view.id,
        schema: view.schema,
        name: view.name.clone(),
        version: 1,
        next_column_id: ColumnId(columns.len() as u32 + 1),
        earlier: Default::default(),
        columns,
        constraints: vec![],
        clustering: vec![],
        row_security: Default::default(),
        inheritance: Default::default(),
        arrow: Default::default(),
    }
}

impl Change {
    /// A change without further clauses. The caller sets `next_id`.
    pub fn new(target: Relation, action: Action) -> Change {
        let (with, views, from, checks) = Default::default();
        Change { with, target, views, from, filter: None, action, checks, returning: None, next_id: Id(0) }
    }

    /// The target's definition. A view counts as a table with just its columns.
    pub fn table(&self) -> Arc<TableDef> {
        definition(&self.target)
    }
}

/// The definition of the target of a change. A view counts as a table with just its columns.
pub(crate) fn definition(target: &Relation) -> Arc<TableDef> {
    match &target.source {
        Source::Table(table) => table.def.0.clone(),
        Source::View(view, _) => Arc::new(as_table(view)),
        _ => unreachable!("a target is a table or a view"),
    }
}
