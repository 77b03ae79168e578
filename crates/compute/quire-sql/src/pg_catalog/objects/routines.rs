//! User-defined functions in the system catalogs: `pg_proc`, `pg_aggregate`, and `pg_get_functiondef` with its related functions.

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use datafusion::common::{DataFusionError, ScalarValue};
use quire_binder::Type;
use quire_binder::deparse::Printer;
use quire_binder::stored::Site;
use quire_error::quoted;
use quire_types::{
    ArgumentDef, ArgumentMode, Catalog, FunctionBody, FunctionDef, FunctionId, FunctionKind, FunctionType, FunctionVolatility, RightsTarget,
};

use crate::lower::definitions::bound_body;
use crate::lower::environment::SessionEnvironment;
use crate::lower::shown_expressions::{self, Node};
use crate::names::functions::{shown_type, value_type};
use crate::pg_catalog::rows::{self, Row, count, int, oid, oids, text, texts, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::pg_catalog::{access, function_oids};
use crate::postgres::builtin_types;
use crate::postgres::oids::schema_name;
use crate::postgres::relations::Relation;

/// The oid of the language `internal` in `pg_language`.
const INTERNAL: i64 = 12;
const SQL: i64 = 14;
/// The default COST of a user-defined function. `ROWS` is the default row estimate of a set-returning function.
const COST: f32 = 100.0;
const ROWS: f32 = 1000.0;

pub(crate) fn type_oid(ty: FunctionType) -> i64 {
    match ty {
        FunctionType::Value(_, Some(domain)) => domain.0.into(),
        FunctionType::Value(ty, None) => quire_values::oid_of(ty).into(),
        FunctionType::System(oid) => oid.into(),
    }
}

fn language(name: &str) -> i64 {
    match name {
        "sql" => SQL,
        "internal" => INTERNAL,
        _ => function_oids::language_oid(name).unwrap_or_default(),
    }
}

fn letter(mode: ArgumentMode) -> &'static str {
    match mode {
        ArgumentMode::In => "i",
        ArgumentMode::Out => "o",
        ArgumentMode::InOut => "b",
        ArgumentMode::Variadic => "v",
        ArgumentMode::Table => "t",
    }
}

/// Returns the `pg_proc` rows of user-defined functions.
pub(crate) fn rows(catalog: &Catalog) -> Vec<Row> {
    catalog.functions.0.values().map(|function| row(catalog, function)).collect()
}

/// Adds the database's grants on built-in functions to the fixed rows of `pg_proc`.
pub(crate) fn with_builtin_grants(catalog: &Catalog, relation: &Relation, fixed: RecordBatch) -> Result<RecordBatch, DataFusionError> {
    if catalog.builtin_grants(catalog.database).next().is_none() {
        return Ok(fixed);
    }
    let schema = fixed.schema();
    let row = |id: &i64| {
        let mut row = Row::from([("oid", oid(*id))]);
        let target = u32::try_from(*id).ok().and_then(|id| catalog.function_target(FunctionId(id)));
        target.and_then(|target| access::rights_on(catalog, target)).into_iter().for_each(|rights| row.insert("proacl", rights));
        row
    };
    let granted: Vec<Row> = fixed.column(schema.index_of("oid")?).as_primitive::<Int64Type>().values().iter().map(row).collect();
    let place = schema.index_of("proacl")?;
    let mut columns = fixed.columns().to_vec();
    columns[place] = rows::batch(relation, &schema, &granted)?.column(place).clone();
    Ok(RecordBatch::try_new(schema, columns)?)
}

