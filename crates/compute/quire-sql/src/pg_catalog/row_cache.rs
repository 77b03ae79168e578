//! Caches the system catalog rows and oid lookups for each version of the catalog. A version never changes, and tools query it again and
//! again.
//!
//! Each DDL statement creates another version, and so does a transaction with definitions of its own.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock, Weak};

use arrow::record_batch::RecordBatch;
use datafusion::common::Result;
use parking_lot::Mutex;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{Catalog, ConstraintKind, SchemaId, TableDef, TableId, TypeId, TypeKind};
use quire_values::Style;

use crate::names::materialized_views::owner;
use crate::postgres::oids::{composite_class_oid, constraint_oid, index_oid, is_derived, table_of_constraint, table_of_index};
use crate::postgres::relations::{self, Relation};

/// The number of catalog versions that are cached: the committed one, its predecessor, and those of two transactions that run DDL.
const VERSIONS_MAX: usize = 4;
/// The size limit for the cached rows of one catalog version. The rows for some thousands of tables fit; rows beyond the limit are rebuilt
/// for each query.
const KEPT_BYTES_MAX: usize = 64 << 20;
/// The number of a table's first constraints and indexes that are found from their oids alone. Later ones need the [`OidIndex`], which is
/// built over all tables after each DDL statement. Few tables have more, and each guess costs a lookup.
const GUESSES_MAX: usize = 64;

pub(crate) struct CatalogCache {
    catalog: Weak<Catalog>,
    places: OnceLock<OidIndex>,
    rows: Mutex<Rows>,
}

/// The settings by which definitions are printed: search path, time zone and style.
type Display = (Vec<String>, String, Style);

/// The cached rows of system relations by relation oid and PostgreSQL version, each with the display settings that they were built for.
/// The rows for a search path without a user's schema are kept beside the others, because some built-in functions set such a path.
#[derive(Default)]
struct Rows {
    kept: HashMap<(i64, PostgresVersion, bool), (Display, RecordBatch)>,
    bytes: usize,
}

/// An index of a catalog version's indexes, composite types and constraints by their oids, which are derived by hashing.
#[derive(Default)]
struct OidIndex {
    relations: HashMap<i64, RelationRef>,
    constraints: HashMap<i64, (TableId, usize)>,
}

/// The user-defined object behind a row of `pg_class`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RelationRef {
    Table(TableId),
    View(TableId),
    Sequence(TableId),
    /// An index, identified by its table and its ordinal among that table's constraints.
    Index(TableId, usize),
    /// A composite type, as the object behind a row of `pg_class`.
    Composite(TypeId),
}

impl CatalogCache {
    pub(crate) fn of(catalog: &Arc<Catalog>) -> Arc<CatalogCache> {
        static VERSIONS: Mutex<VecDeque<Arc<CatalogCache>>> = Mutex::new(VecDeque::new());
        let mut versions = VERSIONS.lock();
        versions.retain(|known| known.catalog.strong_count() > 0);
        if let Some(known) = versions.iter().find(|known| known.catalog.as_ptr() == Arc::as_ptr(catalog)) {
            return known.clone();
        }
        let known = Arc::new(CatalogCache { catalog: Arc::downgrade(catalog), places: OnceLock::new(), rows: Mutex::default() });
        if versions.len() == VERSIONS_MAX {
            versions.pop_front();
        }
        versions.push_back(known.clone());
        known
    }

    /// Returns the cached rows of a system relation, or builds them with `make` and caches them.
    pub(super) fn rows(&self, relation: &Relation, display: Display, make: impl FnOnce() -> Result<RecordBatch>) -> Result<RecordBatch> {
        let has_users_schema = display.0.iter().any(|schema| !schema.starts_with("pg_"));
        let key = (relation.oid, relation.version, has_users_schema);
        if let Some((_, rows)) = self.rows.lock().kept.get(&key).filter(|(of, _)| *of == display) {
            return Ok(rows.clone());
        }
        let rows = make()?;
        let bytes = rows.get_array_memory_size();
        let mut kept = self.rows.lock();
        if let Some((_, old)) = kept.kept.remove(&key) {
            kept.bytes -= old.get_array_memory_size();
        }
        if kept.bytes + bytes <= KEPT_BYTES_MAX {
            kept.bytes += bytes;
            kept.kept.insert(key, (display, rows.clone()));
        }
        Ok(rows)
    }

