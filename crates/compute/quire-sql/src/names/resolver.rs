//! Tables, views, sequences and indexes by their names, over the search path.

use std::sync::Arc;

use quire_binder::text_objects::TextNames;
use quire_error::sqlstate;
use quire_syntax::identifiers::{missing_relation, not_a, split};
use quire_types::{Catalog, Collation, SchemaDef, SequenceDef, SqlType, TableDef, TypeDef, ViewDef};
use sqlparser::ast::{CreateTable, Ident, ObjectName};

use crate::SqlError;
use crate::base::builtin::TEMP_ALIAS;
use crate::names::materialized_views;

/// Resolves the names of objects in a catalog through a search path.
#[derive(Clone, Debug)]
pub(crate) struct Resolver<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) search_path: &'a [String],
}

impl Resolver<'_> {
    /// Returns the schema in which a new object is created: the named one, or the first existing one in the search path.
    pub(crate) fn target_schema(&self, schema: Option<&str>) -> Result<Arc<SchemaDef>, SqlError> {
        match schema {
            Some(name @ ("pg_catalog" | "information_schema")) => {
                Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for schema {name}"))
                    .with_detail("System catalogs cannot be changed."))
            }
            Some(name) => {
                let found = self.schemas(schema).pop();
                found.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
            }
            None => {
                let found = self.search_path.iter().find_map(|s| self.catalog.schema_by_name(s)).cloned();
                found.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, "no schema has been selected to create in"))
            }
        }
    }

    /// Returns the resolver for the names of collations and text search objects.
    pub(crate) fn text_names(&self) -> TextNames<'_> {
        TextNames { catalog: self.catalog, path: self.search_path }
    }

    /// Resolves the collation that COLLATE names for a type. Returns `None` for the database's default.
    pub(crate) fn collation(&self, name: &ObjectName, ty: SqlType) -> Result<Option<Collation>, SqlError> {
        let collation = self.text_names().collation(name)?;
        if !ty.is_collatable() {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("collations are not supported by type {}", ty.unbounded_name()),
            ));
        }
        Ok(Some(collation).filter(|collation| collation.oid != Collation::DEFAULT_OID))
    }

    /// The schemas in which a name is looked up.
    pub(super) fn schemas(&self, schema: Option<&str>) -> Vec<Arc<SchemaDef>> {
        let ids = quire_binder::names::schemas(self.catalog, self.search_path, schema);
        ids.iter().filter_map(|id| self.catalog.schemas.get(id).cloned()).collect()
    }

    /// Finds the table, foreign table or materialized view with this name.
    pub(crate) fn find_table(&self, name: &ObjectName) -> Result<Option<Arc<TableDef>>, SqlError> {
        let (schema, name) = split(name)?;
        Ok(self.schemas(schema.as_deref()).iter().find_map(|s| self.catalog.table_by_name(s.id, &name)).cloned())
    }

    /// The view of that name, if there is one.
    pub(crate) fn find_view(&self, name: &ObjectName) -> Result<Option<Arc<ViewDef>>, SqlError> {
        let (schema, name) = split(name)?;
        let view = self.schemas(schema.as_deref()).iter().find_map(|s| self.catalog.view_by_name(s.id, &name)).cloned();
        Ok(view.filter(|view| materialized_views::owner(view).is_none()))
    }

    /// The sequence of that name, if there is one.
    pub(crate) fn find_sequence(&self, name: &ObjectName) -> Result<Option<Arc<SequenceDef>>, SqlError> {
        let (schema, name) = split(name)?;
        Ok(self.schemas(schema.as_deref()).iter().find_map(|s| self.catalog.sequence_by_name(s.id, &name)).cloned())
    }

    /// The type of that name that a user defined, if there is one.
    pub(crate) fn find_type(&self, name: &ObjectName) -> Result<Option<Arc<TypeDef>>, SqlError> {
        let (schema, name) = split(name)?;
        Ok(self.schemas(schema.as_deref()).iter().find_map(|s| self.catalog.types.named(s.id, &name)).cloned())
    }

    /// Finds the relation of any kind with this name: a table, view, sequence or index.
    pub(crate) fn find_relation(&self, name: &ObjectName) -> Result<Option<Relation>, SqlError> {
        let (schema, name) = split(name)?;
        let of_schema = |schema: &Arc<SchemaDef>| {
            let id = schema.id;
            let table = self.catalog.table_by_name(id, &name).cloned().map(|table| self.relation_of(table));
            let is_plain = |view: &Arc<ViewDef>| materialized_views::owner(view).is_none();
            let view = || self.catalog.view_by_name(id, &name).cloned().filter(is_plain).map(Relation::View);
            let sequence = || self.catalog.sequence_by_name(id, &name).cloned().map(Relation::Sequence);
            let index = || self.catalog.index_by_name(id, &name).map(|(table, ordinal)| Relation::Index(table.clone(), ordinal));
            table.or_else(view).or_else(sequence).or_else(index)
        };
        Ok(self.schemas(schema.as_deref()).iter().find_map(of_schema))
    }

    /// Returns the qualified name of the relation that a CREATE OR REPLACE TABLE drops, if there is one. Only the new table's schema is
    /// searched, so a table of that name elsewhere on the path stays.
    pub(crate) fn replaced_by(&self, create: &CreateTable) -> Option<ObjectName> {
        if !create.or_replace {
            return None;
        }
        let (schema, name) = split(&create.name).ok()?;
        let schema = match schema {
            Some(schema) => schema,
            None if create.temporary => TEMP_ALIAS.to_string(),
            None => self.target_schema(None).ok()?.name.clone(),
        };
        let name = ObjectName::from(vec![Ident::with_quote('"', schema), Ident::with_quote('"', name)]);
        matches!(self.find_relation(&name), Ok(Some(_))).then_some(name)
    }

    fn relation_of(&self, table: Arc<TableDef>) -> Relation {
        match materialized_views::query_of(self.catalog, table.id) {
            Some(_) => Relation::MaterializedView(table),
            None if table.is_foreign() => Relation::ForeignTable(table),
            None => Relation::Table(table),
        }
    }

    /// Builds the error for a relation that DDL does not find: 42P01, or 3F000 if its schema does not exist.
    pub(crate) fn missing(&self, name: &ObjectName) -> SqlError {
        match self.missing_schema(name) {
            Some(schema) => SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")),
            None => missing_relation(name),
        }
    }

    /// Returns the schema of a qualified name, if no such schema exists.
    pub(crate) fn missing_schema(&self, name: &ObjectName) -> Option<String> {
        let schema = split(name).ok()?.0?;
        let known = ["pg_catalog", "information_schema"].contains(&schema.as_str()) || self.catalog.schema_by_name(&schema).is_some();
        (!known).then_some(schema)
    }

    /// Finds the table with this name. Fails with 42P01 if there is none, and with 42809 if it is a view or a foreign table.
    pub(crate) fn table(&self, name: &ObjectName) -> Result<Arc<TableDef>, SqlError> {
        match self.find_table(name)?.map(|table| self.relation_of(table)) {
            Some(Relation::Table(table)) => return Ok(table),
            Some(other) => return Err(not_a("a table", name).with_detail(format!("It is a {}.", other.kind().0))),
            None => {}
        }
        if self.find_view(name)?.is_some() {
            return Err(
                SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", split(name)?.1)).with_detail("It is a view.")
            );
        }
        Err(missing_relation(name))
    }

    /// Finds a table like [`Self::table`], but fails for a foreign table with the error that `refusal` makes of its name.
    pub(crate) fn table_or(&self, name: &ObjectName, refusal: fn(&str) -> SqlError) -> Result<Arc<TableDef>, SqlError> {
        match self.find_table(name)? {
            Some(table) if table.is_foreign() => Err(refusal(&table.name)),
            _ => self.table(name),
        }
    }
}

