//! Casts to `regclass` and its kind, and to `oid`: names in constants become numbers, so that a statement that is kept means the same
//! after a rename and under every search path.

use std::collections::HashSet;
use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast::{BinaryOperator, DataType, Expr, Ident, ObjectName, SelectItem, SetExpr, Value};
use datafusion::sql::sqlparser::parser::Parser;
use quire_types::{Catalog, Reg, SqlType, TypeId, TypeKind};

use crate::base::builtin;
use crate::names::extension_types;
use crate::names::resolver::Resolver;
use crate::postgres::{builtin_types, oids, relations};
use crate::syntax::ast::{call, number, object_name};
use crate::syntax::casts::{ast_type, cast, cast_to};
use crate::syntax::column_names::item_name;
use crate::syntax::dialect::PgDialect;
use crate::syntax::expressions::taken;
use crate::syntax::identifiers::{fold, missing_relation, split};
use crate::syntax::type_names;
use crate::{SqlError, values};

/// The oid of what has that name; `None` for a function, which the catalogs find.
pub(crate) fn oid_named(of: Reg, name: &str, catalog: &Catalog, path: &[String]) -> Result<Option<i64>, SqlError> {
    if name == "-" {
        return Ok(Some(0));
    }
    let missing = |what: &str, name: &str, code| SqlError::new(code, format!("{what} \"{name}\" does not exist"));
    let alone = || match split(&object_name(name)?)? {
        (None, name) => Ok(name),
        (Some(_), _) => Err(SqlError::new("42602", "invalid name syntax")),
    };
    let oid = match of {
        Reg::Class => {
            let parsed = object_name(name)?;
            class_oid(&parsed, catalog, path)?.ok_or_else(|| missing_relation(&parsed))
        }
        Reg::Type => match type_oid(name) {
            Some(oid) => Ok(oid),
            None => user_type_oid(name, catalog, path)?.ok_or_else(|| missing("type", name, "42704")),
        },
        Reg::Namespace => schema_oid(&alone()?, catalog),
        Reg::Role => {
            let name = alone()?;
            catalog.access.role_named(&name).map(|role| i64::from(role.id.0)).ok_or_else(|| missing("role", &name, "42704"))
        }
        Reg::Proc | Reg::Procedure => return Ok(None),
    };
    oid.map(Some)
}

/// The oid of a schema, by its name as it is.
pub(crate) fn schema_oid(name: &str, catalog: &Catalog) -> Result<i64, SqlError> {
    let system = builtin::SYSTEM_SCHEMAS.iter().find(|(_, system)| *system == name).map(|(id, _)| id.0.into());
    let oid = system.or_else(|| catalog.schema_by_name(name).map(|schema| schema.id.0.into())).or_else(|| name.parse().ok());
    oid.ok_or_else(|| SqlError::new("3F000", format!("schema \"{name}\" does not exist")))
}

