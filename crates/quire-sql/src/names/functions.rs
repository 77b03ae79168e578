//! Functions that users define: by their names over the search path, and by the types of their arguments.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{DataType, ObjectName};
use quire_functions::functions::{MULTIRANGE_CONSTRUCTORS, RANGE_CONSTRUCTORS};
use quire_types::{
    ArgumentMode, Catalog, FunctionBody, FunctionDef, FunctionKind, FunctionType, SchemaDef, SchemaId, SqlType, TableId, TypeId,
};

use crate::SqlError;
use crate::names::function_calls;
use crate::names::resolver::Resolver;
use crate::names::user_types::{self, missing_type, shown};
use crate::postgres::{builtin_functions, builtin_types};
use crate::syntax::identifiers::split;
use crate::syntax::routines::{NamedType, RoutineKind, RoutineName, TypeSyntax};
use crate::syntax::type_names::{domain_of, sql_type};
use crate::values::sql_type_of_oid;

/// Types that no column has, and functions may.
const SYSTEM_TYPES: [&str; 28] = [
    "void",
    "trigger",
    "event_trigger",
    "anyelement",
    "anyarray",
    "anynonarray",
    "anyenum",
    "anyrange",
    "anymultirange",
    "anycompatible",
    "anycompatiblearray",
    "anycompatiblenonarray",
    "anycompatiblerange",
    "anycompatiblemultirange",
    "any",
    "name",
    "bpchar",
    "oid",
    "xid",
    "cstring",
    "internal",
    "refcursor",
    "regclass",
    "regtype",
    "regproc",
    "regprocedure",
    "regnamespace",
    "regrole",
];

const ANY_ELEMENT: [u32; 4] = [2283, 2776, 3500, 5077];
const ANY_COMPATIBLE_NON_ARRAY: u32 = 5079;
const ANY_ARRAY: [u32; 2] = [2277, 5078];
const ANY_RANGE: [u32; 2] = [3831, 5080];
const ANY_MULTIRANGE: [u32; 2] = [4537, 4538];
const ANY_COMPATIBLE: [u32; 5] = [5077, 5078, ANY_COMPATIBLE_NON_ARRAY, 5080, 4538];
/// Each becomes those after it without being asked.
pub(super) const WIDER: [SqlType; 6] = [SqlType::Int2, SqlType::Int4, SqlType::Int8, SqlType::NUMERIC, SqlType::Float4, SqlType::Float8];
const ANY: u32 = 2276;
pub(crate) const BPCHAR: u32 = 1042;
/// Numbers that are names of things.
const NUMBERS: [u32; 2] = [26, 28];

/// What a function's declaration means by a type. 42704.
pub(crate) fn function_type(syntax: &TypeSyntax, resolver: &Resolver<'_>) -> Result<FunctionType, SqlError> {
    let mut ty = match &syntax.ty {
        NamedType::OfColumn(name) => return type_of_column(name, resolver),
        NamedType::Type(ty) => ty.clone(),
    };
    let name = match &ty {
        DataType::Custom(name, _) => split(name).map(|(schema, name)| schema.map_or(name.clone(), |schema| format!("{schema}.{name}")))?,
        other => other.to_string().to_lowercase(),
    };
    let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
    if let Some(system) = SYSTEM_TYPES.iter().find(|system| **system == name) {
        let oid = builtin_types::oid_by_name(system).and_then(|oid| u32::try_from(oid).ok());
        return oid.map(FunctionType::System).ok_or_else(|| SqlError::internal(format!("type {system} has no oid")));
    }
    if matches!(&ty, DataType::Character(_) | DataType::Char(_)) {
        return Ok(FunctionType::System(BPCHAR));
    }
    if name == "record" {
        return Ok(FunctionType::RECORD);
    }
    user_types::resolve(&mut ty, resolver)?;
    let is_known = sql_type(&ty);
    let value = is_known.map_err(|error| match &ty {
        DataType::Custom(name, _) if error.code != "3F000" => missing_type(name),
        _ => error,
    })?;
    Ok(FunctionType::Value(without_length(value), domain_of(&ty)))
}

