//! The names of collations, text search configurations and text search dictionaries.

use quire_error::{quoted, sqlstate};
use quire_syntax::identifiers::split;
use quire_types::text_search::{UNACCENT, builtin_configurations, builtin_dictionaries};
use quire_types::{BuiltinLocale, Catalog, Collation, RightsTarget, TextObjectDef, TextObjectKind};
use sqlparser::ast::ObjectName;

use crate::names::{schema_named, searched};
use crate::{Result, SqlError, Type};

/// The prefix before the oid of a user-defined collation in the SQL text of a catalog definition.
const COLLATION: &str = "collation:";
const SYSTEM: &str = "pg_catalog";

/// Resolves and prints the names of collations and text search objects under a search path.
#[derive(Clone, Copy)]
pub struct TextNames<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a [String],
}

impl TextNames<'_> {
    /// Looks up the oid of a collation or text search object by name.
    pub fn find(self, kind: TextObjectKind, schema: Option<&str>, name: &str) -> Option<u32> {
        let of_users = |schema: &str| Some(self.catalog.text_object_named(kind, schema_named(self.catalog, schema)?, name)?.oid);
        // A collation of the database's owner or of a superuser comes before a built-in one that PostgreSQL 15 lacks.
        let is_later = kind == TextObjectKind::Collation && Collation::builtin(name).and_then(BuiltinLocale::of_predefined).is_some();
        let first = is_later.then(|| searched(self.path, schema).filter_map(of_users).find(|oid| self.is_trusted(*oid))).flatten();
        let unaccent = (kind == TextObjectKind::Dictionary && name == "unaccent").then_some(UNACCENT);
        let has_unaccent = |own: &str| schema_named(self.catalog, own).is_some_and(|id| self.catalog.extension("unaccent") == Some(id));
        let in_schema = |own: &str| match own {
            SYSTEM => builtin(kind, name),
            _ if unaccent.is_some() && has_unaccent(own) => of_users(own).or(unaccent),
            _ => of_users(own),
        };
        // Like the functions of the extension `unaccent`, its dictionary is always available.
        first.or_else(|| searched(self.path, schema).find_map(in_schema)).or(unaccent)
    }

    /// Whether the owner of a user's object has the privileges of the database's owner.
    fn is_trusted(self, oid: u32) -> bool {
        let of_database = self.catalog.owner_of(RightsTarget::Database(self.catalog.database));
        self.catalog.text_object(oid).is_some_and(|object| self.catalog.access.has_rights_of(object.owner, of_database))
    }

    /// Looks up the oid of a collation or text search object by its parsed name. Fails with 42704 if there is none.
    pub fn oid(self, kind: TextObjectKind, written: &ObjectName) -> Result<u32> {
        let (schema, name) = split(written)?;
        self.find(kind, schema.as_deref(), &name).ok_or_else(|| {
            let encoding = if kind == TextObjectKind::Collation { " for encoding \"UTF8\"" } else { "" };
            match schema.as_deref() {
                Some(schema) if schema != SYSTEM && schema_named(self.catalog, schema).is_none() => {
                    SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))
                }
                Some(schema) => {
                    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{} \"{schema}.{name}\"{encoding} does not exist", kind.name()))
                }
                None => SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{} \"{name}\"{encoding} does not exist", kind.name())),
            }
        })
    }

    /// Looks up a collation by its name, or by the name that [`stored_collation`] gives it in stored text.
    pub fn collation(self, written: &ObjectName) -> Result<Collation> {
        let stored = split(written)?.1.strip_prefix(COLLATION).and_then(|oid| oid.parse().ok());
        let oid = stored.map_or_else(|| self.oid(TextObjectKind::Collation, written), Ok)?;
        let found = match self.catalog.text_object(oid).map(|object| &object.def) {
            Some(TextObjectDef::Collation { rules, .. }) => Some(rules),
            _ => Collation::builtins().iter().map(|(_, known)| known).find(|known| known.oid == oid),
        };
        found.cloned().ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("collation with OID {oid} does not exist")))
    }

    /// Returns the schema and the name of the collation or text search object with this oid.
    pub fn parts(self, kind: TextObjectKind, oid: u32) -> Option<(String, String)> {
        let schema_name = |id| self.catalog.schemas.get(&id).map(|schema| schema.name.clone());
        if let Some(object) = self.catalog.text_object(oid).filter(|object| object.kind() == kind) {
            return Some((schema_name(object.schema)?, object.name.clone()));
        }
        let schema = self.catalog.extension("unaccent").filter(|_| oid == UNACCENT).and_then(schema_name);
        Some((schema.unwrap_or_else(|| SYSTEM.into()), builtin_name(kind, oid)?))
    }

    /// Whether the search path finds this collation or text search object by its unqualified name. Returns `None` if the object does not
    /// exist.
    pub fn is_visible(self, kind: TextObjectKind, oid: u32) -> Option<bool> {
        let (schema, name) = self.parts(kind, oid)?;
        Some(searched(self.path, None).any(|searched| searched == schema) && self.find(kind, None, &name) == Some(oid))
    }

    /// Prints the name of a collation or text search object, qualified if needed. A dropped object prints as its oid.
    pub fn shown(self, kind: TextObjectKind, oid: u32) -> String {
        match self.parts(kind, oid) {
            Some((_, name)) if self.is_visible(kind, oid) == Some(true) => quoted(&name),
            Some((schema, name)) => format!("{}.{}", quoted(&schema), quoted(&name)),
            None => oid.to_string(),
        }
    }
}

