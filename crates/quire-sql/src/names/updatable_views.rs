//! Views that take changes: those whose rows are the rows of one relation, each once.
//!
//! PostgreSQL calls them automatically updatable. What is written through one goes to the table at the bottom; a view with an INSTEAD OF trigger is the
//! bottom itself.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, GroupByExpr, Ident, ObjectName, Query, Select, SelectItem, SetExpr, TableAlias, TableFactor, Visitor,
};
use quire_types::{
    Catalog, ColumnDef, ColumnId, FunctionKind, PolicyCommand, RightsTarget, RoleId, TableDef, TableId, TriggerTiming, ViewCheck, ViewDef,
    ViewRead,
};
use quire_walk::Visit;

use crate::SqlError;
use crate::names::materialized_views::{query_of, relation_of};
use crate::names::resolver::{Relation, Resolver};
use crate::names::view_references::written;
use crate::postgres::builtin_functions;
use crate::syntax::ast::without_parentheses;
use crate::syntax::identifiers::{fold, split};
use crate::syntax::user_calls::called;

const NOT_ONE: &str = "Views that do not select from a single table or view are not automatically updatable.";
const NO_COLUMN: &str = "View columns that are not columns of their base relation are not updatable.";

/// What a view's text says, where each of its rows is one of a relation below it.
pub(crate) struct PlainView {
    /// That relation, as the text knows it.
    pub(crate) from: ViewRead,
    /// What the text calls it, with names for its columns if it gives some.
    pub(crate) alias: TableAlias,
    /// What each of the view's columns is.
    pub(crate) items: Vec<Expr>,
    pub(crate) condition: Option<Expr>,
}

impl PlainView {
    /// Why a view is none, in PostgreSQL's words.
    pub(crate) fn of(view: &ViewDef, catalog: &Catalog) -> Result<PlainView, &'static str> {
        let query = written(view).ok_or(NOT_ONE)?;
        let select = plain_select(&query, catalog)?;
        let [from] = select.from.as_slice() else { return Err(NOT_ONE) };
        let TableFactor::Table { name, alias, args: None, sample: None, .. } = &from.relation else { return Err(NOT_ONE) };
        let (Ok((Some(schema), name)), true) = (split(name), from.joins.is_empty()) else { return Err(NOT_ONE) };
        let from = view.reads.iter().find(|read| read.schema == schema && read.name == name).ok_or(NOT_ONE)?;
        if query_of(catalog, from.id).is_some() {
            return Err(NOT_ONE);
        }
        let bare = || TableAlias { explicit: true, name: Ident::with_quote('"', &from.name), columns: vec![], at: None };
        let mut plain =
            PlainView { from: from.clone(), alias: alias.clone().unwrap_or_else(bare), items: vec![], condition: select.selection.clone() };
        for item in &select.projection {
            match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => plain.items.push(expr.clone()),
                _ => plain.items.extend(plain.names(catalog).iter().map(|name| Expr::Identifier(Ident::with_quote('"', name)))),
            }
        }
        match plain.items.len() == view.columns.len() {
            true => Ok(plain),
            false => Err(NOT_ONE),
        }
    }

    /// What the relation's columns were called when the view was made.
    pub(crate) fn columns(&self, catalog: &Catalog) -> Vec<String> {
        match catalog.views.get(&self.from.id) {
            Some(view) => view.columns.iter().map(|(name, _)| name.clone()).collect(),
            None => self.from.columns.iter().map(|(_, name)| name.clone()).collect(),
        }
    }

    /// What the text calls them.
    pub(crate) fn names(&self, catalog: &Catalog) -> Vec<String> {
        let given = self.alias.columns.iter().map(|column| fold(&column.name));
        let columns = self.columns(catalog);
        given.chain(columns.iter().skip(self.alias.columns.len()).cloned()).collect()
    }

    /// Which of the relation's columns each of the view's is; `None` where it is computed.
    pub(crate) fn places(&self, catalog: &Catalog) -> Vec<Option<usize>> {
        let names = self.names(catalog);
        let place = |item: &Expr| {
            let column = match item {
                Expr::Identifier(column) => column,
                Expr::CompoundIdentifier(parts) => parts.last()?,
                _ => return None,
            };
            names.iter().position(|name| *name == fold(column))
        };
        self.items.iter().map(|item| place(without_parentheses(item))).collect()
    }
}

