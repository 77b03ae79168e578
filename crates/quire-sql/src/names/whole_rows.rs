//! Whole rows: where a value stands and a relation is named, the row is meant that it gives, as in `json_agg(t)`, `SELECT t FROM t`, `count(t.*)`.
//!
//! A function in FROM that gives the items of a json array has one column, and is it itself: `e ->> 'a' FROM json_array_elements(…) e`. To the planner
//! items of json are texts, so they are cast where they are named.
//!
//! A column of that name comes first. Relations whose columns are not known from the text and the catalog are left to the planner.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Join, JoinConstraint, JoinOperator,
    ObjectName, ObjectNamePart, OrderByKind, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, Statement, TableFactor,
    TableWithJoins, Value, VisitorMut, WildcardAdditionalOptions,
};
use quire_functions::functions::TYPED_ROW;
use quire_types::SqlType;
use quire_walk::{VisitMut, visit_expressions};

use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::rows_in_changes::Aside;
use crate::syntax::ast::{call, constraint, hide_attributes, is_row, show_attributes};
use crate::syntax::casts::cast_to;
use crate::syntax::column_names::item_name;
use crate::syntax::function_forms::all_of;
use crate::syntax::identifiers::fold;
use crate::syntax::set_returning::{gives_members, items_type};

/// What the relations of a select are called.
pub(crate) fn relation_names(select: &Select) -> Vec<String> {
    let mut names = vec![];
    select.from.iter().for_each(|table| gather(table, false, &mut |factor, _| names.extend(name_of(factor))));
    names
}

/// `ORDER BY t`, `ORDER BY md5(t::text)`: the keys that may name a row, if there are any. A result of that name comes first.
pub(super) fn keys_with_rows(query: &mut Query) -> Option<(&Select, Vec<&mut Expr>)> {
    let (select, OrderByKind::Expressions(keys)) = (query.body.as_select()?, &mut query.order_by.as_mut()?.kind) else { return None };
    let relations = relation_names(select);
    let is_result =
        |key: &Expr| matches!(key, Expr::Identifier(name) if select.projection.iter().any(|item| item_name(item) == Some(fold(name))));
    let names_one = |expr: &Expr| match expr {
        Expr::Identifier(name) if relations.contains(&fold(name)) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    let keys = keys.iter_mut().map(|key| &mut key.expr).filter(|key| visit_expressions(&**key, names_one).is_break() && !is_result(key));
    Some((select, keys.collect::<Vec<_>>())).filter(|(_, keys)| !keys.is_empty())
}

pub(crate) fn name_of(factor: &TableFactor) -> Option<String> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::Function { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => Some(fold(&alias.name)),
        TableFactor::Table { name, .. } => name.0.last().and_then(|part| part.as_ident()).map(fold),
        _ => None,
    }
}

/// `t.*` of `FROM s.t`, which the planner knows by its schema only.
pub(crate) fn name_in_full(select: &mut Select) {
    for item in &mut select.projection {
        let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(star), _) = item else { continue };
        let [ObjectNamePart::Identifier(named)] = star.0.as_slice() else { continue };
        let named = fold(named);
        let mut full = None;
        select.from.iter().for_each(|table| {
            gather(table, false, &mut |factor, _| {
                if let TableFactor::Table { name, alias: None, args: None, .. } = factor
                    && name_of(factor).as_ref() == Some(&named)
                {
                    full = Some(name.clone());
                }
            });
        });
        if let Some(full) = full {
            *star = full;
        }
    }
}

/// Whether a function in FROM gives the items of a json array.
pub(crate) fn has_json_items<'t>(tables: impl IntoIterator<Item = &'t TableWithJoins>) -> bool {
    let mut found = false;
    tables.into_iter().for_each(|table| gather(table, false, &mut |factor, _| found |= gives_json_items(factor)));
    found
}

pub(crate) fn gives_json_items(factor: &TableFactor) -> bool {
    json_items(factor).is_some()
}

