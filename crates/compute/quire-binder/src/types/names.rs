//! Formats the names of types.

use quire_error::quoted;
use quire_types::{Catalog, INFORMATION_SCHEMA, SchemaId, TypeId};

use crate::builtins::type_info;
use crate::{Binder, Type};

impl Type {
    /// Returns the type's name without schema and modifier, such as `character varying[]`.
    pub fn name(self, catalog: &Catalog) -> String {
        self.plain().spelled(catalog, None, false)
    }

    /// Returns the type's name without modifier, qualified if the search path does not find it, as `format_type(oid, NULL)` does.
    pub fn visible_name(self, catalog: &Catalog, path: &[String]) -> String {
        self.plain().spelled(catalog, Some(path), false)
    }

    /// Returns the name that parses back to this type and modifier under a search path, as `format_type(oid, modifier)` does.
    pub fn full_name(self, catalog: &Catalog, path: &[String]) -> String {
        self.spelled(catalog, Some(path), true)
    }

    /// Returns the type's name with its modifier and without schema, such as `vector(3)[]`.
    pub(crate) fn unqualified_name(self, catalog: &Catalog) -> String {
        self.spelled(catalog, None, true)
    }

    /// Returns the type's schema, unless that is `pg_catalog`, and its name as in `pg_type`.
    pub fn catalog_name(self, catalog: &Catalog) -> (Option<SchemaId>, String) {
        let element = self.element(catalog);
        match element.unwrap_or(self).schema_and_name(catalog) {
            Some((schema, name)) => (Some(schema), format!("{}{name}", if element.is_some() { "_" } else { "" })),
            None => (None, type_info(self.oid).map_or_else(|| self.name(catalog), |info| info.name.to_string())),
        }
    }

    /// Returns the schema and the name of the relation whose row type this is.
    pub(super) fn relation(self, catalog: &Catalog) -> Option<(SchemaId, &str)> {
        let id = TypeId(self.oid).relation()?;
        let table = catalog.tables.get(&id).map(|table| (table.schema, table.name.as_str()));
        table.or_else(|| catalog.views.get(&id).map(|view| (view.schema, view.name.as_str())))
    }

    /// Returns the schema and the name of a non-array type that a user or an extension defines.
    pub(crate) fn schema_and_name(self, catalog: &Catalog) -> Option<(SchemaId, &str)> {
        match self.extension() {
            Some(extension) => Some((catalog.extension(extension)?, type_info(self.oid)?.name.trim_start_matches('_'))),
            None => self.definition(catalog).map(|def| (def.schema, def.name.as_str())).or_else(|| self.relation(catalog)),
        }
    }

    fn spelled(self, catalog: &Catalog, path: Option<&[String]>, is_exact: bool) -> String {
        if let Some(element) = self.element(catalog).filter(|element| element.array(catalog) == Some(self)) {
            return element.spelled(catalog, path, is_exact) + "[]";
        }
        if let Some(dimensions) = self.dimensions() {
            return format!("{}({dimensions})", self.plain().spelled(catalog, path, is_exact));
        }
        let Some((schema, name)) = self.schema_and_name(catalog) else { return self.builtin_name(is_exact) };
        let is_hidden = path.is_some_and(|path| Type::find(catalog, path, None, name) != Some(self));
        let of_system = (schema == INFORMATION_SCHEMA.0).then_some(INFORMATION_SCHEMA.1);
        match catalog.schemas.get(&schema).map(|schema| schema.name.as_str()).or(of_system).filter(|_| is_hidden) {
            Some(schema) => format!("{}.{}", quoted(schema), quoted(name)),
            None => quoted(name),
        }
    }

    fn builtin_name(self, is_exact: bool) -> String {
        let size = self.length().or(self.second_digits().map(u32::from)).map(|size| format!("({size})")).unwrap_or_default();
        match self.plain() {
            Type::BOOL => "boolean".into(),
            Type::INT2 => "smallint".into(),
            Type::INT4 => "integer".into(),
            Type::INT8 => "bigint".into(),
            Type::FLOAT4 => "real".into(),
            Type::FLOAT8 => "double precision".into(),
            Type::NUMERIC => self.digits().map_or("numeric".into(), |(precision, scale)| format!("numeric({precision},{scale})")),
            // The keywords alone would mean a length of 1.
            Type::BPCHAR if !is_exact || !size.is_empty() => format!("character{size}"),
            Type::BIT if !is_exact || !size.is_empty() => format!("bit{size}"),
            Type::VARCHAR => format!("character varying{size}"),
            Type::VARBIT => format!("bit varying{size}"),
            Type::TIME => format!("time{size} without time zone"),
            Type::TIMETZ => format!("time{size} with time zone"),
            Type::TIMESTAMP => format!("timestamp{size} without time zone"),
            Type::TIMESTAMPTZ => format!("timestamp{size} with time zone"),
            Type::INTERVAL => match self.interval_fields() {
                None => format!("interval{size}"),
                Some((first, last)) if first == last => format!("interval {}{size}", first.name()),
                Some((first, last)) => format!("interval {} to {}{size}", first.name(), last.name()),
            },
            _ => type_info(self.oid).map_or("???".into(), |info| quoted(info.name)),
        }
    }
}

impl Binder<'_> {
    /// Formats a type's name for an error message.
    pub fn shown(&self, ty: Type) -> String {
        ty.visible_name(self.catalog, self.env.search_path())
    }
}