fn row(catalog: &Catalog, function: &FunctionDef) -> Row {
    let (kind, source) = match (&function.kind, &function.body) {
        (FunctionKind::Function, FunctionBody::Text(text)) => ("f", text.as_str()),
        (FunctionKind::Procedure, FunctionBody::Text(text)) => ("p", text.as_str()),
        (FunctionKind::Function, FunctionBody::Parsed { .. }) => ("f", ""),
        (FunctionKind::Procedure, FunctionBody::Parsed { .. }) => ("p", ""),
        (FunctionKind::Aggregate(_), _) => ("a", "aggregate_dummy"),
    };
    let volatility = match function.volatility {
        FunctionVolatility::Immutable => "i",
        FunctionVolatility::Stable => "s",
        FunctionVolatility::Volatile => "v",
    };
    let variadic = function.arguments.iter().find(|argument| argument.mode == ArgumentMode::Variadic);
    let variadic = variadic.and_then(|last| value_type(last.ty).element()).map_or(0, |item| i64::from(quire_values::oid_of(item)));
    let real = |value: f32| ScalarValue::Float32(Some(value));
    let target = RightsTarget::Function(function.id);
    let mut row = Row::from([
        ("oid", oid(function.id.0)),
        ("proname", text(&function.name)),
        ("pronamespace", oid(function.schema.0)),
        ("proowner", access::owner(catalog, target)),
        ("prolang", oid(language(&function.language))),
        ("procost", real(function.cost.unwrap_or(if function.language == "internal" { 1.0 } else { COST }))),
        ("prorows", real(function.rows.unwrap_or(if function.returns_set { ROWS } else { 0.0 }))),
        ("provariadic", oid(variadic)),
        ("prosupport", text("-")),
        ("prokind", text(kind)),
        ("prosecdef", truth(function.security_definer)),
        ("proleakproof", truth(function.is_leakproof)),
        ("proisstrict", truth(function.is_strict)),
        ("proretset", truth(function.returns_set)),
        ("provolatile", text(volatility)),
        ("proparallel", text(function.parallel.to_string())),
        ("pronargs", count(function.given().count())),
        ("pronargdefaults", count(function.given().filter(|argument| argument.default.is_some()).count())),
        ("prorettype", oid(type_oid(function.returns))),
        ("proargtypes", oids(function.given().map(|argument| type_oid(argument.ty)))),
        ("prosrc", text(source)),
    ]);
    if function.arguments.iter().any(|argument| argument.mode != ArgumentMode::In) {
        row.insert("proallargtypes", oids(function.arguments.iter().map(|argument| type_oid(argument.ty))));
        row.insert("proargmodes", texts(function.arguments.iter().map(|argument| letter(argument.mode).to_string())));
    }
    if function.arguments.iter().any(|argument| argument.name.is_some()) {
        row.insert("proargnames", texts(function.arguments.iter().map(|argument| argument.name.clone().unwrap_or_default())));
    }
    if function.given().any(|argument| argument.default.is_some()) {
        row.insert("proargdefaults", Node::ArgumentDefaults.of(function.id.0, 0));
    }
    if let FunctionBody::Parsed { sql, .. } = &function.body {
        row.insert("prosqlbody", text(sql));
    }
    if !function.settings.is_empty() {
        row.insert("proconfig", texts(function.settings.iter().map(|(name, value)| format!("{name}={value}"))));
    }
    access::rights_on(catalog, target).into_iter().for_each(|rights| row.insert("proacl", rights));
    row
}

/// Returns the `pg_aggregate` rows of user-defined aggregates.
pub(crate) fn aggregates(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let functions = &seen.catalog.functions;

    let row = |function: &std::sync::Arc<FunctionDef>| {
        let FunctionKind::Aggregate(aggregate) = &function.kind else { return None };
        let mut row = Row::from([
            ("aggfnoid", oid(function.id.0)),
            ("aggkind", text("n")),
            ("aggtransfn", oid(aggregate.transition.0)),
            ("aggfinalfn", oid(aggregate.finish.map_or(0, |id| id.0))),
            ("aggfinalmodify", text("r")),
            ("aggmfinalmodify", text("r")),
            ("aggtranstype", oid(type_oid(aggregate.state))),
            ("aggtransspace", int(0)),
        ]);

        aggregate.initial.iter().for_each(|initial| row.insert("agginitval", text(initial)));
        Some(row)
    };
    functions.0.values().filter_map(row).collect()
}

