//! The binder's scope: a stack of query levels, each with its FROM items and its WITH queries.

mod columns;
mod definitions;
mod privileges;
mod relations;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

pub use definitions::RowVersion;
use quire_error::sqlstate;
use quire_types::{ColumnId, RoleId, TableDef, TableId, ViewRead};

use crate::query::{NamedResult, WithQueries};
use crate::tree::{Aggregate, Column, Expr, ExprKind, HiddenColumn, Id, Relation, Source, Window};
use crate::{Binder, Clause, Dependency, Result, SqlError, Type};

/// The maximum number of column ids in a statement, which take some hundred megabytes; beyond it the statement fails with 54001. Views that
/// each read the next one twice double the number at each step.
const IDS_MAX: usize = 4_000_000;

pub(crate) struct Scope {
    /// The stack of query levels, innermost last. It is never empty.
    pub(crate) levels: Vec<Level>,
    pub(crate) text: TextContext,
    /// Information about each id that the binder has allocated in a statement, such as a column's or a relation's, indexed by the id.
    pub(crate) ids: Vec<IdInfo>,
    /// The relations whose columns require SELECT, each with the index of its entry in the required privileges once a column is read.
    selected: HashMap<Id, Option<usize>>,
    dependencies: HashSet<Dependency>,
    /// The views that are currently being expanded, and the tables whose policies are.
    expanding: Vec<TableId>,
    /// The total length of the texts of views and policies that have been bound.
    expanded_bytes: usize,
}

/// The context of the text that is being bound, which is either the statement itself or a stored definition.
#[derive(Default)]
pub(crate) struct TextContext {
    /// The index of the outermost nested query whose names the statement or catalog definition being bound can see.
    pub(crate) first_level: usize,
    /// The role that needs the privileges for the statement or catalog definition being bound, or `None` for the current role.
    pub(crate) role: Option<RoleId>,
    reads: Vec<ViewRead>,
    is_policy: bool,
    /// Whether the SQL being bound is the query of a view through which a statement modifies rows.
    is_changed_view: bool,
}

#[derive(Default)]
pub(crate) struct Level {
    pub(crate) items: Vec<Item>,
    pub(crate) visible_items: VisibleItems,
    /// Whether the FROM item that is being bound has referred to a column of an earlier item.
    pub(crate) has_lateral_reference: bool,
    pub(crate) clause: Clause,
    /// Whether this is the statement's top query level, whose WITH queries may modify rows.
    pub(crate) is_top: bool,
    pub(crate) with: WithQueries,
    pub(crate) aggregates: Vec<(Id, Aggregate)>,
    /// The arguments of `grouping(…)` calls, under placeholder ids that stand for grouping keys until GROUP BY is bound.
    pub(crate) grouping_arguments: Vec<(Id, Expr)>,
    pub(crate) windows: Vec<Window>,
    /// The result columns that a name may refer to if it is no column of FROM. Set only for QUALIFY and for definitions from the catalog.
    pub(crate) results: Vec<(String, Expr)>,
    /// The result columns that a name in HAVING or QUALIFY, or in a sort or grouping key, may refer to if it means nothing else.
    pub(crate) named_results: Vec<NamedResult>,
    /// Whether result column names take precedence over the columns of FROM, as in a HAVING that would otherwise read an ungrouped column.
    pub(crate) prefers_results: bool,
    /// The column id that stands for `merge_action()`, while the RETURNING list of a MERGE is being bound.
    pub(crate) merge_action: Option<Id>,
}

/// Which FROM items of a query level are visible to the expression that is being bound.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum VisibleItems {
    #[default]
    All,
    /// All earlier FROM items are visible, as lateral references.
    Lateral,
    /// Only the FROM items from this index on are visible, as in a join condition. A subquery in FROM sees none.
    From(usize),
}

/// Whether a FROM item's columns can be referenced by unqualified names, only by qualified names, or not at all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Visibility {
    /// The FROM item cannot be referenced, and only appears in error hints.
    Hidden,
    /// The FROM item's columns can be referenced only when qualified by the item's name.
    Qualified,
    #[default]
    Full,
}

