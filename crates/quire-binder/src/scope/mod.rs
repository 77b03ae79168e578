//! The names that are in sight: a stack of query levels, each with its FROM items and its WITH queries.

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

/// Views that each read the next one twice double a statement with each step. This many columns take some hundred megabytes.
const IDS_MAX: usize = 4_000_000;

pub(crate) struct Scope {
    /// The innermost query comes last. There is always one level.
    pub(crate) levels: Vec<Level>,
    pub(crate) text: Text,
    /// What each id stands for.
    pub(crate) ids: Vec<IdInfo>,
    /// The relations whose columns need SELECT, each with the place of that privilege among the findings once it is needed.
    selected: HashMap<Id, Option<usize>>,
    dependencies: HashSet<Dependency>,
    /// The views, and the tables of the policies, that are being expanded.
    expanding: Vec<TableId>,
    /// The length of the views' and policies' texts that have been bound.
    expanded_bytes: usize,
}

/// The text that is being bound: the statement's own, or a stored definition.
#[derive(Default)]
pub(crate) struct Text {
    /// The text sees no level before this one.
    pub(crate) first_level: usize,
    /// The role that needs the privileges; `None` for the current role.
    pub(crate) role: Option<RoleId>,
    reads: Vec<ViewRead>,
    is_policy: bool,
    /// The text is a view through which a statement changes rows.
    is_changed_view: bool,
}

#[derive(Default)]
pub(crate) struct Level {
    pub(crate) items: Vec<Item>,
    pub(crate) sight: Sight,
    /// The FROM item that is being bound has read a column of an earlier one.
    pub(crate) has_lateral_reference: bool,
    pub(crate) clause: Clause,
    /// The level is the statement's own, whose WITH queries may change rows.
    pub(crate) is_top: bool,
    pub(crate) with: WithQueries,
    pub(crate) aggregates: Vec<(Id, Aggregate)>,
    /// The arguments of `grouping(…)`, under ids that stand for group keys until GROUP BY is bound.
    pub(crate) grouping_arguments: Vec<(Id, Expr)>,
    pub(crate) windows: Vec<Window>,
    /// The result's columns, where a name that is no column of FROM may mean one: in QUALIFY and in stored text.
    pub(crate) results: Vec<(String, Expr)>,
    /// The result's columns, where a name that means nothing else may mean one: in HAVING and in keys.
    pub(crate) named_results: Vec<NamedResult>,
    /// These results come before the columns of FROM: in a HAVING that would else read a column that is not grouped.
    pub(crate) prefers_results: bool,
}

/// Which items of a level are in sight.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Sight {
    #[default]
    All,
    /// A LATERAL item sees those before it.
    Lateral,
    /// A join's condition sees the items from this place on. A subquery in FROM sees none.
    From(usize),
}

/// How a FROM item can be named.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Visibility {
    /// Only error messages know the item.
    Hidden,
    /// Its columns need the item's name.
    Qualified,
    #[default]
    Full,
}

/// A relation, or a join that has an alias or merges columns.
#[derive(Default)]
pub(crate) struct Item {
    pub(crate) name: Option<String>,
    /// The schema of a relation that has no alias.
    pub(crate) schema: Option<String>,
    /// The name that the alias hides.
    pub(crate) hidden_name: Option<String>,
    pub(crate) columns: Vec<(String, Expr)>,
    /// How many of the last columns `*` leaves out.
    pub(crate) unexpanded: usize,
    pub(crate) visibility: Visibility,
    /// A lateral reference is an error: the item is a change's target, or on the left of a RIGHT or FULL JOIN.
    pub(crate) refuses_lateral: bool,
    /// The relation's id and its whole row.
    pub(crate) relation: Option<(Id, Expr)>,
    pub(crate) table: Option<Arc<TableDef>>,
    pub(crate) catalog_oid: Option<u32>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct IdInfo {
    /// What a query level computes under the id, and that level's place.
    pub(crate) value: Option<(ValueKind, usize)>,
    /// The relation that has the column.
    pub(crate) relation: Option<Id>,
    /// See [`Column::origin`].
    pub(crate) origin: Option<(u32, i16)>,
    /// The part of a table or a view that the id reads.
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
            text: Text::default(),
            ids,
            selected: HashMap::new(),
            dependencies: HashSet::new(),
            expanding: vec![],
            expanded_bytes: 0,
        }
    }
}

impl Scope {
    /// The place of the innermost level.
    pub(crate) fn depth(&self) -> usize {
        self.levels.len() - 1
    }

    pub(crate) fn level(&self) -> &Level {
        &self.levels[self.depth()]
    }

    pub(crate) fn level_mut(&mut self) -> &mut Level {
        self.levels.last_mut().expect("there is always one level")
    }

    /// The levels that the text sees, innermost first, with their places.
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

    /// The column that is a field of a relation's whole row.
    pub(crate) fn column_of_row(&self, row: &Expr, place: usize) -> Option<Id> {
        let relation = self.info(row.as_column()?).relation?;
        (row.as_column() == Some(HiddenColumn::WholeRow.id(relation)))
            .then(|| Id(relation.0 + (1 + HiddenColumn::ALL.len() + place) as u32))
    }

    /// What this very node refers to, and at which level.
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

    /// The columns that `*` stands for.
    pub(crate) fn expanded(&self) -> &[(String, Expr)] {
        &self.columns[..self.columns.len() - self.unexpanded]
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.visibility != Visibility::Hidden && self.name.as_deref() == Some(name)
    }
}

impl Binder<'_> {
    /// Binds a query, or a part of a change, that has FROM items of its own.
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

    /// Returns the previous clause.
    pub fn set_clause(&mut self, clause: Clause) -> Clause {
        std::mem::replace(&mut self.scope.level_mut().clause, clause)
    }

    /// Changes how a relation of the current level can be named.
    pub fn set_visibility(&mut self, relation: Id, visibility: Visibility) {
        let items = self.scope.level_mut().items.iter_mut();
        items.filter(|item| item.id() == Some(relation)).for_each(|item| item.visibility = visibility);
    }

    /// A relation with new ids, which no name means yet.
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

    /// A relation that has the columns of a result.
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

    /// Brings a relation into sight in the current level.
    pub fn add_relation(&mut self, relation: &Relation) {
        self.scope.level_mut().items.push(Item::of(relation));
    }

    /// Brings columns into sight that belong to no table.
    pub fn add_columns(&mut self, name: &str, columns: Vec<(String, Type)>) -> Relation {
        columns.iter().for_each(|(_, ty)| self.note_collation_of(*ty));
        let relation = self.new_relation(name, columns, Source::Ephemeral(0));
        self.add_relation(&relation);
        relation
    }
}
