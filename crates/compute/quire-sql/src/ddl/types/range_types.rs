//! CREATE TYPE … AS RANGE: the range, its multirange, and their constructor functions.

use std::sync::Arc;

use quire_binder::{Type, builtins};
use quire_error::sqlstate;
use quire_functions::functions::{MULTIRANGE_CONSTRUCTORS, RANGE_CONSTRUCTORS};
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::user_types::check_collation;
use quire_types::{
    ArgumentDef, ArgumentMode, CatalogChange, FunctionBody, FunctionChange, FunctionDef, FunctionId, FunctionType, FunctionVolatility,
    IndexMethod, RangeDef, SqlType, TypeChange, TypeDef, TypeId, TypeKind,
};
use sqlparser::ast::{DataType, ObjectName, UserDefinedTypeRangeOption as RangeOption};

use crate::SqlError;
use crate::base::oids::new_oid;
use crate::ddl::tables::column_types::{ColumnType, at_level};
use crate::ddl::types::user_types::{check_type_name, new_type};
use crate::names::functions::{makes_ranges, shown_type, without_length};
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::postgres::operator_classes;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

const WHAT: &str = "CREATE TYPE";
/// The most bytes in a generated type name, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// The options of CREATE TYPE … AS RANGE, each given at most once.
#[derive(Default)]
struct RangeOptions<'a> {
    subtype: Option<&'a DataType>,
    class: Option<&'a ObjectName>,
    collation: Option<&'a ObjectName>,
    difference: Option<&'a ObjectName>,
    multirange: Option<&'a ObjectName>,
}

impl<'a> RangeOptions<'a> {
    fn of(options: &'a [RangeOption]) -> Result<RangeOptions<'a>, SqlError> {
        let mut said = RangeOptions::default();
        for option in options {
            let is_repeated = match option {
                RangeOption::Subtype(ty) => said.subtype.replace(ty).is_some(),
                RangeOption::SubtypeOpClass(name) => said.class.replace(name).is_some(),
                RangeOption::Collation(name) => said.collation.replace(name).is_some(),
                RangeOption::SubtypeDiff(name) => said.difference.replace(name).is_some(),
                RangeOption::MultirangeTypeName(name) => said.multirange.replace(name).is_some(),
                RangeOption::Canonical(_) => {
                    return Err(SqlError::new(
                        sqlstate::INVALID_OBJECT_DEFINITION,
                        "cannot specify a canonical function without a pre-created shell type",
                    )
                    .with_hint("Create the type as a shell type, then create its canonicalization function, then do a full CREATE TYPE."));
                }
            };
            if is_repeated {
                return Err(SqlError::syntax("conflicting or redundant options"));
            }
        }
        Ok(said)
    }
}

/// Derives the default name of a multirange type from its range type's name.
fn multirange_name(range: &str) -> String {
    let name = match range.contains("range") {
        true => range.replacen("range", "multirange", 1),
        false => format!("{range}_multirange"),
    };
    name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_string()
}

/// Resolves and validates the subtype of a range, as its base type and its domain. Its values must be comparable without the catalog.
fn element(said: &RangeOptions<'_>, resolver: &Resolver<'_>, cell: &ScopeCell) -> Result<(SqlType, Option<TypeId>), SqlError> {
    let subtype = said.subtype.ok_or_else(|| SqlError::syntax("type attribute \"subtype\" is required"))?;
    let declared = ColumnType::named(subtype, resolver, cell)?;
    let ty = at_level(without_length(declared.ty), cell);
    if matches!(ty, SqlType::Void | SqlType::Composite(TypeId::RECORD)) {
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("range subtype cannot be {}", ty.name())));
    }
    let btree = operator_classes::method_oid(IndexMethod::Btree);
    if operator_classes::default_class(btree, ty).is_none() && ty != SqlType::Citext {
        let message = format!("data type {} has no default operator class for access method \"btree\"", ty.name());
        let hint = "You must specify an operator class for the range type or define a default operator class for the subtype.";
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message).with_hint(hint));
    }
    // Bounds are held without a modifier, and are ordered by their bytes.
    let is_plain = declared.domain.is_none() || ty == declared.ty && declared.collation.is_none();
    if !is_plain || !quire_values::may_bound_ranges(ty) {
        return Err(SqlError::unsupported(format!("a range over type {subtype}")));
    }
    if let Some(class) = said.class {
        let name = split(class)?.1;
        match operator_classes::class_named(btree, &name, ty) {
            Some((_, true)) => {}
            Some((_, false)) => {
                return Err(SqlError::new(
                    sqlstate::DATATYPE_MISMATCH,
                    format!("operator class \"{name}\" does not accept data type {}", ty.name()),
                ));
            }
            None => {
                return Err(SqlError::new(
                    sqlstate::UNDEFINED_OBJECT,
                    format!("operator class \"{name}\" does not exist for access method \"btree\""),
                ));
            }
        }
    }
    if let Some(collation) = said.collation {
        check_collation(collation)?;
        if !ty.is_read_as_text() && ty != SqlType::Citext {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "range collation specified but subtype does not support collation"));
        }
    }
    Ok((ty, declared.domain))
}

