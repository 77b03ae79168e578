//! CREATE, ALTER and DROP of functions, procedures and aggregates.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_binder::stored::Site;
use quire_binder::{Binder, FunctionArguments, Options, Type, deparse};
use quire_error::sqlstate;
use quire_syntax::expressions::parse_sql_expression;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::parse::{TextSource, parse_from};
use quire_syntax::statements::access::RoleSetting;
use quire_syntax::statements::routines::{
    ArgumentSyntax, BodySyntax, CreateAggregate, CreateRoutine, RoutineAction, RoutineKind, RoutineName, RoutineOption, RoutineStatement,
};
use quire_types::{
    AggregateDef, ArgumentDef, ArgumentMode, CatalogChange, FunctionBody, FunctionChange, FunctionDef, FunctionId, FunctionKind,
    FunctionType, FunctionVolatility, Rights, RightsTarget, SchemaId,
};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::oids::new_oid;
use crate::ddl::access::new_owner::transfer_ownership;
use crate::ddl::access::role_access::role_named;
use crate::ddl::dropping::dependents::notice_cascade;
use crate::ddl::dropping::object_dependents::drop_users_of_function;
use crate::ddl::stored_settings::{SettingTime, change_stored_settings};
use crate::dml::response::Response;
use crate::lower::environment::SessionEnvironment;
use crate::names::functions::{check_result, function_type, missing_routine, shown_type, signature, value_type};
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The most arguments that a function may have, as in PostgreSQL.
const ARGUMENTS_MAX: usize = 100;
/// The languages in which user-defined functions can be written.
const LANGUAGES: [&str; 2] = ["sql", "plpgsql"];

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message)
}

pub(crate) async fn change_routine(
    cx: &mut StatementContext,
    statement: &RoutineStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    match statement {
        RoutineStatement::Create(create) => create_routine(cx, create, transaction),
        RoutineStatement::CreateAggregate(create) => create_aggregate(cx, create, transaction),
        RoutineStatement::Alter { routine, action } => alter_routine(cx, routine, action, transaction),
        RoutineStatement::Drop { routines, if_exists, cascade } => {
            Box::pin(drop_routines(cx, routines, *if_exists, *cascade, transaction)).await
        }
        RoutineStatement::Call { .. } => Err(SqlError::internal("CALL runs elsewhere")),
    }
}

fn create_routine(cx: &mut StatementContext, create: &CreateRoutine, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let what = if create.is_procedure { "CREATE PROCEDURE" } else { "CREATE FUNCTION" };
    let schema = schema_for_routine(cx, &create.name, transaction)?;
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let arguments = arguments_of(&create.arguments, create.is_procedure, &resolver)?;
    let returns = returns_of(create, &arguments, &resolver)?;
    let returns_set = create.returns.as_ref().is_some_and(|ty| ty.is_set) || arguments.iter().any(|a| a.mode == ArgumentMode::Table);
    let body = create.body.as_ref().ok_or_else(|| invalid("no function body specified"))?;
    let language = match (&create.language, body) {
        (Some(language), _) => language.clone(),
        (None, BodySyntax::Parsed(_)) => "sql".to_string(),
        (None, _) => return Err(invalid("no language specified")),
    };
    if !LANGUAGES.contains(&language.as_str()) {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("language \"{language}\" does not exist"))
            .with_hint("Use CREATE EXTENSION to load the language into the database."));
    }
    let body = match body {
        BodySyntax::Text(text) => FunctionBody::Text(text.clone()),
        BodySyntax::Linked => return Err(invalid(format!("only one AS item needed for language \"{language}\""))),
        BodySyntax::Parsed(_) if language != "sql" => return Err(invalid("inline SQL function body only valid for language SQL")),
        BodySyntax::Parsed(sql) => FunctionBody::Parsed { sql: sql.clone(), reads: vec![] },
    };
    let mut function = FunctionDef {
        kind: if create.is_procedure { FunctionKind::Procedure } else { FunctionKind::Function },
        arguments,
        returns_set,
        language,
        ..FunctionDef::new(FunctionId(new_oid()), schema, split(&create.name)?.1, returns, body)
    };
    check_result(&function)?;
    // Lenient SQL accepts such a function if its body fits the result type. No event trigger can use the function.
    let is_misfit = function.returns == FunctionType::EVENT_TRIGGER && function.language == "sql";
    let misfit = || invalid("SQL functions cannot return type event_trigger");
    if is_misfit && cx.in_force().planning.style.strict_sql {
        return Err(misfit());
    }
    create.options.iter().try_for_each(|option| set_option(cx, &mut function, option))?;
    if function.rows.is_some() && !function.returns_set {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "ROWS is not applicable when function does not return a set"));
    }
    if create.or_replace {
        keep_earlier_types(&mut function, transaction);
    }
    bind_routine(cx, &mut function).map_err(SqlError::without_place)?;
    match put_routine(cx, what, function, create.or_replace, transaction) {
        Err(error) if is_misfit && error.code == sqlstate::INVALID_FUNCTION_DEFINITION => Err(misfit()),
        outcome => outcome.map(|()| Response::Complete(what.into())),
    }
}

