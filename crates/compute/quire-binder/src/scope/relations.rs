//! Resolves a relation name to a table, a view, a sequence or a system catalog.

use std::sync::Arc;

use quire_syntax::identifiers::{self, fold, idents, split};
use quire_types::{ColumnId, PolicyCommand, SchemaId, TableDef, TableId, TypeId, ViewRead};
use sqlparser::ast::{Ident, ObjectName, TableAlias};

use super::{Item, StoredPart};
use crate::names::{self, RelationDef, find_relation, position, schema_named, searched};
use crate::query::rename_columns;
use crate::tree::{DefinitionRef, HiddenColumn, Purpose, Relation, Source, Table};
use crate::{Binder, Dependency, ExternalRelation, Result, Type};

const SEQUENCE_COLUMNS: [(&str, Type); 3] = [("last_value", Type::INT8), ("log_cnt", Type::INT8), ("is_called", Type::BOOL)];

enum FoundRelation<'c> {
    /// A relation of the catalog, with the names that a view or other stored definition recorded for it.
    Defined(RelationDef<'c>, Option<ViewRead>),
    External(Box<ExternalRelation>),
}

/// How a statement accesses a relation, which decides the privileges and policies that the binder applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    /// The statement modifies the relation, and requires SELECT only on the columns that it reads.
    Change,
    /// The binder checks nothing: the caller requires the privileges and applies the policies.
    Unchecked,
}

pub(super) fn row_type(relation: TableId) -> Type {
    Type::new(TypeId::of_rows(relation).0)
}

impl<'a> Binder<'a> {
    /// Returns the user schemas in which a name is looked up, under the session's search path.
    pub fn schemas(&self, schema: Option<&str>) -> Vec<SchemaId> {
        names::schemas(self.catalog, self.env.search_path(), schema)
    }

    /// Adds a table to the scope, for binding the expressions of its own definition. They require no privileges.
    pub fn add_table(&mut self, table: &Arc<TableDef>, alias: Option<&str>) -> Relation {
        let relation = self.defined_relation(RelationDef::Table(table), alias.unwrap_or(&table.name)).0;
        let schema = self.catalog.schemas.get(&table.schema).filter(|_| alias.is_none()).map(|schema| schema.name.clone());
        self.scope.level_mut().items.push(Item { schema, ..Item::of(&relation) });
        relation
    }

    /// Adds the target relation of a data-modifying statement to the scope. A view is not expanded, and a table gets no policy.
    pub fn add_target(&mut self, name: &ObjectName, alias: Option<&Ident>, only: bool) -> Result<Relation> {
        let alias = alias.map(|name| TableAlias { explicit: true, name: name.clone(), columns: vec![], at: None });
        let (relation, item) = self.open_relation(name, alias.as_ref(), only, Access::Change)?;
        self.scope.level_mut().items.push(Item { refuses_lateral: true, ..item });
        Ok(relation)
    }

    /// Resolves a name in FROM to a WITH query or a relation, and returns the relation with its scope item.
    pub(crate) fn named_relation(&mut self, name: &ObjectName, alias: Option<&TableAlias>, only: bool) -> Result<(Relation, Item)> {
        if let (1, Some(ident)) = (name.0.len(), idents(name).next())
            && let Some(found) = self.cte_reference(ident, alias)?
        {
            return Ok(found);
        }
        let is_changed = self.scope.text.is_changed_view && self.scope.depth() == self.scope.text.first_level + 1;
        self.open_relation(name, alias, only, if is_changed { Access::Unchecked } else { Access::Read })
    }

