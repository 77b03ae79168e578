//! The system relations and their columns, all that PostgreSQL 15 has and in its order: tools read catalogs by `*` and by position.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use arrow::datatypes::{Schema, SchemaRef};
use quire_binder::{Type, builtins};
use quire_types::{Catalog, FIELD_CATALOG_TYPE};

/// A relation of `pg_catalog` or `information_schema`.
pub(crate) struct Relation {
    pub(crate) schema: &'static str,
    pub(crate) name: &'static str,
    pub(crate) oid: i64,
    /// The relation's kind as in `pg_class.relkind`: `r` or `v`.
    pub(crate) kind: &'static str,
    pub(crate) columns: Vec<Column>,
}

/// A column of a system relation.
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
    pub(crate) fn arrow(&self) -> SchemaRef {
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
            relations.push(Relation { schema, name, oid, kind, columns: vec![] });
        }
    }
    relations
}

pub(crate) fn all() -> &'static [Relation] {
    &RELATIONS
}

pub(crate) fn find(schema: &str, name: &str) -> Option<&'static Relation> {
    static BY_NAME: LazyLock<HashMap<(&'static str, &'static str), &'static Relation>> =
        LazyLock::new(|| all().iter().map(|r| ((r.schema, r.name), r)).collect());
    BY_NAME.get(&(schema, name)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_relation_is_read() {
        assert_eq!(all().iter().filter(|r| r.schema == "pg_catalog").count(), 151);
        let class = find("pg_catalog", "pg_class").expect("it is there");
        assert_eq!((class.oid, class.kind, class.columns.len()), (1259, "r", 33));
        assert_eq!(class.columns[1].name, "relname");
        assert!(all().iter().all(|r| !r.columns.is_empty()));
    }
}