/// Gives a function `text[]` for `bpchar[]` if it replaces one that an earlier release has stored with those types.
fn keep_earlier_types(function: &mut FunctionDef, transaction: &Transaction) {
    let types = |own: &FunctionDef| own.arguments.iter().map(|argument| argument.ty).chain([own.returns]).collect::<Vec<_>>();
    let exists = |own: &FunctionDef| transaction.catalog().functions.named(own.schema, &own.name).any(|known| types(known) == types(own));
    if function.types().all(|ty| ty == ty.bpchar_as_text()) || exists(function) {
        return;
    }
    let earlier = function.bpchar_as_text();
    if exists(&earlier) {
        *function = earlier;
    }
}

/// Binds a function's argument defaults, and its body unless that is a string, and replaces them by their stored texts.
fn bind_routine(cx: &StatementContext, function: &mut FunctionDef) -> Result<(), SqlError> {
    let env = SessionEnvironment::new(&cx.cell);
    for argument in &mut function.arguments {
        if let Some(sql) = &mut argument.default {
            *sql = Site::Default("", Type::of_function(argument.ty)).bind(&env, &parse_sql_expression(sql)?)?.stored(&env)?;
        }
    }
    let FunctionBody::Parsed { sql, .. } = &function.body else { return Ok(()) };
    let arguments = FunctionArguments(function);
    if arguments.types().iter().any(|ty| ty.is_polymorphic()) {
        return Err(invalid("SQL function with unquoted function body cannot have polymorphic arguments"));
    }
    let options = Options { variables: Some(&arguments), ..Options::default() };
    let written = parse_from(sql, TextSource::User)?;
    let statements = written.iter().map(|statement| Binder::new(&env, options, arguments.types()).statement(statement));
    let statements = statements.collect::<Result<Vec<_>, _>>()?;
    function.body = deparse::stored_body(&env, &statements)?;
    Ok(())
}

/// Records a new function or, with `or_replace`, replaces the function with the same signature. Then validates the body if
/// `check_function_bodies` is on.
fn put_routine(
    cx: &mut StatementContext,
    what: &str,
    mut function: FunctionDef,
    or_replace: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let was = transaction.catalog().functions.with_signature(function.schema, &function.name, &function.signature()).cloned();
    if let Some(was) = &was {
        if !or_replace {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_FUNCTION,
                format!("function \"{}\" already exists with same argument types", function.name),
            ));
        }
        cx.require(RightsTarget::Function(was.id), Rights::OWNERSHIP, transaction)?;
        let path = cx.search_path();
        check_replacement(was, &function, &signature(transaction.catalog(), &path, was))?;
        function.id = was.id;
    }
    let now = Arc::new(function);
    transaction.change(what, CatalogChange::Function(FunctionChange { was, now: Some(now.clone()) }))?;
    if cx.settings.lock().get("check_function_bodies")? == "on" {
        // The function may call itself.
        cx.cell.set(transaction.scope());
        match now.language.as_str() {
            "sql" => cx.check_body(&now)?,
            _ => cx.check_procedural(&now, transaction)?,
        }
    }
    Ok(())
}