/// A FROM item in the scope: a relation, or a join that has an alias or merges columns.
#[derive(Default)]
pub(crate) struct Item {
    pub(crate) name: Option<String>,
    /// The relation's schema, if the relation has no alias.
    pub(crate) schema: Option<String>,
    /// The relation's own name, if an alias hides it.
    pub(crate) hidden_name: Option<String>,
    pub(crate) columns: Vec<(String, Expr)>,
    /// The number of a FROM item's trailing columns that `*` does not expand to.
    pub(crate) unexpanded: usize,
    pub(crate) visibility: Visibility,
    /// Whether a lateral reference to this item is an error, because it is a statement's target or on the left of a RIGHT or FULL JOIN.
    pub(crate) refuses_lateral: bool,
    /// The relation's id and the expression for its whole row, or `None` for a join.
    pub(crate) relation: Option<(Id, Expr)>,
    pub(crate) table: Option<Arc<TableDef>>,
    pub(crate) catalog_oid: Option<u32>,
    /// Whether this is the `old` or `new` of a RETURNING list that has not declared the name. A variable of the same name, such as a
    /// trigger's NEW, takes precedence, as it did before PostgreSQL 18.
    pub(crate) is_implicit: bool,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct IdInfo {
    /// Whether an id in the bound tree stands for a column, an aggregate or a window call, and the nesting level of the query that computes
    /// it.
    pub(crate) value: Option<(ValueKind, usize)>,
    /// The id of the relation that the column belongs to.
    pub(crate) relation: Option<Id>,
    /// The oid of the table or view that the column comes from, and the column's number there.
    pub(crate) origin: Option<(u32, i16)>,
    /// The table or view that a bound column reference reads, and whether it reads a column, a system column or the whole row.
    stored: Option<(TableId, StoredPart)>,
    is_read: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueKind {
    Column,
    Aggregate,
    WindowCall,
}

#[derive(Clone, Copy)]
enum StoredPart {
    Column(ColumnId),
    WholeRow,
    SystemColumn,
}

impl Default for Scope {
    fn default() -> Scope {
        let (levels, ids) = (vec![Level::default()], vec![IdInfo::default()]);
        Scope {
            levels,
            text: TextContext::default(),
            ids,
            selected: HashMap::new(),
            dependencies: HashSet::new(),
            expanding: vec![],
            expanded_bytes: 0,
        }
    }
}

impl Scope {
    /// Returns the index of the innermost query level.
    pub(crate) fn depth(&self) -> usize {
        self.levels.len() - 1
    }

    pub(crate) fn level(&self) -> &Level {
        &self.levels[self.depth()]
    }

    pub(crate) fn level_mut(&mut self) -> &mut Level {
        self.levels.last_mut().expect("there is always one level")
    }

    /// Returns the nested query scopes that the SQL being bound can see, innermost first, with their indexes.
    pub(crate) fn visible_levels(&self) -> impl Iterator<Item = (usize, &Level)> {
        self.levels.iter().enumerate().skip(self.text.first_level).rev()
    }

    pub(crate) fn info(&self, id: Id) -> IdInfo {
        self.ids.get(id.0 as usize).copied().unwrap_or_default()
    }

    pub(crate) fn add_id(&mut self, info: IdInfo) -> Id {
        self.ids.push(info);
        Id(self.ids.len() as u32 - 1)
    }

    pub(crate) fn add_value(&mut self, kind: ValueKind, level: usize) -> Id {
        self.add_id(IdInfo { value: Some((kind, level)), ..IdInfo::default() })
    }

    /// Returns the id of the column at index `place`, if `row` is a relation's whole-row reference.
    pub(crate) fn column_of_row(&self, row: &Expr, place: usize) -> Option<Id> {
        let relation = self.info(row.as_column()?).relation?;
        (row.as_column() == Some(HiddenColumn::WholeRow.id(relation)))
            .then(|| Id(relation.0 + (1 + HiddenColumn::ALL.len() + place) as u32))
    }

    /// Returns whether this node itself, not a child, refers to a column, aggregate or window call, and at which query level.
    pub(crate) fn value_of(&self, expr: &Expr) -> Option<(ValueKind, usize)> {
        match &expr.kind {
            ExprKind::Column(id) => self.info(*id).value,
            ExprKind::Grouping(arguments) => self.info(*arguments.first()?).value,
            _ => None,
        }
    }
}

impl IdInfo {
    pub(crate) fn stored_column(&self) -> Option<ColumnId> {
        if let Some((_, StoredPart::Column(column))) = self.stored { Some(column) } else { None }
    }
}

impl Item {
    pub(crate) fn of(relation: &Relation) -> Item {
        Item {
            name: Some(relation.name.clone()),
            columns: relation.columns.iter().map(|column| (column.name.clone(), column.expr())).collect(),
            relation: Some((relation.id, relation.hidden(HiddenColumn::WholeRow))),
            table: if let Source::Table(table) = &relation.source { Some(table.def.0.clone()) } else { None },
            ..Item::default()
        }
    }

    pub(crate) fn id(&self) -> Option<Id> {
        self.relation.as_ref().map(|(id, _)| *id)
    }

    /// Returns the columns of this FROM item that `*` expands to.
    pub(crate) fn expanded(&self) -> &[(String, Expr)] {
        &self.columns[..self.columns.len() - self.unexpanded]
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.visibility != Visibility::Hidden && self.name.as_deref() == Some(name)
    }
}

impl Binder<'_> {
    /// Runs `bind` in a new query level, for a query or a part of a statement that has its own FROM items.
    pub fn in_level<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        quire_kit::cancel::check()?;
        if self.scope.ids.len() > IDS_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                format!("a statement with its views can have at most {IDS_MAX} columns"),
            ));
        }
        self.scope.levels.push(Level::default());
        let bound = bind(self);
        self.scope.levels.pop();
        bound
    }

    pub fn clause(&self) -> Clause {
        self.scope.level().clause
    }

    /// Sets the clause that is being bound, and returns the previous clause.
    pub fn set_clause(&mut self, clause: Clause) -> Clause {
        std::mem::replace(&mut self.scope.level_mut().clause, clause)
    }

    /// Sets whether a relation of the current query level can be referenced, and whether its name is required for that.
    pub fn set_visibility(&mut self, relation: Id, visibility: Visibility) {
        let items = self.scope.level_mut().items.iter_mut();
        items.filter(|item| item.id() == Some(relation)).for_each(|item| item.visibility = visibility);
    }

    /// Creates a relation with fresh ids, without adding it to the scope.
    pub fn new_relation(&mut self, name: &str, columns: Vec<(String, Type)>, source: Source) -> Relation {
        let row_type = match &source {
            Source::Table(table) => relations::row_type(table.def.id),
            Source::View(view, _) => relations::row_type(view.id),
            _ => self.record_type(columns.clone()),
        };
        let id = self.new_id();
        let info = IdInfo { value: Some((ValueKind::Column, self.scope.depth())), relation: Some(id), ..IdInfo::default() };
        self.scope.ids.extend(HiddenColumn::ALL.map(|_| info));
        let columns =
            columns.into_iter().map(|(name, ty)| Column { id: self.scope.add_id(info), name, ty, origin: None, collation: None }).collect();
        Relation { id, name: name.to_string(), columns, row_type, is_lateral: false, source }
    }

    /// Creates a relation with the result columns of a query, keeping their origins.
    pub(crate) fn relation_of_result(&mut self, name: &str, result: Vec<Column>, source: Source) -> Relation {
        let (columns, origins): (Vec<_>, Vec<_>) = result.into_iter().map(|column| ((column.name, column.ty), column.origin)).unzip();
        let mut relation = self.new_relation(name, columns, source);
        relation.columns.iter_mut().zip(origins).for_each(|(column, origin)| self.set_origin(column, origin));
        relation
    }

    fn set_origin(&mut self, column: &mut Column, origin: Option<(u32, i16)>) {
        column.origin = origin;
        self.scope.ids[column.id.0 as usize].origin = origin;
    }

    /// Adds a relation to the scope of the current query level.
    pub fn add_relation(&mut self, relation: &Relation) {
        self.scope.level_mut().items.push(Item::of(relation));
    }

    /// Creates a relation from columns that belong to no table, and adds it to the scope.
    pub fn add_columns(&mut self, name: &str, columns: Vec<(String, Type)>) -> Relation {
        columns.iter().for_each(|(_, ty)| self.note_collation_of(*ty));
        let relation = self.new_relation(name, columns, Source::Ephemeral(0));
        self.add_relation(&relation);
        relation
    }
}
