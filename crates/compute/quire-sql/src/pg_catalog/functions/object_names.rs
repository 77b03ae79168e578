//! Converts between oids and names for `regclass` and the other `reg*` types, and provides the `to_reg*` functions.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use arrow::array::{ArrayRef, AsArray, Int64Array, StringViewArray};
use arrow::datatypes::DataType;
use datafusion::prelude::SessionContext;
use quire_binder::Type;
use quire_binder::text_objects::TextNames;
use quire_error::sqlstate::class;
use quire_error::{quoted, sqlstate};
use quire_syntax::expressions::parse_type;
use quire_syntax::identifiers::{missing_relation, object_name_in, split};
use quire_syntax::statements::routine_parser::routine_named;
use quire_syntax::tokens::own_database::OwnDatabase;
use quire_types::{Catalog, FunctionId, Reg, RoleId, TextObjectKind};
use quire_values::{ObjectNames, ValueError};

use crate::SqlError;
use crate::base::builtin::{DATABASE_OWNER, SYSTEM_SCHEMAS, VECTOR};
use crate::names::function_calls::shown_name;
use crate::names::functions::signature;
use crate::names::resolver::Resolver;
use crate::pg_catalog::function_oids;
use crate::pg_catalog::functions::udf::{Body, register_all};
use crate::pg_catalog::objects::procs;
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::{builtin_types, oids};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    cell.types.set_object_names(Arc::new(SessionNames(Arc::downgrade(cell))));
    let functions: Vec<(&'static str, DataType, Body)> = vec![
        ("to_regclass", DataType::Int64, |cell, args, _| found(Reg::Class, cell, args)),
        ("to_regtype", DataType::Int64, |cell, args, _| found(Reg::Type, cell, args)),
        ("to_regnamespace", DataType::Int64, |cell, args, _| found(Reg::Namespace, cell, args)),
        ("to_regrole", DataType::Int64, |cell, args, _| found(Reg::Role, cell, args)),
        ("to_regproc", DataType::Int64, |cell, args, _| found(Reg::Proc, cell, args)),
        ("to_regprocedure", DataType::Int64, |cell, args, _| found(Reg::Procedure, cell, args)),
    ];
    register_all(context, cell, functions);
}

/// Implements `to_regclass` and the related functions: returns the oid for each name, or NULL if no object has that name.
fn found(of: Reg, cell: &ScopeCell, args: &[ArrayRef]) -> Result<ArrayRef, SqlError> {
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let oids = args[0].as_string_view().iter().map(|name| match name.map(|name| oid_of(&seen, of, name)).transpose() {
        Err(error) if error.code == sqlstate::INSUFFICIENT_PRIVILEGE => Err(error),
        Err(error) if sqlstate::is_in(error.code, &[class::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION, class::INVALID_SCHEMA_NAME]) => Ok(None),
        found => found,
    });
    Ok(Arc::new(oids.collect::<Result<Int64Array, _>>()?))
}

#[derive(Debug)]
struct SessionNames(Weak<ScopeCell>);