fn found<'a>(seen: &VisibleCatalog<'a>, oid: i64) -> Option<&'a FunctionDef> {
    seen.catalog.functions.get(FunctionId(u32::try_from(oid).ok()?)).map(AsRef::as_ref)
}

/// Formats some of a routine's arguments. The mode IN is written out only for a procedure.
fn shown(seen: &VisibleCatalog<'_>, function: &FunctionDef, arguments: &[&ArgumentDef], with_defaults: bool) -> String {
    let argument = |argument: &&ArgumentDef| {
        let mode = match argument.mode {
            ArgumentMode::In if function.is_procedure() => "IN ",
            ArgumentMode::Out => "OUT ",
            ArgumentMode::InOut => "INOUT ",
            ArgumentMode::Variadic => "VARIADIC ",
            _ => "",
        };
        let name = argument.name.as_ref().map(|name| format!("{} ", quoted(name))).unwrap_or_default();
        let default = argument.default.as_ref().filter(|_| with_defaults);
        let default = default.map(|sql| format!(" DEFAULT {}", shown_default(seen, argument, sql))).unwrap_or_default();
        format!("{mode}{name}{}{default}", shown_type(seen.catalog, seen.path, argument.ty))
    };
    arguments.iter().map(argument).collect::<Vec<_>>().join(", ")
}

/// Formats an argument's default as PostgreSQL does: a quoted constant is followed by its type.
fn shown_default(seen: &VisibleCatalog<'_>, argument: &ArgumentDef, sql: &str) -> String {
    shown_expressions::shown(seen.cell, Site::Default("", Type::of_function(argument.ty)), sql, false)
}

/// Implements `pg_get_function_result` for user-defined functions.
pub(crate) fn result(seen: &VisibleCatalog<'_>, oid: i64) -> Option<String> {
    let function = found(seen, oid).filter(|function| !function.is_procedure())?;
    let columns: Vec<&ArgumentDef> = function.arguments.iter().filter(|argument| argument.mode == ArgumentMode::Table).collect();
    if !columns.is_empty() {
        return Some(format!("TABLE({})", shown(seen, function, &columns, false)));
    }
    let set = if function.returns_set { "SETOF " } else { "" };
    Some(format!("{set}{}", shown_type(seen.catalog, seen.path, function.returns)))
}

/// Implements `pg_get_function_arguments` for user-defined functions.
pub(crate) fn arguments(seen: &VisibleCatalog<'_>, oid: i64) -> Option<String> {
    let function = found(seen, oid)?;
    let arguments: Vec<_> = function.arguments.iter().filter(|argument| argument.mode != ArgumentMode::Table).collect();
    Some(shown(seen, function, &arguments, true))
}

/// Implements `pg_get_function_identity_arguments` for user-defined functions.
pub(crate) fn identity(seen: &VisibleCatalog<'_>, oid: i64) -> Option<String> {
    let function = found(seen, oid)?;
    let is_shown = |argument: &&ArgumentDef| argument.mode != ArgumentMode::Table;
    Some(shown(seen, function, &function.arguments.iter().filter(is_shown).collect::<Vec<_>>(), false))
}

/// Implements `pg_get_function_arg_default`.
pub(crate) fn argument_default(seen: &VisibleCatalog<'_>, oid: i64, number: i64) -> Option<String> {
    let argument = found(seen, oid)?.arguments.get(usize::try_from(number.checked_sub(1)?).ok()?)?;
    argument.default.as_ref().map(|sql| shown_default(seen, argument, sql))
}

/// Implements `pg_get_function_sqlbody`.
pub(crate) fn body(seen: &VisibleCatalog<'_>, oid: i64) -> Option<String> {
    let (function, env) = (found(seen, oid)?, SessionEnvironment::new(seen.cell));
    let FunctionBody::Parsed { sql, .. } = &function.body else { return None };
    let shown = bound_body(&env, function).and_then(|(statements, _)| Printer::shown(&env).body(function, &statements));
    Some(shown.unwrap_or_else(|_| format!("BEGIN ATOMIC\n {sql};\nEND")))
}

