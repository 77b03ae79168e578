//! The names that values of `regclass` and its kind have for a session, and the functions that look for them.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Weak};

use arrow::array::{ArrayRef, AsArray, Int64Array, StringArray, StringViewArray};
use arrow::datatypes::DataType;
use datafusion::logical_expr::{ScalarUDF, Signature, Volatility};
use datafusion::prelude::SessionContext;
use quire_functions::quoted;
use quire_types::{FunctionId, Reg, RoleId};
use regex::{Captures, Regex};

use crate::SqlError;
use crate::names::function_calls::shown_name;
use crate::names::functions::signature;
use crate::names::resolver::Resolver;
use crate::names::{reg_casts, user_types};
use crate::pg_catalog::udf::{Body, OfSession, argument, register_all, text_of};
use crate::pg_catalog::visible_catalog::Seen;
use crate::pg_catalog::{function_oids, procs, types};
use crate::postgres::{builtin_types, oids};
use crate::syntax::routine_parser::routine_named;
use crate::transaction::scope::ScopeCell;
use crate::values::{ObjectNames, ValueError};

pub(super) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    cell.types.name_objects_by(Arc::new(SessionNames(Arc::downgrade(cell))));
    let looked_for: Vec<(&'static str, DataType, Body)> = vec![
        ("to_regclass", DataType::Utf8, |cell, args, _| found(Reg::Class, cell, args)),
        ("to_regtype", DataType::Utf8, |cell, args, _| found(Reg::Type, cell, args)),
        ("to_regnamespace", DataType::Utf8, |cell, args, _| found(Reg::Namespace, cell, args)),
        ("to_regrole", DataType::Utf8, |cell, args, _| found(Reg::Role, cell, args)),
        ("to_regproc", DataType::Utf8, |cell, args, _| found(Reg::Proc, cell, args)),
        ("to_regprocedure", DataType::Utf8, |cell, args, _| found(Reg::Procedure, cell, args)),
        // The texts of views that earlier versions stored call these three.
        ("quire_class_name", DataType::Utf8, |cell, args, _| shown(Reg::Class, cell, args)),
        ("quire_namespace_name", DataType::Utf8, |cell, args, _| shown(Reg::Namespace, cell, args)),
        ("quire_function_name", DataType::Utf8, |cell, args, _| shown(Reg::Proc, cell, args)),
    ];
    register_all(context, cell, looked_for);
    for (name, body) in OIDS {
        let (returns, cell, signature) = (DataType::Int64, cell.clone(), Signature::any(1, Volatility::Volatile));
        context.register_udf(ScalarUDF::from(OfSession { name, returns, body, cell, signature, passes_numbers: true }));
    }
}

/// The oids for names that functions and columns of the catalogs give: `to_regclass('t')::oid`.
const OIDS: [(&str, Body); 5] = [
    ("quire_class_oid", |cell, args, _| numbered(Reg::Class, cell, args)),
    ("quire_type_oid", |cell, args, _| numbered(Reg::Type, cell, args)),
    ("quire_namespace_oid", |cell, args, _| numbered(Reg::Namespace, cell, args)),
    ("quire_role_oid", |cell, args, _| numbered(Reg::Role, cell, args)),
    ("quire_proc_oid", |cell, args, _| numbered(Reg::Proc, cell, args)),
];

