//! Functions that users define: the types in their declarations, and the names by which statements define and drop them.

use std::sync::{Arc, LazyLock};

use arrow::datatypes::{DataType, Field};
use quire_binder::Type;
use quire_binder::builtins::{self, PG_TEXTSEARCH, Signature, VECTOR, functions_named, type_info};
use quire_error::sqlstate;
use quire_functions::functions::{MULTIRANGE_CONSTRUCTORS, RANGE_CONSTRUCTORS};
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::routines::{NamedType, RoutineKind, RoutineName, TypeSyntax};
use quire_types::{
    Catalog, EMIT_BYTES, EMIT_MESSAGE, EMIT_TEXT, FunctionBody, FunctionDef, FunctionId, FunctionKind, FunctionType, SchemaDef, SqlType,
    TypeId,
};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::names::function_calls;
use crate::names::resolver::Resolver;

/// Resolves a type in a function's declaration. Fails with 42704 for an unknown type.
pub(crate) fn function_type(syntax: &TypeSyntax, resolver: &Resolver<'_>) -> Result<FunctionType, SqlError> {
    let ty = match &syntax.ty {
        NamedType::OfColumn(name) => type_of_column(name, resolver)?,
        NamedType::Type(ty) => Type::named(ty, resolver.catalog, resolver.search_path)?,
    };
    Ok(ty.in_declaration(resolver.catalog))
}

/// Whether a function is a constructor that was created with a range type, for the range or its multirange.
pub(crate) fn makes_ranges(function: &FunctionDef) -> bool {
    let FunctionBody::Text(body) = &function.body else { return false };
    let is_constructor = RANGE_CONSTRUCTORS.contains(&body.as_str()) || MULTIRANGE_CONSTRUCTORS.contains(&body.as_str());
    function.language == "internal" && is_constructor
}

/// Returns a type without its length or precision.
pub(crate) fn without_length(ty: SqlType) -> SqlType {
    Type::of(ty).plain().sql_type(&NO_DEFINITIONS).filter(|_| Type::of(ty).is_builtin()).unwrap_or(ty)
}

/// Resolves `t.a%TYPE` to the type of that column.
pub(crate) fn type_of_column(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Type, SqlError> {
    let mut relation = name.clone();
    let column = relation.0.pop().and_then(|part| part.as_ident().map(fold)).unwrap_or_default();
    if relation.0.is_empty() {
        return Err(SqlError::syntax(format!("improper %TYPE reference (too few dotted names): {column}")));
    }
    let (mut columns, (_, shown)) =
        (type_of_rows(&relation, resolver)?.attributes(resolver.catalog).into_iter().flatten(), split(&relation)?);
    let found = columns.find_map(|(known, ty)| (known == column).then_some(ty));
    found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" of relation \"{shown}\" does not exist")))
}

/// Resolves `t%ROWTYPE` to the row type of that relation or composite type.
pub(crate) fn type_of_rows(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Type, SqlError> {
    let relation = resolver.find_table(name)?.map(|table| table.id).or(resolver.find_view(name)?.map(|view| view.id));
    let id = relation.map(TypeId::of_rows).or(resolver.find_type(name)?.map(|ty| ty.id));
    id.map(|id| Type::new(id.0)).ok_or_else(|| resolver.missing(name))
}

/// Returns the SQL type in which values of a function's declared type are represented.
pub(crate) fn value_type(ty: FunctionType) -> SqlType {
    match ty {
        FunctionType::Value(ty, _) => ty,
        FunctionType::System(oid) => Type::new(oid).sql_type(&NO_DEFINITIONS).unwrap_or(SqlType::Text),
    }
}

/// An empty catalog, which is enough to resolve built-in types.
static NO_DEFINITIONS: LazyLock<Catalog> = LazyLock::new(Catalog::default);

/// Returns the name of a polymorphic type such as `"any"` or `anyelement`, or `None` for other types.
fn polymorphic_name(ty: FunctionType) -> Option<&'static str> {
    let FunctionType::System(oid) = ty else { return None };
    type_info(oid).map(|info| info.name).filter(|name| name.starts_with("any"))
}

pub(crate) fn is_polymorphic(ty: FunctionType) -> bool {
    polymorphic_name(ty).is_some()
}

/// Fails with 42P13 if a function has a polymorphic result whose type no argument determines.
pub(crate) fn check_result(function: &FunctionDef) -> Result<(), SqlError> {
    let results = function.results().map(|result| result.ty).chain([function.returns]);
    for name in results.filter_map(polymorphic_name).filter(|name| *name != "any") {
        let wanted = match (name.ends_with("range"), name.starts_with("anycompatible")) {
            (true, true) => "anycompatiblerange or anycompatiblemultirange",
            (true, false) => "anyrange or anymultirange",
            (false, true) => "anycompatible, anycompatiblearray, anycompatiblenonarray, anycompatiblerange, or anycompatiblemultirange",
            (false, false) => "anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange",
        };
        if !function
            .given()
            .filter_map(|argument| polymorphic_name(argument.ty))
            .any(|given| wanted.split([',', ' ']).any(|ty| ty == given))
        {
            return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "cannot determine result data type")
                .with_detail(format!("A result of type {name} requires at least one input of type {wanted}.")));
        }
    }
    Ok(())
}

