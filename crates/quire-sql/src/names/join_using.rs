//! `JOIN … USING` and `NATURAL JOIN`, written out.
//!
//! Such a join gives one column for the two that it compares: the left one's, of a right join the right one's, of a full join whichever is there;
//! of two types it has the wider one, where both are known: of columns of tables and views.
//! The planner knows that in a select list only, and takes such a name elsewhere for ambiguous or, within a subquery, for a column of the query
//! around it. So the condition is written as ON, the name of such a column as what it stands for, and `*` as the columns in their order.
//!
//! Where a relation's columns are not known from the text and the catalog, a select is left to the planner.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Delete, Distinct, Expr, GroupByExpr, Ident, Join, JoinConstraint, JoinOperator, NamedWindowDefinition, NamedWindowExpr,
    ObjectName, OrderByKind, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement, TableAlias, TableFactor,
    TableWithJoins, Update, UpdateTableFromKind, VisitorMut,
};
use quire_functions::functions::kindred;
use quire_types::{SqlType, TypeId};
use quire_walk::VisitMut;

use crate::names::free_names;
use crate::names::functions::WIDER;
use crate::names::resolver::Resolver;
use crate::names::row_types::factors;
use crate::names::rows_in_changes::{changed_tables, returned};
use crate::names::unnested_rows;
use crate::names::whole_rows::name_of;
use crate::postgres::relations;
use crate::syntax::ast::{call, constraint, constraint_mut};
use crate::syntax::casts::cast_to;
use crate::syntax::column_names::{column_name, derived_names, item_name, marked};
use crate::syntax::function_forms::all_of;
use crate::syntax::identifiers::{fold, split};
use crate::syntax::queries;
use crate::syntax::set_returning::{declared_column, gives_members, has_one_column};
use crate::syntax::type_names::roomy;

/// Writes such joins out in all queries of a statement whose relations have their schemas.
pub(crate) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    let mut search = Search;
    if statement.visit(&mut search).is_break() {
        let _: ControlFlow<()> = statement.visit(&mut Written::new(resolver));
    }
}

/// The columns of a query whose relations have their schemas; `None` if they are not known.
pub(super) fn result_names(query: &Query, resolver: &Resolver<'_>) -> Option<Vec<String>> {
    Written::new(resolver).result(query)
}

/// Stops where there is one.
struct Search;

