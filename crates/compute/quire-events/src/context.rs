//! What the crate needs to know of a session and of the system catalogs, and how it finds the objects that a statement names.

use quire_binder::names::schemas;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::routines::RoutineName;
use quire_types::{Catalog, FunctionId, RoleId, SchemaId, TableDef, TableId, TextObjectKind, TypeId};
use sqlparser::ast::{Ident, ObjectName};

use crate::objects::{Object, columns_of};

/// The oids and names that the system catalogs derive for objects that store none.
#[derive(Clone, Copy)]
pub struct SystemCatalogs {
    /// The oid of a table's index, by its ordinal among the constraints.
    pub index: fn(&TableDef, usize) -> i64,
    pub constraint: fn(&TableDef, usize) -> i64,
    /// The oid of the default of the column at a place.
    pub default: fn(&TableDef, usize) -> i64,
    pub not_null: fn(&TableDef, usize) -> i64,
    pub not_null_name: fn(&Catalog, &TableDef, usize) -> Option<String>,
    /// The oid of the rule that defines a view.
    pub rule: fn(u32) -> i64,
    pub domain_check: fn(TypeId, usize) -> i64,
    /// The oid of a composite type's row in `pg_class`.
    pub composite_class: fn(TypeId) -> i64,
    pub extension: fn(&str) -> i64,
}

/// The session in which a statement is about to run.
pub struct Context<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a [String],
    /// The role that issues the statement.
    pub role: RoleId,
    /// Whether the session presents itself as PostgreSQL 18. That lists NOT NULL as a constraint, and fires for REINDEX.
    pub is_version_18: bool,
    pub system: SystemCatalogs,
    /// Finds the user-defined function that a statement names.
    pub find_routine: &'a dyn Fn(&RoutineName) -> Option<FunctionId>,
}

/// A name that cannot be resolved gives `None`: the statement reports the error when it runs.
impl Context<'_> {
    /// Finds a table, view, sequence or index.
    pub(crate) fn relation(&self, name: &ObjectName) -> Option<Object> {
        let catalog = self.catalog;
        self.find(name, &|schema, name| {
            let table = catalog.table_by_name(schema, name).map(|table| table.id);
            let id = table.or_else(|| Some(catalog.view_by_name(schema, name)?.id));
            let id = id.or_else(|| Some(catalog.sequence_by_name(schema, name)?.id));
            id.map(Object::Relation).or_else(|| Some(Object::Index(catalog.index_by_name(schema, name)?.0.id, name.to_string())))
        })
    }

    /// Finds a table, view or sequence.
    pub(crate) fn relation_id(&self, name: &ObjectName) -> Option<TableId> {
        if let Object::Relation(id) = self.relation(name)? { Some(id) } else { None }
    }

    /// Finds a column of a table or view, or an attribute of a composite type.
    pub(crate) fn column(&self, of: &ObjectName, column: &Ident) -> Option<Object> {
        let name = fold(column);
        let Some(id) = self.relation_id(of) else {
            let ty = self.catalog.types.get(self.type_id(of)?)?;
            let place = ty.attributes().iter().position(|attribute| attribute.name == name && !attribute.is_dropped)?;
            return Some(Object::Attribute(ty.id, place));
        };
        self.column_in(id, &name)
    }

    pub(crate) fn column_in(&self, id: TableId, name: &str) -> Option<Object> {
        columns_of(self.catalog, id)?.columns.iter().find(|column| column.name == name).map(|column| Object::Column(id, column.id))
    }

    pub(crate) fn constraint(&self, table: &ObjectName, name: &Ident) -> Option<Object> {
        let table = self.catalog.tables.get(&self.relation_id(table)?)?;
        let name = fold(name);
        if table.constraints.iter().any(|constraint| constraint.name == name) {
            return Some(Object::Constraint(table.id, name));
        }
        let is_named = |place: &usize| (self.system.not_null_name)(self.catalog, table, *place).is_some_and(|own| own == name);
        (0..table.columns.len()).find(is_named).map(|place| Object::NotNull(table.id, table.columns[place].id))
    }

    pub(crate) fn trigger(&self, table: &ObjectName, name: &Ident) -> Option<Object> {
        let trigger = self.catalog.triggers.get(&(self.relation_id(table)?, fold(name)))?;
        Some(Object::Trigger(trigger.table, trigger.id))
    }

    pub(crate) fn policy(&self, table: &ObjectName, name: &Ident) -> Option<Object> {
        let table = self.catalog.tables.get(&self.relation_id(table)?)?;
        let name = fold(name);
        table.row_security.policies.iter().find(|policy| policy.name == name).map(|policy| Object::Policy(table.id, policy.id))
    }

    pub(crate) fn user_type(&self, name: &ObjectName) -> Option<Object> {
        self.find(name, &|schema, name| self.catalog.types.named(schema, name).map(|ty| Object::Type(ty.id)))
    }

    pub(crate) fn type_id(&self, name: &ObjectName) -> Option<TypeId> {
        if let Object::Type(id) = self.user_type(name)? { Some(id) } else { None }
    }

    pub(crate) fn routine(&self, name: &RoutineName) -> Option<Object> {
        (self.find_routine)(name).map(Object::Function)
    }

    pub(crate) fn text_object(&self, kind: TextObjectKind, name: &ObjectName) -> Option<Object> {
        self.find(name, &|schema, name| self.catalog.text_object_named(kind, schema, name).map(|object| Object::Text(object.oid)))
    }

    pub(crate) fn schema(&self, name: &str) -> Option<Object> {
        self.catalog.schema_by_name(name).map(|schema| Object::Schema(schema.id))
    }

    pub(crate) fn server(&self, name: &str) -> Option<Object> {
        self.catalog.server_named(name).map(|server| Object::Server(server.id))
    }

    pub(crate) fn publication(&self, name: &str) -> Option<Object> {
        self.catalog.publication_named(self.catalog.database, name).map(|publication| Object::Publication(publication.oid))
    }

    fn find(&self, name: &ObjectName, in_schema: &dyn Fn(SchemaId, &str) -> Option<Object>) -> Option<Object> {
        let (schema, name) = split(name).ok()?;
        schemas(self.catalog, self.path, schema.as_deref()).into_iter().find_map(|schema| in_schema(schema, &name))
    }
}

/// Returns a name without its schema.
pub(crate) fn bare(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default()
}
