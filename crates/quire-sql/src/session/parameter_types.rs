//! The types of a statement's parameters, where the client does not say them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, LimitClause, Query, SetExpr,
    Statement, Value, Values, Visitor, WindowFrameBound, WindowFrameUnits, WindowType, With,
};
use quire_types::{ArgumentMode, Catalog, SqlType};
use quire_walk::{Visit, visit_expressions, visit_expressions_mut};

use crate::SqlError;
use crate::base::result::WireType;
use crate::dml::modifying_ctes::Outline;
use crate::names::functions::{Given, choose, is_polymorphic, value_type};
use crate::names::reg_casts::is_oid;
use crate::names::typed_arguments::ARGUMENT;
use crate::planner::wire_type::wire_type;
use crate::planner::{parameter_fields, query};
use crate::postgres::signatures;
use crate::session::connection::Session;
use crate::session::{assigned_parameters, condition_parameters};
use crate::syntax::bound_parameters::parameter_number;
use crate::syntax::casts::{cast_parts, integer_literal};
use crate::syntax::identifiers::fold;
use crate::syntax::modifying_ctes::changes_within;
use crate::syntax::named_arguments::document_argument;
use crate::syntax::planner_form::prepare_expressions;
use crate::syntax::session_calls::typed_arguments;
use crate::syntax::type_names::sql_type;
use crate::syntax::user_calls::called;

/// Parameters a statement may have (the protocol counts them in 16 bits).
const PARAMETERS_MAX: usize = 65_535;

/// The types of a statement's parameters: what the client said, else what the place they stand in says, else text. Beside them the error of a
/// constant that is no value of its type, if one kept the planner from inferring them.
pub(crate) async fn parameter_types(
    session: &Session,
    statement: &Statement,
    given: &[Option<WireType>],
) -> Result<(Vec<WireType>, Option<SqlError>), SqlError> {
    let statement = if let Statement::Explain { statement, .. } = statement { statement } else { statement };
    let count = highest_parameter(statement)?.max(given.len());
    if count == 0 {
        return Ok((vec![], None));
    }
    let mut refused = None;
    let mut found: BTreeMap<usize, WireType> = BTreeMap::new();
    for (i, ty) in given.iter().enumerate() {
        if let Some(ty) = ty.filter(|t| *t != WireType::Unknown) {
            found.insert(i + 1, ty);
        }
    }
    from_casts(statement, &mut found);
    from_counts(statement, &mut found);
    condition_parameters::find(statement, &mut found);
    let catalog = session.statement.cell.catalog();
    let _: ControlFlow<()> = statement.visit(&mut Arguments(&mut found, &catalog));
    let parts = match statement {
        Statement::Query(query) => changes_within(query),
        _ => vec![],
    };
    for part in parts.iter().copied().chain([statement]) {
        assigned_parameters::find(session, part, &mut found);
    }
    if found.len() < count {
        let _: ControlFlow<()> = statement.visit(&mut Neighbours(&mut found));
    }
    if found.len() < count {
        let mut statement = statement.clone();
        let arrays = items_for_arrays(&mut statement);
        // What parts of WITH return is there to be read for as long as this is.
        let outline = match &statement {
            Statement::Query(query) if !parts.is_empty() => Box::pin(session.statement.outline(query.as_ref().clone())).await.ok(),
            _ => None,
        };
        let parts: Vec<(&Statement, Option<&With>)> = match (&outline, &statement) {
            (Some(Outline { changes, main, .. }), _) => {
                changes.iter().map(|change| (&change.statement, change.with.as_ref())).chain(main.iter().map(|main| (main, None))).collect()
            }
            (None, Statement::Query(query)) if !parts.is_empty() => changes_within(query).into_iter().map(|part| (part, None)).collect(),
            (None, other) => vec![(other, None)],
        };
        // The query behind a statement that changes rows says what its parameters are, too.
        let mut inferred = found.clone();
        for (part, with) in parts {
            for query in query_behind(session, part, with).into_iter().chain(assigned_parameters::queries_beside(part)) {
                if inferred.len() < count {
                    refused = refused.or(from_planner(session, &query, &mut inferred).await);
                }
            }
        }
        for (n, ty) in inferred {
            found.entry(n).or_insert(if arrays.contains(&n) { array_of(ty) } else { ty });
        }
    }
    if found.len() < count {
        as_floats(statement, &mut found);
    }
    let types = (1..=count).map(|n| found.get(&n).copied().unwrap_or(WireType::Scalar(SqlType::Text))).collect();
    Ok((types, refused))
}