impl VisitorMut for Search {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if select.from.iter().any(merges) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        if changed_tables(statement).into_iter().any(merges) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// `(a JOIN b USING (id)) j` as a subquery: the planner would give the merged column twice. Not if a relation in it may read one outside.
pub(super) fn as_subquery(factor: &mut TableFactor) {
    if let TableFactor::NestedJoin { table_with_joins: join, alias: Some(alias) } = factor
        && merges(join)
        && !factors(std::slice::from_ref(join)).into_iter().any(free_names::may_be_lateral)
    {
        let rows = queries::select(vec![queries::all_columns()], vec![join.as_ref().clone()], None);
        *factor = queries::derived(rows, alias.name.clone(), alias.columns.iter().map(|column| column.name.clone()).collect()).relation;
    }
}

fn merges(table: &TableWithJoins) -> bool {
    let merges_itself = |join: &Join| matches!(constraint(&join.join_operator), Some(JoinConstraint::Using(_) | JoinConstraint::Natural));
    let within = |factor: &TableFactor| matches!(factor, TableFactor::NestedJoin { table_with_joins, .. } if merges(table_with_joins));
    within(&table.relation) || table.joins.iter().any(|join| merges_itself(join) || within(&join.relation))
}

/// A column that can be named without its relation.
#[derive(Clone)]
struct Column {
    name: String,
    /// What stands for it.
    expr: Expr,
    /// Known of a table's and a view's.
    ty: Option<SqlType>,
    is_merged: bool,
}

/// The one column for the two that a join compares.
fn merged_column(left: Column, operator: &JoinOperator, right: Column) -> Column {
    let common = left.ty.zip(right.ty).filter(|(left, right)| left != right).and_then(|(left, right)| wider(left, right));
    let given = match operator {
        JoinOperator::FullOuter(_) => {
            let ty = common.or(left.ty.filter(|ty| right.ty == Some(*ty)));
            Column { expr: call("coalesce", vec![left.expr, right.expr]), ty, ..left }
        }
        JoinOperator::Right(_) | JoinOperator::RightOuter(_) => right,
        // Either would do, and this one needs no cast.
        JoinOperator::Join(_) | JoinOperator::Inner(_) if common.is_some() && right.ty == common => right,
        _ => left,
    };
    let expr = match common {
        Some(common) if given.ty.map(roomy) != Some(common) => cast_to(given.expr, common),
        _ => given.expr,
    };
    Column { name: given.name, expr, ty: common.or(given.ty), is_merged: true }
}

/// Of two types of numbers, of moments, or kindred ones, the one that the other becomes.
fn wider(one: SqlType, other: SqlType) -> Option<SqlType> {
    let among = |types: &[SqlType]| {
        let place = |ty: SqlType| types.iter().position(|listed| *listed == roomy(ty));
        Some(types[place(one)?.max(place(other)?)])
    };
    let moments = [SqlType::Date, SqlType::Timestamp, SqlType::Timestamptz];
    among(&WIDER).or_else(|| among(&moments)).or_else(|| kindred(&[one.arrow(), other.arrow()]))
}

fn position(columns: &[Column], name: &str) -> Option<usize> {
    let mut found = columns.iter().enumerate().filter(|(_, column)| column.name == name).map(|(at, _)| at);
    // Of several none is meant.
    found.next().filter(|_| found.next().is_none())
}

struct With {
    name: String,
    columns: Option<Vec<String>>,
    is_listed: bool,
}

/// Whether the text of a relation tells its columns, or will when its `*` has been written out here.
fn is_listed(query: &Query, alias: &TableAlias) -> bool {
    fn is_written_out(body: &SetExpr) -> bool {
        match body {
            SetExpr::Select(select) => {
                select.from.iter().any(merges) && !select.projection.iter().any(|item| matches!(item, SelectItem::QualifiedWildcard(..)))
            }
            SetExpr::Query(query) => is_written_out(&query.body),
            SetExpr::SetOperation { left, .. } => is_written_out(left),
            _ => false,
        }
    }
    !alias.columns.is_empty() || derived_names(&query.body).is_some() || is_written_out(&query.body)
}

pub(super) struct Written<'a> {
    resolver: &'a Resolver<'a>,
    /// The WITH queries in sight, innermost last.
    withs: Vec<Vec<With>>,
    /// Whether LATERAL gets all columns with their relations, and not only those that are merged.
    names_all_before: bool,
}

impl<'a> Written<'a> {
    pub(super) fn new(resolver: &'a Resolver<'a>) -> Written<'a> {
        Written { resolver, withs: vec![], names_all_before: false }
    }
}

