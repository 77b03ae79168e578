//! Variables of PL/pgSQL in SQL: each name that means one becomes a parameter.
//!
//! A name may be a column's, too. Which columns a query has is known from its text and the catalog for tables, views and queries within; those of
//! functions are not, and a name that a variable has is the variable's there.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, FromTable, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, OnConflictAction, OnInsert,
    OrderByKind, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, Statement, TableFactor, TableObject, TableWithJoins,
    UpdateTableFromKind, Value, ValueWithSpan, VisitorMut, With,
};
use datafusion::sql::sqlparser::tokenizer::{Location, Span};
use quire_plpgsql::{Conflict, Reference, Scope};
use quire_walk::VisitMut;

use crate::SqlError;
use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::whole_rows::name_of;
use crate::syntax::ast::{call, hide_attributes, show_attributes};
use crate::syntax::column_names::{is_column, item_name, leading_select};
use crate::syntax::current_of::cursor_in;
use crate::syntax::function_forms::ALL_ATTRIBUTES;
use crate::syntax::identifiers::{fold, split};

/// A call of this stands where all fields of a row do: `r.*`.
pub(crate) const FIELDS: &str = "quire:fields";

/// Puts `$1` and so on in the places of variables, and says which they are. 42702 for what a column is called, too.
pub(crate) fn to_parameters(
    statement: &mut Statement,
    resolver: &Resolver<'_>,
    scope: &Scope,
    conflict: Conflict,
) -> Result<Vec<Reference>, SqlError> {
    let written = Written::new(resolver);
    let mut found = Variables {
        resolver,
        written,
        scope,
        conflict,
        relations: vec![],
        references: vec![],
        withs: vec![],
        behind: vec![],
        outputs: HashSet::new(),
    };
    match statement.visit(&mut found) {
        ControlFlow::Break(error) => Err(*error),
        ControlFlow::Continue(()) => Ok(found.references),
    }
}

/// A relation that a query reads.
struct Relation {
    name: String,
    /// `None` if they are not known.
    columns: Option<Vec<String>>,
}

/// What of an INSERT sees the table.
type Behind = (Option<OnInsert>, Option<Vec<SelectItem>>);

struct Variables<'a> {
    resolver: &'a Resolver<'a>,
    written: Written<'a>,
    scope: &'a Scope,
    conflict: Conflict,
    /// Of the queries and statements under way, innermost last.
    relations: Vec<Vec<Relation>>,
    references: Vec<Reference>,
    /// WITH clauses of the queries under way: visited, and put aside until the rest is.
    withs: Vec<Option<With>>,
    /// Of the statements under way.
    behind: Vec<Option<Behind>>,
    /// Where ORDER BY and GROUP BY name a column of the result.
    outputs: HashSet<Location>,
}