fn create_aggregate(cx: &mut StatementContext, create: &CreateAggregate, transaction: &mut Transaction) -> Result<Response, SqlError> {
    const WHAT: &str = "CREATE AGGREGATE";
    let schema = schema_for_routine(cx, &create.name, transaction)?;
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let mut arguments = arguments_of(&create.arguments, false, &resolver)?;
    let mut state = function_type(&create.state, &resolver)?;
    let called = |name: &ObjectName, types: &[FunctionType]| -> Result<Arc<FunctionDef>, SqlError> {
        let found = resolver.functions_taking(name, types)?;
        let types = || types.iter().map(|ty| shown_type(resolver.catalog, &path, *ty)).collect::<Vec<_>>().join(", ");
        let missing = || SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function {}({}) does not exist", name, types()));
        found.into_iter().next().ok_or_else(missing)
    };
    let taken: Vec<FunctionType> = std::iter::once(state).chain(arguments.iter().map(|argument| argument.ty)).collect();
    let transition = called(&create.transition, &taken)?;
    // A transition function from an earlier release has `text[]` for `bpchar[]`, and the aggregate follows it.
    if transition.signature() != taken {
        state = state.bpchar_as_text();
        arguments.iter_mut().for_each(|argument| argument.ty = argument.ty.bpchar_as_text());
    }
    if transition.returns != state {
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("return type of transition function {} is not {}", transition.name, shown_type(resolver.catalog, &path, state)),
        ));
    }
    let finish = create.finish.as_ref().map(|name| called(name, &[state])).transpose()?;
    let returns = finish.as_ref().map_or(state, |finish| finish.returns);
    let kind = FunctionKind::Aggregate(AggregateDef {
        transition: transition.id,
        state,
        finish: finish.map(|finish| finish.id),
        initial: create.initial.clone(),
    });
    let body = FunctionBody::Text("aggregate_dummy".into());
    let function = FunctionDef {
        kind,
        arguments,
        language: "internal".into(),
        volatility: FunctionVolatility::Immutable,
        ..FunctionDef::new(FunctionId(new_oid()), schema, split(&create.name)?.1, returns, body)
    };
    let was = transaction.catalog().functions.with_signature(schema, &function.name, &function.signature()).cloned();
    if let Some(was) = &was {
        if !create.or_replace {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_FUNCTION,
                format!("function \"{}\" already exists with same argument types", function.name),
            ));
        }
        cx.require(RightsTarget::Function(was.id), Rights::OWNERSHIP, transaction)?;
    }
    let id = was.as_ref().map_or(function.id, |was| was.id);
    let now = Some(Arc::new(FunctionDef { id, ..function }));
    transaction.change(WHAT, CatalogChange::Function(FunctionChange { was, now }))?;
    Ok(Response::Complete(WHAT.into()))
}

/// Resolves the schema for a new routine, and checks that the current role may create objects in it.
fn schema_for_routine(cx: &mut StatementContext, name: &ObjectName, transaction: &mut Transaction) -> Result<SchemaId, SqlError> {
    let path = cx.search_path();
    let schema = cx.resolver(transaction, &path).target_schema(split(name)?.0.as_deref())?;
    if schema.id == TEMP_SCHEMA {
        return Err(SqlError::unsupported("a temporary function"));
    }
    cx.require(RightsTarget::Schema(schema.id), Rights::CREATE, transaction)?;
    Ok(schema.id)
}

fn set_option(cx: &StatementContext, function: &mut FunctionDef, option: &RoutineOption) -> Result<(), SqlError> {
    let is_procedure = function.kind == FunctionKind::Procedure;
    match option {
        RoutineOption::SecurityDefiner(definer) => function.security_definer = *definer,
        RoutineOption::Setting(setting) => {
            change_stored_settings(cx, &mut function.settings, setting, SettingTime::AtCall, &cx.cell.catalog().access)?
        }
        RoutineOption::SetFromCurrent(parameter) => {
            let now = RoleSetting::Set(parameter.clone(), cx.settings.lock().get(parameter)?);
            change_stored_settings(cx, &mut function.settings, &now, SettingTime::AtCall, &cx.cell.catalog().access)?;
        }
        _ if is_procedure => return Err(invalid("invalid attribute in procedure definition")),
        RoutineOption::Volatility(volatility) => function.volatility = *volatility,
        RoutineOption::Strict(strict) => function.is_strict = *strict,
        RoutineOption::Leakproof(leakproof) => {
            let role = cx.cell.identity()?.current;
            if *leakproof && !cx.cell.catalog().access.is_superuser(role) {
                return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "only superuser can define a leakproof function"));
            }
            function.is_leakproof = *leakproof;
        }
        RoutineOption::Parallel(word) => {
            function.parallel = match fold(word).as_str() {
                "safe" => 's',
                "restricted" => 'r',
                "unsafe" => 'u',
                _ => return Err(SqlError::syntax("parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE")),
            }
        }
        RoutineOption::Cost(cost) => function.cost = Some(*cost),
        RoutineOption::Rows(rows) => function.rows = Some(*rows),
        RoutineOption::Window => return Err(SqlError::unsupported("a window function of your own")),
    }
    Ok(())
}