/// Whether a function came with a range: it makes values of it or of its multirange.
pub(crate) fn makes_ranges(function: &FunctionDef) -> bool {
    let FunctionBody::Text(body) = &function.body else { return false };
    let is_constructor = RANGE_CONSTRUCTORS.contains(&body.as_str()) || MULTIRANGE_CONSTRUCTORS.contains(&body.as_str());
    function.language == "internal" && is_constructor
}

/// Functions know nothing of lengths.
pub(crate) fn without_length(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Varchar(_) => SqlType::Varchar(None),
        SqlType::Char(_) => SqlType::Text,
        SqlType::Numeric { .. } | SqlType::Exact(_) => SqlType::NUMERIC,
        SqlType::Bit(_) => SqlType::Bit(None),
        SqlType::Varbit(_) => SqlType::Varbit(None),
        SqlType::Array(item) => without_length(item.ty()).array(),
        other => other,
    }
}

fn type_of_column(name: &ObjectName, resolver: &Resolver<'_>) -> Result<FunctionType, SqlError> {
    let mut table = name.clone();
    let column = table.0.pop().and_then(|part| part.as_ident().map(crate::syntax::identifiers::fold)).unwrap_or_default();
    if table.0.is_empty() {
        return Err(SqlError::syntax(format!("improper %TYPE reference (too few dotted names): {column}")));
    }
    let missing = || {
        let relation = split(&table).map(|(_, name)| name).unwrap_or_default();
        SqlError::new("42703", format!("column \"{column}\" of relation \"{relation}\" does not exist"))
    };
    if let Some(found) = resolver.find_table(&table)? {
        let found = found.columns.iter().find(|known| known.name == column).ok_or_else(missing)?;
        return Ok(FunctionType::Value(without_length(found.ty), found.domain));
    }
    let view = resolver.find_view(&table)?.ok_or_else(|| resolver.missing(&table))?;
    let (_, ty) = view.columns.iter().find(|(known, _)| *known == column).ok_or_else(missing)?;
    Ok(FunctionType::Value(without_length(*ty), None))
}

/// The type that values of it are of within queries.
pub(crate) fn value_type(ty: FunctionType) -> SqlType {
    match ty {
        FunctionType::Value(ty, _) => ty,
        FunctionType::System(oid) if NUMBERS.contains(&oid) => SqlType::Int8,
        FunctionType::System(oid) => sql_type_of_oid(oid).filter(|ty| matches!(ty, SqlType::Reg(_))).unwrap_or(SqlType::Text),
    }
}

/// Whether any type will do, or any array.
fn is_any(ty: FunctionType) -> bool {
    matches!(ty, FunctionType::System(oid) if ANY_ELEMENT.contains(&oid) || oid == ANY || oid == ANY_COMPATIBLE_NON_ARRAY)
}

fn is_compatible(ty: FunctionType) -> bool {
    matches!(ty, FunctionType::System(oid) if ANY_COMPATIBLE.contains(&oid))
}

fn number_rank(ty: SqlType) -> Option<usize> {
    WIDER.iter().position(|known| *known == without_length(ty))
}

fn is_any_array(ty: FunctionType) -> bool {
    matches!(ty, FunctionType::System(oid) if ANY_ARRAY.contains(&oid))
}

/// Whether any range will do, or any multirange.
fn is_any_range(ty: FunctionType) -> bool {
    matches!(ty, FunctionType::System(oid) if ANY_RANGE.contains(&oid)) || is_any_multirange(ty)
}

fn is_any_multirange(ty: FunctionType) -> bool {
    matches!(ty, FunctionType::System(oid) if ANY_MULTIRANGE.contains(&oid))
}

/// Whether the type is that of the arguments.
pub(crate) fn is_polymorphic(ty: FunctionType) -> bool {
    is_any(ty) || is_any_array(ty) || is_any_range(ty)
}