impl Variables<'_> {
    fn factors<'t>(table: &'t TableWithJoins, found: &mut Vec<&'t TableFactor>) {
        for factor in std::iter::once(&table.relation).chain(table.joins.iter().map(|join| &join.relation)) {
            match factor {
                TableFactor::NestedJoin { table_with_joins, .. } => Self::factors(table_with_joins, found),
                factor => found.push(factor),
            }
        }
    }

    fn known<'t>(&mut self, tables: impl IntoIterator<Item = &'t TableWithJoins>) -> Vec<Relation> {
        let mut factors = vec![];
        tables.into_iter().for_each(|table| Self::factors(table, &mut factors));
        factors.into_iter().filter_map(|factor| self.relation(factor)).collect()
    }

    fn relation(&mut self, factor: &TableFactor) -> Option<Relation> {
        let mut factor = factor.clone();
        let called = name_of(&factor)?;
        if let TableFactor::Table { name, args: None, .. } = &mut factor {
            self.name_in_full(name);
        }
        let columns = self.written.columns_of(&factor).map(|columns| columns.into_iter().map(|(name, _)| name).collect());
        Some(Relation { name: called, columns })
    }

    /// A relation of the catalog is known by its schema.
    fn name_in_full(&self, name: &mut ObjectName) {
        let is_known = |schema: &str| {
            let full = ObjectName::from(vec![Ident::with_quote('"', schema), Ident::with_quote('"', split(name).ok()?.1)]);
            let is_there = matches!(self.resolver.find_table(&full), Ok(Some(_))) || matches!(self.resolver.find_view(&full), Ok(Some(_)));
            is_there.then_some(full)
        };
        if name.0.len() == 1
            && let Some(full) = self.resolver.search_path.iter().find_map(|schema| is_known(schema))
        {
            *name = full;
        }
    }

    /// Whether a column is called so. What follows another name is a column of the relation that is called so.
    fn is_column(&self, names: &[String]) -> bool {
        let mut relations = self.relations.iter().flatten();
        match names {
            [name] => relations.any(|relation| relation.columns.iter().flatten().any(|column| column == name)),
            [relation, ..] => relations.any(|other| other.name == *relation),
            [] => false,
        }
    }

    /// The parameter that stands for what the names mean, and how many of them it takes.
    fn parameter(&mut self, names: &[String], at: &Ident) -> Result<Option<(Expr, usize)>, SqlError> {
        let parts: Vec<&str> = names.iter().map(String::as_str).collect();
        let Some(found) = self.scope.find(&parts) else { return Ok(None) };
        if self.is_column(names) {
            match self.conflict {
                Conflict::Column => return Ok(None),
                Conflict::Variable => {}
                Conflict::Error if names.len() > 1 => return Ok(None),
                Conflict::Error => {
                    let error = SqlError::new("42702", format!("column reference \"{}\" is ambiguous", names.join(".")));
                    return Err(error.with_detail("It could refer to either a PL/pgSQL variable or a table column.").at_span(at.span));
                }
            }
        }
        let taken = found.names;
        Ok(Some((self.number(found), taken)))
    }

    fn number(&mut self, reference: Reference) -> Expr {
        let known = self.references.iter().position(|other| *other == reference);
        let at = known.unwrap_or_else(|| {
            self.references.push(reference);
            self.references.len() - 1
        });
        Expr::Value(Value::Placeholder(format!("${}", at + 1)).into())
    }

    /// All fields of a variable.
    fn fields(&mut self, name: &ObjectName) -> Option<Expr> {
        let names: Vec<String> = name.0.iter().filter_map(|part| part.as_ident()).map(fold).collect();
        if self.relations.iter().flatten().any(|relation| Some(&relation.name) == names.last()) {
            return None;
        }
        let parts: Vec<&str> = names.iter().map(String::as_str).collect();
        let found = self.scope.find(&parts).filter(|found| found.names == names.len())?;
        Some(call(FIELDS, vec![self.number(Reference { is_spread: true, ..found })]))
    }

    fn expression(&mut self, expr: &mut Expr) -> Result<(), SqlError> {
        if let Some(cursor) = cursor_in(expr)
            && let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(name), .. }) = &*cursor
            && let Some(found) = self.scope.find(&[name.as_str()])
        {
            *cursor = self.number(found);
            return Ok(());
        }
        match expr {
            Expr::Identifier(ident) if !self.outputs.contains(&ident.span.start) => {
                if let Some((parameter, _)) = self.parameter(&[fold(ident)], &ident.clone())? {
                    *expr = parameter;
                }
            }
            Expr::CompoundIdentifier(parts) => {
                let names: Vec<String> = parts.iter().map(fold).collect();
                if let Some((parameter, taken)) = self.parameter(&names, &parts[0].clone())? {
                    *expr = with_fields(parameter, parts[taken..].iter().map(|part| AccessExpr::Dot(Expr::Identifier(part.clone()))));
                }
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                return self.access(root, access_chain).map(|new| {
                    if let Some(new) = new {
                        *expr = new;
                    }
                });
            }
            Expr::QualifiedWildcard(name, _) => {
                if let Some(fields) = self.fields(name) {
                    *expr = fields;
                }
            }
            Expr::Function(Function { args: FunctionArguments::List(list), .. }) => {
                for argument in &mut list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) = argument
                        && let Some(fields) = self.fields(name)
                    {
                        *argument = FunctionArg::Unnamed(FunctionArgExpr::Expr(fields));
                    }
                }
            }
            // An argument by its number.
            Expr::Value(value) => {
                if let Value::Placeholder(name) = &value.value {
                    let Some(found) = self.scope.find(&[name.as_str()]) else {
                        return Err(SqlError::new("42P02", format!("there is no parameter {name}")).at_span(value.span));
                    };
                    *expr = self.number(found);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// `r.items[1]`, `(r).a`, `(r).*`
    fn access(&mut self, root: &Expr, chain: &[AccessExpr]) -> Result<Option<Expr>, SqlError> {
        let mut first = root;
        while let Expr::Nested(inner) = first {
            first = inner;
        }
        let parts = match first {
            Expr::Identifier(ident) => std::slice::from_ref(ident),
            Expr::CompoundIdentifier(parts) => parts.as_slice(),
            _ => return Ok(None),
        };
        let mut names: Vec<String> = parts.iter().map(fold).collect();
        if let [AccessExpr::Dot(Expr::Identifier(all))] = chain
            && all.value == ALL_ATTRIBUTES
        {
            return Ok(self.fields(&ObjectName::from(parts.to_vec())));
        }
        let fields = chain.iter().map_while(|access| match access {
            AccessExpr::Dot(Expr::Identifier(name)) => Some(fold(name)),
            _ => None,
        });
        names.extend(fields);
        let Some((parameter, taken)) = self.parameter(&names, &parts[0].clone())? else { return Ok(None) };
        if taken < parts.len() {
            let rest = parts[taken..].iter().map(|part| AccessExpr::Dot(Expr::Identifier(part.clone())));
            return Ok(Some(with_fields(parameter, rest.chain(chain.iter().cloned()))));
        }
        Ok(Some(with_fields(parameter, chain[taken - parts.len()..].iter().cloned())))
    }

    /// Names that ORDER BY and GROUP BY have from the select list.
    fn note_outputs(&mut self, query: &mut Query) {
        let Some(select) = leading_select(&mut query.body) else { return };
        let named: Vec<String> =
            select.projection.iter().filter(|item| matches!(item, SelectItem::ExprWithAlias { .. })).filter_map(item_name).collect();
        let shown: Vec<String> = select.projection.iter().filter_map(item_name).collect();
        if let datafusion::sql::sqlparser::ast::GroupByExpr::Expressions(grouped, _) = &select.group_by {
            let plain = grouped.iter().filter_map(|expr| if let Expr::Identifier(ident) = expr { Some(ident) } else { None });
            let outputs = plain.filter(|ident| named.contains(&fold(ident))).map(|ident| ident.span.start);
            self.outputs.extend(outputs);
        }
        if let Some(OrderByKind::Expressions(sorted)) = query.order_by.as_ref().map(|order| &order.kind) {
            let plain = sorted.iter().filter_map(|by| if let Expr::Identifier(ident) = &by.expr { Some(ident) } else { None });
            let outputs = plain.filter(|ident| shown.contains(&fold(ident))).map(|ident| ident.span.start);
            self.outputs.extend(outputs);
        }
    }
}

/// A parameter with what is accessed of it.
fn with_fields(parameter: Expr, chain: impl Iterator<Item = AccessExpr>) -> Expr {
    let access_chain: Vec<AccessExpr> = chain.collect();
    match access_chain.is_empty() {
        true => parameter,
        false => Expr::CompoundFieldAccess { root: Box::new(Expr::Nested(Box::new(parameter))), access_chain },
    }
}

fn flow(result: Result<(), SqlError>) -> ControlFlow<Box<SqlError>> {
    match result {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => ControlFlow::Break(Box::new(error)),
    }
}

impl VisitorMut for Variables<'_> {
    type Break = Box<SqlError>;

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Self::Break> {
        let (mut tables, mut behind) = (vec![], None);
        match statement {
            Statement::Update(update) => {
                tables.push(&update.table);
                if let Some(UpdateTableFromKind::BeforeSet(from) | UpdateTableFromKind::AfterSet(from)) = &update.from {
                    tables.extend(from);
                }
            }
            Statement::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
                tables.extend(from);
                tables.extend(delete.using.iter().flatten());
            }
            Statement::Insert(insert) => behind = Some((insert.on.take(), insert.returning.take())),
            _ => {}
        }
        let mut relations = self.known(tables);
        if let Statement::Merge(merge) = statement {
            relations.extend([&merge.table, &merge.source].into_iter().filter_map(|factor| self.relation(factor)));
        }
        self.relations.push(relations);
        self.behind.push(behind);
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Self::Break> {
        self.relations.pop();
        let Some((mut on, mut returning)) = self.behind.pop().flatten() else { return ControlFlow::Continue(()) };
        let Statement::Insert(insert) = statement else { return ControlFlow::Continue(()) };
        let mut relations = vec![];
        if let TableObject::TableName(name) = &insert.table {
            let mut full = name.clone();
            self.name_in_full(&mut full);
            let table = self.resolver.find_table(&full).ok().flatten();
            let columns = table.map(|table| table.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>());
            let called = insert.table_alias.as_ref().map(|alias| fold(&alias.alias)).or_else(|| split(name).ok().map(|(_, name)| name));
            relations.push(Relation { name: called.unwrap_or_default(), columns });
            relations.push(Relation { name: "excluded".into(), columns: None });
        }
        self.relations.push(relations);
        if let Some(OnInsert::OnConflict(conflict)) = &mut on
            && let OnConflictAction::DoUpdate(update) = &mut conflict.action
        {
            for assignment in &mut update.assignments {
                assignment.value.visit(self)?;
            }
            update.selection.visit(self)?;
        }
        returning.visit(self)?;
        self.relations.pop();
        (insert.on, insert.returning) = (on, returning);
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        self.note_outputs(query);
        let mut with = query.with.take();
        for cte in with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            cte.query.visit(self)?;
        }
        query.with = with;
        self.written.enter(query);
        self.withs.push(query.with.take());
        // ORDER BY sees what the select does.
        let from = leading_select(&mut query.body).map(|select| select.from.clone()).unwrap_or_default();
        let relations = self.known(&from);
        self.relations.push(relations);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        self.relations.pop();
        self.written.leave();
        query.with = self.withs.pop().flatten();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Self::Break> {
        let relations = self.known(&select.from);
        self.relations.push(relations);
        for item in &mut select.projection {
            match item {
                // It is called as the variable is.
                SelectItem::UnnamedExpr(expr) if is_column(expr) => {
                    let names = crate::syntax::column_names::parts(expr);
                    let parts: Vec<&str> = names.iter().map(String::as_str).collect();
                    if let (Some(_), false, Some(name)) = (self.scope.find(&parts), self.is_column(&names), names.last()) {
                        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
                    }
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                    if let Some(fields) = self.fields(name) {
                        *item = SelectItem::UnnamedExpr(fields);
                    }
                }
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<Self::Break> {
        self.relations.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Self::Break> {
        // A parameter that this has put there.
        if matches!(expr, Expr::Value(value) if value.span == Span::empty()) {
            return ControlFlow::Continue(());
        }
        flow(self.expression(expr))?;
        hide_attributes(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Self::Break> {
        show_attributes(expr);
        ControlFlow::Continue(())
    }
}