/// Returns a function with its polymorphic types replaced by the types of a call. `columns` are the types of its OUT arguments, if it
/// returns a record.
pub(crate) fn instantiated(
    function: &Arc<FunctionDef>,
    (args, collation): (&[Type], Option<&quire_types::Collation>),
    (result, columns): (Type, &[Type]),
    catalog: &Catalog,
) -> Arc<FunctionDef> {
    let is_open = |ty: FunctionType| is_polymorphic(ty) || ty == FunctionType::RECORD;
    let copy = || FunctionDef { call_collation: collation.cloned(), ..FunctionDef::clone(function) };
    if !function.given().any(|argument| is_open(argument.ty)) {
        return if collation.is_some() { Arc::new(copy()) } else { function.clone() };
    }
    let (mut instance, mut args, mut columns) = (copy(), args.iter(), columns.iter());
    let actual = |declared, ty: &Type| if is_open(declared) { ty.in_declaration(catalog) } else { declared };
    for argument in &mut instance.arguments {
        let given = if argument.mode.is_given() { args.next() } else { None };
        let returned = if argument.mode.is_result() { columns.next() } else { None };
        argument.ty = actual(argument.ty, given.or(returned).unwrap_or(&result));
    }
    // A function that returns `record` does so also for a caller that asks for JSON.
    if is_polymorphic(instance.returns) {
        instance.returns = actual(instance.returns, &result);
    }
    Arc::new(instance)
}

/// The field of one value that a function returns. A record is a struct if its columns are known, and otherwise its text.
pub(crate) fn result_field(ty: Type, columns: &[(String, Type)], catalog: &Catalog) -> Field {
    let field = |name: &str, ty: Type| ty.sql_type(catalog).unwrap_or(SqlType::Text).field(name, true);
    match ty.is(Type::RECORD) && !columns.is_empty() {
        true => field("item", ty).with_data_type(DataType::Struct(columns.iter().map(|(name, ty)| field(name, *ty)).collect())),
        false => field("item", ty),
    }
}

/// A type's name as PostgreSQL shows it.
pub(crate) fn shown_type(catalog: &Catalog, path: &[String], ty: FunctionType) -> String {
    Type::of_function(ty).visible_name(catalog, path)
}

/// Formats a function's name and argument types for messages, as in `f(integer,text)`.
pub(crate) fn signature(catalog: &Catalog, path: &[String], function: &FunctionDef) -> String {
    let types: Vec<String> = function.given().map(|argument| shown_type(catalog, path, argument.ty)).collect();
    format!("{}({})", function_calls::shown_name(catalog, path, function), types.join(","))
}

impl Resolver<'_> {
    /// Returns the functions with this name that satisfy `passes`, from the first schema that has any.
    pub(crate) fn functions(&self, name: &ObjectName, passes: impl Fn(&FunctionDef) -> bool) -> Result<Vec<Arc<FunctionDef>>, SqlError> {
        if self.catalog.functions.0.is_empty() {
            return Ok(vec![]);
        }
        let (schema, name) = split(name)?;
        let of_schema = |schema: &Arc<SchemaDef>| {
            let found: Vec<_> = self.catalog.functions.named(schema.id, &name).filter(|function| passes(function)).cloned().collect();
            Some(found).filter(|found| !found.is_empty())
        };
        Ok(self.schemas(schema.as_deref()).iter().find_map(of_schema).unwrap_or_default())
    }

    /// Returns the functions with this name and signature, or else those with `text[]` for `bpchar[]`, as releases before 0.5 stored them.
    pub(crate) fn functions_taking(&self, name: &ObjectName, signature: &[FunctionType]) -> Result<Vec<Arc<FunctionDef>>, SqlError> {
        let found = self.functions(name, |function| function.signature() == signature)?;
        if !found.is_empty() || !signature.contains(&FunctionType::BPCHAR_ARRAY) {
            return Ok(found);
        }
        let earlier: Vec<FunctionType> = signature.iter().map(|ty| ty.bpchar_as_text()).collect();
        self.functions(name, |function| function.signature() == earlier)
    }

    /// Finds the routine that a statement names. Fails with 42725 if several match, and with 42809 if it is of another kind.
    pub(crate) fn find_routine(&self, routine: &RoutineName) -> Result<Option<Arc<FunctionDef>>, SqlError> {
        let Some(arguments) = &routine.arguments else {
            let found = self.functions(&routine.name, |function| is_of(routine.kind, function))?;
            return match found.as_slice() {
                [] => Ok(None),
                [one] => Ok(Some(one.clone())),
                _ => Err(SqlError::new(
                    sqlstate::AMBIGUOUS_FUNCTION,
                    format!("{} name \"{}\" is not unique", routine.kind.name(), split(&routine.name)?.1),
                )
                .with_hint(format!("Specify the argument list to select the {} unambiguously.", routine.kind.name()))),
            };
        };
        let types = |all: bool| {
            let chosen = arguments.iter().filter(|argument| all || argument.mode.is_given());
            chosen.map(|argument| function_type(&argument.ty, self)).collect::<Result<Vec<_>, _>>()
        };
        let mut found = self.functions_taking(&routine.name, &types(false)?)?;
        if found.is_empty() {
            // A procedure's OUT arguments may be listed too.
            let all = types(true)?;
            let listed = |function: &FunctionDef| function.arguments.iter().map(|argument| argument.ty).eq(all.iter().copied());
            found = self.functions(&routine.name, |function| function.is_procedure() && listed(function))?;
        }
        let Some(found) = found.into_iter().next() else { return Ok(None) };
        if !is_of(routine.kind, &found) {
            let shown = signature_of(self, routine)?;
            let article = if routine.kind == RoutineKind::Aggregate { "an" } else { "a" };
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{shown} is not {article} {}", routine.kind.name())));
        }
        Ok(Some(found))
    }
}