/// 42P13 for a result whose type no argument tells.
pub(crate) fn check_result(function: &FunctionDef) -> Result<(), SqlError> {
    let results = function.results().map(|result| result.ty).chain([function.returns]);
    for result in results.filter(|ty| is_polymorphic(*ty) && *ty != FunctionType::System(ANY)) {
        let is_range = is_any_range(result);
        let tells = |ty: FunctionType| if is_range { is_any_range(ty) } else { is_polymorphic(ty) };
        if !function.given().any(|argument| tells(argument.ty)) {
            let name = builtin_types::format_type(&Catalog::default(), oid_of(result), None);
            let wanted = match (is_range, name.starts_with("anycompatible")) {
                (true, true) => "anycompatiblerange or anycompatiblemultirange",
                (true, false) => "anyrange or anymultirange",
                (false, true) => "anycompatible, anycompatiblearray, anycompatiblenonarray, anycompatiblerange, or anycompatiblemultirange",
                (false, false) => "anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange",
            };
            return Err(SqlError::new("42P13", "cannot determine result data type")
                .with_detail(format!("A result of type {name} requires at least one input of type {wanted}.")));
        }
    }
    Ok(())
}

fn oid_of(ty: FunctionType) -> i64 {
    if let FunctionType::System(oid) = ty { oid.into() } else { 0 }
}

/// The type of something declared so, for arguments of these types.
pub(crate) fn actual_type(declared: FunctionType, function: &FunctionDef, given: &[Option<SqlType>]) -> SqlType {
    if !is_polymorphic(declared) {
        return value_type(declared);
    }
    let of_argument = |(argument, given): (&quire_types::ArgumentDef, &Option<SqlType>)| {
        let given = (*given)?;
        (is_any(argument.ty) && argument.ty != FunctionType::System(ANY))
            .then_some(given)
            .or_else(|| if is_any_array(argument.ty) { given.element() } else { None })
            .or_else(|| if is_any_range(argument.ty) { given.range_over().map(|over| over.element()) } else { None })
    };
    if is_any_range(declared) {
        let over =
            function.given().zip(given).filter(|(argument, _)| is_any_range(argument.ty)).find_map(|(_, given)| (*given)?.range_over());
        return over
            .map_or(SqlType::Text, |over| if is_any_multirange(declared) { SqlType::Multirange(over) } else { SqlType::Range(over) });
    }
    // `anycompatible` and `anyelement` are two types in one call. For the first, numbers take the widest of their types.
    let of_its_kind = function.given().zip(given).filter(|(argument, _)| is_compatible(argument.ty) == is_compatible(declared));
    let wider = |one: SqlType, other: SqlType| match (number_rank(one), number_rank(other)) {
        (Some(first), Some(second)) if is_compatible(declared) && one != other => WIDER[first.max(second)],
        _ => one,
    };
    let element = of_its_kind.filter_map(of_argument).reduce(wider).unwrap_or(SqlType::Text);
    // The digits or the length of one argument are not those of the others, nor of the result.
    let element = match element {
        SqlType::Numeric { .. } | SqlType::Exact(_) => SqlType::NUMERIC,
        SqlType::Varchar(_) => SqlType::Varchar(None),
        other => other,
    };
    if is_any_array(declared) { element.array() } else { element }
}

/// A function in PL/pgSQL with the types of a call in the place of its polymorphic types: each of its variables has one type. `None` for
/// any other function. A variadic argument and `"any"` stay polymorphic, and PL/pgSQL refuses them.
pub(crate) fn instantiated(function: &FunctionDef, given: &[Option<SqlType>]) -> Option<FunctionDef> {
    if function.language != "plpgsql" || function.is_procedure() || !function.types().any(is_polymorphic) {
        return None;
    }
    let actual = |ty: FunctionType| match is_polymorphic(ty) && ty != FunctionType::System(ANY) {
        true => FunctionType::Value(actual_type(ty, function, given), None),
        false => ty,
    };
    let mut instance = function.clone();
    for argument in instance.arguments.iter_mut().filter(|argument| argument.mode != ArgumentMode::Variadic) {
        argument.ty = actual(argument.ty);
    }
    instance.returns = actual(instance.returns);
    Some(instance)
}