fn plain_select<'a>(query: &'a Query, catalog: &Catalog) -> Result<&'a Select, &'static str> {
    if query.with.is_some() {
        return Err("Views containing WITH are not automatically updatable.");
    }
    if query.limit_clause.is_some() || query.fetch.is_some() {
        return Err("Views containing LIMIT or OFFSET are not automatically updatable.");
    }
    let select = match query.body.as_ref() {
        SetExpr::Select(select) => select,
        SetExpr::Query(query) => return plain_select(query, catalog),
        SetExpr::SetOperation { .. } => return Err("Views containing UNION, INTERSECT, or EXCEPT are not automatically updatable."),
        _ => return Err(NOT_ONE),
    };
    if select.distinct.is_some() {
        return Err("Views containing DISTINCT are not automatically updatable.");
    }
    if !matches!(&select.group_by, GroupByExpr::Expressions(keys, modifiers) if keys.is_empty() && modifiers.is_empty()) {
        return Err("Views containing GROUP BY are not automatically updatable.");
    }
    if select.having.is_some() {
        return Err("Views containing HAVING are not automatically updatable.");
    }
    let mut calls = Calls { catalog, queries: 0 };
    let items = select.projection.iter().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    });
    for item in items {
        if let ControlFlow::Break(detail) = item.visit(&mut calls) {
            return Err(detail);
        }
    }
    Ok(select)
}

/// Stops at a call that makes of many rows one, or of one many.
struct Calls<'a> {
    catalog: &'a Catalog,
    /// Subqueries around the expression.
    queries: usize,
}

impl Calls<'_> {
    fn objection(&self, call: &Function) -> Option<&'static str> {
        if call.over.is_some() {
            return Some("Views that return window functions are not automatically updatable.");
        }
        let (is_aggregate, gives_set) = match called(&call.name).and_then(|id| self.catalog.functions.get(id)) {
            Some(function) => (matches!(function.kind, FunctionKind::Aggregate(_)), function.returns_set),
            None => builtin_functions::kind(&call.name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default()),
        };
        match (is_aggregate, gives_set) {
            (true, _) => Some("Views that return aggregate functions are not automatically updatable."),
            (_, true) => Some("Views that return set-returning functions are not automatically updatable."),
            _ => None,
        }
    }
}

impl Visitor for Calls<'_> {
    type Break = &'static str;

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<&'static str> {
        self.queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<&'static str> {
        self.queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<&'static str> {
        match expr {
            Expr::Function(call) if self.queries == 0 => self.objection(call).map_or(ControlFlow::Continue(()), ControlFlow::Break),
            _ => ControlFlow::Continue(()),
        }
    }
}

/// Why a view takes no change: which of them, and what PostgreSQL says of it.
pub(crate) struct NotUpdatable {
    view: String,
    detail: &'static str,
}

impl NotUpdatable {
    fn error(&self, command: PolicyCommand) -> SqlError {
        let (what, doing, event) = match command {
            PolicyCommand::Insert => ("insert into", "inserting into", "INSERT"),
            PolicyCommand::Delete => ("delete from", "deleting from", "DELETE"),
            _ => ("update", "updating", "UPDATE"),
        };
        let hint =
            format!("To enable {doing} the view, provide an INSTEAD OF {event} trigger or an unconditional ON {event} DO INSTEAD rule.");
        SqlError::new("55000", format!("cannot {what} view \"{}\"", self.view)).with_detail(self.detail).with_hint(hint)
    }
}

/// Where the table has a column of a view, or which view computes it, and as what.
type Place = Result<usize, (String, String)>;

