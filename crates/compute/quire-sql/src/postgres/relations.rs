//! The system relations and their columns, all that PostgreSQL 15 or 18 has and in its order: tools read catalogs by `*` and by position.
//!
//! At 18 a relation also has the columns that PostgreSQL has dropped since 15, after the others: older clients and stored views read them.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, OnceLock};

use arrow::datatypes::{Schema, SchemaRef};
use quire_binder::{Type, builtins};
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{Catalog, FIELD_CATALOG_TYPE};

/// A relation of `pg_catalog` or `information_schema`.
#[derive(Clone)]
pub(crate) struct Relation {
    pub(crate) schema: &'static str,
    pub(crate) name: &'static str,
    pub(crate) oid: i64,
    /// The relation's kind as in `pg_class.relkind`: `r` or `v`.
    pub(crate) kind: &'static str,
    /// The version whose catalogs this relation belongs to.
    pub(crate) version: PostgresVersion,
    pub(crate) columns: Vec<Column>,
    arrow: OnceLock<SchemaRef>,
}

/// A column of a system relation.
#[derive(Clone, Copy)]
pub(crate) struct Column {
    pub(crate) name: &'static str,
    /// The name of the column's type in `pg_type`.
    pub(crate) ty: &'static str,
    pub(crate) not_null: bool,
}

impl Column {
    /// Returns the column's type for the binder, which lacks the row types of catalogs. The one column that is an array of such rows is
    /// always null, and gets `text[]`.
    pub(crate) fn sql_type(&self) -> Type {
        builtins::type_named(self.ty).map_or(Type::TEXT_ARRAY, |info| info.ty)
    }

    pub(crate) fn is_vector(&self) -> bool {
        matches!(self.ty, "int2vector" | "oidvector")
    }
}

impl Relation {
    /// Returns the relation's Arrow schema, which is built at the first call.
    pub(crate) fn arrow(&self) -> SchemaRef {
        self.arrow.get_or_init(|| self.new_arrow()).clone()
    }

    fn new_arrow(&self) -> SchemaRef {
        let catalog = Catalog::default();
        let fields = self.columns.iter().map(|column| {
            let held = column.sql_type().sql_type(&catalog).expect("Quire holds values of all types that the catalogs have");
            let mut field = held.computed_field(column.name);
            field.metadata_mut().extend(column.is_vector().then(|| (FIELD_CATALOG_TYPE.to_string(), column.ty.to_string())));
            field
        });
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }
}

static RELATIONS: LazyLock<Vec<Relation>> = LazyLock::new(|| {
    let of_extensions = parse(include_str!("extension_relations.txt"));
    let own = parse(include_str!("own_relations.txt"));
    parse(include_str!("relations.txt")).into_iter().chain(of_extensions).chain(own).collect()
});

static RELATIONS_18: LazyLock<Vec<Relation>> = LazyLock::new(|| {
    let mut relations = RELATIONS.clone();
    for mut changed in parse(include_str!("relations_18.txt")).into_iter().chain(parse(include_str!("extension_relations_18.txt"))) {
        let Some(place) = relations.iter().position(|old| (old.schema, old.name) == (changed.schema, changed.name)) else {
            relations.push(changed);
            continue;
        };
        let mut dropped = relations[place].columns.clone();
        dropped.retain(|old| changed.columns.iter().all(|column| column.name != old.name));
        changed.columns.extend(dropped);
        relations[place] = changed;
    }
    relations.into_iter().map(|relation| Relation { version: PostgresVersion::V18, ..relation }).collect()
});

fn parse(text: &'static str) -> Vec<Relation> {
    let mut relations: Vec<Relation> = vec![];
    for line in text.lines().filter(|l| !l.starts_with('#')) {
        let mut words = line.split_whitespace();
        let (Some(name), Some(second)) = (words.next(), words.next()) else { continue };
        if line.starts_with(' ') {
            let column = Column { name, ty: second, not_null: words.next().is_some() };
            if let Some(relation) = relations.last_mut() {
                relation.columns.push(column);
            }
        } else if let (Some((schema, name)), Ok(oid), Some(kind)) = (name.split_once('.'), second.parse(), words.next()) {
            relations.push(Relation { schema, name, oid, kind, version: PostgresVersion::V15, columns: vec![], arrow: OnceLock::new() });
        }
    }
    relations
}

/// Returns the system relations of a version.
pub(crate) fn all(version: PostgresVersion) -> &'static [Relation] {
    match version {
        PostgresVersion::V15 => RELATIONS.as_slice(),
        PostgresVersion::V18 => RELATIONS_18.as_slice(),
    }
}

/// Looks up a system relation as a version has it.
pub(crate) fn find_in(version: PostgresVersion, schema: &str, name: &str) -> Option<&'static Relation> {
    type Key = (PostgresVersion, &'static str, &'static str);
    static BY_NAME: LazyLock<HashMap<Key, &'static Relation>> =
        LazyLock::new(|| PostgresVersion::ALL.into_iter().flat_map(all).map(|r| ((r.version, r.schema, r.name), r)).collect());
    BY_NAME.get(&(version, schema, name)).copied()
}

/// Looks up a system relation as PostgreSQL 15 has it. Every version has its oid and its columns, though perhaps in another order.
pub(crate) fn find(schema: &str, name: &str) -> Option<&'static Relation> {
    find_in(PostgresVersion::V15, schema, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_relation_is_read() {
        assert_eq!(all(PostgresVersion::V15).iter().filter(|r| r.schema == "pg_catalog").count(), 155);
        let class = find("pg_catalog", "pg_class").expect("it is there");
        assert_eq!((class.oid, class.kind, class.columns.len()), (1259, "r", 33));
        assert_eq!(class.columns[1].name, "relname");
        assert!(PostgresVersion::ALL.into_iter().flat_map(all).all(|r| !r.arrow().fields().is_empty()));
    }

    #[test]
    fn version_18_has_all_that_15_has() {
        for old in all(PostgresVersion::V15) {
            let new = find_in(PostgresVersion::V18, old.schema, old.name).expect("no relation is dropped");
            assert_eq!(new.oid, old.oid);
            assert!(old.columns.iter().all(|column| new.columns.iter().any(|other| other.name == column.name)), "{}", old.name);
        }
        let oids: std::collections::HashSet<i64> = all(PostgresVersion::V18).iter().map(|relation| relation.oid).collect();
        assert_eq!(oids.len(), all(PostgresVersion::V15).len() + 5);
    }
}