/// What a function makes of each text of a call's argument.
fn of_each<T>(
    cell: &ScopeCell,
    args: &[ArrayRef],
    make: impl Fn(&Seen<'_>, &str) -> Result<Option<T>, SqlError>,
) -> Result<Vec<Option<T>>, SqlError> {
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = Seen::of(&scope, &path);
    text_of(argument(args, 0)?)?.as_string::<i32>().iter().map(|text| text.map_or(Ok(None), |text| make(&seen, text))).collect()
}

/// `to_regclass` and its kind: the name as the type shows it, or NULL where nothing has it.
fn found(of: Reg, cell: &ScopeCell, args: &[ArrayRef]) -> Result<ArrayRef, SqlError> {
    let names = of_each(cell, args, |seen, name| match oid_of(seen, of, name) {
        Ok(oid) => Ok(Some(name_of(seen, of, oid))),
        Err(error) if error.code.starts_with("42") || error.code == "3F000" => Ok(None),
        Err(error) => Err(error),
    })?;
    Ok(Arc::new(StringArray::from(names)))
}

/// Names for numbers; what is a name already stays.
fn shown(of: Reg, cell: &ScopeCell, args: &[ArrayRef]) -> Result<ArrayRef, SqlError> {
    let names = of_each(cell, args, |seen, text| Ok(Some(text.parse().map_or_else(|_| text.into(), |oid| name_of(seen, of, oid)))))?;
    Ok(Arc::new(StringArray::from(names)))
}

fn numbered(of: Reg, cell: &ScopeCell, args: &[ArrayRef]) -> Result<ArrayRef, SqlError> {
    let oids = of_each(cell, args, |seen, text| match (text.parse(), of) {
        (Ok(oid), _) => Ok(Some(oid)),
        // The catalogs have functions by their names, which may be those of several.
        (Err(_), Reg::Proc) => Ok(oid_of(seen, if text.ends_with(')') { Reg::Procedure } else { of }, text).ok()),
        (Err(_), _) => oid_of(seen, of, text).map(Some),
    })?;
    Ok(Arc::new(Int64Array::from(oids)))
}

#[derive(Debug)]
struct SessionNames(Weak<ScopeCell>);

impl SessionNames {
    /// `None` once the session has ended.
    fn with_seen<T>(&self, ask: impl FnOnce(&Seen<'_>) -> T) -> Option<T> {
        let cell = self.0.upgrade()?;
        let (scope, path) = (cell.get(), cell.settings().lock().search_path());
        Some(ask(&Seen::of(&scope, &path)))
    }
}

impl ObjectNames for SessionNames {
    fn oid(&self, of: Reg, name: &str) -> Result<i64, ValueError> {
        Ok(self.with_seen(|seen| oid_of(seen, of, name)).unwrap_or_else(|| Err(SqlError::cancelled()))?)
    }

    fn names(&self, of: Reg, oids: &Int64Array) -> StringViewArray {
        let named = self.with_seen(|seen| {
            let mut known: HashMap<i64, String> = HashMap::new();
            oids.iter().map(|oid| oid.map(|oid| known.entry(oid).or_insert_with(|| name_of(seen, of, oid)).clone())).collect()
        });
        named.unwrap_or_else(|| oids.iter().map(|oid| oid.map(|oid| oid.to_string())).collect())
    }
}

pub(super) fn oid_of(seen: &Seen<'_>, of: Reg, name: &str) -> Result<i64, SqlError> {
    if let Some(oid) = reg_casts::oid_named(of, name, seen.catalog, seen.path)? {
        return Ok(oid);
    }
    let missing = || SqlError::new("42883", format!("function \"{name}\" does not exist"));
    let (bare, arguments) = match (name.split_once('('), of) {
        (Some(_), Reg::Proc) => return Err(missing()),
        (None, Reg::Procedure) => return Err(SqlError::new("22P02", "expected a left parenthesis")),
        (Some((bare, rest)), _) => (bare, Some(rest.trim_end().trim_end_matches(')'))),
        (None, _) => (name, None),
    };
    let bare = bare.trim();
    let bare = bare.strip_prefix("pg_catalog.").unwrap_or(bare);
    let bare = bare.strip_prefix('"').and_then(|bare| bare.strip_suffix('"')).map_or_else(|| bare.to_lowercase(), str::to_string);
    let built_in = match arguments {
        None => function_oids::function_oid(&bare),
        Some(arguments) => {
            let types: Vec<_> = arguments.split(',').filter(|ty| !ty.trim().is_empty()).map(reg_casts::type_oid).collect();
            let is_meant = |oid: &i64| procs::argument_types(*oid).is_some_and(|own| own.into_iter().map(Some).eq(types.iter().copied()));
            function_oids::functions_named(&bare).iter().copied().find(is_meant)
        }
    };
    let of_user = || Resolver { catalog: seen.catalog, search_path: seen.path }.find_routine(&routine_named(name)?)?.ok_or_else(missing);
    built_in.map_or_else(|| of_user().map(|function| function.id.0.into()), Ok)
}

fn name_of(seen: &Seen<'_>, of: Reg, oid: i64) -> String {
    if oid == 0 {
        return "-".into();
    }
    let Seen { catalog, path, .. } = *seen;
    let id = u32::try_from(oid).unwrap_or_default();
    let of_user = || catalog.functions.get(FunctionId(id));
    let name = match of {
        Reg::Class => Some(seen.class_name(oid)),
        Reg::Type => {
            let name = types::name_of(catalog, path, oid).unwrap_or_else(|| builtin_types::format_type(catalog, oid, None));
            Some(user_types::named(catalog, path, name)).filter(|name| name != "???")
        }
        Reg::Namespace => oids::namespace_by_oid(catalog, oid),
        Reg::Role => catalog.access.roles.get(&RoleId(id)).map(|role| quoted(&role.name)),
        Reg::Proc => match function_oids::function_by_oid(oid) {
            // Its name alone would not find it again.
            Some(name) if function_oids::functions_named(&name).len() > 1 => Some(format!("pg_catalog.{}", quoted(&name))),
            Some(name) => Some(quoted(&name)),
            None => of_user().map(|function| shown_name(catalog, path, function)),
        },
        Reg::Procedure => match function_oids::function_by_oid(oid).zip(procs::argument_types(oid)) {
            Some((name, types)) => {
                let types: Vec<String> = types.into_iter().map(|ty| builtin_types::format_type(catalog, ty, None)).collect();
                Some(format!("{}({})", quoted(&name), types.join(",")))
            }
            None => of_user().map(|function| signature(catalog, path, function)),
        },
    };
    name.unwrap_or_else(|| oid.to_string())
}

/// The type and the number of a constant of these types, in a definition's text.
fn constant(found: &Captures<'_>) -> Option<(Reg, i64)> {
    let mut parts = found.iter().skip(1).flatten().map(|part| part.as_str());
    let oid = parts.next()?.parse().ok()?;
    Some((Reg::named(&parts.next()?.to_lowercase())?, oid))
}

fn constants() -> &'static Regex {
    // What is in quotes is passed over.
    const CONSTANTS: &str = r#"(?i)'[^']*'|"[^"]*"|\((\d+)\)::(reg\w+)|\b(\d+)::(reg\w+)|CAST\((\d+) AS (reg\w+)\)"#;
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| Regex::new(CONSTANTS).expect("the pattern is a constant"));
    &PATTERN
}

/// The relations that a definition's constants name.
pub(super) fn relations_named(definition: &str) -> impl Iterator<Item = i64> {
    constants().captures_iter(definition).filter_map(|found| constant(&found)).filter(|(of, _)| *of == Reg::Class).map(|(_, oid)| oid)
}

/// A definition's text with names in its constants of these types, which it keeps as numbers.
pub(super) fn with_constants_named(seen: &Seen<'_>, definition: String) -> String {
    let named = |found: &Captures<'_>| {
        let (of, oid) = constant(found)?;
        Some(format!("'{}'::{}", name_of(seen, of, oid).replace('\'', "''"), of.name()))
    };
    constants().replace_all(&definition, |found: &Captures<'_>| named(found).unwrap_or_else(|| found[0].to_string())).into_owned()
}
