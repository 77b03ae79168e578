//! Casts to `regclass` and its kind: an oid to the planner, and a name where it leaves as text.

use std::collections::HashSet;
use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, Ident, ObjectName, ObjectNamePart, SelectItem, SetExpr, Value,
};
use datafusion::sql::sqlparser::parser::Parser;
use quire_types::{Catalog, SqlType, TypeId, TypeKind};

use crate::base::builtin;
use crate::names::resolver::Resolver;
use crate::names::{extension_types, resolve_names};
use crate::postgres::{builtin_types, oids, relations};
use crate::syntax::ast::{call, number, object_name};
use crate::syntax::column_names::item_name;
use crate::syntax::dialect::PgDialect;
use crate::syntax::identifiers::{fold, missing_relation, split};
use crate::syntax::{object_ids, type_names};
use crate::{SqlError, values};

/// The function that says of a number that it is an oid.
pub(crate) const OID: &str = "quire_oid";

/// The function that gives the name of one by its oid.
const FUNCTION_NAME: &str = "quire_function_name";

/// The types whose values are oids of named things.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RegType {
    Class,
    Type,
    Namespace,
    Role,
    /// A function. The catalogs have functions by name, so it stays text.
    Proc,
    /// A number itself.
    Oid,
}

impl RegType {
    pub(crate) fn of(data_type: &DataType) -> Option<RegType> {
        let name = match data_type {
            DataType::Regclass => return Some(RegType::Class),
            DataType::Custom(name, modifiers) if modifiers.is_empty() => name,
            _ => return None,
        };
        let ObjectNamePart::Identifier(ident) = name.0.last()? else { return None };
        Some(match fold(ident).as_str() {
            "regclass" => RegType::Class,
            "regtype" => RegType::Type,
            "regnamespace" => RegType::Namespace,
            "regrole" => RegType::Role,
            "regproc" | "regprocedure" => RegType::Proc,
            "oid" => RegType::Oid,
            _ => return None,
        })
    }

    fn name(self) -> &'static str {
        match self {
            RegType::Class => "regclass",
            RegType::Type => "regtype",
            RegType::Namespace => "regnamespace",
            RegType::Role => "regrole",
            RegType::Proc => "regproc",
            RegType::Oid => "oid",
        }
    }

    /// From an oid to a name.
    fn to_name(self, oid: Expr) -> Expr {
        match self {
            RegType::Class => call("quire_class_name", vec![oid]),
            RegType::Type => call("format_type", vec![oid, Expr::Value(Value::Null.into())]),
            RegType::Namespace => call("quire_namespace_name", vec![oid]),
            RegType::Role => call("pg_get_userbyid", vec![oid]),
            RegType::Proc => call(FUNCTION_NAME, vec![oid]),
            RegType::Oid => cast(oid, DataType::Text),
        }
    }

    /// Likewise of what may be a name, known only when the statement runs.
    fn to_oid_later(self, value: Expr) -> Expr {
        match self {
            RegType::Class => call("quire_class_oid", vec![value]),
            RegType::Type => call("quire_type_oid", vec![value]),
            RegType::Namespace => call("quire_namespace_oid", vec![value]),
            RegType::Role => call("quire_role_oid", vec![value]),
            RegType::Proc => call("quire_proc_oid", vec![value]),
            RegType::Oid => value,
        }
    }

    /// From a name to an oid.
    pub(crate) fn to_oid(self, name: &str, catalog: &Catalog, path: &[String]) -> Result<i64, SqlError> {
        if let Ok(oid) = name.parse() {
            return Ok(oid);
        }
        let missing = |what: &str, code| SqlError::new(code, format!("{what} \"{name}\" does not exist"));
        match self {
            RegType::Class => {
                let parsed = object_name(name)?;
                class_oid(&parsed, catalog, path)?.ok_or_else(|| missing_relation(&parsed))
            }
            RegType::Type => match type_oid(name) {
                Some(oid) => Ok(oid),
                None => user_type_oid(name, catalog, path)?.ok_or_else(|| missing("type", "42704")),
            },
            RegType::Namespace => {
                let system = builtin::SYSTEM_SCHEMAS.iter().find(|(_, system)| *system == name).map(|(id, _)| *id);
                let id = system.or_else(|| catalog.schema_by_name(name).map(|schema| schema.id));
                id.map(|id| i64::from(id.0)).ok_or_else(|| missing("schema", "3F000"))
            }
            RegType::Role => {
                let name = name.strip_prefix('"').and_then(|name| name.strip_suffix('"')).unwrap_or(name);
                catalog.access.role_named(name).map(|role| i64::from(role.id.0)).ok_or_else(|| missing("role", "42704"))
            }
            RegType::Proc | RegType::Oid => Err(SqlError::new("22P02", format!("invalid input syntax for type oid: \"{name}\""))),
        }
    }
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

/// The operand of a cast to one of the types, as an oid.
fn oid_of(inner: &Expr, ty: RegType, catalog: &Catalog, path: &[String]) -> Result<Expr, SqlError> {
    Ok(match literal(inner) {
        Some(name) if ty == RegType::Proc => {
            let name = name.strip_prefix("pg_catalog.").unwrap_or(name);
            Expr::Value(Value::SingleQuotedString(name.to_string()).into())
        }
        Some(name) => number(ty.to_oid(name, catalog, path)?),
        None => match (reg_function(inner), ty) {
            (Some(function), RegType::Oid) => function.to_oid_later(inner.clone()),
            // The catalogs have functions by name.
            (None, RegType::Oid) if is_function(inner) => RegType::Proc.to_oid_later(inner.clone()),
            _ if is_number(inner) => inner.clone(),
            _ => ty.to_oid_later(inner.clone()),
        },
    })
}