    fn places(&self, catalog: &Catalog) -> &OidIndex {
        self.places.get_or_init(|| OidIndex::of(catalog))
    }

    /// Looks up a user-defined relation by its oid in `pg_class`.
    pub(super) fn relation(&self, catalog: &Catalog, oid: i64) -> Option<RelationRef> {
        let id = TableId(u32::try_from(oid).ok()?);
        let table = catalog.tables.contains_key(&id).then_some(RelationRef::Table(id));
        let view = catalog.views.get(&id).filter(|view| owner(view).is_none()).map(|_| RelationRef::View(id));
        let sequence = catalog.sequences.contains_key(&id).then_some(RelationRef::Sequence(id));
        table.or(view).or(sequence).or_else(|| self.derived_relation(catalog, oid))
    }

    /// Looks up an index or a composite type by its oid in `pg_class`.
    fn derived_relation(&self, catalog: &Catalog, oid: i64) -> Option<RelationRef> {
        if !is_derived(oid) {
            return None;
        }
        let guess = |ordinal: usize| {
            let table = catalog.tables.get(&table_of_index(oid, ordinal))?;
            table.indexes().any(|(own, ..)| own as usize == ordinal).then_some(RelationRef::Index(table.id, ordinal))
        };
        (0..GUESSES_MAX).find_map(guess).or_else(|| self.places(catalog).relations.get(&oid).copied())
    }

    /// Looks up a constraint by oid, and returns its table and its ordinal in that table.
    pub(super) fn constraint<'a>(&self, catalog: &'a Catalog, oid: i64) -> Option<(&'a Arc<TableDef>, usize)> {
        let guess = |ordinal: usize| {
            let table = catalog.tables.get(&table_of_constraint(oid, ordinal))?;
            (ordinal < table.constraints.len() && constraint_oid(table, ordinal) == oid).then_some((table, ordinal))
        };
        (0..GUESSES_MAX).find_map(guess).or_else(|| {
            let (table, ordinal) = self.places(catalog).constraints.get(&oid)?;
            Some((catalog.tables.get(table)?, *ordinal))
        })
    }
}

impl OidIndex {
    fn of(catalog: &Catalog) -> OidIndex {
        let mut places = OidIndex::default();
        for table in catalog.tables.values() {
            for (ordinal, ..) in table.indexes() {
                let ordinal = ordinal as usize;
                places.relations.entry(index_oid(table, ordinal)).or_insert(RelationRef::Index(table.id, ordinal));
            }
            for ordinal in 0..table.constraints.len() {
                places.constraints.entry(constraint_oid(table, ordinal)).or_insert((table.id, ordinal));
            }
        }
        for ty in catalog.types.0.values().filter(|ty| matches!(ty.kind, TypeKind::Composite(_))) {
            places.relations.entry(composite_class_oid(ty.id)).or_insert(RelationRef::Composite(ty.id));
        }
        places
    }
}

/// Looks up the oid of a user-defined relation by schema and name.
pub(super) fn relation_named(catalog: &Catalog, schema: SchemaId, name: &str) -> Option<i64> {
    let table = catalog.table_by_name(schema, name).map(|table| i64::from(table.id.0));
    let index = || catalog.index_by_name(schema, name).map(|(table, ordinal)| index_oid(table, ordinal as usize));
    let view = || catalog.view_by_name(schema, name).filter(|view| owner(view).is_none()).map(|view| i64::from(view.id.0));
    let sequence = || catalog.sequence_by_name(schema, name).map(|sequence| i64::from(sequence.id.0));
    let composite = || {
        let ty = catalog.types.0.values_of(schema).find(|ty| ty.name == name && matches!(ty.kind, TypeKind::Composite(_)))?;
        Some(composite_class_oid(ty.id))
    };
    table.or_else(index).or_else(view).or_else(sequence).or_else(composite)
}