impl Written<'_> {
    /// The columns of a relation, and what stands for each; `None` if they are not known.
    pub(super) fn columns_of(&mut self, factor: &TableFactor) -> Option<Vec<(String, Expr)>> {
        Some(self.relation(&mut factor.clone(), &[])?.into_iter().map(|column| (column.name, column.expr)).collect())
    }

    /// Likewise of all relations in a FROM, in the order of `*`.
    pub(super) fn columns_in(&mut self, from: &[TableWithJoins]) -> Option<Vec<(String, Expr)>> {
        Some(self.columns(&mut from.to_vec())?.into_iter().map(|column| (column.name, column.expr)).collect())
    }

    /// Puts what columns stand for where an expression names them by themselves, also within its subqueries.
    pub(super) fn name_columns(&mut self, within: &mut Expr, columns: &[(String, Expr)]) {
        let merged = |(name, expr): &(String, Expr)| Column { name: name.clone(), expr: expr.clone(), ty: None, is_merged: true };
        self.name_merged(within, &columns.iter().map(merged).collect::<Vec<_>>());
    }

    /// The type of a relation's rows.
    pub(super) fn row_type(&self, factor: &TableFactor) -> SqlType {
        let relation = match factor {
            TableFactor::Table { name, args: None, .. } if name.0.len() == 2 => match self.resolver.find_table(name) {
                Ok(Some(table)) => Some(table.id),
                _ => self.resolver.find_view(name).ok().flatten().map(|view| view.id),
            },
            _ => None,
        };
        unnested_rows::row_type(factor).unwrap_or(SqlType::Composite(relation.map_or(TypeId::RECORD, TypeId::of_rows)))
    }

    /// The columns of a query's result; `None` if they are not known.
    pub(super) fn result(&mut self, query: &Query) -> Option<Vec<String>> {
        self.enter(query);
        let columns = self.result_of(&query.body);
        self.withs.pop();
        columns
    }

    fn result_of(&mut self, body: &SetExpr) -> Option<Vec<String>> {
        match body {
            SetExpr::Query(query) => self.result(query),
            SetExpr::SetOperation { left, .. } => self.result_of(left),
            SetExpr::Values(values) => {
                let count = values.rows.first()?.len();
                Some((1..=count).map(|number| format!("column{number}")).collect())
            }
            SetExpr::Select(select) => self.item_names(&select.projection, &select.from),
            SetExpr::Insert(change) | SetExpr::Update(change) | SetExpr::Delete(change) => {
                let (items, tables) = returned(change, self.resolver)?;
                self.item_names(items, &tables)
            }
            _ => None,
        }
    }

    /// What a list of results calls its columns.
    fn item_names(&mut self, items: &[SelectItem], from: &[TableWithJoins]) -> Option<Vec<String>> {
        let mut names = vec![];
        for item in items {
            match item {
                SelectItem::Wildcard(_) => names.extend(self.columns(&mut from.to_vec())?.into_iter().map(|column| column.name)),
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(star), _) => {
                    let wanted = fold(star.0.last()?.as_ident()?);
                    let mut factors =
                        from.iter().flat_map(|table| std::iter::once(&table.relation).chain(table.joins.iter().map(|join| &join.relation)));
                    let factor = factors.find(|factor| name_of(factor).as_ref() == Some(&wanted))?;
                    names.extend(self.columns_of(factor)?.into_iter().map(|(name, _)| name));
                }
                item => names.push(item_name(item)?),
            }
        }
        Some(names)
    }

    /// Notes what a query's WITH has.
    pub(super) fn enter(&mut self, query: &Query) {
        self.withs.push(vec![]);
        for with in query.with.iter().flat_map(|with| &with.cte_tables) {
            let named: Vec<String> = with.alias.columns.iter().map(|column| fold(&column.name)).collect();
            // One that reads itself has no columns yet when they are asked for, unless it names them.
            let columns = match self.result(&with.query) {
                Some(own) => Some(named.iter().cloned().chain(own.into_iter().skip(named.len())).collect()),
                None => Some(named).filter(|named| !named.is_empty()),
            };
            self.withs.last_mut().expect("just pushed").push(With {
                name: fold(&with.alias.name),
                columns,
                is_listed: is_listed(&with.query, &with.alias),
            });
        }
    }

    /// The query that was entered last is done.
    pub(super) fn leave(&mut self) {
        self.withs.pop();
    }

    /// The columns of a list of tables in the order of `*`, after its joins have been written out.
    fn columns(&mut self, from: &mut [TableWithJoins]) -> Option<Vec<Column>> {
        let mut columns = vec![];
        for table in from {
            let own = self.joined(table, &[&columns])?;
            columns.extend(own);
        }
        Some(columns)
    }

    fn joined(&mut self, table: &mut TableWithJoins, before: &[&[Column]]) -> Option<Vec<Column>> {
        let mut columns = self.relation(&mut table.relation, before)?;
        for join in &mut table.joins {
            let right = self.relation(&mut join.relation, &[before, &[&columns]].concat())?;
            columns = self.join(columns, &mut join.join_operator, right)?;
        }
        Some(columns)
    }

    fn relation(&mut self, factor: &mut TableFactor, before: &[&[Column]]) -> Option<Vec<Column>> {
        self.name_before(factor, before);
        let mut is_marked = false;
        let mut types = vec![];
        let (name, named, known) = match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                let bare = name.0.last()?.as_ident()?;
                let known = match name.0.len() {
                    1 => {
                        let with = self.withs.iter().rev().flatten().find(|with| with.name == fold(bare))?;
                        is_marked = with.is_listed;
                        with.columns.clone()?
                    }
                    _ => {
                        let names;
                        (names, types) = self.of_catalog(name)?.into_iter().unzip();
                        names
                    }
                };
                let named = alias.as_ref().map(|alias| alias.columns.clone()).unwrap_or_default();
                (alias.as_ref().map_or(bare, |alias| &alias.name).clone(), named, known)
            }
            TableFactor::Derived { subquery, alias: Some(alias), .. } => {
                is_marked = is_listed(subquery, alias);
                (alias.name.clone(), alias.columns.clone(), self.result(subquery)?)
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => return self.joined(table_with_joins, before),
            TableFactor::Function { name, alias, with_ordinality, .. }
            | TableFactor::Table { name, alias, args: Some(_), with_ordinality, .. }
                if has_one_column(name) || name.0.last()?.as_ident().is_some_and(|function| gives_members(&fold(function))) =>
            {
                let function = name.0.last()?.as_ident()?;
                let name = alias.as_ref().map_or(function, |alias| &alias.name).clone();
                let own = match gives_members(&fold(function)) {
                    true => vec!["key".to_string(), "value".to_string()],
                    false => vec![declared_column(&fold(function)).map_or_else(|| fold(&name), String::from)],
                };
                let named = alias.as_ref().map(|alias| alias.columns.clone()).unwrap_or_default();
                (name, named, numbered(own, *with_ordinality))
            }
            TableFactor::UNNEST { alias: Some(alias), array_exprs, with_ordinality, .. } if alias.columns.len() == array_exprs.len() => {
                let own = alias.columns.iter().map(|column| fold(&column.name)).collect();
                (alias.name.clone(), alias.columns.clone(), numbered(own, *with_ordinality))
            }
            TableFactor::UNNEST { alias: Some(alias), array_exprs, with_ordinality, .. }
                if alias.columns.is_empty() && array_exprs.len() == 1 =>
            {
                (alias.name.clone(), vec![], numbered(vec![fold(&alias.name)], *with_ordinality))
            }
            TableFactor::Function { alias: Some(alias), .. }
            | TableFactor::UNNEST { alias: Some(alias), .. }
            | TableFactor::Table { alias: Some(alias), args: Some(_), .. }
                if !alias.columns.is_empty() =>
            {
                (alias.name.clone(), alias.columns.clone(), vec![])
            }
            _ => return None,
        };
        let named: Vec<String> = named.iter().map(|column| fold(&column.name)).collect();
        let rest = known.into_iter().skip(named.len());
        let mut namesakes: HashMap<String, usize> = HashMap::new();
        let columns = named.iter().cloned().chain(rest).enumerate().map(|(at, column)| {
            // Those of one name are told apart by `column_names`, or behind a `*` by the planner.
            let before = namesakes.entry(column.clone()).and_modify(|before| *before += 1).or_default();
            let own = match *before {
                0 => Ident::with_quote('"', column.clone()),
                _ if is_marked => marked(&column, at),
                before => Ident::with_quote('"', format!("{column}:{before}")),
            };
            let expr = Expr::CompoundIdentifier(vec![name.clone(), own]);
            Column { name: column, expr, ty: types.get(at).copied().flatten(), is_merged: false }
        });
        Some(columns.collect())
    }

    fn of_catalog(&self, name: &ObjectName) -> Option<Vec<(String, Option<SqlType>)>> {
        if let Ok((Some(schema), relation)) = split(name)
            && let Some(relation) = relations::find(&schema, &relation)
        {
            return Some(relation.columns.iter().map(|column| (column.name.to_string(), None)).collect());
        }
        if let Some(table) = self.resolver.find_table(name).ok()? {
            return Some(table.columns.iter().map(|column| (column.name.clone(), Some(column.ty))).collect());
        }
        let view = self.resolver.find_view(name).ok()??;
        Some(view.columns.iter().map(|(name, ty)| (name.clone(), Some(*ty))).collect())
    }

    /// The columns of a join, which is written out.
    fn join(&mut self, mut left: Vec<Column>, operator: &mut JoinOperator, mut right: Vec<Column>) -> Option<Vec<Column>> {
        let names: Vec<String> = match constraint(operator)? {
            JoinConstraint::Using(names) => names.iter().filter_map(|name| name.0.last()?.as_ident()).map(fold).collect(),
            JoinConstraint::Natural => {
                let is_common = |column: &&Column| right.iter().any(|other| other.name == column.name);
                left.iter().filter(is_common).map(|column| column.name.clone()).collect()
            }
            JoinConstraint::On(_) | JoinConstraint::None => {
                left.extend(right);
                if let Some(JoinConstraint::On(condition)) = constraint_mut(operator) {
                    self.name_merged(condition, &left);
                }
                return Some(left);
            }
        };
        let (mut merged, mut equal) = (vec![], vec![]);
        for name in names {
            let (a, b) = (left.remove(position(&left, &name)?), right.remove(position(&right, &name)?));
            equal.push(Expr::BinaryOp { left: Box::new(a.expr.clone()), op: BinaryOperator::Eq, right: Box::new(b.expr.clone()) });
            merged.push(merged_column(a, operator, b));
        }
        *constraint_mut(operator)? = JoinConstraint::On(all_of(equal.into_iter(), BinaryOperator::And));
        Some(merged.into_iter().chain(left).chain(right).collect())
    }

    /// Puts what merged columns stand for into an expression, also where a subquery in it means them.
    fn name_merged<T: VisitMut>(&mut self, within: &mut T, columns: &[Column]) {
        let is_meant = |column: &&Column| column.is_merged && position(columns, &column.name).is_some();
        let merged: HashMap<&str, &Expr> = columns.iter().filter(is_meant).map(|column| (column.name.as_str(), &column.expr)).collect();
        if merged.is_empty() {
            return;
        }
        free_names::for_each(within, self, &mut |expr| {
            let Expr::Identifier(name) = expr else { return };
            let Some(mut meant) = merged.get(fold(name).as_str()).copied().cloned() else { return };
            if let Expr::CompoundIdentifier(parts) = &mut meant {
                // Errors point where it was written.
                parts.iter_mut().for_each(|part| part.span = name.span);
            }
            *expr = meant;
        });
    }

    /// Likewise into a relation that may read those before it.
    fn name_before(&mut self, factor: &mut TableFactor, before: &[&[Column]]) {
        let is_meant = |column: &Column| column.is_merged || self.names_all_before;
        if free_names::may_be_lateral(factor) && before.iter().copied().flatten().any(is_meant) {
            let columns = before.iter().copied().flatten().map(|column| Column { is_merged: is_meant(column), ..column.clone() });
            let columns: Vec<Column> = columns.collect();
            // What is asked about the relations within it changes nothing.
            let names_all = std::mem::take(&mut self.names_all_before);
            self.name_merged(factor, &columns);
            self.names_all_before = names_all;
        }
    }

    /// Writes the columns that LATERAL reads of the relations before it with their relations.
    pub(super) fn name_in_laterals(&mut self, select: &mut Select) {
        // A FROM that still has USING is left to the planner whole. Any other is written as far as its columns are known.
        if !select.from.iter().any(merges) {
            self.names_all_before = true;
            self.columns(&mut select.from);
            self.names_all_before = false;
        }
    }

    fn select(&mut self, select: &mut Select) -> Option<Vec<Column>> {
        let mut from = select.from.clone();
        let columns = self.columns(&mut from)?;
        select.from = from;
        let results = free_names::own_results(select);
        select.projection = std::mem::take(&mut select.projection).into_iter().flat_map(|item| self.items(item, &columns)).collect();
        self.name_merged(&mut select.selection, &columns);
        self.name_merged(&mut select.having, &columns);
        if let Some(Distinct::On(keys)) = &mut select.distinct {
            keys.iter_mut().filter(|key| !free_names::is_among(key, &results)).for_each(|key| self.name_merged(key, &columns));
        }
        for NamedWindowDefinition(_, window) in &mut select.named_window {
            if let NamedWindowExpr::WindowSpec(spec) = window {
                self.name_merged(&mut spec.partition_by, &columns);
                spec.order_by.iter_mut().for_each(|sorted| self.name_merged(&mut sorted.expr, &columns));
            }
        }
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            self.name_merged(keys, &columns);
        }
        Some(columns)
    }

    /// Likewise UPDATE … FROM and DELETE … USING.
    fn change(&mut self, statement: &mut Statement) -> Option<()> {
        let target = changed_tables(statement).first().copied()?.clone();
        let (from, values, returning): (_, Vec<&mut Expr>, _) = match statement {
            Statement::Update(Update { from: Some(UpdateTableFromKind::AfterSet(from)), assignments, selection, returning, .. }) => {
                (from, assignments.iter_mut().map(|set| &mut set.value).chain(selection).collect(), returning)
            }
            Statement::Delete(Delete { using: Some(from), selection, returning, .. }) => (from, selection.iter_mut().collect(), returning),
            _ => return None,
        };
        let mut all: Vec<TableWithJoins> = std::iter::once(target).chain(from.iter().cloned()).collect();
        let columns = self.columns(&mut all)?;
        *from = all.split_off(1);
        values.into_iter().for_each(|value| self.name_merged(value, &columns));
        let items = returning.as_mut()?;
        *items = std::mem::take(items).into_iter().flat_map(|item| self.items(item, &columns)).collect();
        Some(())
    }

    /// What stands for an item of a select list.
    fn items(&mut self, mut item: SelectItem, columns: &[Column]) -> Vec<SelectItem> {
        match item {
            SelectItem::Wildcard(_) => columns.iter().map(|column| named(column.expr.clone(), Some(&column.name))).collect(),
            SelectItem::UnnamedExpr(mut expr) => {
                let name = item_name(&SelectItem::UnnamedExpr(expr.clone()));
                let is_column = matches!(expr, Expr::Identifier(_));
                self.name_merged(&mut expr, columns);
                let is_renamed = name.as_ref() != Some(&column_name(&expr));
                vec![match name {
                    name if is_column => named(expr, name.as_deref()),
                    Some(name) if is_renamed => SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) },
                    _ => SelectItem::UnnamedExpr(expr),
                }]
            }
            _ => {
                self.name_merged(&mut item, columns);
                vec![item]
            }
        }
    }
}