fn relation_place(catalog: &Catalog, id: TableId) -> Option<(SchemaId, &str)> {
    let table = catalog.tables.get(&id).map(|table| (table.schema, table.name.as_str()));
    table.or_else(|| catalog.views.get(&id).map(|view| (view.schema, view.name.as_str())))
}

/// A type's name as PostgreSQL shows it.
pub(crate) fn shown_type(catalog: &Catalog, path: &[String], ty: FunctionType) -> String {
    match ty {
        FunctionType::Value(_, Some(domain)) => catalog.types.get(domain).map_or_else(|| domain.to_string(), |ty| shown(catalog, path, ty)),
        FunctionType::Value(value, None) => match ty.relation().and_then(|id| relation_place(catalog, id)) {
            Some((schema, name)) => {
                let suffix = if value.element().is_some() { "[]" } else { "" };
                format!("{}{suffix}", function_calls::placed(catalog, path, schema, name))
            }
            None => user_types::named(catalog, path, value.unbounded_name()),
        },
        FunctionType::System(BPCHAR) => "character".into(),
        FunctionType::System(oid) => builtin_types::format_type(catalog, oid.into(), None),
    }
}

/// `f(integer, text)`
pub(crate) fn signature(catalog: &Catalog, path: &[String], function: &FunctionDef) -> String {
    let types: Vec<String> = function.given().map(|argument| shown_type(catalog, path, argument.ty)).collect();
    format!("{}({})", function_calls::shown_name(catalog, path, function), types.join(","))
}

/// What a call gives for an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Given {
    /// `None` for a constant in quotes, or NULL, which may become anything.
    pub(crate) ty: Option<SqlType>,
}

/// How well a type does for an argument: less is better. `None` where it does not.
pub(crate) fn distance(given: Given, wanted: FunctionType) -> Option<u32> {
    let Some(ty) = given.ty else { return Some(if value_type(wanted) == SqlType::Text { 1 } else { 2 }) };
    let ty = without_length(ty);
    if is_any_array(wanted) {
        return ty.element().map(|_| 3);
    }
    if is_any_range(wanted) {
        let fits = if is_any_multirange(wanted) { matches!(ty, SqlType::Multirange(_)) } else { matches!(ty, SqlType::Range(_)) };
        return fits.then_some(3);
    }
    if is_any(wanted) {
        return Some(3);
    }
    let wanted_ty = value_type(wanted);
    if ty == wanted_ty {
        return Some(0);
    }
    if let (Some(from), Some(to)) = (number_rank(ty), number_rank(wanted_ty)) {
        // What is to be preferred among numbers is double precision.
        return (from < to).then_some(if wanted_ty == SqlType::Float8 { 4 } else { 5 });
    }
    let is_text = |ty: SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_));
    match (ty, wanted_ty) {
        (from, to) if is_text(from) && is_text(to) => Some(if to == SqlType::Text { 4 } else { 5 }),
        (SqlType::Citext | SqlType::Name | SqlType::QuotedChar, to) if is_text(to) => Some(5),
        (SqlType::Date, SqlType::Timestamptz) | (SqlType::Timestamp, SqlType::Timestamptz) => Some(4),
        (SqlType::Date, SqlType::Timestamp) | (SqlType::Time, SqlType::Interval | SqlType::Timetz) => Some(5),
        (SqlType::Cidr, SqlType::Inet) | (SqlType::Bit(_), SqlType::Varbit(_)) => Some(5),
        (SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Oid, SqlType::Reg(_)) => Some(5),
        (from, SqlType::Reg(_)) if is_text(from) || from == SqlType::Name => Some(5),
        // An `oid` is a bigint here.
        (SqlType::Reg(_) | SqlType::Oid, SqlType::Int8) => Some(5),
        (SqlType::Reg(_), to) if is_text(to) => Some(6),
        // Rows fit where any row does, and one of no declared type is cast.
        (SqlType::Composite(_), SqlType::Composite(TypeId::RECORD)) | (SqlType::Composite(TypeId::RECORD), SqlType::Composite(_)) => {
            Some(5)
        }
        _ => None,
    }
}