/// Of several kinds of numbers that a function takes, PostgreSQL prefers double precision where nothing else decides.
fn as_floats(statement: &Statement, found: &mut BTreeMap<usize, WireType>) {
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        let operands: Vec<&Expr> = match expr {
            Expr::BinaryOp { left, op: BinaryOperator::PGExp, right } => vec![left, right],
            Expr::Ceil { expr, .. } | Expr::Floor { expr, .. } => vec![expr],
            Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) => {
                let function = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
                let operands = list.args.iter().enumerate().filter(|(at, _)| signatures::takes_floats(&function, list.args.len(), *at));
                operands
                    .filter_map(|(_, arg)| if let FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg { Some(arg) } else { None })
                    .collect()
            }
            _ => vec![],
        };
        for n in operands.into_iter().filter_map(parameter_number) {
            found.entry(n).or_insert(WireType::Scalar(SqlType::Float8));
        }
        ControlFlow::Continue(())
    });
}

/// Puts single values in the places of arrays, in `x = ANY ($1)` and its kind: the planner knows of what type they are. Their numbers.
fn items_for_arrays(statement: &mut Statement) -> BTreeSet<usize> {
    let mut arrays = BTreeSet::new();
    let _: ControlFlow<()> = visit_expressions_mut(statement, |expr| {
        if let Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right } = expr
            && let Some(n) = parameter_number(right)
        {
            arrays.insert(n);
            *expr = Expr::BinaryOp { left: left.clone(), op: compare_op.clone(), right: right.clone() };
        } else if let Some((item, array, n)) = contained_in(expr) {
            arrays.insert(n);
            *expr = Expr::BinaryOp { left: Box::new(item), op: BinaryOperator::Eq, right: Box::new(array) };
        }
        ControlFlow::Continue(())
    });
    arrays
}

/// What comes for a parameter has any length and any digits, whatever it is compared with or cast to: cut or rounded on its way, it would
/// be another value.
fn without_bounds(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Varchar(_) => SqlType::Varchar(None),
        SqlType::Array(item) => without_bounds(item.ty()).array(),
        SqlType::Numeric { .. } | SqlType::Exact(_) => SqlType::NUMERIC,
        ty => ty,
    }
}

/// `x = ANY ($1)` as queries of the system catalogs have it: the item, the array and its number.
fn contained_in(expr: &Expr) -> Option<(Expr, Expr, usize)> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else { return None };
    let is_containing = name.0.last()?.as_ident().is_some_and(|name| fold(name) == "array_contains");
    match list.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(array)), FunctionArg::Unnamed(FunctionArgExpr::Expr(item))] if is_containing => {
            Some((item.clone(), array.clone(), parameter_number(array)?))
        }
        _ => None,
    }
}

fn array_of(item: WireType) -> WireType {
    match item {
        WireType::Scalar(ty) => WireType::of(ty.array()),
        WireType::Oid => WireType::Oids,
        WireType::Name => WireType::Names,
        WireType::QuotedChar | WireType::Unknown => WireType::Array(SqlType::Text),
        array @ (WireType::Array(_) | WireType::Vector(_) | WireType::Oids | WireType::Names) => array,
    }
}

/// `with` are queries that the statement reads by name.
fn query_behind(session: &Session, statement: &Statement, with: Option<&With>) -> Option<Statement> {
    let with = with.cloned();
    match statement {
        Statement::Query(_) => Some(statement.clone()),
        Statement::Update(update) => session.statement.plan_update(update.clone()).ok().map(|change| change.with(with).into_query()),
        Statement::Delete(delete) => session.statement.plan_delete(delete.clone()).ok().map(|change| change.with(with).into_query()),
        Statement::Merge(merge) => session.statement.plan_merge(merge.clone(), with).ok().map(|plan| plan.into_query()),
        Statement::Insert(insert) => {
            let mut source = insert.source.clone()?;
            if let Some(mut with) = with {
                with.cte_tables.extend(source.with.take().into_iter().flat_map(|own| own.cte_tables));
                source.with = Some(with);
            }
            Some(Statement::Query(source))
        }
        _ => None,
    }
}

fn highest_parameter(statement: &Statement) -> Result<usize, SqlError> {
    let mut highest = 0;
    let mut bad = None;
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        if let Expr::Value(value) = expr
            && let Value::Placeholder(name) = &value.value
        {
            match name.strip_prefix('$').and_then(|n| n.parse::<usize>().ok()) {
                Some(n @ 1..=PARAMETERS_MAX) => highest = highest.max(n),
                _ => bad = Some(name.clone()),
            }
        }
        ControlFlow::Continue(())
    });
    match bad {
        Some(name) => Err(SqlError::new("42P02", format!("there is no parameter {name}"))),
        None => Ok(highest),
    }
}

