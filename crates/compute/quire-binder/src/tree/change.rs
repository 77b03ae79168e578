//! Bound INSERT, UPDATE, DELETE and MERGE.
//!
//! A binder that expands definitions replaces an updatable view by the relation below it, so all expressions and column positions
//! refer to the relation whose rows change. Other binders leave the statement as it was written.

pub use quire_syntax::marks::Overriding;
use std::sync::Arc;

use quire_types::{ColumnDef, ColumnId, TableDef, TableId, ViewDef};

use super::walk::{Visit, VisitMut, each};
use super::{Column, Cte, DefinitionRef, Expr, FromItem, Id, Query, Relation, Source};

/// The pseudo-column id that stands for the keyword DEFAULT in VALUES and SET, until the binder expands defaults.
pub const DEFAULT: Id = Id(0);

/// A bound INSERT, UPDATE, DELETE or MERGE statement.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub with: Vec<Cte>,
    /// The table or view that the statement modifies. A view that remains after expansion has an INSTEAD OF trigger.
    pub target: Relation,
    /// The updatable views that were expanded to reach the target, innermost first, each with its WHERE condition.
    pub views: Vec<(DefinitionRef<ViewDef>, Option<Expr>)>,
    /// The FROM list of an UPDATE, the USING list of a DELETE, or the source of a MERGE.
    pub from: Vec<FromItem>,
    /// The WHERE condition, or the ON condition of a MERGE. CURRENT OF is a call of `quire_current_of` with the cursor's name, the table's
    /// oid and the row id.
    pub filter: Option<Expr>,
    pub action: Action,
    /// The view check options and row security conditions that rows must pass, in the order in which they are tested.
    pub checks: Vec<RowCheck>,
    pub returning: Option<Returning>,
    /// An id greater than every id in the statement and in the WITH queries that it reads.
    pub next_id: Id,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Insert(Insert, Option<Box<OnConflict>>),
    Update(Assignments),
    Delete,
    Merge(Vec<MergeClause>),
}

/// The columns and rows that an INSERT adds. Columns that are not listed get their defaults.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Insert {
    /// The indexes of the inserted columns among the target's columns, without duplicates.
    pub columns: Vec<usize>,
    /// The rows of VALUES, with one value of each column's type. DEFAULT VALUES is one empty row. Values for parts of a column are nested
    /// [`WithPart`](super::ExprKind::WithPart) expressions around a NULL.
    pub rows: Vec<Vec<Expr>>,
    /// The query of INSERT … SELECT. With a query, `rows` has one row, which reads the query's result columns.
    pub query: Option<Box<Query>>,
    /// The OVERRIDING clause of an INSERT as written. The binder's expansion of defaults has already applied it to the columns and rows.
    pub overriding: Option<Overriding>,
}

/// The name of the built-in function that WHERE CURRENT OF is bound to.
pub const CURRENT_OF: &str = "quire_current_of";

/// The bound SET list of an UPDATE, MERGE or ON CONFLICT DO UPDATE.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Assignments {
    /// The indexes of the assigned columns among the target's columns, without duplicates.
    pub columns: Vec<usize>,
    /// The new value of each assigned column, coerced to the column's type.
    pub values: Vec<Expr>,
    /// The subqueries of `(a, b) = (SELECT …)`, each with the column id through which the values read its row's fields.
    pub subqueries: Vec<(Id, Expr)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OnConflict {
    pub target: ConflictTarget,
    /// The index, among the table's constraints, of the arbiter that ON CONFLICT's target names; `None` means all unique constraints. It is
    /// set when the statement is bound for execution.
    pub arbiter: Option<usize>,
    /// The arbiter constraint of each partition that has one, if the partitioned table itself has no matching index.
    pub partition_arbiters: Vec<(TableId, usize)>,
    /// The DO UPDATE action of ON CONFLICT, or `None` for DO NOTHING.
    pub update: Option<ConflictUpdate>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConflictTarget {
    Any,
    Constraint(String),
    Index { keys: Vec<Expr>, predicate: Option<Expr> },
}

/// The DO UPDATE action of ON CONFLICT.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConflictUpdate {
    /// The `excluded` relation of ON CONFLICT: the row proposed for insertion, with one column for each of the target's. Tree traversals
    /// skip it, and its source has no meaning.
    pub excluded: Relation,
    pub set: Assignments,
    pub filter: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MergeClause {
    pub kind: MatchKind,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

/// The rows of a MERGE's join that a WHEN clause applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MatchKind {
    Matched,
    /// The source rows without a row of the target: WHEN NOT MATCHED, with or without BY TARGET.
    OnlySource,
    /// The target's rows without a source row: WHEN NOT MATCHED BY SOURCE.
    OnlyTarget,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MergeAction {
    /// MERGE's INSERT action, which has one row and no query.
    Insert(Insert),
    Update(Assignments),
    Delete,
    Nothing,
}

/// A row security or view check condition over the target's columns, which certain rows of a statement must satisfy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RowCheck {
    pub kind: CheckKind,
    /// The name of the view or table whose check option or row security policies a row check enforces. The checked rows may belong to a
    /// partition.
    pub relation: String,
    /// The name of the restrictive row security policy that a row check enforces, or `None` for the combined permissive policies and for a
    /// view's check option.
    pub name: Option<String>,
    pub condition: Expr,
}

/// The rows that a check applies to. All kinds but `View` come from row security policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CheckKind {
    /// A view's CHECK OPTION, which tests all written rows.
    View,
    Inserted,
    /// A policy check on the new versions of updated rows.
    Updated,
    /// A policy check on the existing rows that ON CONFLICT DO UPDATE finds.
    Conflicting,
    /// A policy check on the existing rows that a MERGE updates.
    MergeUpdate,
    /// A policy check on the existing rows that a MERGE deletes.
    MergeDelete,
}

