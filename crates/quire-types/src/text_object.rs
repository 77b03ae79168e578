//! Text objects: the collations, text search configurations and text search dictionaries that users define.

use std::sync::Arc;

use crate::text_search::{DictionaryDef, Mappings};
use crate::{Catalog, Collation, DatabaseId, RoleId, SchemaId};

/// A collation, a configuration or a dictionary. No privileges are granted on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextObject {
    /// Its oid, unique in its database. A branch keeps the oid, and so the meaning of stored `regconfig` values.
    pub oid: u32,
    /// Its database.
    pub database: DatabaseId,
    /// Its schema.
    pub schema: SchemaId,
    /// Its name, unique among the schema's objects of its kind.
    pub name: String,
    /// The role that may alter and drop it.
    pub owner: RoleId,
    /// COMMENT ON
    pub comment: Option<String>,
    /// What it is.
    pub def: TextObjectDef,
}

/// What a text object is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextObjectDef {
    /// CREATE COLLATION, with LC_COLLATE and LC_CTYPE as they were written. For ICU both are the locale.
    Collation { rules: Collation, collate: String, ctype: String },
    /// CREATE TEXT SEARCH CONFIGURATION
    Configuration(Mappings),
    /// CREATE TEXT SEARCH DICTIONARY
    Dictionary(DictionaryDef),
}

/// The kinds of text objects. Each has names of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextObjectKind {
    Collation,
    Configuration,
    Dictionary,
}

/// A text object that is new, changed or gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextObjectChange {
    /// The object as it must still be; `None` for a new one.
    pub was: Option<Arc<TextObject>>,
    /// The object afterwards; `None` if it is dropped.
    pub now: Option<Arc<TextObject>>,
}

impl TextObjectKind {
    /// The kind's name in messages.
    pub fn name(self) -> &'static str {
        match self {
            TextObjectKind::Collation => "collation",
            TextObjectKind::Configuration => "text search configuration",
            TextObjectKind::Dictionary => "text search dictionary",
        }
    }
}

impl TextObject {
    /// The object's kind.
    pub fn kind(&self) -> TextObjectKind {
        match self.def {
            TextObjectDef::Collation { .. } => TextObjectKind::Collation,
            TextObjectDef::Configuration(_) => TextObjectKind::Configuration,
            TextObjectDef::Dictionary(_) => TextObjectKind::Dictionary,
        }
    }

    /// The dictionaries that a configuration uses.
    pub fn dictionaries(&self) -> impl Iterator<Item = u32> {
        let mappings = if let TextObjectDef::Configuration(mappings) = &self.def { Some(mappings) } else { None };
        mappings.into_iter().flat_map(Mappings::values).flatten().copied()
    }
}

impl TextObjectChange {
    /// The object's key in the catalog.
    pub fn key(&self) -> Option<(DatabaseId, u32)> {
        self.now.as_ref().or(self.was.as_ref()).map(|object| (object.database, object.oid))
    }
}

impl Catalog {
    /// The text objects of a database.
    pub fn text_objects_in(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<TextObject>> {
        self.text_objects.range((database, 0)..=(database, u32::MAX)).map(|(_, object)| object)
    }

    /// The text objects of the database whose sessions see this catalog.
    pub fn own_text_objects(&self) -> impl Iterator<Item = &Arc<TextObject>> {
        self.text_objects_in(self.database)
    }

    /// That database's text object with an oid.
    pub fn text_object(&self, oid: u32) -> Option<&Arc<TextObject>> {
        self.text_objects.get(&(self.database, oid))
    }

    /// The text object with a name in a schema.
    pub fn text_object_named(&self, kind: TextObjectKind, schema: SchemaId, name: &str) -> Option<&Arc<TextObject>> {
        self.text_objects_in(self.schemas.get(&schema)?.database)
            .find(|object| object.schema == schema && object.kind() == kind && object.name == name)
    }

    /// Says which definition needs a text object that is gone. Concurrent definitions can lead there.
    pub fn missing_text_object(&self) -> Option<String> {
        let is_gone = |collation: &Collation| collation.builtin_name().is_none() && self.text_object(collation.oid).is_none();
        let tables = self.tables.values().filter(|table| table.collations().any(is_gone)).map(|table| &table.name);
        let domains = self.types.0.values().filter(|ty| ty.domain().and_then(|domain| domain.collation.as_ref()).is_some_and(is_gone));
        if let Some(name) = tables.chain(domains.map(|domain| &domain.name)).next() {
            return Some(format!("a collation that \"{name}\" needs is gone"));
        }
        let broken = self.own_text_objects().find(|object| object.dictionaries().any(|oid| self.dictionary(oid).is_none()))?;
        Some(format!("a dictionary of text search configuration \"{}\" is gone", broken.name))
    }

    pub(crate) fn change_text_object(&mut self, change: &TextObjectChange) {
        let Some(key) = change.key() else { return };
        // Cached plans hold the results of configurations, and serve only as long as the types are the same ones.
        self.types = Arc::new(self.types.as_ref().clone());
        match &change.now {
            Some(now) => self.text_objects.insert(key, now.clone()),
            None => self.text_objects.remove(&key),
        };
    }
}