fn from_casts(statement: &Statement, found: &mut BTreeMap<usize, WireType>) {
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        if let Expr::Cast { expr, data_type, .. } = expr
            && let Some(n) = parameter_number(expr)
        {
            let ty = match data_type {
                DataType::Array(ast::ArrayElemTypeDef::SquareBracket(item, _)) if is_oid(item) => Some(WireType::Oids),
                other if is_oid(other) => Some(WireType::Oid),
                other => sql_type(other).ok().map(|ty| WireType::of(without_bounds(ty))),
            };
            if let Some(ty) = ty {
                found.entry(n).or_insert(ty);
            }
        }
        if let Expr::Function(function) = expr {
            for (argument, ty) in typed_arguments(function) {
                if let Some(n) = parameter_number(argument) {
                    found.entry(n).or_insert(WireType::of(ty));
                }
            }
        }
        ControlFlow::Continue(())
    });
}

/// What counts rows or characters: LIMIT and OFFSET of all queries in it, the bounds of frames, and those of `substring` and `overlay`.
fn from_counts(statement: &Statement, found: &mut BTreeMap<usize, WireType>) {
    let _: ControlFlow<()> = statement.visit(&mut Counts(found));
}

struct Counts<'a>(&'a mut BTreeMap<usize, WireType>);

impl Visitor for Counts<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        if let Some(LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause {
            for n in limit.iter().chain(offset.iter().map(|offset| &offset.value)).filter_map(parameter_number) {
                self.0.entry(n).or_insert(WireType::Scalar(SqlType::Int8));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let (counts, ty): (Vec<&Expr>, _) = match expr {
            Expr::Substring { substring_from, substring_for, shorthand: true, .. } => {
                (substring_from.iter().chain(substring_for).map(AsRef::as_ref).collect(), SqlType::Int4)
            }
            // With FROM alone, or without a number, they are a pattern and its escape.
            Expr::Substring { substring_from, substring_for: Some(count), .. }
                if substring_from.as_deref().is_none_or(|from| integer_literal(from).is_some()) || integer_literal(count).is_some() =>
            {
                (substring_from.iter().chain([count]).map(AsRef::as_ref).collect(), SqlType::Int4)
            }
            Expr::Overlay { overlay_from, overlay_for, .. } => {
                (overlay_for.iter().chain([overlay_from]).map(AsRef::as_ref).collect(), SqlType::Int4)
            }
            Expr::Function(Function { over: Some(WindowType::WindowSpec(spec)), .. }) => {
                let frames = spec.window_frame.iter().filter(|frame| frame.units != WindowFrameUnits::Range);
                let bounds = frames.flat_map(|frame| std::iter::once(&frame.start_bound).chain(&frame.end_bound));
                let offsets = bounds.filter_map(|bound| match bound {
                    WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) => offset.as_deref(),
                    WindowFrameBound::CurrentRow => None,
                });
                (offsets.collect(), SqlType::Int8)
            }
            _ => return ControlFlow::Continue(()),
        };
        for n in counts.into_iter().filter_map(parameter_number) {
            self.0.entry(n).or_insert(WireType::Scalar(ty));
        }
        ControlFlow::Continue(())
    }
}

/// Items of an array, and of a column of VALUES, of which one says what all are: `VALUES ($1::date), ($2)`.
struct Neighbours<'a>(&'a mut BTreeMap<usize, WireType>);

impl Neighbours<'_> {
    fn among<'e>(&mut self, items: impl Iterator<Item = &'e Expr> + Clone) {
        let is_fraction =
            |item: &Expr| matches!(item, Expr::Value(value) if matches!(&value.value, Value::Number(digits, _) if digits.contains('.')));
        let of_numbers = || items.clone().any(is_fraction).then_some(SqlType::NUMERIC);
        let Some(ty) = items.clone().find_map(|item| cast_parts(item)?.1).or_else(of_numbers) else { return };
        for n in items.filter_map(parameter_number) {
            self.0.entry(n).or_insert(WireType::of(without_bounds(ty)));
        }
    }
}

impl Visitor for Neighbours<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        if let SetExpr::Values(Values { rows, .. }) = query.body.as_ref() {
            for at in 0..rows.first().map_or(0, |row| row.len()) {
                self.among(rows.iter().filter_map(|row| row.get(at)));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Array(array) = expr {
            self.among(array.elem.iter());
        }
        ControlFlow::Continue(())
    }
}

/// Arguments of functions, also in FROM.
struct Arguments<'a>(&'a mut BTreeMap<usize, WireType>, &'a Catalog);

