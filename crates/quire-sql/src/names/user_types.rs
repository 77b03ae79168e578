//! Types that users define, in a statement: by their ids from then on, under which they are kept in defaults, CHECKs and views.

use datafusion::sql::sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ArrayElemTypeDef, CreateTable, DataType, Expr, Ident, ObjectName, Statement,
    UserDefinedTypeRangeOption, UserDefinedTypeRepresentation,
};
use quire_functions::quoted;
use quire_types::{Catalog, SqlType, TypeDef, TypeId, UserTypes, row_types_named_in};

use crate::SqlError;
use crate::names::reg_casts::row_type;
use crate::names::resolver::Resolver;
use crate::names::{extension_types, function_calls};
use crate::postgres::builtin_types::{self, row_type_name};
use crate::postgres::oids::schema_name;
use crate::syntax::casts::{ast_type, user_type};
use crate::syntax::identifiers::split;
use crate::syntax::type_names::{domain_of, sql_type};

/// What a column of a domain begins with: the domain's default, or that of the nearest that it is over.
pub(crate) fn domain_default(types: &UserTypes, id: TypeId) -> Option<String> {
    types.domains(id).iter().rev().find_map(|ty| ty.domain()?.default.clone())
}

/// The types that a statement names outside of its expressions.
pub(super) fn in_statement(statement: &mut Statement, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    match statement {
        Statement::CreateTable(CreateTable { columns, .. }) => {
            columns.iter_mut().try_for_each(|column| resolve(&mut column.data_type, resolver))
        }
        Statement::AlterTable(alter) => alter.operations.iter_mut().try_for_each(|operation| match operation {
            AlterTableOperation::AddColumn { column_def, .. } => resolve(&mut column_def.data_type, resolver),
            AlterTableOperation::AlterColumn { op: AlterColumnOperation::SetDataType { data_type, .. }, .. } => {
                resolve(data_type, resolver)
            }
            _ => Ok(()),
        }),
        Statement::CreateType { representation: Some(UserDefinedTypeRepresentation::Composite { attributes }), .. } => {
            attributes.iter_mut().try_for_each(|attribute| resolve(&mut attribute.data_type, resolver))
        }
        Statement::CreateType { representation: Some(UserDefinedTypeRepresentation::Range { options }), .. } => {
            options.iter_mut().try_for_each(|option| match option {
                UserDefinedTypeRangeOption::Subtype(ty) => resolve(ty, resolver),
                _ => Ok(()),
            })
        }
        _ => Ok(()),
    }
}

/// Those of its casts.
pub(super) fn in_expression(expr: &mut Expr, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    match expr {
        Expr::Cast { data_type, .. } => resolve(data_type, resolver),
        Expr::TypedString(typed) => resolve(&mut typed.data_type, resolver),
        _ => Ok(()),
    }
}

/// A type that is built in, or that there is not, is left as it is.
pub(crate) fn resolve(data_type: &mut DataType, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    if let DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) = data_type {
        return resolve(item, resolver);
    }
    if let DataType::Custom(name, _) = &*data_type
        && extension_types::of_extension(&split(name)?.1).is_some()
    {
        let name = name.clone();
        *data_type = match (extension_types::find(&name, resolver)?, resolver.find_type(&name)?) {
            (Some(ty), _) => ast_type(ty),
            (None, Some(ty)) => user_type(&ty.lasting_name()),
            (None, None) => return Err(missing_type(&name)),
        };
        return Ok(());
    }
    if let Some(plain) = system_type(data_type) {
        *data_type = plain;
        return Ok(());
    }
    if sql_type(data_type).is_ok() {
        return Ok(());
    }
    let name = match &*data_type {
        DataType::Custom(name, modifiers) if modifiers.is_empty() => name.clone(),
        DataType::Custom(..) => return Ok(()),
        // To the parser some names are types of other databases.
        other => ObjectName::from(vec![Ident::new(other.to_string())]),
    };
    if matches!(split(&name)?, (None, name) if builtin_types::by_name(&name).is_some()) {
        return Ok(());
    }
    match (resolver.find_type(&name)?, resolver.missing_schema(&name)) {
        (Some(ty), _) => *data_type = user_type(&ty.lasting_name()),
        (None, Some(schema)) => return Err(SqlError::new("3F000", format!("schema \"{schema}\" does not exist"))),
        (None, None) => {
            if let Some(id) = row_type(&name, resolver)? {
                *data_type = user_type(&SqlType::Composite(id).name());
            }
        }
    }
    Ok(())
}

/// A type that is written as `pg_type` names it, in quotes or with its schema, in the way that the planner knows.
fn system_type(data_type: &DataType) -> Option<DataType> {
    if !matches!(data_type, DataType::Custom(..)) || domain_of(data_type).is_some() {
        return None;
    }
    let ty = sql_type(data_type).ok()?;
    let is_number = matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Float4 | SqlType::Float8 | SqlType::Exact(None));
    let is_time =
        matches!(ty, SqlType::Date | SqlType::Time | SqlType::Timetz | SqlType::Timestamp | SqlType::Timestamptz | SqlType::Interval);
    let is_other = matches!(ty, SqlType::Bool | SqlType::Bytea | SqlType::Uuid | SqlType::Json | SqlType::Jsonb);
    (is_number || is_time || is_other).then(|| ast_type(ty))
}

/// A type's name as PostgreSQL shows it: with its schema when the search path does not find it.
pub(crate) fn shown(catalog: &Catalog, path: &[String], ty: &TypeDef) -> String {
    let found = path.iter().find_map(|schema| catalog.types.named(catalog.schema_by_name(schema)?.id, &ty.name));
    match found.is_some_and(|found| found.id == ty.id) {
        true => quoted(&ty.name),
        false => format!("{}.{}", quoted(&schema_name(catalog, ty.schema)), quoted(&ty.name)),
    }
}

/// 42704.
pub(crate) fn missing_type(name: &ObjectName) -> SqlError {
    let shown = match split(name) {
        Ok((Some(schema), name)) => format!("{schema}.{name}"),
        Ok((None, name)) => name,
        Err(error) => return error,
    };
    SqlError::new("42704", format!("type \"{shown}\" does not exist"))
}

/// A text with the names of types where it has their ids.
pub(crate) fn named(catalog: &Catalog, path: &[String], text: String) -> String {
    let text = function_calls::named(catalog, path, extension_types::with_schemas(catalog, path, text));
    let text = match catalog.types.0.is_empty() {
        true => text,
        false => catalog.types.named_in(&text, |ty| shown(catalog, path, ty)).unwrap_or(text),
    };
    row_types_named_in(&text, |id| row_type_name(catalog, id.0.into())).unwrap_or(text)
}

/// An error in the words of its user, who knows types by their names.
pub(crate) fn named_error(catalog: &Catalog, path: &[String], mut error: SqlError) -> SqlError {
    let SqlError { message, detail, hint, .. } = &mut error;
    for text in [Some(message), detail.as_mut(), hint.as_mut()].into_iter().flatten() {
        *text = named(catalog, path, std::mem::take(text));
    }
    if let Some(schema) = error.object.schema_id.take() {
        error.object.schema = Some(schema_name(catalog, schema)).filter(|name| !name.is_empty());
    }
    error
}