/// The type of a table's or a view's rows, which is called as that is.
pub(crate) fn row_type(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Option<TypeId>, SqlError> {
    let relation = match resolver.find_table(name)? {
        Some(table) => Some(table.id),
        None => resolver.find_view(name)?.map(|view| view.id),
    };
    Ok(relation.map(TypeId::of_rows))
}

/// The oid of a type that a user defined, or of its arrays.
pub(crate) fn user_type_oid(name: &str, catalog: &Catalog, path: &[String]) -> Result<Option<i64>, SqlError> {
    let (bare, is_array) = name.trim().strip_suffix("[]").map_or((name.trim(), false), |bare| (bare, true));
    let (bare, resolver) = (object_name(bare)?, Resolver { catalog, search_path: path });
    if let Some(oid) = extension_types::oid_named(&bare, is_array, &resolver)? {
        return Ok(Some(oid));
    }
    let found = match resolver.find_type(&bare)? {
        Some(ty) => Some(ty.id),
        None => row_type(&bare, &resolver)?,
    };
    Ok(found.map(|id| i64::from(if is_array { id.of_arrays() } else { id.0 })))
}

/// The oid of a type by any of its names.
pub(crate) fn type_oid(name: &str) -> Option<i64> {
    let name = name.trim().strip_prefix("pg_catalog.").unwrap_or(name.trim());
    if let Some(item) = name.strip_suffix("[]") {
        let item = builtin_types::format_type(&Catalog::default(), type_oid(item)?, None);
        return builtin_types::oid_by_name(&format!("_{}", system_type_name(&item)?));
    }
    if let Some(oid) = builtin_types::oid_by_name(name.trim_matches('"')).filter(|_| name != "char") {
        return Some(oid);
    }
    let data_type = Parser::new(&PgDialect).try_with_sql(name).ok()?.parse_data_type().ok()?;
    // Those of extensions are not there always.
    let ty = type_names::sql_type(&data_type).ok().filter(|ty| extension_types::of_extension(&ty.name()).is_none());
    ty.map(|ty| i64::from(values::oid_of(ty)))
}

/// The name in `pg_type` of a type that is written in any way.
fn system_type_name(name: &str) -> Option<String> {
    if builtin_types::oid_by_name(name).is_some() {
        return Some(name.to_string());
    }
    let data_type = Parser::new(&PgDialect).try_with_sql(name).ok()?.parse_data_type().ok()?;
    type_names::sql_type(&data_type).ok().map(|ty| values::type_name(ty).to_string())
}

/// The oid of a table, view or index by name.
pub(crate) fn class_oid(name: &ObjectName, catalog: &Catalog, path: &[String]) -> Result<Option<i64>, SqlError> {
    let (schema, relation) = split(name)?;
    if schema.as_deref().is_none_or(|s| s == "pg_catalog")
        && let Some(oid) = oids::system_class_oid(&relation)
    {
        return Ok(Some(oid));
    }
    let resolver = Resolver { catalog, search_path: path };
    if let Some(table) = resolver.find_table(name)? {
        return Ok(Some(i64::from(table.id.0)));
    }
    if let Some(view) = resolver.find_view(name)? {
        return Ok(Some(i64::from(view.id.0)));
    }
    if let Some(sequence) = resolver.find_sequence(name)? {
        return Ok(Some(i64::from(sequence.id.0)));
    }
    if let Some(ty) = resolver.find_type(name)?.filter(|ty| matches!(ty.kind, TypeKind::Composite(_))) {
        return Ok(Some(oids::composite_class_oid(ty.id)));
    }
    let schemas: Vec<&String> = schema.iter().chain(if schema.is_none() { path } else { &[] }).collect();
    let index = schemas.into_iter().filter_map(|s| catalog.schema_by_name(s)).find_map(|s| catalog.index_by_name(s.id, &relation));
    Ok(index.map(|(table, ordinal)| oids::index_oid(table, ordinal as usize)))
}

fn literal(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

/// The type that a function has in PostgreSQL, if here it gives that type's names.
pub(crate) fn given_by_name(function: &str) -> Option<Reg> {
    if function == "pg_typeof" { Some(Reg::Type) } else { Reg::named(function.strip_prefix("to_")?) }
}

/// Likewise of a call.
fn reg_function(expr: &Expr) -> Option<Reg> {
    match expr {
        Expr::Function(function) => given_by_name(&fold(function.name.0.last()?.as_ident()?)),
        Expr::Nested(inner) => reg_function(inner),
        _ => None,
    }
}

/// A name that is known only when the statement runs, as its oid.
fn to_oid_later(of: Reg, name: &mut Expr) {
    let function = match of {
        Reg::Class => "quire_class_oid",
        Reg::Type => "quire_type_oid",
        Reg::Namespace => "quire_namespace_oid",
        Reg::Role => "quire_role_oid",
        Reg::Proc | Reg::Procedure => "quire_proc_oid",
    };
    *name = call(function, vec![taken(name)]);
}

/// Whether it is a column of the catalogs that names a function, as `oprcode` does.
fn is_function(expr: &Expr) -> bool {
    static FUNCTIONS: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let columns = relations::all().iter().flat_map(|relation| &relation.columns);
        columns.filter(|column| column.ty == "regproc").map(|column| column.name).collect()
    });
    let column = match expr {
        Expr::Identifier(column) => Some(column),
        Expr::CompoundIdentifier(parts) => parts.last(),
        // `'f'::regproc`, in the text of a view that an earlier version stored.
        Expr::Function(call) => return call.name.to_string() == "quire_function_name",
        _ => None,
    };
    column.is_some_and(|column| FUNCTIONS.contains(fold(column).as_str()))
}

/// Whether an expression is surely a number. Of a column that is said by its name, if the catalogs have one of that name.
fn is_number(expr: &Expr) -> bool {
    static OIDS: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let columns = relations::all().iter().flat_map(|relation| &relation.columns);
        columns.filter(|column| column.ty == "oid").map(|column| column.name).collect()
    });
    match expr {
        Expr::Value(value) => matches!(value.value, Value::Number(..) | Value::Null),
        Expr::Nested(inner) => is_number(inner),
        Expr::Identifier(column) => OIDS.contains(fold(column).as_str()),
        Expr::CompoundIdentifier(parts) => parts.last().is_some_and(|column| OIDS.contains(fold(column).as_str())),
        Expr::Cast { data_type, .. } => type_names::sql_type(data_type).is_ok_and(|ty| !is_textual(ty)),
        _ => false,
    }
}