impl Arguments<'_> {
    fn arguments(&mut self, name: &ast::ObjectName, args: &[FunctionArg]) {
        let Some(function) = name.0.last().and_then(|part| part.as_ident()).map(fold) else { return };
        for (at, argument) in args.iter().enumerate() {
            let fixed = match (function.as_str(), argument) {
                ("make_interval", FunctionArg::Named { name, arg, .. }) => {
                    Some((arg, if fold(name) == "secs" { SqlType::Float8 } else { SqlType::Int4 }))
                }
                ("percentile_cont" | "percentile_disc", FunctionArg::Unnamed(arg)) => Some((arg, SqlType::Float8)),
                _ => None,
            };
            if let Some((FunctionArgExpr::Expr(argument), ty)) = fixed
                && let Some(n) = parameter_number(argument)
            {
                self.0.entry(n).or_insert(WireType::Scalar(ty));
            }
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument
                && let Some(n) = parameter_number(argument)
                && !self.0.contains_key(&n)
                && let Some(ty) = self
                    .declared(name, args, at)
                    .or_else(|| document_argument(&function, at))
                    .or_else(|| self.by_signature(&function, args, at))
            {
                self.0.insert(n, ty);
            }
        }
    }

    /// What a function that a user defined declares for it.
    fn declared(&self, name: &ast::ObjectName, args: &[FunctionArg], at: usize) -> Option<WireType> {
        let ty = match (called(name), args) {
            (Some(id), _) => {
                let functions = &self.1.functions;
                let function = functions.get(id)?;
                let same: Vec<_> =
                    functions.named(function.schema, &function.name).filter(|other| !other.is_procedure()).cloned().collect();
                let given: Vec<_> = args.iter().map(|argument| Given { ty: self.type_of(argument) }).collect();
                let argument = choose(&same, &given).ok()??.given().nth(at)?;
                let ty = value_type(argument.ty);
                match argument.mode {
                    _ if is_polymorphic(argument.ty) => return None,
                    ArgumentMode::Variadic => ty.element().unwrap_or(ty),
                    _ => ty,
                }
            }
            // Of one whose body stands in its place.
            (None, [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(ty))), _]) if at == 0 && name.to_string() == ARGUMENT => {
                SqlType::parse_name(&ty.clone().into_string()?)?
            }
            _ => return None,
        };
        Some(WireType::of(without_bounds(ty)))
    }

    fn by_signature(&self, function: &str, args: &[FunctionArg], at: usize) -> Option<WireType> {
        let known: Vec<_> = args.iter().map(|argument| self.type_of(argument)).collect();
        signatures::argument(function, &known, at).map(|ty| WireType::of(without_bounds(ty)))
    }

    /// Of an argument that says it itself.
    fn type_of(&self, argument: &FunctionArg) -> Option<SqlType> {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument else { return None };
        match argument {
            Expr::Cast { data_type, .. } => sql_type(data_type).ok(),
            Expr::Value(value) => match &value.value {
                Value::Number(digits, _) if digits.parse::<i32>().is_ok() => Some(SqlType::Int4),
                Value::Number(digits, _) if digits.parse::<i64>().is_ok() => Some(SqlType::Int8),
                Value::Number(..) => Some(SqlType::NUMERIC),
                Value::Boolean(_) => Some(SqlType::Bool),
                _ => self.0.get(&parameter_number(argument)?).map(|ty| ty.stored()),
            },
            _ => None,
        }
    }
}

impl Visitor for Arguments<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        match factor {
            ast::TableFactor::Table { name, args: Some(args), .. } => self.arguments(name, &args.args),
            ast::TableFactor::Function { name, args, .. } => self.arguments(name, args),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr {
            self.arguments(name, &list.args);
        }
        ControlFlow::Continue(())
    }
}

/// What the planner infers from comparisons and the like; it may fail to plan without types, and then the rest is text. Returns its error if that
/// is of a constant, which would be one whatever the parameters are.
async fn from_planner(session: &Session, statement: &Statement, found: &mut BTreeMap<usize, WireType>) -> Option<SqlError> {
    let Ok(statement) = prepare_expressions(statement.clone()) else { return None };
    let mut state = Box::new(session.statement.context.state());
    match Box::pin(query::as_written(&mut state, statement)).await.map(|plan| parameter_fields::of(&plan)) {
        Ok(Ok(fields)) => {
            for (name, field) in fields {
                if let Some(n) = name.strip_prefix('$').and_then(|n| n.parse().ok()) {
                    found.entry(n).or_insert_with(|| match wire_type(&field) {
                        // Beside nothing, as in `pg_sleep(1) || $1`, it is a text.
                        WireType::Scalar(SqlType::Void) => WireType::Scalar(SqlType::Text),
                        WireType::Scalar(ty) => WireType::Scalar(without_bounds(ty)),
                        ty => ty,
                    });
                }
            }
        }
        Ok(Err(error)) => tracing::debug!(%error, "parameter types were not inferred"),
        Err(error) if matches!(error.code, "22P02" | "22007") => return Some(error),
        Err(error) => tracing::debug!(%error, "parameter types were not inferred"),
    }
    None
}