/// Whether a function can be called with so many arguments.
pub(crate) fn takes(function: &FunctionDef, count: usize) -> bool {
    let all = function.given().count();
    let needed = function.given().filter(|argument| argument.default.is_none()).count();
    let is_variadic = function.given().any(|argument| argument.mode == ArgumentMode::Variadic);
    (needed..=all).contains(&count) || is_variadic && count + 1 >= needed
}

/// Of functions of one name, the one that is meant. 42725 where several do as well as each other, `None` where none does.
pub(crate) fn choose<'a>(candidates: &'a [Arc<FunctionDef>], given: &[Given]) -> Result<Option<&'a Arc<FunctionDef>>, SqlError> {
    let fit = |function: &FunctionDef| {
        let arguments: Vec<_> = function.given().collect();
        let variadic = arguments.last().filter(|last| last.mode == ArgumentMode::Variadic);
        let as_array = given.len() == arguments.len() && given.last().is_some_and(|last| last.ty.is_some_and(|ty| ty.element().is_some()));
        let wanted = |at: usize| match variadic {
            Some(last) if at + 1 >= arguments.len() && !as_array => match last.ty {
                FunctionType::Value(ty, _) => Some(FunctionType::Value(ty.element().unwrap_or(ty), None)),
                other => Some(if is_any_array(other) { FunctionType::System(ANY) } else { other }),
            },
            _ => arguments.get(at).map(|argument| argument.ty),
        };
        let each = given.iter().enumerate().map(|(at, given)| distance(*given, wanted(at)?));
        let each = each.collect::<Option<Vec<u32>>>()?;
        let exact = each.iter().filter(|distance| **distance == 0).count();
        // The types that fit exactly count most, then one that needs no defaults, and then one that makes no array of what is given.
        Some((given.len() - exact, each.iter().sum::<u32>(), arguments.len(), variadic.is_some() && !as_array))
    };
    let taking = candidates.iter().filter(|function| takes(function, given.len()));
    let mut fitting: Vec<_> = taking.filter_map(|function| Some((fit(function)?, function))).collect();
    fitting.sort_by_key(|(rank, _)| *rank);
    match fitting.as_slice() {
        [] => Ok(None),
        [(first, _), (second, _), ..] if first == second => Err(SqlError::new("42725", "function is not unique")
            .with_hint("Could not choose a best candidate function. You might need to add explicit type casts.")),
        [(_, function), ..] => Ok(Some(*function)),
    }
}