/// Whether the table is on either side of a foreign key.
pub(super) fn has_foreign_key(catalog: &Catalog, table: &TableDef) -> bool {
    let points_here = |kind: &ConstraintKind| matches!(kind, ConstraintKind::ForeignKey { references, .. } if *references == table.id);
    table.constraints.iter().any(|c| matches!(c.kind, ConstraintKind::ForeignKey { .. }))
        || catalog.tables_using([table.id]).iter().any(|other| other.constraints.iter().any(|c| points_here(&c.kind)))
}

impl RelationRef {
    /// Returns the schema and name of the relation.
    pub(super) fn named(self, catalog: &Catalog) -> Option<(SchemaId, &str)> {
        match self {
            RelationRef::Table(id) => catalog.tables.get(&id).map(|table| (table.schema, table.name.as_str())),
            RelationRef::View(id) => catalog.views.get(&id).map(|view| (view.schema, view.name.as_str())),
            RelationRef::Sequence(id) => catalog.sequences.get(&id).map(|sequence| (sequence.schema, sequence.name.as_str())),
            RelationRef::Composite(id) => catalog.types.get(id).map(|ty| (ty.schema, ty.name.as_str())),
            RelationRef::Index(id, ordinal) => {
                let table = catalog.tables.get(&id)?;
                Some((table.schema, table.constraints.get(ordinal)?.name.as_str()))
            }
        }
    }
}

/// Returns the system relation with this oid as the latest version has it, if there is one.
pub(super) fn system_relation(oid: i64) -> Option<&'static Relation> {
    static BY_OID: OnceLock<HashMap<i64, &'static Relation>> = OnceLock::new();
    BY_OID.get_or_init(|| relations::all(PostgresVersion::V18).iter().map(|relation| (relation.oid, relation)).collect()).get(&oid).copied()
}

#[cfg(test)]
mod tests {
    use quire_types::{SequenceDef, SequencePosition, SqlType};

    use super::*;
    use crate::pg_catalog::rows::{Row, batch, oid, text};

    fn catalog(name: &str) -> Arc<Catalog> {
        let mut catalog = Catalog::initial();
        let position = SequencePosition { last: 1, called: false };
        let sequence = SequenceDef {
            id: TableId(20_000),
            schema: SchemaId(2200),
            name: name.to_string(),
            ty: SqlType::Int8,
            start: 1,
            increment: 1,
            min: 1,
            max: i64::MAX,
            cache: 1,
            cycle: false,
            owner: None,
            position,
            epoch: 0,
        };
        catalog.sequences.insert(sequence.id, Arc::new(sequence));
        Arc::new(catalog)
    }

    #[test]
    fn what_is_known_is_of_one_version() {
        let (first, second) = (catalog("a"), catalog("b"));
        for (catalog, name) in [(&first, "a"), (&second, "b"), (&first, "a")] {
            let known = CatalogCache::of(catalog);
            assert!(Arc::ptr_eq(&known, &CatalogCache::of(catalog)));
            assert_eq!(relation_named(catalog, SchemaId(2200), name), Some(20_000));
            assert_eq!(known.relation(catalog, 20_000).and_then(|place| place.named(catalog)), Some((SchemaId(2200), name)));
        }
        assert_eq!(relation_named(&first, SchemaId(2200), "b"), None);
    }

    #[test]
    fn rows_are_made_once_for_a_search_path() -> Result<()> {
        let catalog = catalog("a");
        let relation = relations::find("pg_catalog", "pg_namespace").ok_or_else(|| datafusion::common::exec_datafusion_err!("missing"))?;
        let known = CatalogCache::of(&catalog);
        let mut made = 0;
        for path in ["public", "public", "other"] {
            let rows = known.rows(relation, (vec![path.to_string()], "UTC".into(), Style::default()), || {
                made += 1;
                batch(relation, &relation.arrow(), &[Row::from([("nspname", text(path)), ("oid", oid(1))])])
            })?;
            assert_eq!(rows.num_rows(), 1);
        }
        assert_eq!(made, 2);
        Ok(())
    }
}
