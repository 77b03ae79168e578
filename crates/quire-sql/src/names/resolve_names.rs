//! What a statement's names mean: relations over the whole search path, system functions, names of things in casts to `regclass`.
//!
//! Afterwards every relation of a query has its schema, so that the planner — which knows a single default schema — has nothing
//! left to guess, and a view's text means the same under every search path.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, JoinConstraint, JoinOperator, LimitClause, ObjectName,
    ObjectNamePart, Offset, OffsetRows, Query, Select, SelectItem, SetExpr, Spanned, Statement, TableAlias, TableAliasColumnDef,
    TableFactor, TableObject, VisitorMut, With,
};
use quire_functions::is_reserved;
use quire_kit::cancel;
use quire_types::Catalog;
use quire_walk::VisitMut;

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::names::grouped_keys;
use crate::names::resolver::Resolver;
use crate::names::{
    ambiguous_columns, extension_functions, function_calls, function_relations, join_using, lateral_names, merge_clauses,
    misplaced_aggregates, outer_aggregates, populated_records, reg_casts, row_expansion, rows_in_changes, set_calls, short_aliases,
    unnested_rows, user_types, whole_rows,
};
use crate::names::{shadowed_columns, shadowed_outer_columns};
use crate::syntax::aggregates::is_in_disguise;
use crate::syntax::depth_limit::{TARGETS_MAX, too_many_targets};
use crate::syntax::identifiers::{fold, in_other_database, missing_relation, split};
use crate::syntax::modifying_ctes::returns_nothing;
use crate::syntax::recursive_cte::form;
use crate::syntax::{ambiguous_names, ast, operator_forms, outer_values, samples};

/// Arguments of a function, as in PostgreSQL.
const ARGUMENTS_MAX: usize = 100;

/// The statement with its names resolved. `is_system` says whether `pg_catalog` has a relation, `is_aggregate` whether a function is one.
pub(crate) fn resolve(
    mut statement: Statement,
    resolver: &Resolver<'_>,
    is_system: &dyn Fn(&str) -> bool,
    is_aggregate: &dyn Fn(&str) -> bool,
) -> Result<Statement, SqlError> {
    if let Statement::Set(_) = &statement {
        // `on` and the like are values here, not names.
        return Ok(statement);
    }
    // Each walk through a million rows of VALUES takes a third of a second.
    samples::write_out(&mut statement)?;
    cancel::check()?;
    let is_aggregate = |name: &str| is_in_disguise(name) || is_aggregate(name);
    let mut names = Names::new(resolver, is_system, &is_aggregate);
    if let Statement::Insert(insert) = &statement
        && let TableObject::TableName(name) = &insert.table
    {
        names.insert_target(name)?;
    }
    if let Statement::Query(query) = &mut statement {
        name_special_values(&mut query.body);
        reg_casts::name_oids(&mut query.body);
    }
    user_types::in_statement(&mut statement, resolver)?;
    if let ControlFlow::Break(error) = statement.visit(&mut names) {
        return Err(*error);
    }
    cancel::check()?;
    if names.calls_set {
        set_calls::write_out(&mut statement, names.catalog);
    }
    let is_joined_change = rows_in_changes::changed_tables(&statement).len() > 1;
    if names.has_select || is_joined_change {
        ambiguous_columns::check(&mut statement, &names.resolver())?;
    }
    if names.spreads_row {
        row_expansion::write_out(&mut statement, &names.resolver());
    }
    if names.has_select {
        let passes = [
            short_aliases::complete,
            join_using::write_out,
            lateral_names::write_out,
            shadowed_columns::write_out,
            shadowed_outer_columns::write_out,
            grouped_keys::write_out,
        ];
        for write_out in passes {
            write_out(&mut statement, &names.resolver());
            cancel::check()?;
        }
    } else if is_joined_change {
        join_using::write_out(&mut statement, &names.resolver());
    }
    if names.has_inner_aggregate {
        outer_aggregates::write_out(&mut statement, &names.resolver());
    }
    if names.merges {
        merge_clauses::write_out(&mut statement, &names.resolver())?;
    }
    if names.names_row {
        whole_rows::write_out(&mut statement, &names.resolver());
    }
    Ok(statement)
}