/// Resolves a routine, which the current role must own. Fails with 42883 if it does not exist.
fn owned_routine(cx: &mut StatementContext, routine: &RoutineName, transaction: &mut Transaction) -> Result<Arc<FunctionDef>, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let found = resolver.find_routine(routine)?.ok_or_else(|| missing_routine(&resolver, routine))?;
    cx.require(RightsTarget::Function(found.id), Rights::OWNERSHIP, transaction)?;
    Ok(found)
}

fn alter_routine(
    cx: &mut StatementContext,
    routine: &RoutineName,
    action: &RoutineAction,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let what = format!("ALTER {}", routine.kind.name().to_uppercase());
    let was = owned_routine(cx, routine, transaction)?;
    let mut now = was.as_ref().clone();
    match action {
        RoutineAction::OwnerTo(owner) => {
            let owner = role_named(cx, owner, transaction.catalog())?;
            transfer_ownership(cx, &what, RightsTarget::Function(was.id), owner, transaction)?;
            return Ok(Response::Complete(what));
        }
        RoutineAction::RenameTo(name) => now.name = fold(name),
        RoutineAction::SetSchema(schema) => {
            let name = ObjectName::from(vec![schema.clone(), schema.clone()]);
            now.schema = schema_for_routine(cx, &name, transaction)?;
            if now.schema == was.schema {
                return Ok(Response::Complete(what));
            }
        }
        RoutineAction::Options(options) => options.iter().try_for_each(|option| set_option(cx, &mut now, option))?,
    }
    let other = transaction.catalog().functions.with_signature(now.schema, &now.name, &now.signature());
    if other.is_some_and(|other| other.id != now.id) {
        let catalog = transaction.catalog();
        let types: Vec<String> = now.given().map(|argument| shown_type(catalog, &cx.search_path(), argument.ty)).collect();
        let schema = catalog.schemas.get(&now.schema).map(|schema| schema.name.clone()).unwrap_or_default();
        let message = format!("function {}({}) already exists in schema \"{schema}\"", now.name, types.join(", "));
        return Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message));
    }
    transaction.change(&what, CatalogChange::Function(FunctionChange { was: Some(was), now: Some(Arc::new(now)) }))?;
    Ok(Response::Complete(what))
}

async fn drop_routines(
    cx: &mut StatementContext,
    routines: &[RoutineName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let kind = routines.first().map_or(RoutineKind::Function, |routine| routine.kind);
    let mut going = BTreeSet::new();
    for routine in routines {
        let path = cx.search_path();
        let resolver = cx.resolver(transaction, &path);
        let found = match resolver.find_routine(routine) {
            // A type that does not exist has no functions either.
            Err(error) if if_exists && [sqlstate::UNDEFINED_OBJECT, sqlstate::INVALID_SCHEMA_NAME].contains(&error.code) => {
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.message));
                continue;
            }
            found => found?,
        };
        if if_exists && found.is_none() {
            let missing = missing_routine(&resolver, routine).into_fields().message;
            let missing = match &routine.arguments {
                Some(_) => missing,
                None => format!("{} {}() does not exist", kind.name(), split(&routine.name)?.1),
            };
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{missing}, skipping"));
            continue;
        }
        going.insert(owned_routine(cx, routine, transaction)?.id);
    }
    drop_functions(cx, &going, cascade, transaction).await?;
    Ok(Response::Complete(format!("DROP {}", kind.name().to_uppercase())))
}

/// Drops functions. Fails with 2BP01 if other objects depend on them, or with CASCADE drops those objects too.
pub(crate) async fn drop_functions(
    cx: &mut StatementContext,
    going: &BTreeSet<FunctionId>,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let mut dropped = vec![];
    for id in going {
        // With CASCADE, a function may have been dropped with an earlier one.
        let Some(function) = transaction.catalog().functions.get(*id).cloned() else { continue };
        dropped.extend(Box::pin(drop_users_of_function(cx, &function, going, cascade, transaction)).await?);
        if transaction.catalog().functions.get(*id).is_some() {
            transaction.change("DROP FUNCTION", CatalogChange::Function(FunctionChange { was: Some(function), now: None }))?;
        }
    }
    notice_cascade(cx, &dropped);
    Ok(())
}

