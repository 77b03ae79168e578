//! Text objects: the collations, text search configurations and text search dictionaries that users define.

use std::sync::Arc;

use crate::text_search::{DictionaryDef, Mappings};
use crate::{Catalog, Collation, DatabaseId, RoleId, SchemaId, TableDef};

/// A user-defined collation, text search configuration or text search dictionary. Such objects have no privileges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextObject {
    /// The oid of the collation or text search object, unique in its database. A branch keeps the oid, so stored `regconfig` values keep
    /// their meaning.
    pub oid: u32,
    pub database: DatabaseId,
    pub schema: SchemaId,
    /// The name of the collation or text search object, unique among the schema's objects of the same kind.
    pub name: String,
    /// The role that may alter and drop the object.
    pub owner: RoleId,
    /// The COMMENT ON text of the collation or text search object.
    pub comment: Option<String>,
    pub def: TextObjectDef,
}

/// The definition of a collation, text search configuration or text search dictionary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextObjectDef {
    /// A collation, with LC_COLLATE and LC_CTYPE as the user wrote them. For ICU both are the locale.
    Collation { rules: Collation, collate: String, ctype: String },
    /// A text search configuration.
    Configuration(Mappings),
    /// A text search dictionary.
    Dictionary(DictionaryDef),
}

/// Whether an object is a collation, a text search configuration or a dictionary. Each kind has its own namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextObjectKind {
    Collation,
    Configuration,
    Dictionary,
}

/// The creation, alteration or drop of a collation, text search configuration or dictionary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextObjectChange {
    /// The old definition, which must still be current at commit; `None` if the object is being created.
    pub was: Option<Arc<TextObject>>,
    /// The new definition; `None` if the object is being dropped.
    pub now: Option<Arc<TextObject>>,
}

impl TextObjectKind {
    /// Returns the name of this kind of object (collation, text search configuration or dictionary) for messages.
    pub fn name(self) -> &'static str {
        match self {
            TextObjectKind::Collation => "collation",
            TextObjectKind::Configuration => "text search configuration",
            TextObjectKind::Dictionary => "text search dictionary",
        }
    }
}

impl TextObject {
    pub fn kind(&self) -> TextObjectKind {
        match self.def {
            TextObjectDef::Collation { .. } => TextObjectKind::Collation,
            TextObjectDef::Configuration(_) => TextObjectKind::Configuration,
            TextObjectDef::Dictionary(_) => TextObjectKind::Dictionary,
        }
    }

    /// Returns the oids of the dictionaries that a text search configuration uses.
    pub fn dictionaries(&self) -> impl Iterator<Item = u32> {
        let mappings = if let TextObjectDef::Configuration(mappings) = &self.def { Some(mappings) } else { None };
        mappings.into_iter().flat_map(Mappings::values).flatten().copied()
    }
}

impl TextObjectChange {
    /// Returns the database and oid of the changed collation or text search object, which are its key in the catalog.
    pub fn key(&self) -> Option<(DatabaseId, u32)> {
        self.now.as_ref().or(self.was.as_ref()).map(|object| (object.database, object.oid))
    }
}

impl Catalog {
    /// Returns the user-defined collations and text search objects of a database.
    pub fn text_objects_in(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<TextObject>> {
        self.text_objects.range((database, 0)..=(database, u32::MAX)).map(|(_, object)| object)
    }

    /// Returns the user-defined collations and text search objects of the current database.
    pub fn own_text_objects(&self) -> impl Iterator<Item = &Arc<TextObject>> {
        self.text_objects_in(self.database)
    }

    /// Looks up a user-defined collation or text search object by oid in the current database.
    pub fn text_object(&self, oid: u32) -> Option<&Arc<TextObject>> {
        self.text_objects.get(&(self.database, oid))
    }

    /// Looks up a user-defined collation or text search object by kind, schema and name.
    pub fn text_object_named(&self, kind: TextObjectKind, schema: SchemaId, name: &str) -> Option<&Arc<TextObject>> {
        self.text_objects_in(self.schemas.get(&schema)?.database)
            .find(|object| object.schema == schema && object.kind() == kind && object.name == name)
    }

    /// Returns an error message if one of `tables`, a domain or a text search configuration references a collation or dictionary that no
    /// longer exists. Concurrent DDL can cause this.
    pub fn missing_text_object(&self, tables: &[&Arc<TableDef>]) -> Option<String> {
        let is_gone = |collation: &Collation| collation.builtin_name().is_none() && self.text_object(collation.oid).is_none();
        let tables = tables.iter().copied().filter(|table| table.collations().any(is_gone)).map(|table| &table.name);
        let domains = self.types.0.values().filter(|ty| ty.domain().and_then(|domain| domain.collation.as_ref()).is_some_and(is_gone));
        if let Some(name) = tables.chain(domains.map(|domain| &domain.name)).next() {
            return Some(format!("a collation that \"{name}\" needs is gone"));
        }
        let broken = self.own_text_objects().find(|object| object.dictionaries().any(|oid| self.dictionary(oid).is_none()))?;
        Some(format!("a dictionary of text search configuration \"{}\" is gone", broken.name))
    }

    pub(crate) fn change_text_object(&mut self, change: &TextObjectChange) {
        let Some(key) = change.key() else { return };
        // Cached plans contain results of text search configurations, and stay valid only while the `types` pointer is unchanged.
        self.types = Arc::new(self.types.as_ref().clone());
        match &change.now {
            Some(now) => self.text_objects.insert(key, now.clone()),
            None => self.text_objects.remove(&key),
        };
    }
}