/// The columns of such a function.
fn json_items(factor: &TableFactor) -> Option<Vec<(String, Expr)>> {
    let (TableFactor::Table { name, alias, args: Some(_), .. } | TableFactor::Function { name, alias, .. }) = factor else { return None };
    let function = name.0.last()?.as_ident()?;
    let called = fold(function);
    let relation = alias.as_ref().map_or(function, |alias| &alias.name);
    let own = fold(relation);
    let mut declared = match called.as_str() {
        name if gives_members(name) => vec!["key", "value"],
        name if name.contains("_array_elements") => vec!["value"],
        "jsonb_path_query" | "jsonb_path_query_tz" => vec![own.as_str()],
        _ => return None,
    };
    let items = declared.len();
    declared.extend(has_ordinality(factor).then_some("ordinality"));
    let named = alias.as_ref().map_or(&[][..], |alias| &alias.columns);
    let columns = declared.iter().enumerate().map(|(at, declared)| {
        let column = named.get(at).map_or_else(|| declared.to_string(), |column| fold(&column.name));
        let value = Expr::CompoundIdentifier(vec![relation.clone(), Ident::with_quote('"', column.clone())]);
        let value = match items_type(&called) {
            _ if at == items => value,
            Some(known) if *declared != "key" => call(known, vec![value]),
            _ => cast_to(value, SqlType::Text),
        };
        (column, value)
    });
    Some(columns.collect())
}

/// `*` and `e.*` where there are such functions: their columns one by one, and all others as they are.
fn spell_wildcards(select: &mut Select) {
    let is_merged = |join: &Join| matches!(constraint(&join.join_operator), Some(JoinConstraint::Using(_) | JoinConstraint::Natural));
    let merges = select.from.iter().flat_map(|table| &table.joins).any(is_merged);
    // What each relation gives to `*`; `None` for one that has no name.
    let mut relations: Vec<Option<(String, Vec<SelectItem>)>> = vec![];
    for table in &select.from {
        gather(table, false, &mut |factor, _| {
            relations.push(name_of(factor).map(|name| {
                let known = json_items(factor);
                let star = || {
                    let name = ObjectName::from(vec![Ident::with_quote('"', &name)]);
                    let options = WildcardAdditionalOptions::default();
                    vec![SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options)]
                };
                let item = |(name, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) };
                let items = known.map_or_else(star, |columns| columns.into_iter().map(item).collect());
                (name, items)
            }));
        });
    }
    let is_plain = |options: &WildcardAdditionalOptions| *options == WildcardAdditionalOptions::default();
    let spelled = |item: SelectItem| match &item {
        SelectItem::Wildcard(options) if is_plain(options) && !merges && relations.iter().all(Option::is_some) => {
            relations.iter().flatten().flat_map(|(_, items)| items.clone()).collect()
        }
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(star), options) if is_plain(options) => {
            let named = star.0.last().and_then(|part| part.as_ident()).map(fold);
            let found = relations.iter().flatten().find(|(name, _)| star.0.len() == 1 && Some(name) == named.as_ref());
            found.map_or_else(|| vec![item.clone()], |(_, items)| items.clone())
        }
        _ => vec![item],
    };
    select.projection = std::mem::take(&mut select.projection).into_iter().flat_map(spelled).collect();
}

fn has_ordinality(factor: &TableFactor) -> bool {
    matches!(factor, TableFactor::Table { with_ordinality: true, .. } | TableFactor::Function { with_ordinality: true, .. })
}

/// Shows `found` all relations of a join, and whether an outer join may add rows of nothing to each.
pub(super) fn gather<'a>(table: &'a TableWithJoins, is_optional: bool, found: &mut impl FnMut(&'a TableFactor, bool)) {
    let keeps_right =
        |operator: &JoinOperator| matches!(operator, JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_));
    let keeps_left =
        |operator: &JoinOperator| matches!(operator, JoinOperator::Left(_) | JoinOperator::LeftOuter(_) | JoinOperator::FullOuter(_));
    let factors =
        std::iter::once((&table.relation, false)).chain(table.joins.iter().map(|join| (&join.relation, keeps_left(&join.join_operator))));
    for (at, (factor, is_added)) in factors.enumerate() {
        let is_optional = is_optional || is_added || table.joins[at..].iter().any(|join| keeps_right(&join.join_operator));
        match factor {
            TableFactor::NestedJoin { table_with_joins, .. } => gather(table_with_joins, is_optional, found),
            factor => found(factor, is_optional),
        }
    }
}