/// A bound RETURNING list. The target's columns refer to the row as it was written or deleted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Returning {
    pub columns: Vec<Column>,
    pub values: Vec<Expr>,
    /// The relations `old` and `new`, if the list reads or renames them. Expansion replaces their columns by the target's, by NULLs or by
    /// the columns of `found`.
    pub versions: Vec<ReturnedVersion>,
    /// The values that the list reads from a row as it was before the change, each with the column id that stands for it. Their expressions
    /// read the target's columns. For an inserted row, every such value is NULL.
    pub found: Vec<(Id, Expr)>,
    /// The id of the `text` column that stands for `merge_action()`. It is set for every MERGE.
    pub merge_action: Option<Id>,
}

/// The relation `old` or `new` of a RETURNING list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReturnedVersion {
    pub is_new: bool,
    /// A relation with one column for each of the target's. Tree traversals skip it, and its source has no meaning.
    pub relation: Relation,
}

impl Change {
    /// Returns the values that RETURNING reads from rows as they were before the change: [`Returning::found`].
    pub fn found_values(&self) -> &[(Id, Expr)] {
        self.returning.as_ref().map(|returning| returning.found.as_slice()).unwrap_or_default()
    }

    /// Returns the columns of the RETURNING list, or `None` if there is none.
    pub fn columns(&self) -> Option<&[Column]> {
        self.returning.as_ref().map(|returning| returning.columns.as_slice())
    }

    /// Returns the first word of the statement's command tag, such as `INSERT`.
    pub fn command(&self) -> &'static str {
        match self.action {
            Action::Insert(..) => "INSERT",
            Action::Update(_) => "UPDATE",
            Action::Delete => "DELETE",
            Action::Merge(_) => "MERGE",
        }
    }

    /// Returns the ON CONFLICT DO UPDATE action, if the statement is an INSERT that has one.
    pub fn conflict_update(&mut self) -> Option<&mut ConflictUpdate> {
        if let Action::Insert(_, Some(conflict)) = &mut self.action { conflict.update.as_mut() } else { None }
    }

    /// Returns each list of columns that the statement assigns, and whether the list is for inserted rows as opposed to updated ones.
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

/// Defines the traversal of a data-modifying statement, once for shared and once for mutable references.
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
                each!(returning, $walk, visit);
            }
        }

        impl Returning {
            fn $walk(&$($mut)? self, visit: &mut $visit<'_>) {
                each!((_, value) in &$($mut)? self.found => value.$walk(visit));
                each!(&$($mut)? self.values, $walk, visit);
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

/// Builds a table definition that has only a view's name and columns.
pub fn as_table(view: &ViewDef) -> TableDef {
    let mut columns: Vec<_> =
        view.columns.iter().zip(1..).map(|((name, ty), number)| ColumnDef::new(ColumnId(number), name, *ty)).collect();
    view.defaults.iter().for_each(|(place, sql)| columns[*place].default = Some(sql.clone()));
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
        replica_identity: Default::default(),
        foreign: None,
        arrow: Default::default(),
    }
}

impl Change {
    /// Creates a data-modifying statement with only a target and an action. The caller must set `next_id`.
    pub fn new(target: Relation, action: Action) -> Change {
        let (with, views, from, checks) = Default::default();
        Change { with, target, views, from, filter: None, action, checks, returning: None, next_id: Id(0) }
    }

    /// Returns the definition of the statement's target. A view is presented as a table with only its columns.
    pub fn table(&self) -> Arc<TableDef> {
        definition(&self.target)
    }
}

/// Returns the table definition of a statement's target relation. A view is presented as a table with only its columns.
pub(crate) fn definition(target: &Relation) -> Arc<TableDef> {
    match &target.source {
        Source::Table(table) => table.def.0.clone(),
        Source::View(view, _) => Arc::new(as_table(view)),
        _ => unreachable!("a target is a table or a view"),
    }
}