impl SessionNames {
    /// Calls `ask` with the session's view of the catalog. Returns `None` if the session has ended.
    fn with_seen<T>(&self, ask: impl FnOnce(&VisibleCatalog<'_>) -> T) -> Option<T> {
        let cell = self.0.upgrade()?;
        let (scope, path) = (cell.get(), cell.settings().lock().search_path());
        Some(ask(&VisibleCatalog::of(&cell, &scope, &path)))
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

pub(crate) fn oid_of(seen: &VisibleCatalog<'_>, of: Reg, name: &str) -> Result<i64, SqlError> {
    let missing = |what: &str, name: &str| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{what} \"{name}\" does not exist"));
    let unqualified = || match split(&object_name_in(name, seen.catalog)?)? {
        (None, name) => Ok(name),
        (Some(_), _) => Err(SqlError::new(sqlstate::INVALID_NAME, "invalid name syntax")),
    };
    let text_object = |kind: TextObjectKind| -> Result<i64, SqlError> {
        let name = object_name_in(name, seen.catalog)?;
        let path = seen.path_for(&name)?;
        TextNames { catalog: seen.catalog, path: &path }.oid(kind, &name).map(i64::from)
    };
    match of {
        _ if name == "-" => Ok(0),
        Reg::Class => {
            let name = object_name_in(name, seen.catalog)?;
            seen.class_oid(&name)?.ok_or_else(|| missing_relation(&name))
        }
        Reg::Type => type_oid(seen, &OwnDatabase::current(seen.catalog).leave_out_of(name))?.ok_or_else(|| missing("type", name)),
        Reg::Namespace => schema_oid(&unqualified()?, seen.catalog),
        Reg::Role => {
            let name = unqualified()?;
            if name == DATABASE_OWNER.1 {
                return Ok(i64::from(DATABASE_OWNER.0.0));
            }
            seen.catalog.access.role_named(&name).map(|role| i64::from(role.id.0)).ok_or_else(|| missing("role", &name))
        }
        Reg::Proc | Reg::Procedure => function_oid(seen, of, &OwnDatabase::current(seen.catalog).leave_out_of(name)),
        Reg::Config => text_object(TextObjectKind::Configuration),
        Reg::Dictionary => text_object(TextObjectKind::Dictionary),
    }
}

pub(crate) fn schema_oid(name: &str, catalog: &Catalog) -> Result<i64, SqlError> {
    let system = SYSTEM_SCHEMAS.iter().find(|(_, system)| *system == name).map(|(id, _)| id.0.into());
    let oid = system.or_else(|| catalog.schema_by_name(name).map(|schema| schema.id.0.into())).or_else(|| name.parse().ok());
    oid.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
}

fn type_oid(seen: &VisibleCatalog<'_>, name: &str) -> Result<Option<i64>, SqlError> {
    let role = seen.cell.identity()?.current;
    let found = match parse_type(name).map(|written| Type::named_by(role, &written, seen.catalog, seen.path)) {
        Some(Ok(ty)) => Some(ty),
        Some(Err(error)) if error.code == sqlstate::INSUFFICIENT_PRIVILEGE => return Err(error),
        Some(Err(_)) | None => None,
    };
    // `pg_type` also lists types that no value can have here.
    let listed = || builtin_types::by_name(name.trim().trim_start_matches("pg_catalog.").trim_matches('"')).map(|info| info.oid);
    Ok(found.map(|ty| i64::from(ty.oid)).or_else(listed))
}

fn function_oid(seen: &VisibleCatalog<'_>, of: Reg, name: &str) -> Result<i64, SqlError> {
    let missing = || SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function \"{name}\" does not exist"));
    let (bare, arguments) = match (name.split_once('('), of) {
        (Some(_), Reg::Proc) => return Err(missing()),
        (None, Reg::Procedure) => return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "expected a left parenthesis")),
        (Some((bare, rest)), _) => (bare, Some(rest.trim_end().trim_end_matches(')'))),
        (None, _) => (name, None),
    };
    let bare = bare.trim();
    let bare = bare.strip_prefix("pg_catalog.").unwrap_or(bare);
    let bare = bare.strip_prefix('"').and_then(|bare| bare.strip_suffix('"')).map_or_else(|| bare.to_lowercase(), str::to_string);
    let built_in = match arguments {
        None => function_oids::function_oid(&bare),
        Some(arguments) => {
            let types = arguments.split(',').filter(|ty| !ty.trim().is_empty()).map(|ty| type_oid(seen, ty));
            let types: Vec<Option<i64>> = types.collect::<Result<_, SqlError>>()?;
            let is_meant = |oid: &i64| procs::argument_types(*oid).is_some_and(|own| own.into_iter().map(Some).eq(types.iter().copied()));
            function_oids::functions_named(&bare).iter().copied().find(is_meant)
        }
    };
    let of_user = || {
        let routine = routine_named(name)?;
        let path = seen.path_for(&routine.name)?;
        Resolver { catalog: seen.catalog, search_path: &path }.find_routine(&routine)?.ok_or_else(missing)
    };
    let built_in = built_in.filter(|oid| !function_oids::is_of_vectors(*oid) || seen.catalog.extension(VECTOR).is_some());
    built_in.map_or_else(|| of_user().map(|function| function.id.0.into()), Ok)
}

fn name_of(seen: &VisibleCatalog<'_>, of: Reg, oid: i64) -> String {
    if oid == 0 {
        return "-".into();
    }
    let VisibleCatalog { catalog, path, .. } = *seen;
    let id = u32::try_from(oid).unwrap_or_default();
    let of_user = || catalog.functions.get(FunctionId(id));
    let name = match of {
        Reg::Class => Some(seen.class_name(oid)),
        Reg::Config => Some(seen.text_names().shown(TextObjectKind::Configuration, id)),
        Reg::Dictionary => Some(seen.text_names().shown(TextObjectKind::Dictionary, id)),
        Reg::Type => Some(builtin_types::format_type(catalog, path, oid, None)).filter(|name| name != "???"),
        Reg::Namespace => oids::namespace_by_oid(catalog, oid),
        Reg::Role if RoleId(id) == DATABASE_OWNER.0 => Some(DATABASE_OWNER.1.to_string()),
        Reg::Role => catalog.access.roles.get(&RoleId(id)).map(|role| quoted(&role.name)),
        Reg::Proc => match function_oids::function_by_oid(oid) {
            // Its name alone would not find it again.
            Some(name) if function_oids::functions_named(name).len() > 1 => Some(format!("pg_catalog.{}", quoted(name))),
            Some(name) => Some(quoted(name)),
            None => of_user().map(|function| shown_name(catalog, path, function)),
        },
        Reg::Procedure => match function_oids::function_by_oid(oid).zip(procs::argument_types(oid)) {
            Some((name, types)) => {
                let types: Vec<String> = types.into_iter().map(|ty| builtin_types::format_type(catalog, path, ty, None)).collect();
                Some(format!("{}({})", quoted(name), types.join(",")))
            }
            None => of_user().map(|function| signature(catalog, path, function)),
        },
    };
    name.unwrap_or_else(|| oid.to_string())
}