    fn open_relation(&mut self, name: &ObjectName, alias: Option<&TableAlias>, only: bool, access: Access) -> Result<(Relation, Item)> {
        let (schema, own_name, found) = self.look_up_relation(name).map_err(|error| position(name).locate(error))?;
        let called = alias.map_or_else(|| own_name.clone(), |alias| fold(&alias.name));
        let (relation, item) = match found {
            FoundRelation::External(external) => self.open_external(*external, &called, alias)?,
            FoundRelation::Defined(def, read) => {
                let (mut relation, id) = self.defined_relation(def, &called);
                // For a statement that runs, schemas are checked later with its other privileges, against the current grants.
                if let Some(schema) = self.catalog.schema_of(id).filter(|_| !self.options.expands) {
                    self.check_usage(schema)?;
                }
                self.depend(Dependency::Relation(id));
                if let Source::Table(table) = &mut relation.source {
                    table.only = only;
                }
                if access != Access::Unchecked {
                    self.scope.selected.insert(relation.id, None);
                }
                if access == Access::Read {
                    self.require_select(relation.id, id);
                    self.expand_relation(&mut relation)?;
                }
                let item = item_as_read(&mut relation, read.as_ref(), alias)?;
                (relation, item)
            }
        };
        Ok((relation, Item { schema: schema.filter(|_| alias.is_none()), hidden_name: alias.map(|_| own_name), ..item }))
    }

    /// Looks up a relation by name, and returns its schema, its unqualified name and its definition.
    fn look_up_relation(&self, written: &ObjectName) -> Result<(Option<String>, String, FoundRelation<'a>)> {
        let ((schema, name), catalog) = (split(written)?, self.catalog);
        match (written.0.len(), idents(written).next()) {
            (1, Some(ident)) => identifiers::refuse_reserved(ident, &name)?,
            (3, Some(database)) if fold(database) != catalog.own_name() => return Err(identifiers::in_other_database(written)),
            _ => {}
        }
        if let Some(read) = self.scope.text.reads.iter().find(|read| Some(&read.schema) == schema.as_ref() && read.name == name) {
            let view = || catalog.views.get(&read.id).map(RelationDef::View);
            let sequence = || catalog.sequences.get(&read.id).map(RelationDef::Sequence);
            let def = catalog.tables.get(&read.id).map(RelationDef::Table).or_else(view).or_else(sequence);
            return Ok((
                schema,
                name,
                FoundRelation::Defined(def.ok_or_else(|| identifiers::missing_relation(written))?, Some(read.clone())),
            ));
        }
        if schema.is_none()
            && let Some(rows) = self.env.external_relation(None, &name)
        {
            return Ok((None, name, FoundRelation::External(Box::new(rows))));
        }
        let schema = match names::transition_role(catalog, &name) {
            Some(role) if schema.is_none() && role == self.env.role()? => Some(names::TEMP_ALIAS),
            _ => schema.as_deref(),
        };
        let found = searched(self.env.search_path(), schema).find_map(|schema| Some((schema, self.relation_in(schema, &name)?)));
        let (schema, found) = found.ok_or_else(|| identifiers::missing_relation(written))?;
        Ok((Some(schema.to_string()), name, found))
    }