/// Implements `pg_get_functiondef`.
pub(crate) fn definition(seen: &VisibleCatalog<'_>, oid: i64) -> Option<String> {
    let function = found(seen, oid)?;
    if matches!(function.kind, FunctionKind::Aggregate(_)) {
        return None;
    }
    let kind = function.kind_name();
    let name = format!("{}.{}", quoted(&schema_name(seen.catalog, function.schema)), quoted(&function.name));
    let mut out = format!("CREATE OR REPLACE {} {name}({})\n", kind.to_uppercase(), arguments(seen, oid)?);
    if let Some(returns) = result(seen, oid) {
        out.push_str(&format!(" RETURNS {returns}\n"));
    }
    out.push_str(&format!(" LANGUAGE {}\n", quoted(&function.language)));
    let options = [
        (function.volatility == FunctionVolatility::Immutable, " IMMUTABLE".to_string()),
        (function.volatility == FunctionVolatility::Stable, " STABLE".to_string()),
        (function.parallel == 's', " PARALLEL SAFE".to_string()),
        (function.parallel == 'r', " PARALLEL RESTRICTED".to_string()),
        (function.is_strict, " STRICT".to_string()),
        (function.security_definer, " SECURITY DEFINER".to_string()),
        (function.is_leakproof, " LEAKPROOF".to_string()),
        (function.cost.is_some_and(|cost| cost != COST), format!(" COST {}", function.cost.unwrap_or_default())),
        (function.rows.is_some_and(|rows| rows != ROWS), format!(" ROWS {}", function.rows.unwrap_or_default())),
    ];
    let options: String = options.into_iter().filter(|(is_said, _)| *is_said).map(|(_, option)| option).collect();
    if !options.is_empty() {
        out.push_str(&format!("{options}\n"));
    }
    for (name, value) in &function.settings {
        // Lists of names are quoted one by one.
        let shown: Vec<String> = match name.as_str() {
            "search_path" => value.split(", ").map(|item| format!("'{}'", item.trim_matches('"').replace('\'', "''"))).collect(),
            _ => vec![format!("'{}'", value.replace('\'', "''"))],
        };
        out.push_str(&format!(" SET {} TO {}\n", quoted(name), shown.join(", ")));
    }
    match &function.body {
        FunctionBody::Parsed { .. } => out.push_str(&format!("{}\n", body(seen, oid)?)),
        FunctionBody::Text(source) => {
            let mut tag = format!("${kind}");
            while source.contains(&tag) {
                tag.push('x');
            }
            out.push_str(&format!("AS {tag}${source}{tag}$\n"));
        }
    }
    Some(out)
}

/// Whether the search path finds a user-defined function by its unqualified name and argument types. Returns `None` if no such function has
/// this oid.
pub(crate) fn is_visible(seen: &VisibleCatalog<'_>, oid: i64) -> Option<bool> {
    let function = found(seen, oid)?;
    let first = seen
        .path
        .iter()
        .filter_map(|schema| seen.catalog.schema_by_name(schema))
        .find_map(|schema| seen.catalog.functions.with_signature(schema.id, &function.name, &function.signature()));
    Some(first.is_some_and(|first| first.id == function.id))
}

