//! Resolves the type names in a statement.

use std::sync::LazyLock;

use quire_error::sqlstate;
use quire_types::{Catalog, INFORMATION_SCHEMA, RoleId, SchemaId, SqlType, TypeId, domain_named};
use sqlparser::ast::{ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, TimezoneInfo, TypeModifier};

use super::IntervalField;
use crate::builtins::type_named;
use crate::calls::QualifiedName;
use crate::names::{schema_named, searched, usable_path};
use crate::{Binder, Dependency, Result, SqlError, Type};

/// A parsed type name with its modifiers, in which SQL's keywords are replaced by the name in `pg_type`.
pub(crate) struct TypeName {
    pub(crate) name: QualifiedName,
    numbers: Vec<i64>,
    fields: Option<(IntervalField, IntervalField)>,
    is_array: bool,
}

impl TypeName {
    pub(crate) fn of(written: &DataType) -> Result<TypeName> {
        use DataType as T;
        let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let plain = |name: &str, size: Option<u64>| TypeName {
            name: QualifiedName { name: name.into(), ..QualifiedName::default() },
            numbers: size.map(number).into_iter().collect(),
            fields: None,
            is_array: false,
        };
        let length = |length: &Option<CharacterLength>| match length {
            Some(CharacterLength::IntegerLength { length, .. }) => Some(*length),
            _ => None,
        };
        Ok(match written {
            T::Boolean => plain("bool", None),
            T::SmallInt(_) | T::Int2(_) => plain("int2", None),
            T::Int(_) | T::Integer(_) | T::Int4(_) => plain("int4", None),
            T::BigInt(_) | T::Int8(_) => plain("int8", None),
            T::Real | T::Float(ExactNumberInfo::Precision(1..=24)) => plain("float4", None),
            T::DoublePrecision | T::Double(_) | T::Float(_) => plain("float8", None),
            T::Numeric(digits) | T::Decimal(digits) | T::Dec(digits) => match *digits {
                ExactNumberInfo::None => plain("numeric", None),
                ExactNumberInfo::Precision(precision) => plain("numeric", Some(precision)),
                ExactNumberInfo::PrecisionAndScale(precision, scale) => {
                    TypeName { numbers: vec![number(precision), scale], ..plain("numeric", None) }
                }
            },
            T::Varchar(size) | T::CharacterVarying(size) | T::CharVarying(size) => plain("varchar", length(size)),
            T::Char(size) | T::Character(size) => plain("bpchar", length(size).or(Some(1))),
            T::Bit(size) => plain("bit", size.or(Some(1))),
            T::BitVarying(size) | T::VarBit(size) => plain("varbit", *size),
            T::Time(digits, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => plain("time", *digits),
            T::Time(digits, _) => plain("timetz", *digits),
            T::Timestamp(digits, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => plain("timestamp", *digits),
            T::Timestamp(digits, _) => plain("timestamptz", *digits),
            T::Interval { fields, precision } => {
                let words = fields.as_ref().map(ToString::to_string).unwrap_or_default();
                let (first, last) = words.split_once(" TO ").unwrap_or((&words, &words));
                TypeName { fields: IntervalField::named(first).zip(IntervalField::named(last)), ..plain("interval", *precision) }
            }
            T::Array(ArrayElemTypeDef::SquareBracket(element, _)) => TypeName { is_array: true, ..TypeName::of(element)? },
            T::Custom(name, modifiers) => {
                let name = QualifiedName::of(name)?;
                let invalid = |text: &String| {
                    name.at.error(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type integer: \"{text}\""))
                };
                let texts = modifiers.iter().map(|modifier| match modifier {
                    TypeModifier::Number(text, _) | TypeModifier::String(text) => text.clone(),
                    TypeModifier::Identifier(word) => word.to_string(),
                });
                let numbers = texts.map(|text| text.parse().map_err(|_| invalid(&text))).collect::<Result<_>>();
                // A type that does not exist is the more useful error, and only built-in types have modifiers.
                let numbers = if type_named(&name.name).is_some() { numbers? } else { vec![0; modifiers.len()] };
                TypeName { name, numbers, fields: None, is_array: false }
            }
            // The parser also knows the types of other databases, whose names a user may give to a type.
            other => plain(&other.to_string().to_lowercase(), None),
        })
    }

    /// Resolves a name by which stored text refers to a user-defined type by its id. Returns the storage type, and the domain if it is one.
    fn by_id(&self) -> Option<(SqlType, Option<TypeId>)> {
        let name = Some(&self.name.name).filter(|name| self.name.schema.is_none() && name.contains(':'))?;
        domain_named(name).map(|(domain, held)| (held, Some(domain))).or_else(|| Some((SqlType::parse_name(name)?, None)))
    }

    /// Looks up the name among the built-in types and those of extensions, whether or not the database has the extension.
    fn builtin(&self) -> Option<Type> {
        type_named(&self.name.name).filter(|_| self.name.may_be_builtin()).map(|info| info.ty)
    }

    /// Resolves the name to a type, without applying modifiers or array brackets.
    pub(crate) fn find(&self, catalog: &Catalog, path: &[String]) -> Option<Type> {
        match self.by_id() {
            Some((held, domain)) => Some(Type::of_declared(held, domain)).filter(|ty| ty.sql_type(catalog).is_some()),
            None => Type::find(catalog, path, self.name.schema.as_deref(), &self.name.name),
        }
    }

    /// Applies the written modifiers and array brackets to the resolved type. Fails if no type was found.
    fn complete(&self, found: Option<Type>, catalog: &Catalog) -> Result<Type> {
        let ty = found.ok_or_else(|| self.missing())?;
        let ty = self.fields.map_or(ty, |(first, last)| Type::interval(first, last));
        let ty = ty.modified(&self.name.name, &self.numbers).map_err(|error| self.name.at.locate(error))?;
        if self.is_array { ty.array(catalog).ok_or_else(|| self.missing()) } else { Ok(ty) }
    }

    fn missing(&self) -> SqlError {
        self.name
            .at
            .error(sqlstate::UNDEFINED_OBJECT, format!("type \"{}{}\" does not exist", self.name, if self.is_array { "[]" } else { "" }))
    }
}

impl Type {
    /// Resolves a parsed type name, with its modifiers, under a search path.
    pub fn named(written: &DataType, catalog: &Catalog, path: &[String]) -> Result<Type> {
        let name = TypeName::of(written)?;
        name.name.check_schema(catalog)?;
        name.complete(name.find(catalog, path), catalog)
    }