fn is_of(kind: RoutineKind, function: &FunctionDef) -> bool {
    match kind {
        RoutineKind::Routine => true,
        RoutineKind::Function => function.kind == FunctionKind::Function,
        RoutineKind::Procedure => function.kind == FunctionKind::Procedure,
        RoutineKind::Aggregate => matches!(function.kind, FunctionKind::Aggregate(_)),
    }
}

/// Formats a routine as a statement has named it, as in `f(integer, text)`.
pub(crate) fn signature_of(resolver: &Resolver<'_>, routine: &RoutineName) -> Result<String, SqlError> {
    let name = match split(&routine.name)? {
        (Some(schema), name) => format!("{schema}.{name}"),
        (None, name) => name,
    };
    let given = routine.arguments.iter().flatten().filter(|argument| argument.mode.is_given());
    let types = given.map(|argument| Ok(shown_type(resolver.catalog, resolver.search_path, function_type(&argument.ty, resolver)?)));
    Ok(format!("{name}({})", types.collect::<Result<Vec<_>, SqlError>>()?.join(", ")))
}

/// Finds the built-in function with privileges that GRANT or REVOKE names. Its signatures in PostgreSQL 15 and 18 mean the same function.
pub(crate) fn revocable_builtin(resolver: &Resolver<'_>, routine: &RoutineName) -> Result<Option<FunctionId>, SqlError> {
    let (schema, name) = split(&routine.name)?;
    let is_function = matches!(routine.kind, RoutineKind::Function | RoutineKind::Routine);
    if name != EMIT_MESSAGE || !is_function || schema.is_some_and(|schema| schema != "pg_catalog") {
        return Ok(None);
    }
    let Some(arguments) = &routine.arguments else {
        return Err(SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, format!("{} name \"{name}\" is not unique", routine.kind.name())));
    };
    let types = arguments.iter().map(|argument| function_type(&argument.ty, resolver).map(Type::of_function));
    let found = builtins::function(&name, &types.collect::<Result<Vec<Type>, SqlError>>()?);
    Ok(found.map(|signature| if signature.arguments.contains(&Type::BYTEA) { EMIT_BYTES } else { EMIT_TEXT }))
}

/// Builds the error for a routine that was not found: 42883, or 0A000 if it is a built-in one.
pub(crate) fn missing_routine(resolver: &Resolver<'_>, routine: &RoutineName) -> SqlError {
    let kind = routine.kind.name();
    let is_builtin = |(schema, name): &(Option<String>, String)| {
        let takes = |known: &Signature| {
            !known.is_late_addition() && routine.arguments.as_ref().is_none_or(|given| given.len() == known.arguments.len())
        };
        let exists = |known: &Signature| match known.extension {
            Some(extension @ (VECTOR | PG_TEXTSEARCH)) => resolver.catalog.extension(extension).is_some(),
            _ => true,
        };
        schema.as_deref().is_none_or(|schema| schema == "pg_catalog")
            && functions_named(name).iter().any(|known| takes(known) && exists(known))
    };
    if split(&routine.name).as_ref().is_ok_and(is_builtin) {
        return SqlError::unsupported(format!("a {kind} that is built in, in this statement"));
    }
    let shown = match (&routine.arguments, split(&routine.name)) {
        (None, Ok((_, name))) => return SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("could not find a {kind} named \"{name}\"")),
        _ => signature_of(resolver, routine),
    };
    shown.map_or_else(|error| error, |shown| SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("{kind} {shown} does not exist")))
}