/// Returns the rows of `information_schema.routines`.
pub(crate) fn listed(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let database = seen.catalog.own_name();
    let row = |function: &std::sync::Arc<FunctionDef>| {
        let schema = schema_name(seen.catalog, function.schema);
        let mut row = Row::from([
            ("specific_catalog", text(&database)),
            ("specific_schema", text(&schema)),
            ("specific_name", text(format!("{}_{}", function.name, function.id))),
            ("routine_catalog", text(&database)),
            ("routine_schema", text(&schema)),
            ("routine_name", text(&function.name)),
            ("routine_type", text(function.kind_name().to_uppercase())),
            ("routine_body", text(if function.language == "sql" { "SQL" } else { "EXTERNAL" })),
            ("external_language", text(function.language.to_uppercase())),
            ("parameter_style", text("GENERAL")),
            ("is_deterministic", text(if function.volatility == FunctionVolatility::Immutable { "YES" } else { "NO" })),
            ("sql_data_access", text("MODIFIES")),
            ("schema_level_routine", text("YES")),
            ("max_dynamic_result_sets", int(0)),
            ("security_type", text(if function.security_definer { "DEFINER" } else { "INVOKER" })),
            ("as_locator", text("NO")),
            ("is_udt_dependent", text("NO")),
        ]);
        if let FunctionBody::Text(source) = &function.body {
            row.insert("routine_definition", text(source));
        }
        if !function.is_procedure() {
            row.extend(type_columns(seen, function.returns, &database));
        }
        row
    };
    let shown = |function: &&std::sync::Arc<FunctionDef>| !matches!(function.kind, FunctionKind::Aggregate(_));
    seen.catalog.functions.0.values().filter(shown).map(row).collect()
}

fn type_columns(seen: &VisibleCatalog<'_>, ty: FunctionType, database: &str) -> Row {
    let name = match ty {
        FunctionType::Value(ty, None) if ty.element().is_some() => "ARRAY".to_string(),
        FunctionType::BPCHAR_ARRAY => "ARRAY".to_string(),
        ty if ty.of_user().is_some() => "USER-DEFINED".to_string(),
        ty => shown_type(seen.catalog, seen.path, ty),
    };
    let (schema, udt) = match ty.of_user().and_then(|id| seen.catalog.types.get(id)) {
        Some(ty) => (schema_name(seen.catalog, ty.schema), ty.name.clone()),
        None => {
            let oid = type_oid(ty);
            ("pg_catalog".to_string(), builtin_types::by_oid(oid).map(|ty| ty.name.clone()).unwrap_or_default())
        }
    };
    Row::from([
        ("data_type", text(name)),
        ("type_udt_catalog", text(database)),
        ("type_udt_schema", text(schema)),
        ("type_udt_name", text(udt)),
        ("dtd_identifier", text("0")),
    ])
}

/// Returns the rows of `information_schema.parameters`.
pub(crate) fn parameters(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let database = seen.catalog.own_name();
    let of = |function: &std::sync::Arc<FunctionDef>| {
        let schema = schema_name(seen.catalog, function.schema);
        let row = |(at, argument): (usize, &ArgumentDef)| {
            let mode = match argument.mode {
                ArgumentMode::In | ArgumentMode::Variadic => "IN",
                ArgumentMode::InOut => "INOUT",
                ArgumentMode::Out | ArgumentMode::Table => "OUT",
            };
            let types = type_columns(seen, argument.ty, &database);
            let mut row = Row::from([
                ("specific_catalog", text(&database)),
                ("specific_schema", text(&schema)),
                ("specific_name", text(format!("{}_{}", function.name, function.id))),
                ("ordinal_position", count(at + 1)),
                ("parameter_mode", text(mode)),
                ("is_result", text("NO")),
                ("as_locator", text("NO")),
            ]);
            row.extend(types.renamed(&[
                ("type_udt_catalog", "udt_catalog"),
                ("type_udt_schema", "udt_schema"),
                ("type_udt_name", "udt_name"),
            ]));
            row.insert("dtd_identifier", text((at + 1).to_string()));
            argument.name.iter().for_each(|name| row.insert("parameter_name", text(name)));
            argument.default.iter().for_each(|sql| row.insert("parameter_default", text(shown_default(seen, argument, sql))));
            row
        };
        function.arguments.iter().enumerate().map(row).collect::<Vec<_>>()
    };
    seen.catalog.functions.0.values().flat_map(of).collect()
}
