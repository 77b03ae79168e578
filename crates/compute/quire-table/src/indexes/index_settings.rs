//! The run-time parameters that the keys of an index depend on.
//!
//! An IMMUTABLE function may still read the time zone or another parameter. An index over such a function therefore has one form for
//! each combination of values, and a statement searches only the form that agrees with its own calls of the function.

use std::collections::{BTreeSet, HashMap, HashSet};

use quire_binder::builtins;
use quire_types::{Catalog, SchemaId};

const BUILTIN_SCHEMA: &str = "pg_catalog";

/// The names of run-time parameters, each with its value.
pub type SettingValues = Vec<(String, String)>;

#[derive(Default)]
pub struct IndexSettings {
    /// The run-time parameters that conversions and built-in functions in an index may read. Their values are part of a cached plan's key.
    pub implicit: BTreeSet<&'static str>,
    /// The run-time parameters that an index's functions read by `current_setting` with a constant name.
    pub explicit: BTreeSet<String>,
    /// Whether the index may depend on any run-time parameter, because one of its functions reads a parameter whose name is computed.
    pub reads_any: bool,
    /// Whether a function that the index calls reads the role or the clock.
    pub reads_session: bool,
    /// The words in the bodies of the index's functions that may be resolved through the search path.
    pub names: HashSet<String>,
    /// Whether an index's keys depend on the search path other than through the resolution of the names in its functions' bodies.
    pub reads_path: bool,
    /// The search path with which the index's functions run, unless `values` sets another.
    pub search_path: Vec<String>,
    /// The values of the run-time parameters under which an index computes its keys.
    pub values: SettingValues,
}

impl IndexSettings {
    /// Whether an index's functions read run-time parameters through `current_setting`, so that its keys may change without invalidating a
    /// cached plan.
    pub fn has_explicit_reads(&self) -> bool {
        self.reads_any || !self.explicit.is_empty()
    }

    /// Whether sessions may disagree on which rows have equal keys in an index, because their settings differ.
    pub fn may_differ(&self) -> bool {
        !self.implicit.is_empty() || self.reads_path
    }

    /// Whether a statement with this search path, and with the settings that an index was compiled for, computes the same keys as the
    /// index.
    pub fn is_searchable(&self, catalog: &Catalog, search_path: &[String]) -> bool {
        !self.has_explicit_reads() && !self.reads_session && self.finds_same_objects(catalog, search_path)
    }

    /// Whether each name that this search path finds means the same as in the index's own search path.
    pub fn finds_same_objects(&self, catalog: &Catalog, search_path: &[String]) -> bool {
        let (own, other) = (schemas_of(catalog, &self.search_path), schemas_of(catalog, search_path));
        if own == other || self.reads_path {
            return own == other;
        }
        self.schemas_by_name(catalog).values().all(|having| {
            let found = |path: &[Option<SchemaId>]| path.iter().copied().filter(|schema| having.contains(schema)).collect::<Vec<_>>();
            let by_other = found(&other);
            by_other.is_empty() || by_other == found(&own)
        })
    }

    /// Returns, for each name that the index's functions use, the schemas that have such an object. `None` stands for `pg_catalog`.
    fn schemas_by_name<'a>(&'a self, catalog: &'a Catalog) -> HashMap<&'a String, Vec<Option<SchemaId>>> {
        let objects = (catalog.functions.0.values().map(|function| (&function.name, function.schema)))
            .chain(catalog.types.0.values().map(|ty| (&ty.name, ty.schema)))
            .chain(catalog.text_objects.values().map(|object| (&object.name, object.schema)))
            .chain(catalog.tables.values().map(|table| (&table.name, table.schema)))
            .chain(catalog.views.values().map(|view| (&view.name, view.schema)));
        let mut schemas: HashMap<&String, Vec<Option<SchemaId>>> = HashMap::new();
        for (name, schema) in objects.filter(|(name, _)| self.names.contains(*name)) {
            schemas.entry(name).or_default().push(Some(schema));
        }
        // These extensions are newer than the databases that may have a user's object with one of their names.
        let is_absent = |extension: Option<&str>| {
            extension.is_some_and(|name| matches!(name, builtins::VECTOR | builtins::PG_TEXTSEARCH) && catalog.extension(name).is_none())
        };
        let exists = |function: &builtins::Signature| !function.is_late_addition() && !is_absent(function.extension);
        for (name, having) in &mut schemas {
            let is_type = builtins::type_named(name).is_some_and(|info| !is_absent(info.ty.extension()));
            if is_type || builtins::functions_named(name).iter().any(exists) {
                having.push(None);
            }
            having.extend(builtins::functions_named(name).iter().filter_map(|function| catalog.extension(function.extension?)).map(Some));
        }
        schemas
    }
}

/// Returns the schemas that a search path searches, in order. `None` stands for `pg_catalog`.
fn schemas_of(catalog: &Catalog, search_path: &[String]) -> Vec<Option<SchemaId>> {
    let mut schemas = if search_path.iter().any(|name| name == BUILTIN_SCHEMA) { vec![] } else { vec![None] };
    for name in search_path {
        let schema = if name == BUILTIN_SCHEMA { Some(None) } else { catalog.schema_by_name(name).map(|schema| Some(schema.id)) };
        if let Some(schema) = schema.filter(|schema| !schemas.contains(schema)) {
            schemas.push(schema);
        }
    }
    schemas
}