/// The type of what a function gives, by name.
fn reg_function(expr: &Expr) -> Option<RegType> {
    let function = match expr {
        Expr::Function(function) => function.name.0.last()?.as_ident()?,
        Expr::Nested(inner) => return reg_function(inner),
        _ => return None,
    };
    Some(match fold(function).as_str() {
        "to_regclass" => RegType::Class,
        "to_regtype" | "pg_typeof" => RegType::Type,
        "to_regnamespace" => RegType::Namespace,
        _ => return None,
    })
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
        // `'f'::regproc`, as it has been written here.
        Expr::Function(call) => return call.name.to_string() == FUNCTION_NAME,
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
        Expr::Cast { data_type, .. } => RegType::of(data_type).is_some() || type_names::sql_type(data_type).is_ok_and(|ty| !is_textual(ty)),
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
            **left = RegType::Proc.to_oid_later((**left).clone());
        } else if is_of_aggregate(right) && is_number(left) {
            **right = RegType::Proc.to_oid_later((**right).clone());
        }
    }
    let to_oid = |side: &mut Expr| {
        if let Some(ty) = reg_function(side) {
            *side = ty.to_oid_later(side.clone());
        }
    };
    match expr {
        Expr::BinaryOp { left, op: BinaryOperator::Eq | BinaryOperator::NotEq, right } => {
            to_oid(left);
            to_oid(right);
        }
        Expr::InList { expr, list, .. } => {
            to_oid(expr);
            list.iter_mut().for_each(to_oid);
        }
        _ => {}
    }
}

/// A cast to one of the types: its operand and the type.
fn reg_cast(expr: &Expr) -> Option<(&Expr, RegType)> {
    match expr {
        Expr::Cast { expr, data_type, .. } => Some((expr, RegType::of(data_type)?)),
        Expr::Nested(inner) => reg_cast(inner),
        _ => None,
    }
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

fn is_text(data_type: &DataType) -> bool {
    match data_type {
        DataType::Text | DataType::Varchar(_) | DataType::CharacterVarying(_) => true,
        DataType::Custom(name, _) => split(name)
            .is_ok_and(|(schema, name)| schema.is_none_or(|s| s == "pg_catalog") && matches!(name.as_str(), "text" | "varchar" | "name")),
        _ => false,
    }
}

/// `x::regclass::text` to the name, `x::regclass` otherwise to the oid. In a query that keeps its type, for the planner to find where
/// it becomes a name.
pub(crate) fn rewrite(expr: &mut Expr, is_in_query: bool, catalog: &Catalog, path: &[String]) -> Result<(), SqlError> {
    compare_oids(expr, catalog);
    if let Expr::Cast { expr: inner, data_type, .. } = expr
        && let Some(value) = text_config(inner, data_type)
    {
        *expr = value;
        return Ok(());
    }
    if let Expr::Cast { expr: inner, data_type, .. } = expr
        && is_text(data_type)
        && let Some((operand, ty)) = reg_cast(inner)
    {
        *expr = ty.to_name(oid_of(operand, ty, catalog, path)?);
        return Ok(());
    }
    if let Some((operand, ty)) = reg_cast(expr) {
        let oid = oid_of(operand, ty, catalog, path)?;
        *expr = match ty {
            RegType::Proc => ty.to_name(oid),
            _ if ty == RegType::Oid || !is_in_query => cast(oid, DataType::BigInt(None)),
            _ => {
                let oid = if object_ids::is_oid(&oid) { oid } else { cast(oid, DataType::BigInt(None)) };
                cast(oid, DataType::Custom(ObjectName::from(vec![Ident::new(ty.name())]), vec![]))
            }
        };
    }
    Ok(())
}

fn cast(expr: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, array: false, format: None }
}

/// In the select list whose rows the client sees, the types are shown by name.
pub(crate) fn show(body: &mut SetExpr, catalog: &Catalog, path: &[String]) -> Result<(), SqlError> {
    resolve_names::name_special_values(body);
    match body {
        SetExpr::Select(select) => {
            // ORDER BY may say it again, and must find it then.
            let is_distinct = select.distinct.is_some();
            for item in &mut select.projection {
                let (expr, alias) = match item {
                    SelectItem::UnnamedExpr(expr) => (expr, None),
                    SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias.clone())),
                    _ => continue,
                };
                let Some((operand, ty)) = reg_cast(expr) else { continue };
                if ty == RegType::Oid {
                    // What takes the cast's place would have another name.
                    let name = item_name(&SelectItem::UnnamedExpr(expr.clone())).unwrap_or_else(|| ty.name().to_string());
                    let alias = alias.unwrap_or_else(|| Ident::with_quote('"', name));
                    *item =
                        SelectItem::ExprWithAlias { expr: if is_distinct { expr.clone() } else { call(OID, vec![expr.clone()]) }, alias };
                    continue;
                }
                let named = match operand {
                    Expr::Identifier(ident) => Some(fold(ident)),
                    Expr::CompoundIdentifier(parts) => parts.last().map(fold),
                    _ => None,
                };
                let name = named.unwrap_or_else(|| ty.name().to_string());
                let expr = ty.to_name(oid_of(operand, ty, catalog, path)?);
                let alias = alias.unwrap_or_else(|| Ident::with_quote('"', name));
                *item = SelectItem::ExprWithAlias { expr, alias };
            }
        }
        SetExpr::Query(query) => show(&mut query.body, catalog, path)?,
        SetExpr::SetOperation { left, right, .. } => {
            show(left, catalog, path)?;
            show(right, catalog, path)?;
        }
        _ => {}
    }
    Ok(())
}