fn arguments_of(given: &[ArgumentSyntax], is_procedure: bool, resolver: &Resolver<'_>) -> Result<Vec<ArgumentDef>, SqlError> {
    if given.len() > ARGUMENTS_MAX {
        let kind = if is_procedure { "procedures" } else { "functions" };
        return Err(SqlError::new(sqlstate::TOO_MANY_ARGUMENTS, format!("{kind} cannot have more than {ARGUMENTS_MAX} arguments")));
    }
    let mut arguments: Vec<ArgumentDef> = vec![];
    for argument in given {
        let ty = function_type(&argument.ty, resolver)?;
        if argument.ty.is_set {
            return Err(invalid("functions cannot accept set arguments"));
        }
        let name = argument.name.as_ref().map(fold);
        let is_input = argument.mode.is_given();
        let clashes = |other: &ArgumentDef| {
            let apart = is_input && other.mode == ArgumentMode::Out || argument.mode == ArgumentMode::Out && other.mode.is_given();
            other.name == name && !apart
        };
        if let Some(name) = name.as_ref().filter(|_| arguments.iter().any(clashes)) {
            return Err(invalid(format!("parameter name \"{name}\" used more than once")));
        }
        if is_input && arguments.iter().any(|other| other.mode == ArgumentMode::Variadic) {
            return Err(invalid("VARIADIC parameter must be the last input parameter"));
        }
        let is_array = value_type(ty).element().is_some() || matches!(ty, FunctionType::System(2277 | 5078 | 2276));
        if argument.mode == ArgumentMode::Variadic && !is_array {
            return Err(invalid("VARIADIC parameter must be an array"));
        }
        if argument.default.is_some() && !is_input {
            return Err(invalid("only input parameters can have default values"));
        }
        if is_input && argument.default.is_none() && arguments.iter().any(|other| other.default.is_some()) {
            return Err(invalid("input parameters after one with a default value must also have defaults"));
        }
        arguments.push(ArgumentDef { name, mode: argument.mode, ty, default: argument.default.clone() });
    }
    Ok(arguments)
}

/// Determines a function's result type from its RETURNS clause or its OUT arguments.
fn returns_of(create: &CreateRoutine, arguments: &[ArgumentDef], resolver: &Resolver<'_>) -> Result<FunctionType, SqlError> {
    let results: Vec<&ArgumentDef> = arguments.iter().filter(|argument| argument.mode.is_result()).collect();
    if create.is_procedure {
        return Ok(if results.is_empty() { FunctionType::VOID } else { FunctionType::RECORD });
    }
    let of_results = match results.as_slice() {
        [] => None,
        [one] => Some(one.ty),
        _ => Some(FunctionType::RECORD),
    };
    let said = create.returns.as_ref().map(|ty| function_type(ty, resolver)).transpose()?;
    match (said, of_results) {
        (Some(said), Some(wanted)) if said != wanted => {
            let wanted = shown_type(resolver.catalog, resolver.search_path, wanted);
            Err(invalid(format!("function result type must be {wanted} because of OUT parameters")))
        }
        (Some(said), _) => Ok(said),
        (None, Some(wanted)) => Ok(wanted),
        (None, None) => Err(invalid("function result type must be specified")),
    }
}

/// Checks that CREATE OR REPLACE keeps a routine's kind, result type, parameter names and defaults, on which callers rely.
fn check_replacement(old: &FunctionDef, new: &FunctionDef, shown: &str) -> Result<(), SqlError> {
    let hint = |error: SqlError| error.with_hint(format!("Use DROP {} {shown} first.", old.kind_name().to_uppercase()));
    if old.kind_name() != new.kind_name() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot change routine kind").with_detail(format!(
            "\"{}\" is a {}.",
            old.name,
            old.kind_name()
        )));
    }
    let results = |function: &FunctionDef| function.results().map(|result| (result.name.clone(), result.ty)).collect::<Vec<_>>();
    if (old.returns, old.returns_set) != (new.returns, new.returns_set) {
        return Err(hint(invalid("cannot change return type of existing function")));
    }
    if results(old) != results(new) {
        return Err(hint(
            invalid("cannot change return type of existing function").with_detail("Row type defined by OUT parameters is different."),
        ));
    }
    for (old, new) in old.given().zip(new.given()) {
        if let Some(name) = old.name.as_ref().filter(|_| old.name != new.name) {
            return Err(hint(invalid(format!("cannot change name of input parameter \"{name}\""))));
        }
        if old.default.is_some() && new.default.is_none() {
            return Err(hint(invalid("cannot remove parameter defaults from existing function")));
        }
    }
    Ok(())
}