/// A view through which a statement changes rows.
#[derive(Clone, Debug)]
pub(crate) struct ChangedView {
    pub(crate) def: Arc<ViewDef>,
    /// The view as if it were a table: what the statement's names mean.
    pub(crate) shown: Arc<TableDef>,
    /// Whose rows change: a table, or a view with a trigger, as if it were one.
    pub(crate) table: Arc<TableDef>,
    /// Whether it is such a view.
    pub(crate) is_triggered: bool,
    /// Which of the table's columns each of the view's is.
    places: Vec<Place>,
    /// Views that new rows must show in, the lowest first.
    pub(crate) checks: Vec<Arc<ViewDef>>,
    /// The view over the table: its owner's rights count there.
    lowest: Arc<ViewDef>,
}

impl ChangedView {
    pub(crate) fn of(view: &Arc<ViewDef>, command: PolicyCommand, catalog: &Catalog) -> Result<ChangedView, NotUpdatable> {
        if has_instead(view.id, command, catalog) {
            let shown = Arc::new(as_table(view));
            let places = (0..shown.columns.len()).map(Ok).collect();
            let (def, lowest) = (view.clone(), view.clone());
            return Ok(ChangedView { def, table: shown.clone(), shown, is_triggered: true, places, checks: vec![], lowest });
        }
        let refused = |detail| NotUpdatable { view: view.name.clone(), detail };
        let plain = PlainView::of(view, catalog).map_err(refused)?;
        let computed = view.columns.iter().map(|(column, _)| (view.name.clone(), column.clone()));
        let places = plain.places(catalog).into_iter().zip(computed).map(|(place, computed)| place.ok_or(computed));
        let mut changed = match catalog.views.get(&plain.from.id) {
            Some(below) => {
                let below = ChangedView::of(below, command, catalog)?;
                let places = places.map(|place| below.places[place?].clone()).collect();
                ChangedView { places, ..below }
            }
            None => {
                let table = catalog.tables.get(&plain.from.id).cloned().ok_or_else(|| refused(NOT_ONE))?;
                let position = |id: ColumnId| table.columns.iter().position(|column| column.id == id);
                // A column that is read cannot be dropped.
                let places = places.map(|place| position(plain.from.columns[place?].0).ok_or_else(Default::default)).collect();
                let (shown, lowest) = (table.clone(), view.clone());
                ChangedView { def: view.clone(), shown, table, is_triggered: false, places, checks: vec![], lowest }
            }
        };
        if changed.places.iter().all(Result::is_err) && command != PolicyCommand::Delete {
            return Err(refused("Views that have no updatable columns are not automatically updatable."));
        }
        changed.shown = Arc::new(changed.as_shown(view));
        changed.def = view.clone();
        Ok(changed)
    }

    /// The same table, as one of the views over it shows its rows.
    pub(crate) fn under(&self, view: &Arc<ViewDef>) -> ChangedView {
        ChangedView { def: view.clone(), ..self.clone() }
    }

    /// With the conditions that CHECK OPTIONs ask for.
    fn checked(mut self, catalog: &Catalog) -> ChangedView {
        let (mut next, mut cascades) = (Some(self.def.clone()), false);
        while let Some(view) = next.take().filter(|view| !self.is_triggered || view.id != self.table.id) {
            let Ok(plain) = PlainView::of(&view, catalog) else { break };
            let is_checked = cascades || view.options.check.is_some();
            cascades |= view.options.check == Some(ViewCheck::Cascaded);
            if is_checked && plain.condition.is_some() {
                self.checks.insert(0, view);
            }
            next = catalog.views.get(&plain.from.id).cloned();
        }
        self
    }

    /// The view with the types and defaults of the columns below.
    fn as_shown(&self, view: &ViewDef) -> TableDef {
        let mut shown = as_table(view);
        for (column, place) in shown.columns.iter_mut().zip(&self.places) {
            if let Ok(place) = place {
                let below = &self.table.columns[*place];
                *column = ColumnDef { id: column.id, name: std::mem::take(&mut column.name), ..below.clone() };
            }
        }
        shown
    }