fn builtin(kind: TextObjectKind, name: &str) -> Option<u32> {
    match kind {
        TextObjectKind::Collation => Collation::builtin(name).map(|collation| collation.oid),
        TextObjectKind::Configuration => builtin_configurations().find(|(_, known)| *known == name).map(|(oid, _)| oid),
        TextObjectKind::Dictionary => builtin_dictionaries().find(|(_, known)| known == name).map(|(oid, _)| oid),
    }
}

/// Returns the name of a built-in collation or text search object.
pub fn builtin_name(kind: TextObjectKind, oid: u32) -> Option<String> {
    match kind {
        TextObjectKind::Collation => Collation::builtins().iter().find(|(_, known)| known.oid == oid).map(|(name, _)| name.clone()),
        TextObjectKind::Configuration => builtin_configurations().find(|(known, _)| *known == oid).map(|(_, name)| name.into()),
        TextObjectKind::Dictionary if oid == UNACCENT => Some("unaccent".into()),
        TextObjectKind::Dictionary => builtin_dictionaries().find(|(known, _)| *known == oid).map(|(_, name)| name),
    }
}

/// Returns the kind of text search object that the values of `regconfig` or `regdictionary` identify, or `None` for other types.
pub fn kind_of(ty: Type) -> Option<TextObjectKind> {
    match ty {
        Type::REGCONFIG => Some(TextObjectKind::Configuration),
        Type::REGDICTIONARY => Some(TextObjectKind::Dictionary),
        _ => None,
    }
}

/// Returns the name of a collation in stored text, which does not change when the collation is renamed.
pub fn stored_collation(collation: &Collation) -> String {
    collation.builtin_name().map_or_else(|| format!("{COLLATION}{}", collation.oid), String::from)
}

/// Whether a stored text refers to the user-defined collation or text search object with this oid.
pub fn is_named_in(sql: &str, oid: u32) -> bool {
    sql.match_indices(&oid.to_string()).any(|(at, digits)| {
        let (before, after) = (&sql[..at], &sql[at + digits.len()..]);
        let is_constant = !before.ends_with(|c: char| c.is_ascii_digit())
            && ["::regconfig", "::regdictionary"].iter().any(|cast| after.starts_with(cast));
        is_constant || before.ends_with(COLLATION) && after.starts_with('"')
    })
}
