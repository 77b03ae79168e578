//! The objects of a database as PostgreSQL counts them, and those in which two catalogs differ.

use std::sync::Arc;

use quire_binder::tree::as_table;
use quire_types::{
    Catalog, ColumnDef, ColumnId, ConstraintDef, FunctionId, Generated, SchemaId, ServerId, TableDef, TableId, TypeId, TypeKind, ViewDef,
};

/// An object with a row in PostgreSQL's system catalogs. It means the same in the catalogs before and after a statement, except that
/// constraints and indexes have only their names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Object {
    Schema(SchemaId),
    /// A table, view or sequence.
    Relation(TableId),
    Column(TableId, ColumnId),
    Default(TableId, ColumnId),
    NotNull(TableId, ColumnId),
    Constraint(TableId, String),
    Index(TableId, String),
    /// The rule that defines a view.
    Rule(TableId),
    Trigger(TableId, u32),
    Policy(TableId, u32),
    /// A user-defined type, or the type of a relation's rows.
    Type(TypeId),
    /// The type of the arrays of a type.
    Array(TypeId),
    /// A composite type's row in `pg_class`.
    CompositeClass(TypeId),
    /// The attribute at a place in a composite type.
    Attribute(TypeId, usize),
    DomainCheck(TypeId, String),
    Function(FunctionId),
    Extension(String),
    /// A collation, or a configuration or dictionary of text search.
    Text(u32),
    Server(ServerId),
    Publication(u32),
    PublishedTable(u32, TableId),
    PublishedSchema(u32, SchemaId),
}

/// Returns a table's definition, or a view's columns in that form.
pub(crate) fn columns_of(catalog: &Catalog, id: TableId) -> Option<Arc<TableDef>> {
    catalog.tables.get(&id).cloned().or_else(|| catalog.views.get(&id).map(|view| Arc::new(as_table(view))))
}

pub(crate) fn is_materialized(catalog: &Catalog, table: &TableDef) -> bool {
    catalog.view_by_name(table.schema, &ViewDef::name_of_query(table.id)).is_some()
}

pub(crate) fn constraint_named<'a>(catalog: &'a Catalog, table: TableId, name: &str) -> Option<&'a ConstraintDef> {
    catalog.tables.get(&table)?.constraints.iter().find(|constraint| constraint.name == name)
}

/// Whether a column has a row in `pg_attrdef`.
pub(crate) fn has_default(column: &ColumnDef) -> bool {
    match column.generated {
        Some(Generated::Identity { .. }) => false,
        Some(Generated::Stored(_)) => true,
        None => column.default.is_some(),
    }
}

/// Lists the objects of `catalog` that may be different or missing in `other`, each followed by its parts. The numerous kinds are listed
/// only if their definitions are not shared, and in the order of their names, since ids are random.
pub(crate) fn differing(catalog: &Catalog, other: &Catalog) -> Vec<Object> {
    let mut named: Vec<(u8, &str, Object)> = vec![];
    for schema in catalog.schemas.values().filter(|schema| !other.schemas.contains_key(&schema.id)) {
        named.push((0, schema.name.as_str(), Object::Schema(schema.id)));
    }
    for table in catalog.tables.values() {
        if !other.tables.get(&table.id).is_some_and(|same| Arc::ptr_eq(table, same)) {
            named.push((1, table.name.as_str(), Object::Relation(table.id)));
        }
    }
    for view in catalog.views.values() {
        if !other.views.get(&view.id).is_some_and(|same| Arc::ptr_eq(view, same)) && view.rows_in().is_none() {
            named.push((2, view.name.as_str(), Object::Relation(view.id)));
        }
    }
    for sequence in catalog.sequences.values().filter(|sequence| !other.sequences.contains_key(&sequence.id)) {
        named.push((3, sequence.name.as_str(), Object::Relation(sequence.id)));
    }
    for (key, trigger) in catalog.triggers.iter() {
        if !other.triggers.get(key).is_some_and(|same| Arc::ptr_eq(trigger, same)) {
            named.push((4, trigger.name.as_str(), Object::Trigger(trigger.table, trigger.id)));
        }
    }
    for ty in catalog.types.0.values() {
        if !other.types.get(ty.id).is_some_and(|same| Arc::ptr_eq(ty, same)) {
            named.push((5, ty.name.as_str(), Object::Type(ty.id)));
        }
    }
    for function in catalog.functions.0.values() {
        if !other.functions.get(function.id).is_some_and(|same| Arc::ptr_eq(function, same)) {
            named.push((6, function.name.as_str(), Object::Function(function.id)));
        }
    }
    named.sort();
    let mut objects: Vec<Object> = vec![];
    for (_, _, object) in named {
        let parts = match object {
            Object::Relation(id) => parts_of_relation(catalog, id),
            Object::Type(id) => parts_of_type(catalog, id),
            _ => vec![],
        };
        objects.push(object);
        objects.extend(parts);
    }
    objects.extend(catalog.own_text_objects().map(|object| Object::Text(object.oid)));
    objects.extend(catalog.extensions_in(catalog.database).map(|(name, _)| Object::Extension(name.to_string())));
    objects.extend(catalog.own_servers().map(|server| Object::Server(server.id)));
    for publication in catalog.publications_in(catalog.database) {
        objects.push(Object::Publication(publication.oid));
        objects.extend(publication.tables.iter().map(|listed| Object::PublishedTable(publication.oid, listed.table)));
        objects.extend(publication.schemas.iter().map(|listed| Object::PublishedSchema(publication.oid, listed.schema)));
    }
    objects
}

fn parts_of_relation(catalog: &Catalog, id: TableId) -> Vec<Object> {
    let Some(table) = columns_of(catalog, id) else { return vec![] };
    let mut parts = vec![Object::Type(TypeId::of_rows(id)), Object::Array(TypeId::of_rows(id))];
    if catalog.views.contains_key(&id) || is_materialized(catalog, &table) {
        parts.push(Object::Rule(id));
    }
    parts.extend(table.columns.iter().map(|column| Object::Column(id, column.id)));
    parts.extend(table.columns.iter().filter(|column| has_default(column)).map(|column| Object::Default(id, column.id)));
    parts.extend(table.columns.iter().filter(|column| column.refuses_null()).map(|column| Object::NotNull(id, column.id)));
    for constraint in &table.constraints {
        if constraint.is_constraint() {
            parts.push(Object::Constraint(id, constraint.name.clone()));
        }
        if constraint.kind.index_columns().is_some() {
            parts.push(Object::Index(id, constraint.name.clone()));
        }
    }
    parts.extend(table.row_security.policies.iter().map(|policy| Object::Policy(id, policy.id)));
    parts
}

fn parts_of_type(catalog: &Catalog, id: TypeId) -> Vec<Object> {
    let mut parts = vec![Object::Array(id)];
    match catalog.types.get(id).map(|ty| &ty.kind) {
        Some(TypeKind::Composite(attributes)) => {
            parts.push(Object::CompositeClass(id));
            parts.extend((0..attributes.len()).map(|place| Object::Attribute(id, place)));
        }
        Some(TypeKind::Domain(domain)) => parts.extend(domain.checks.iter().map(|(name, _)| Object::DomainCheck(id, name.clone()))),
        _ => {}
    }
    parts
}