fn is_textual(ty: SqlType) -> bool {
    matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_))
}

/// Whether it is a column of `pg_aggregate` that names a function: the only ones that name functions of users.
fn is_of_aggregate(expr: &Expr) -> bool {
    let column = match expr {
        Expr::Identifier(column) => Some(column),
        Expr::CompoundIdentifier(parts) => parts.last(),
        _ => None,
    };
    is_function(expr) && column.is_some_and(|column| fold(column).starts_with("agg"))
}

/// Names that are compared with oids are oids: `t.oid = to_regtype('int4')`.
fn compare_oids(expr: &mut Expr, catalog: &Catalog) {
    if let Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = expr
        && !catalog.functions.0.is_empty()
    {
        if is_of_aggregate(left) && is_number(right) {
            to_oid_later(Reg::Proc, left);
        } else if is_of_aggregate(right) && is_number(left) {
            to_oid_later(Reg::Proc, right);
        }
    }
    let to_oid = |side: &mut Expr| {
        if let Some(ty) = reg_function(side) {
            to_oid_later(ty, side);
        }
    };
    // Beside a name in quotes, it is one of the type.
    let typed = |name: &mut Expr, of: Option<Reg>| {
        if let (Some(of), Some(_)) = (of, literal(name)) {
            *name = cast_to(taken(name), SqlType::Reg(of));
        }
    };
    match expr {
        Expr::BinaryOp { left, op: BinaryOperator::Eq | BinaryOperator::NotEq, right } => {
            typed(left, reg_function(right));
            typed(right, reg_function(left));
            to_oid(left);
            to_oid(right);
        }
        Expr::InList { expr, list, .. } => {
            let of = reg_function(expr);
            list.iter_mut().for_each(|item| typed(item, of));
            to_oid(expr);
            list.iter_mut().for_each(to_oid);
        }
        _ => {}
    }
}

/// Whether a type is `oid`.
pub(crate) fn is_oid(data_type: &DataType) -> bool {
    is_system_type(data_type, "oid")
}

fn is_system_type(data_type: &DataType, wanted: &str) -> bool {
    let DataType::Custom(name, _) = data_type else { return false };
    split(name).is_ok_and(|(schema, name)| schema.is_none_or(|schema| schema == "pg_catalog") && name == wanted)
}

/// `'english'::regconfig`: a name to the functions that take it.
fn text_config(value: &Expr, data_type: &DataType) -> Option<Expr> {
    let name = || if literal(value).is_some() { value.clone() } else { cast(value.clone(), DataType::Text) };
    is_system_type(data_type, "regconfig").then(|| call("quire_text_config", vec![name()]))
}

/// Gives constants their numbers.
pub(crate) fn rewrite(expr: &mut Expr, catalog: &Catalog, path: &[String]) -> Result<(), SqlError> {
    compare_oids(expr, catalog);
    let Expr::Cast { expr: value, data_type, .. } = expr else { return Ok(()) };
    if let Some(name) = text_config(value, data_type) {
        *expr = name;
    } else if is_oid(data_type) {
        if let Some(of) = reg_function(value).or(is_function(value).then_some(Reg::Proc)) {
            to_oid_later(of, value);
        }
        *data_type = ast_type(SqlType::Oid);
    } else if let Some(name) = literal(value).filter(|name| name.parse::<u32>().is_err())
        && let Ok(SqlType::Reg(of)) = type_names::sql_type(data_type)
        && let Some(oid) = oid_named(of, name, catalog, path)?
    {
        **value = number(oid);
    }
    Ok(())
}

/// Names the result columns that are casts to `oid`: [`rewrite`] may put a call with another name under the cast.
pub(crate) fn name_oids(body: &mut SetExpr) {
    match body {
        SetExpr::Select(select) => {
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) = &*item
                    && is_cast_to_oid(expr)
                {
                    let alias = Ident::with_quote('"', item_name(item).unwrap_or_else(|| "oid".into()));
                    *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
                }
            }
        }
        SetExpr::Query(query) => name_oids(&mut query.body),
        SetExpr::SetOperation { left, right, .. } => {
            name_oids(left);
            name_oids(right);
        }
        _ => {}
    }
}

fn is_cast_to_oid(expr: &Expr) -> bool {
    match expr {
        Expr::Cast { data_type, .. } => is_oid(data_type),
        Expr::Nested(inner) => is_cast_to_oid(inner),
        _ => false,
    }
}