    /// The table's columns for those of the view, by position. 0A000 for one that the view computes. What is no column stays none.
    pub(crate) fn places(&self, columns: &[usize], command: PolicyCommand) -> Result<Vec<usize>, SqlError> {
        let mut places = vec![];
        for column in columns {
            let place = match self.places.get(*column) {
                Some(Ok(place)) => *place,
                Some(Err((view, column))) => {
                    let what = if command == PolicyCommand::Insert { "insert into" } else { "update" };
                    let message = format!("cannot {what} column \"{column}\" of view \"{view}\"");
                    return Err(SqlError::new("0A000", message).with_detail(NO_COLUMN));
                }
                None => *column,
            };
            if places.contains(&place) && place < self.table.columns.len() {
                return Err(SqlError::syntax(format!("multiple assignments to same column \"{}\"", self.table.columns[place].name)));
            }
            places.push(place);
        }
        Ok(places)
    }

    /// What the table calls a column of the view.
    pub(crate) fn column_below(&self, name: &str) -> Option<&str> {
        let place = self.places[self.shown.column_index(name)?].as_ref().ok()?;
        Some(&self.table.columns[*place].name)
    }

    /// Whose policies count for the table's rows.
    pub(crate) fn role(&self, current: RoleId, catalog: &Catalog) -> RoleId {
        role_within(&self.lowest, current, catalog)
    }
}

/// Whose rights count for what a view reads.
pub(crate) fn role_within(view: &ViewDef, current: RoleId, catalog: &Catalog) -> RoleId {
    match view.options.security_invoker {
        true => current,
        false => catalog.owner_of(RightsTarget::Relation(relation_of(view))),
    }
}

/// Whether triggers of a view do what a command asks for.
pub(crate) fn has_instead(view: TableId, command: PolicyCommand, catalog: &Catalog) -> bool {
    catalog.triggers_on(view).any(|trigger| {
        let events = trigger.events;
        trigger.timing == TriggerTiming::InsteadOf
            && match command {
                PolicyCommand::Insert => events.insert,
                PolicyCommand::Update => events.update,
                PolicyCommand::Delete => events.delete,
                PolicyCommand::All | PolicyCommand::Select => false,
            }
    })
}

/// A view as a table with just its columns.
pub(crate) fn as_table(view: &ViewDef) -> TableDef {
    let columns: Vec<ColumnDef> =
        view.columns.iter().zip(1..).map(|((name, ty), number)| ColumnDef::new(ColumnId(number), name, *ty)).collect();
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

/// What a statement changes: a table, be it through a view.
#[derive(Clone, Debug)]
pub(crate) struct ChangedRelation {
    pub(crate) table: Arc<TableDef>,
    pub(crate) view: Option<Arc<ChangedView>>,
}

impl ChangedRelation {
    /// The relation that the statement names, as a table.
    pub(crate) fn shown(&self) -> &Arc<TableDef> {
        self.view.as_ref().map_or(&self.table, |view| &view.shown)
    }

    /// Where the table has columns that an INSERT names, by their positions there.
    pub(crate) fn places(&self, columns: &[usize]) -> Result<Vec<usize>, SqlError> {
        match &self.view {
            Some(view) => view.places(columns, PolicyCommand::Insert),
            None => Ok(columns.to_vec()),
        }
    }
}

impl Resolver<'_> {
    /// What a statement changes that names a table or view; MERGE asks for it to SELECT. 42809 for a materialized view, 55000 for a view that takes no
    /// changes.
    pub(crate) fn changed_relation(&self, name: &ObjectName, command: PolicyCommand) -> Result<ChangedRelation, SqlError> {
        match self.find_relation(name)? {
            Some(Relation::MaterializedView(view)) => {
                Err(SqlError::new("42809", format!("cannot change materialized view \"{}\"", view.name)))
            }
            // MERGE, whose command is each row's.
            Some(Relation::View(view)) if command == PolicyCommand::Select => {
                Err(SqlError::new("0A000", format!("cannot execute MERGE on relation \"{}\"", view.name))
                    .with_detail("This operation is not supported for views."))
            }
            Some(Relation::View(view)) => {
                let changed = ChangedView::of(&view, command, self.catalog).map_err(|refused| refused.error(command))?;
                let changed = changed.checked(self.catalog);
                Ok(ChangedRelation { table: changed.table.clone(), view: Some(Arc::new(changed)) })
            }
            _ => Ok(ChangedRelation { table: self.table(name)?, view: None }),
        }
    }
}