    /// Resolves a type name that a role has given as a value, as to `to_regtype`, in the schemas that the role may use.
    pub fn named_by(role: RoleId, written: &DataType, catalog: &Catalog, path: &[String]) -> Result<Type> {
        let schema = TypeName::of(written)?.name.schema;
        Type::named(written, catalog, &usable_path(catalog, role, path, schema.as_deref())?)
    }

    /// Returns the storage type for a parsed type name that is built in or refers to a type by its id. Needs no catalog.
    pub fn storage_type_of(written: &DataType) -> Result<SqlType> {
        static EMPTY: LazyLock<Catalog> = LazyLock::new(Catalog::default);
        let name = TypeName::of(written)?;
        if let Some((held, _)) = name.by_id() {
            return Ok(if name.is_array { held.array() } else { held });
        }
        let ty = name.complete(name.builtin(), &EMPTY)?;
        ty.sql_type(&EMPTY).filter(|held| Type::of(*held).is(ty)).ok_or_else(|| name.missing())
    }

    /// Looks up a type by its `pg_type` name, in the given schema or else under the search path.
    pub fn find(catalog: &Catalog, path: &[String], schema: Option<&str>, name: &str) -> Option<Type> {
        let builtin = type_named(name).map(|info| info.ty);
        let extension = builtin.and_then(Type::extension);
        if builtin.is_some() && extension.is_none() && matches!(schema, None | Some("pg_catalog")) {
            return builtin;
        }
        let of_user = |schema: SchemaId, name: &str| {
            let table = || catalog.table_by_name(schema, name).map(|table| table.id);
            let rows = || table().or_else(|| catalog.view_by_name(schema, name).map(|view| view.id)).map(TypeId::of_rows);
            catalog.types.named(schema, name).map(|def| def.id).or_else(rows).map(|id| Type::new(id.0))
        };
        let schema_id = |name: &str| if name == INFORMATION_SCHEMA.1 { Some(INFORMATION_SCHEMA.0) } else { schema_named(catalog, name) };
        searched(path, schema).filter_map(schema_id).find_map(|schema| {
            let of_extension = builtin.filter(|_| extension.and_then(|name| catalog.extension(name)) == Some(schema));
            of_extension.or_else(|| of_user(schema, name)).or_else(|| of_user(schema, name.strip_prefix('_')?)?.array(catalog))
        })
    }
}

impl Binder<'_> {
    pub fn type_name(&mut self, written: &DataType) -> Result<Type> {
        let name = TypeName::of(written)?;
        self.check_qualifier(&name.name)?;
        // A stored definition names the type of an extension without its schema.
        let stored = if self.options.is_stored { name.builtin() } else { None };
        let ty = name.complete(stored.or_else(|| name.find(self.catalog, self.env.search_path())), self.catalog)?;
        self.note_named_type(ty)?;
        Ok(ty)
    }

    /// Records the dependency on a type that a statement names, and checks USAGE on its schema.
    pub(crate) fn note_named_type(&mut self, ty: Type) -> Result<()> {
        if let Some((schema, _)) = ty.schema_and_name(self.catalog).or_else(|| ty.element(self.catalog)?.schema_and_name(self.catalog)) {
            self.check_usage(schema)?;
        }
        self.depend_on_type(ty);
        Ok(())
    }

    pub(crate) fn depend_on_type(&mut self, ty: Type) {
        self.note_collation_of(ty);
        if let Some(extension) = ty.extension() {
            self.depend(Dependency::Extension(extension));
        } else if !ty.is_builtin() {
            let id = TypeId(ty.element(self.catalog).filter(|_| !ty.is_domain(self.catalog)).unwrap_or(ty).oid);
            self.depend(id.relation().map_or(Dependency::Type(id), Dependency::Relation));
        }
    }
}