    fn relation_in(&self, schema: &str, name: &str) -> Option<FoundRelation<'a>> {
        let external = |schema: &str| self.env.external_relation(Some(schema), name).map(|found| FoundRelation::External(Box::new(found)));
        let Some(id) = schema_named(self.catalog, schema) else { return external(schema) };
        match find_relation(self.catalog, id, name) {
            Some(def) => Some(FoundRelation::Defined(def, None)),
            // The view of an extension has the extension's name, and PostgreSQL has it in the extension's schema.
            None if self.catalog.extension(name) == Some(id) => external("pg_catalog"),
            None => None,
        }
    }

    fn open_external(&mut self, external: ExternalRelation, name: &str, alias: Option<&TableAlias>) -> Result<(Relation, Item)> {
        let ExternalRelation { source, oid, mut columns } = external;
        rename_columns(columns.iter_mut().map(|(name, _)| name).collect(), alias)?;
        let mut relation = self.new_relation(name, columns, source);
        let mut item = Item::of(&relation);
        if let Source::System(_, catalog) = relation.source {
            self.findings.system_catalogs.push((self.scope.text.role, catalog));
            item.catalog_oid = Some(oid);
            relation.columns.iter_mut().zip(1..).for_each(|(column, number)| self.set_origin(column, Some((oid, number))));
        }
        Ok((relation, item))
    }

    /// Creates a bound relation with the current columns of a table, view or sequence. Also returns its catalog id.
    pub(super) fn defined_relation(&mut self, def: RelationDef<'_>, name: &str) -> (Relation, TableId) {
        let (id, columns, source) = match def {
            RelationDef::Table(def) => {
                let table =
                    Table { def: DefinitionRef(def.clone()), only: false, purpose: Purpose::Find, policy: None, lock: None, sample: None };
                (
                    def.id,
                    def.columns.iter().map(|column| (column.name.clone(), Type::of_column(column, self.catalog))).collect(),
                    Source::Table(table),
                )
            }
            RelationDef::View(def) => {
                let columns = def.columns.iter().map(|(name, ty)| (name.clone(), Type::of(*ty))).collect();
                (def.id, columns, Source::View(DefinitionRef(def.clone()), None))
            }
            RelationDef::Sequence(def) => {
                (def.id, SEQUENCE_COLUMNS.map(|(name, ty)| (name.to_string(), ty)).to_vec(), Source::Sequence(DefinitionRef(def.clone())))
            }
        };
        let mut relation = self.new_relation(name, columns, source);
        if let RelationDef::Table(table) = def {
            self.note_collations(&relation, table);
        }
        for hidden in HiddenColumn::ALL {
            let part = if hidden == HiddenColumn::WholeRow { StoredPart::WholeRow } else { StoredPart::SystemColumn };
            self.scope.ids[hidden.id(relation.id).0 as usize].stored = Some((id, part));
        }
        for (place, column) in relation.columns.iter_mut().enumerate() {
            self.set_origin(column, Some((id.0, place as i16 + 1)));
            self.scope.ids[column.id.0 as usize].stored = Some((id, StoredPart::Column(column_id(&relation.source, place))));
        }
        (relation, id)
    }

    /// Expands a view that is read into its query, or sets a table's access purpose and applies its policies.
    fn expand_relation(&mut self, relation: &mut Relation) -> Result<()> {
        let role = self.scope.text.role;
        match &mut relation.source {
            Source::Table(table) if role.is_none() => table.purpose = Purpose::Select,
            Source::View(view, expanded) if self.options.expands => {
                let query = self.view_query(&view.0)?;
                relation.columns.iter_mut().zip(&query.columns).for_each(|(column, result)| column.ty = result.ty);
                *expanded = Some(Box::new(query));
            }
            _ => {}
        }
        self.apply_policies(relation, PolicyCommand::Select, role)
    }
}

/// Returns the catalog id of a relation's column: the stored id for a table, and the position from 1 for other relations.
fn column_id(source: &Source, place: usize) -> ColumnId {
    if let Source::Table(table) = source { table.def.columns[place].id } else { ColumnId(place as u32 + 1) }
}

/// Builds the scope item of a relation under an alias. A stored text sees only the columns that existed when it was written, under the
/// names that they had then.
pub(super) fn item_as_read(relation: &mut Relation, read: Option<&ViewRead>, alias: Option<&TableAlias>) -> Result<Item> {
    let Some(mut known) = read.filter(|read| !read.columns.is_empty()).map(|read| read.columns.clone()) else {
        rename_columns(relation.columns.iter_mut().map(|column| &mut column.name).collect(), alias)?;
        return Ok(Item::of(relation));
    };
    rename_columns(known.iter_mut().map(|(_, name)| name).collect(), alias)?;
    let mut columns = vec![];
    for (then, (id, name)) in known.into_iter().enumerate() {
        let Some(now) = (0..relation.columns.len()).find(|place| column_id(&relation.source, *place) == id) else { continue };
        if alias.is_some_and(|alias| then < alias.columns.len()) {
            relation.columns[now].name.clone_from(&name);
        }
        columns.push((name, relation.columns[now].expr()));
    }
    Ok(Item { columns, ..Item::of(relation) })
}