/// Writes whole rows out in all queries of a statement whose relations have their schemas.
pub(crate) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    let _: ControlFlow<()> = statement.visit(&mut WholeRows { resolver, written: Written::new(resolver), scopes: vec![], aside: vec![] });
}

/// Makes a row that was written out the name of its relation again, for who shows a definition.
pub(crate) fn write_back(expr: &mut Expr) {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = &*expr else { return };
    let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::CompoundIdentifier(column)))) = list.args.get(3) else { return };
    if let (true, [relation, _]) = (name.to_string() == TYPED_ROW, column.as_slice()) {
        *expr = Expr::Identifier(relation.clone());
    }
}

/// A relation whose rows can be named.
pub(super) struct Relation {
    name: String,
    /// Their names, and what stands for them; `None` if they are not known.
    columns: Option<Vec<(String, Expr)>>,
    /// Whether an outer join may add rows of nothing.
    is_optional: bool,
    /// Its columns are those of a function of json; a single one is the relation itself.
    is_json: bool,
    /// The type of its rows.
    ty: SqlType,
}

pub(super) struct WholeRows<'a> {
    resolver: &'a Resolver<'a>,
    written: Written<'a>,
    /// Relations of the selects and changes under way, innermost last.
    pub(super) scopes: Vec<Vec<Relation>>,
    /// What has been taken out of these changes.
    pub(super) aside: Vec<Aside>,
}

impl WholeRows<'_> {
    pub(super) fn resolver(&self) -> &Resolver<'_> {
        self.resolver
    }

    /// What can be named of some tables.
    pub(super) fn relations<'t>(&mut self, tables: impl IntoIterator<Item = &'t TableWithJoins>) -> Vec<Relation> {
        let mut relations = vec![];
        for table in tables {
            gather(table, false, &mut |factor, is_optional| {
                let Some(name) = name_of(factor) else { return };
                let items = json_items(factor);
                let is_json = items.is_some();
                let columns = items.or_else(|| self.written.columns_of(factor));
                relations.push(Relation { name, columns, is_optional, is_json, ty: self.written.row_type(factor) });
            });
        }
        relations
    }

    /// A row by itself is called as its relation is.
    pub(super) fn name_rows(&self, items: &mut [SelectItem]) {
        for item in items {
            if let SelectItem::UnnamedExpr(expr) = item
                && let Some(relation) = self.meant_by(expr)
            {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', relation.name.clone()) };
            }
        }
    }

    /// An order stands outside of the select whose relations it names.
    fn in_order(&mut self, query: &mut Query) -> ControlFlow<()> {
        let Some((select, keys)) = keys_with_rows(query) else { return ControlFlow::Continue(()) };
        let relations = self.relations(&select.from);
        self.scopes.push(relations);
        keys.into_iter().try_for_each(|key| VisitMut::visit(key, self))?;
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    /// The relation that a name by itself means.
    fn meant(&self, name: &str) -> Option<&Relation> {
        let relations = || self.scopes.iter().rev().flatten();
        let is_column = relations().any(|relation| relation.columns.iter().flatten().any(|(column, _)| column == name));
        relations().find(|relation| relation.name == name).filter(|relation| !is_column && relation.columns.is_some())
    }

    fn meant_by(&self, expr: &Expr) -> Option<&Relation> {
        match expr {
            Expr::Identifier(ident) => self.meant(&fold(ident)),
            Expr::Nested(inner) => self.meant_by(inner),
            Expr::QualifiedWildcard(name, _) => {
                let name = fold(name.0.last()?.as_ident()?);
                self.scopes.iter().rev().flatten().find(|relation| relation.name == name).filter(|relation| relation.columns.is_some())
            }
            _ => None,
        }
    }

    /// What stands for a column of json items.
    fn json_item(&self, named: &Expr) -> Option<Expr> {
        let (relation, column) = match named {
            Expr::Identifier(column) => (None, column),
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [relation, column] => (Some(fold(relation)), column),
                _ => return None,
            },
            _ => return None,
        };
        let column = fold(column);
        let is_meant = |other: &&Relation| {
            relation.as_ref().is_none_or(|name| *name == other.name) && other.columns.iter().flatten().any(|(name, _)| *name == column)
        };
        let meant = self.scopes.iter().rev().flatten().find(is_meant).filter(|meant| meant.is_json)?;
        meant.columns.iter().flatten().find(|(name, _)| *name == column).map(|(_, value)| value.clone())
    }

    /// `t.*` among a function's arguments: to `row` all columns, to any other one row.
    fn arguments(&self, function: &mut Function) {
        let is_row = is_row(&function.name);
        let FunctionArguments::List(list) = &mut function.args else { return };
        let given = std::mem::take(&mut list.args);
        for argument in given {
            let relation = match &argument {
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) if name.0.len() == 1 => {
                    name.0[0].as_ident().and_then(|name| self.scopes.iter().rev().flatten().find(|relation| relation.name == fold(name)))
                }
                _ => None,
            };
            match relation.filter(|relation| relation.columns.is_some()) {
                Some(relation) if is_row => {
                    list.args.extend(relation.values().map(|value| FunctionArg::Unnamed(FunctionArgExpr::Expr(value))))
                }
                Some(relation) => list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Expr(relation.row()))),
                None => list.args.push(argument),
            }
        }
    }
}