/// A relation of any kind, as found by its name.
pub(crate) enum Relation {
    Table(Arc<TableDef>),
    ForeignTable(Arc<TableDef>),
    /// A materialized view, as the table that stores its rows.
    MaterializedView(Arc<TableDef>),
    View(Arc<ViewDef>),
    Sequence(Arc<SequenceDef>),
    /// The index's table, and its ordinal among the constraints.
    Index(Arc<TableDef>, u32),
}

impl Relation {
    /// Returns the relation's kind for messages, in the singular and the plural: `table` and `tables`.
    pub(crate) fn kind(&self) -> (&'static str, &'static str) {
        match self {
            Relation::Table(_) => ("table", "tables"),
            Relation::ForeignTable(_) => ("foreign table", "foreign tables"),
            Relation::MaterializedView(_) => ("materialized view", "materialized views"),
            Relation::View(_) => ("view", "views"),
            Relation::Sequence(_) => ("sequence", "sequences"),
            Relation::Index(..) => ("index", "indexes"),
        }
    }

    /// Builds the error 42809 for a DROP that names this relation as another kind of object.
    pub(crate) fn not_dropped_as(&self, wanted: &str, name: &ObjectName) -> SqlError {
        let (kind, _) = self.kind();
        let article = if kind == "index" { "an" } else { "a" };
        not_a(wanted, name).with_hint(format!("Use DROP {} to remove {article} {kind}.", kind.to_uppercase()))
    }
}