impl Resolver<'_> {
    /// Functions of that name in the first schema that has some which `passes`.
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

    /// The routine that a statement names, if there is one. 42725 for one of several, 42809 for one of another kind.
    pub(crate) fn find_routine(&self, routine: &RoutineName) -> Result<Option<Arc<FunctionDef>>, SqlError> {
        let Some(arguments) = &routine.arguments else {
            let found = self.functions(&routine.name, |function| is_of(routine.kind, function))?;
            return match found.as_slice() {
                [] => Ok(None),
                [one] => Ok(Some(one.clone())),
                _ => Err(SqlError::new("42725", format!("{} name \"{}\" is not unique", routine.kind.name(), split(&routine.name)?.1))
                    .with_hint(format!("Specify the argument list to select the {} unambiguously.", routine.kind.name()))),
            };
        };
        let types = |all: bool| {
            let chosen = arguments.iter().filter(|argument| all || argument.mode.is_given());
            chosen.map(|argument| function_type(&argument.ty, self)).collect::<Result<Vec<_>, _>>()
        };
        let signature = types(false)?;
        let mut found = self.functions(&routine.name, |function| function.signature() == signature)?;
        if found.is_empty() {
            // Of a procedure the OUT ones may be listed, too.
            let all = types(true)?;
            let listed = |function: &FunctionDef| function.arguments.iter().map(|argument| argument.ty).eq(all.iter().copied());
            found = self.functions(&routine.name, |function| function.is_procedure() && listed(function))?;
        }
        let Some(found) = found.into_iter().next() else { return Ok(None) };
        if !is_of(routine.kind, &found) {
            let shown = signature_of(self, routine)?;
            let article = if routine.kind == RoutineKind::Aggregate { "an" } else { "a" };
            return Err(SqlError::new("42809", format!("{shown} is not {article} {}", routine.kind.name())));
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

/// A routine as a statement names it: `f(integer, text)`.
pub(crate) fn signature_of(resolver: &Resolver<'_>, routine: &RoutineName) -> Result<String, SqlError> {
    let name = match split(&routine.name)? {
        (Some(schema), name) => format!("{schema}.{name}"),
        (None, name) => name,
    };
    let given = routine.arguments.iter().flatten().filter(|argument| argument.mode.is_given());
    let types = given.map(|argument| Ok(shown_type(resolver.catalog, resolver.search_path, function_type(&argument.ty, resolver)?)));
    Ok(format!("{name}({})", types.collect::<Result<Vec<_>, SqlError>>()?.join(", ")))
}

/// 42883; 0A000 for one of PostgreSQL's own.
pub(crate) fn missing_routine(resolver: &Resolver<'_>, routine: &RoutineName) -> SqlError {
    let kind = routine.kind.name();
    let is_builtin = |(schema, name): &(Option<String>, String)| {
        let count = routine.arguments.as_ref().map_or(1, Vec::len);
        schema.as_deref().is_none_or(|schema| schema == "pg_catalog") && builtin_functions::takes(name, count)
    };
    if split(&routine.name).as_ref().is_ok_and(is_builtin) {
        return SqlError::unsupported(format!("a {kind} that is built in, in this statement"));
    }
    let shown = match (&routine.arguments, split(&routine.name)) {
        (None, Ok((_, name))) => return SqlError::new("42883", format!("could not find a {kind} named \"{name}\"")),
        _ => signature_of(resolver, routine),
    };
    shown.map_or_else(|error| error, |shown| SqlError::new("42883", format!("{kind} {shown} does not exist")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quire_types::{ArgumentDef, ArgumentMode, FunctionBody, FunctionId};

    fn function(id: u32, types: &[SqlType]) -> Arc<FunctionDef> {
        let argument = |ty: &SqlType| ArgumentDef { name: None, mode: ArgumentMode::In, ty: FunctionType::Value(*ty, None), default: None };
        let (returns, body) = (FunctionType::Value(SqlType::Int4, None), FunctionBody::Text(String::new()));
        let arguments = types.iter().map(argument).collect();
        Arc::new(FunctionDef { arguments, ..FunctionDef::new(FunctionId(id), SchemaId(2200), "f", returns, body) })
    }

    #[test]
    fn the_nearest_types_are_meant() {
        let all = [
            function(1, &[SqlType::Int4]),
            function(2, &[SqlType::Text]),
            function(3, &[SqlType::Float8]),
            function(4, &[SqlType::Int4, SqlType::Int4]),
        ];
        let chosen = |types: &[Option<SqlType>]| {
            let given: Vec<Given> = types.iter().map(|ty| Given { ty: *ty }).collect();
            choose(&all, &given).map(|found| found.map(|function| function.id.0)).map_err(|error| error.code)
        };
        assert_eq!(chosen(&[Some(SqlType::Int4)]), Ok(Some(1)));
        assert_eq!(chosen(&[Some(SqlType::Int2)]), Ok(Some(3)));
        assert_eq!(chosen(&[Some(SqlType::Int8)]), Ok(Some(3)));
        assert_eq!(chosen(&[Some(SqlType::Varchar(Some(3)))]), Ok(Some(2)));
        assert_eq!(chosen(&[None]), Ok(Some(2)), "a constant in quotes is a text first");
        assert_eq!(chosen(&[Some(SqlType::Int4), None]), Ok(Some(4)));
        assert_eq!(chosen(&[Some(SqlType::Bool)]), Ok(None));
        let same = [function(1, &[SqlType::Int4, SqlType::Int8]), function(2, &[SqlType::Int8, SqlType::Int4])];
        let given = [Given { ty: Some(SqlType::Int4) }; 2];
        assert_eq!(choose(&same, &given).expect_err("either does").code, "42725");
    }
}