impl Relation {
    fn values(&self) -> impl Iterator<Item = Expr> {
        self.columns.iter().flatten().map(|(_, value)| value.clone())
    }

    fn row(&self) -> Expr {
        if let (true, Some([(_, item)])) = (self.is_json, self.columns.as_deref()) {
            return item.clone();
        }
        let text = |text: &str| Expr::Value(Value::SingleQuotedString(text.to_string()).into());
        // What a join has added is no row. One that has only NULLs itself is taken for it.
        let is_there = match self.is_optional {
            true => all_of(self.values().map(|value| Expr::IsNotNull(Box::new(value))), BinaryOperator::Or),
            false => Expr::Value(Value::Boolean(true).into()),
        };
        let parts = self.columns.iter().flatten().flat_map(|(column, value)| [text(column), value.clone()]);
        call(TYPED_ROW, [text(&self.ty.name()), is_there].into_iter().chain(parts).collect())
    }
}

impl VisitorMut for WholeRows<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        self.enter_change(statement);
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        self.leave_change(statement);
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.written.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.in_order(query)?;
        self.written.leave();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let relations = self.relations(&select.from);
        if relations.iter().any(|relation| relation.is_json) {
            spell_wildcards(select);
        }
        self.scopes.push(relations);
        self.name_rows(&mut select.projection);
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            // What a row's being NULL means is for its columns to say.
            Expr::IsNull(row) | Expr::IsNotNull(row) => {
                if let Some(relation) = self.meant_by(row) {
                    **row = Expr::Tuple(relation.values().collect());
                }
            }
            // `(t).column`, and `t.column[1]`, which the parser has in the same form.
            Expr::CompoundFieldAccess { root, access_chain } => {
                if let Some(AccessExpr::Dot(Expr::Identifier(column))) = access_chain.first()
                    && let Some(relation) = self.meant_by(root)
                    && let Some((_, value)) = relation.columns.iter().flatten().find(|(name, _)| *name == fold(column))
                {
                    let value = value.clone();
                    access_chain.remove(0);
                    if access_chain.is_empty() {
                        *expr = value;
                    } else {
                        **root = value;
                    }
                }
            }
            _ => {}
        }
        hide_attributes(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        show_attributes(expr);
        match expr {
            Expr::Identifier(_) | Expr::QualifiedWildcard(..) => {
                if let Some(relation) = self.meant_by(expr) {
                    *expr = relation.row();
                } else if let Some(item) = self.json_item(expr) {
                    *expr = item;
                }
            }
            Expr::CompoundIdentifier(_) => {
                if let Some(item) = self.json_item(expr) {
                    *expr = item;
                }
            }
            Expr::Function(function) => self.arguments(function),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