/// A function's columns, with that of WITH ORDINALITY.
fn numbered(mut columns: Vec<String>, with_ordinality: bool) -> Vec<String> {
    columns.extend(with_ordinality.then(|| "ordinality".to_string()));
    columns
}

/// A column of a select list, with its name if it would have another.
fn named(expr: Expr, name: Option<&str>) -> SelectItem {
    match name {
        Some(name) if matches!(expr, Expr::Function(_) | Expr::Cast { .. }) => {
            SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) }
        }
        _ => SelectItem::UnnamedExpr(expr),
    }
}

impl VisitorMut for Written<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.enter(query);
        let SetExpr::Select(select) = query.body.as_mut() else { return ControlFlow::Continue(()) };
        if !select.from.iter().any(merges) {
            return ControlFlow::Continue(());
        }
        let Some(columns) = self.select(select) else { return ControlFlow::Continue(()) };
        let results: Vec<String> = select.projection.iter().filter_map(item_name).collect();
        if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) {
            for key in keys {
                // A name by itself is a column of the result first.
                if !matches!(&key.expr, Expr::Identifier(name) if results.contains(&fold(name))) {
                    self.name_merged(&mut key.expr, &columns);
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.withs.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        if changed_tables(statement).into_iter().any(merges) {
            self.change(statement);
        }
        ControlFlow::Continue(())
    }

    /// Those of set operations.
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if select.from.iter().any(merges) {
            self.select(select);
        }
        ControlFlow::Continue(())
    }
}