pub(super) fn create_range(
    cx: &mut StatementContext,
    name: &ObjectName,
    options: &[RangeOption],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let said = RangeOptions::of(options)?;
    let (element, domain) = element(&said, &cx.resolver(transaction, &cx.search_path()), &cx.cell)?;
    let difference = said.difference.map(|name| difference(cx, name, element, domain, transaction)).transpose()?;
    let range = new_type(cx, WHAT, name, TypeKind::Range(RangeDef { element, domain, difference }), transaction)?;
    let (schema, multirange) = match said.multirange {
        Some(name) => {
            let path = cx.search_path();
            let (schema, name) = split(name)?;
            (cx.resolver(transaction, &path).target_schema(schema.as_deref())?.id, name)
        }
        None => (range.schema, multirange_name(&range.name)),
    };
    check_type_name(transaction, schema, &multirange).map_err(|error| match said.multirange {
        Some(_) => error,
        None => error
            .with_detail(format!("Failed while creating a multirange type for type \"{}\".", range.name))
            .with_hint("You can manually specify a multirange type name using the \"multirange_type_name\" attribute."),
    })?;
    let multirange = Arc::new(TypeDef { id: range.id.multirange(), schema, name: multirange, kind: TypeKind::Multirange(element) });
    transaction.change(WHAT, CatalogChange::Type(TypeChange { was: None, now: Some(multirange.clone()) }))?;
    for function in constructors(&range, &multirange, FunctionType::Value(element, domain)) {
        transaction.change(WHAT, CatalogChange::Function(FunctionChange { was: None, now: Some(Arc::new(function)) }))?;
    }
    Ok(())
}

/// Resolves a range's `subtype_diff` function to its OID. Fails with 42883 if it does not exist.
fn difference(
    cx: &mut StatementContext,
    name: &ObjectName,
    element: SqlType,
    domain: Option<TypeId>,
    transaction: &Transaction,
) -> Result<u32, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let ty = FunctionType::Value(element, domain);
    let declared = if domain.is_none() && element.has_blanks() { Type::of(element).in_declaration(resolver.catalog) } else { ty };
    let own = resolver.functions(name, |function| function.signature() == [declared, declared])?;
    let returns_float = |is: bool| match is {
        true => Ok(()),
        false => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("range subtype diff function {} must return type double precision", fold_name(name)),
        )),
    };
    if let Some(own) = own.first() {
        return returns_float(own.returns == FunctionType::Value(SqlType::Float8, None)).map(|()| own.id.0);
    }
    let Some(function) =
        builtins::function(&split(name)?.1, &[Type::of(element); 2]).filter(|function| function.oid != 0 && domain.is_none())
    else {
        let shown = shown_type(resolver.catalog, &path, ty);
        return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function {}({shown}, {shown}) does not exist", fold_name(name))));
    };
    returns_float(function.result == Type::FLOAT8).map(|()| function.oid)
}

/// Drops the multirange type and the constructor functions that were created with a range type.
pub(super) fn drop_parts_of_range(range: &TypeDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    let types = [Some(range.id), Some(range.id.multirange())];
    let made = catalog.functions.0.values().filter(|function| makes_ranges(function) && types.contains(&function.returns.of_user()));
    for function in made {
        transaction.change("DROP TYPE", CatalogChange::Function(FunctionChange { was: Some(function.clone()), now: None }))?;
    }
    let multirange = catalog.types.get(range.id.multirange()).cloned();
    transaction.change("DROP TYPE", CatalogChange::Type(TypeChange { was: multirange, now: None }))
}

fn fold_name(name: &ObjectName) -> String {
    name.0.iter().filter_map(|part| part.as_ident().map(fold)).collect::<Vec<_>>().join(".")
}

/// Builds the constructor functions that PostgreSQL creates with a range: `name(a, b)`, `name(a, b, '[]')`, and the multirange's.
fn constructors(range: &TypeDef, multirange: &TypeDef, element: FunctionType) -> Vec<FunctionDef> {
    let value = |ty| FunctionType::Value(ty, None);
    let given = |ty, mode| ArgumentDef { name: None, mode, ty: value(ty), default: None };
    let function = |of: &TypeDef, body: &str, arguments: Vec<ArgumentDef>| FunctionDef {
        arguments,
        language: "internal".into(),
        volatility: FunctionVolatility::Immutable,
        // A bound may be NULL.
        is_strict: of.id == multirange.id,
        parallel: 's',
        ..FunctionDef::new(FunctionId(new_oid()), of.schema, &of.name, value(of.sql_type()), FunctionBody::Text(body.into()))
    };
    let bound = || ArgumentDef { name: None, mode: ArgumentMode::In, ty: element, default: None };
    let [two, three] = RANGE_CONSTRUCTORS;
    let [none, one, many] = MULTIRANGE_CONSTRUCTORS;
    vec![
        function(range, two, vec![bound(), bound()]),
        function(range, three, vec![bound(), bound(), given(SqlType::Text, ArgumentMode::In)]),
        function(multirange, none, vec![]),
        function(multirange, one, vec![given(range.sql_type(), ArgumentMode::In)]),
        function(multirange, many, vec![given(range.sql_type().array(), ArgumentMode::Variadic)]),
    ]
}