/// Likewise an expression of a definition, which has no queries within it.
pub(crate) fn resolve_expression(expr: &mut Expr, resolver: &Resolver<'_>, is_system: &dyn Fn(&str) -> bool) -> Result<(), SqlError> {
    match expr.visit(&mut Names::new(resolver, is_system, &is_in_disguise)) {
        ControlFlow::Break(error) => Err(*error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Names<'a> {
    catalog: &'a Catalog,
    path: &'a [String],
    is_system: &'a dyn Fn(&str) -> bool,
    is_aggregate: &'a dyn Fn(&str) -> bool,
    /// Names of WITH queries that are in sight, innermost last.
    scopes: Vec<Vec<String>>,
    /// Names of those that change rows and return none.
    silent: Vec<String>,
    /// WITH clauses of the queries under way: visited, and put aside until the rest is.
    withs: Vec<Option<With>>,
    /// What the relations of the selects under way are called.
    called: Vec<Vec<String>>,
    /// Whether one of them is named where a value stands.
    names_row: bool,
    /// Whether there is a `(row).*`, or an `unnest` in FROM that may be of rows.
    spreads_row: bool,
    /// Whether a user's function that gives rows is called in an expression.
    calls_set: bool,
    /// Whether there is a MERGE.
    merges: bool,
    /// Whether there is a SELECT.
    has_select: bool,
    /// How many expressions that have a query are under way, and whether there is an aggregate in one.
    subqueries: usize,
    has_inner_aggregate: bool,
}

impl<'a> Names<'a> {
    fn new(resolver: &Resolver<'a>, is_system: &'a dyn Fn(&str) -> bool, is_aggregate: &'a dyn Fn(&str) -> bool) -> Names<'a> {
        Names {
            catalog: resolver.catalog,
            path: resolver.search_path,
            is_system,
            is_aggregate,
            scopes: vec![],
            silent: vec![],
            withs: vec![],
            called: vec![],
            names_row: false,
            spreads_row: false,
            calls_set: false,
            merges: false,
            has_select: false,
            subqueries: 0,
            has_inner_aggregate: false,
        }
    }

    fn resolver(&self) -> Resolver<'_> {
        Resolver { catalog: self.catalog, search_path: self.path }
    }

    fn insert_target(&self, name: &ObjectName) -> Result<(), SqlError> {
        let resolver = self.resolver();
        let (schema, relation) = split(name)?;
        let system = schema.as_deref().is_some_and(|s| s == "pg_catalog" || s == "information_schema");
        if system || schema.is_none() && (self.is_system)(&relation) {
            return Err(SqlError::new("42501", format!("permission denied: \"{relation}\" is a system catalog")));
        }
        if resolver.find_table(name)?.is_none() && resolver.find_view(name)?.is_none() {
            return Err(missing_relation(name).at_span(name.span()));
        }
        Ok(())
    }

    /// Gives a relation its schema; leaves the names of WITH queries alone.
    fn relation(&self, name: &mut ObjectName) -> Result<(), SqlError> {
        if let [ObjectNamePart::Identifier(ident)] = name.0.as_slice() {
            reserved(ident)?;
        }
        if let [ObjectNamePart::Identifier(database), _, _] = name.0.as_slice() {
            if fold(database) != self.catalog.own_name() {
                return Err(in_other_database(name).at_span(name.span()));
            }
            name.0.remove(0);
        }
        let (schema, relation) = split(name).map_err(|e| e.at_span(name.span()))?;
        let temp = self.catalog.schemas.get(&TEMP_SCHEMA);
        let found = match &schema {
            Some(schema) if schema == "pg_catalog" || schema == "information_schema" => schema.clone(),
            Some(schema) => {
                let found = match schema.as_str() {
                    TEMP_ALIAS => temp,
                    schema => self.catalog.schema_by_name(schema),
                };
                match found.filter(|s| self.catalog.has_relation(s.id, &relation)) {
                    Some(schema) => schema.name.clone(),
                    None if (self.is_system)(&relation) && extension_functions::is_brought(schema, &relation, self.catalog) => {
                        "pg_catalog".to_string()
                    }
                    None => return Err(missing_relation(name).at_span(name.span())),
                }
            }
            None if self.scopes.iter().flatten().any(|with| *with == relation) => {
                return match self.silent.contains(&relation) {
                    true => {
                        let message = format!("WITH query \"{relation}\" does not have a RETURNING clause");
                        Err(SqlError::new("0A000", message).at_span(name.span()))
                    }
                    false => Ok(()),
                };
            }
            None if temp.is_some_and(|s| self.catalog.has_relation(s.id, &relation)) => temp.map(|s| s.name.clone()).unwrap_or_default(),
            None if !self.path.iter().any(|s| s == "pg_catalog") && (self.is_system)(&relation) => "pg_catalog".to_string(),
            None => {
                let holds = |schema: &&String| match schema.as_str() {
                    "pg_catalog" => (self.is_system)(&relation),
                    "information_schema" => crate::postgres::system_names::in_information_schema(&relation),
                    name => self.catalog.schema_by_name(name).is_some_and(|s| self.catalog.has_relation(s.id, &relation)),
                };
                let found = self.path.iter().find(holds).cloned();
                found.ok_or_else(|| missing_relation(name).at_span(name.span()))?
            }
        };
        let span = name.span();
        let part = |text: String| {
            let mut ident = Ident::with_quote('"', text);
            ident.span = span;
            ObjectNamePart::Identifier(ident)
        };
        *name = ObjectName(vec![part(found), part(relation)]);
        Ok(())
    }

    fn factor(&self, factor: &mut TableFactor) -> Result<(), SqlError> {
        match factor {
            TableFactor::Table { name, args: None, alias, .. } => {
                let bare = (name.0.len() == 1).then(|| split(name)).transpose()?;
                self.relation(name)?;
                if let (Some((_, bare)), None, true) = (bare, &alias, name.0.len() == 2) {
                    // Named without its schema, it is known without it too (`t.*`), and messages name it so.
                    let ident = Ident::with_quote('"', bare);
                    *alias = Some(TableAlias { explicit: true, name: ident, columns: vec![], at: None });
                }
                if let Some(alias) = alias
                    && !alias.columns.is_empty()
                {
                    // Columns that the alias list does not reach keep their names.
                    let columns = self.columns(name)?;
                    for column in columns.into_iter().skip(alias.columns.len()) {
                        alias.columns.push(TableAliasColumnDef { name: Ident::with_quote('"', column), data_type: None });
                    }
                }
                Ok(())
            }
            TableFactor::Table { args: Some(_), .. } | TableFactor::Function { .. } => {
                if let TableFactor::Table { alias: Some(alias), .. } | TableFactor::Function { alias: Some(alias), .. } = factor {
                    let mut types = alias.columns.iter_mut().filter_map(|column| column.data_type.as_mut());
                    types.try_for_each(|ty| user_types::resolve(ty, &self.resolver()))?;
                }
                function_relations::write_out(factor, &self.resolver())?;
                let (TableFactor::Table { name, .. } | TableFactor::Function { name, .. }) = factor else { return Ok(()) };
                without_system_schema(name);
                extension_functions::without_schema(name, &FunctionArguments::None, &self.resolver())?;
                if let [ObjectNamePart::Identifier(function)] = name.0.as_mut_slice() {
                    as_the_planner_finds_it(function);
                }
                populated_records::write_out(factor);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn columns(&self, name: &ObjectName) -> Result<Vec<String>, SqlError> {
        let resolver = self.resolver();
        if let Some(table) = resolver.find_table(name)? {
            return Ok(table.columns.iter().map(|c| c.name.clone()).collect());
        }
        Ok(resolver.find_view(name)?.map(|v| v.columns.iter().map(|(n, _)| n.clone()).collect()).unwrap_or_default())
    }
}

/// 42601 for a reserved word that stands as a name.
fn reserved(ident: &Ident) -> Result<(), SqlError> {
    if ident.quote_style.is_none() && is_reserved(&fold(ident)) {
        return Err(SqlError::syntax(format!("syntax error at or near \"{}\"", ident.value)).at_span(ident.span));
    }
    Ok(())
}

/// The planner takes quotes and capitals for parts of the name of a function in FROM.
fn as_the_planner_finds_it(function: &mut Ident) {
    let name = fold(function);
    if name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_') && !is_reserved(&name) {
        (function.value, function.quote_style) = (name, None);
    }
}

/// Functions are found by their bare name: `pg_catalog.version()` is `version()`.
fn without_system_schema(name: &mut ObjectName) {
    if let [ObjectNamePart::Identifier(schema), _] = name.0.as_slice()
        && fold(schema) == "pg_catalog"
    {
        name.0.remove(0);
    }
}

/// FETCH FIRST is LIMIT.
fn fetch_as_limit(query: &mut Query) -> Result<(), SqlError> {
    let Some(fetch) = query.fetch.take_if(|fetch| !fetch.with_ties) else { return Ok(()) };
    if fetch.percent {
        return Err(SqlError::unsupported("FETCH FIRST PERCENT"));
    }
    let limit = fetch.quantity.unwrap_or_else(|| crate::syntax::ast::number(1));
    let offset = match query.limit_clause.take() {
        Some(LimitClause::LimitOffset { offset, .. }) => offset.map(|o| Offset { rows: OffsetRows::None, ..o }),
        _ => None,
    };
    query.limit_clause = Some(LimitClause::LimitOffset { limit: Some(limit), offset, limit_by: vec![] });
    Ok(())
}

/// A plain JOIN says on what; the planner would take it for CROSS JOIN.
fn check_joins(select: &Select) -> Result<(), SqlError> {
    for join in select.from.iter().flat_map(|from| &from.joins) {
        let is_cross = matches!(join.join_operator, JoinOperator::CrossJoin(_));
        let needed = !is_cross && matches!(ast::constraint(&join.join_operator), Some(JoinConstraint::None));
        if needed {
            return Err(SqlError::syntax("syntax error: a JOIN needs ON or USING").at_span(join.relation.span()));
        }
    }
    Ok(())
}

/// 54023 for more arguments than a function can have.
fn check_arguments(call: &Function) -> Result<(), SqlError> {
    let FunctionArguments::List(list) = &call.args else { return Ok(()) };
    // These are none, but parts of the syntax.
    let is_syntax = |name: &Ident| ["coalesce", "greatest", "least", "grouping", "row"].contains(&fold(name).as_str());
    if list.args.len() <= ARGUMENTS_MAX || matches!(call.name.0.as_slice(), [ObjectNamePart::Identifier(name)] if is_syntax(name)) {
        return Ok(());
    }
    let message = format!("cannot pass more than {ARGUMENTS_MAX} arguments to a function");
    Err(SqlError::new("54023", message).at_span(call.name.span()))
}

/// Whether an expression itself has one, be it as `ARRAY(SELECT …)`.
fn has_query(expr: &Expr) -> bool {
    ast::is_subquery(expr) || matches!(expr, Expr::Function(Function { args: FunctionArguments::Subquery(_), .. }))
}

/// Whether `t.*` is among the arguments.
fn has_row(call: &Function) -> bool {
    let FunctionArguments::List(list) = &call.args else { return false };
    list.args.iter().any(|argument| matches!(argument, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_))))
}

fn flow(result: Result<(), SqlError>) -> ControlFlow<Box<SqlError>> {
    match result {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => ControlFlow::Break(Box::new(error)),
    }
}

impl VisitorMut for Names<'_> {
    type Break = Box<SqlError>;

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Self::Break> {
        self.merges |= matches!(statement, Statement::Merge(_));
        self.called.push(rows_in_changes::relation_names(statement));
        self.names_row |= whole_rows::has_json_items(rows_in_changes::changed_tables(statement));
        self.names_row |= matches!(statement, Statement::Merge(merge) if whole_rows::gives_json_items(&merge.source));
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, _: &mut Statement) -> ControlFlow<Self::Break> {
        self.called.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        flow(fetch_as_limit(query))?;
        flow(ambiguous_names::check(query))?;
        self.scopes.push(vec![]);
        let mut with = query.with.take();
        if let Some(with) = &mut with {
            flow(form::check(with, self.is_aggregate))?;
            let name_of = |scope: &mut Vec<String>, name: &Ident| {
                if scope.contains(&fold(name)) {
                    let message = format!("WITH query name \"{}\" specified more than once", fold(name));
                    return Err(SqlError::new("42712", message).at_span(name.span));
                }
                scope.push(fold(name));
                Ok(())
            };
            let recursive = with.recursive;
            if recursive {
                // Each sees all of them, itself included.
                for cte in &with.cte_tables {
                    flow(name_of(self.scopes.last_mut().expect("just pushed"), &cte.alias.name))?;
                }
            }
            let silent = with.cte_tables.iter().filter(|cte| returns_nothing(&cte.query)).map(|cte| fold(&cte.alias.name));
            self.silent.extend(silent);
            for cte in &mut with.cte_tables {
                cte.query.visit(self)?;
                if !recursive {
                    flow(name_of(self.scopes.last_mut().expect("just pushed"), &cte.alias.name))?;
                }
            }
        }
        self.withs.push(with);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        self.scopes.pop();
        query.with = self.withs.pop().flatten();
        self.names_row |= whole_rows::keys_with_rows(query).is_some();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Self::Break> {
        self.has_select = true;
        if select.projection.len() > TARGETS_MAX {
            return flow(Err(too_many_targets()));
        }
        self.called.push(whole_rows::relation_names(select));
        self.names_row |= whole_rows::has_json_items(&select.from);
        flow(check_joins(select))
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Self::Break> {
        self.called.pop();
        if self.called.iter().all(Vec::is_empty) {
            flow(misplaced_aggregates::check(select, self.is_aggregate))?;
        }
        // Before ARRAY(SELECT …) is rewritten.
        if self.calls_set {
            set_calls::write_out(select, self.catalog);
        }
        whole_rows::name_in_full(select);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Self::Break> {
        self.spreads_row |= unnested_rows::array_of(factor).is_some();
        join_using::as_subquery(factor);
        flow(self.factor(factor))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Self::Break> {
        self.subqueries += usize::from(has_query(expr));
        self.spreads_row |= row_expansion::is_spread(expr);
        ast::hide_attributes(expr);
        if let Expr::Function(call) = expr {
            flow(extension_functions::resolve(call, &self.resolver()))?;
        }
        flow(user_types::in_expression(expr, &self.resolver()))?;
        flow(reg_casts::rewrite(expr, self.catalog, self.path))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Self::Break> {
        ast::show_attributes(expr);
        self.subqueries = self.subqueries.saturating_sub(usize::from(has_query(expr)));
        match expr {
            Expr::Identifier(ident) => {
                flow(reserved(ident))?;
                self.names_row |= self.called.iter().flatten().any(|name| ident.value.eq_ignore_ascii_case(name));
            }
            Expr::QualifiedWildcard(..) => self.names_row = true,
            Expr::Function(function) => {
                flow(check_arguments(function))?;
                self.names_row |= has_row(function);
                flow(function_calls::resolve(function, &self.resolver()))?;
                without_system_schema(&mut function.name);
                self.has_inner_aggregate |= self.subqueries > 0 && outer_values::is_aggregate(function);
            }
            _ => {}
        }
        self.calls_set |= set_calls::gives_rows(expr, self.catalog);
        if let Some(call) = special_value(expr) {
            *expr = call;
        }
        flow(operator_forms::rewrite(expr, self.is_aggregate))
    }
}

/// `current_user` and its kind, which are written without parentheses; the name of the function that gives each.
fn special_name(expr: &Expr) -> Option<String> {
    let name = match expr {
        Expr::Identifier(ident) if ident.quote_style.is_none() => fold(ident),
        Expr::Function(Function { name, args: FunctionArguments::None, .. }) => match name.0.as_slice() {
            [ObjectNamePart::Identifier(ident)] => fold(ident),
            _ => return None,
        },
        _ => return None,
    };
    ["current_user", "session_user", "user", "current_role", "current_catalog", "current_schema"].contains(&name.as_str()).then_some(name)
}

fn special_value(expr: &Expr) -> Option<Expr> {
    Some(match special_name(expr)?.as_str() {
        "current_catalog" => ast::call("current_database", vec![]),
        "current_schema" => ast::call("current_schema", vec![]),
        "session_user" => ast::call("quire_session_user", vec![]),
        _ => ast::call("quire_current_user", vec![]),
    })
}

/// The name that a select item of this kind has: the word itself.
fn name_special_values(body: &mut SetExpr) {
    match body {
        SetExpr::Select(select) => {
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) = item
                    && let Some(name) = special_name(expr)
                {
                    *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
                }
            }
        }
        SetExpr::Query(query) => name_special_values(&mut query.body),
        SetExpr::SetOperation { left, right, .. } => {
            name_special_values(left);
            name_special_values(right);
        }
        _ => {}
    }
}
