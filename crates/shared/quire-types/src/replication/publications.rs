//! Publications, and which tables they cover.

use std::sync::Arc;

use crate::{Actions, Catalog, ColumnId, DatabaseId, RoleId, SchemaId, TableDef, TableId, ViewDef};

/// The definition of a publication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicationDef {
    pub database: DatabaseId,
    /// The publication's oid, unique in its database.
    pub oid: u32,
    /// The publication's name, unique in its database.
    pub name: String,
    pub owner: RoleId,
    /// FOR ALL TABLES. `tables` and `schemas` are then empty.
    pub all_tables: bool,
    /// The option `publish`.
    pub actions: Actions,
    /// The option `publish_via_partition_root`.
    pub via_root: bool,
    /// The option `publish_generated_columns = stored`.
    pub has_generated_columns: bool,
    pub tables: Vec<PublishedTable>,
    pub schemas: Vec<PublishedSchema>,
    pub comment: Option<String>,
}

/// A table that a publication lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedTable {
    /// The oid of the row in `pg_publication_rel`.
    pub oid: u32,
    pub table: TableId,
    /// The column list; `None` for all columns.
    pub columns: Option<Vec<ColumnId>>,
    /// The WHERE clause.
    pub filter: Option<RowCondition>,
}

/// A schema that a publication lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedSchema {
    /// The oid of the row in `pg_publication_namespace`.
    pub oid: u32,
    pub schema: SchemaId,
}

/// A publication's row filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowCondition {
    /// The condition as SQL text over the names in `columns`.
    pub sql: String,
    /// The columns that the condition reads, under the names that the text uses. So the text stays valid when a column is renamed.
    pub columns: Vec<(ColumnId, String)>,
}

/// The creation, alteration or drop of a publication. The old definition must still be current at commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicationChange {
    /// The old definition; `None` if the publication is being created.
    pub was: Option<Arc<PublicationDef>>,
    /// The new definition; `None` if the publication is being dropped.
    pub now: Option<Arc<PublicationDef>>,
}

/// How a publication sends the changes of one table.
#[derive(Clone, Debug)]
pub struct Coverage<'a> {
    /// The table whose name and columns the changes carry: the table itself, or an ancestor of a partition.
    pub sent_as: Arc<TableDef>,
    /// The column list and row filter that apply. Their column ids are those of `sent_as`.
    pub listed: Option<&'a PublishedTable>,
}

impl PublicationChange {
    /// Returns the key of the changed publication in [`Catalog::publications`].
    pub fn key(&self) -> Option<(DatabaseId, u32)> {
        self.now.as_ref().or(self.was.as_ref()).map(|publication| (publication.database, publication.oid))
    }
}

impl PublicationDef {
    /// Returns the publication's entry for a table that it lists.
    pub fn listed(&self, table: TableId) -> Option<&PublishedTable> {
        self.tables.iter().find(|listed| listed.table == table)
    }

    /// Removes the listed tables and schemas that a catalog does not have.
    pub fn forget_dropped(&mut self, catalog: &Catalog) {
        self.tables.retain(|listed| catalog.tables.contains_key(&listed.table));
        self.schemas.retain(|listed| catalog.schemas.contains_key(&listed.schema));
    }

    /// Whether the publication has all tables of a schema.
    pub fn has_schema(&self, schema: SchemaId) -> bool {
        self.all_tables || self.schemas.iter().any(|listed| listed.schema == schema)
    }

    /// Returns how the publication sends the changes of a table of its database, or `None` if it does not cover the table.
    pub fn coverage(&self, catalog: &Catalog, table: &Arc<TableDef>) -> Option<Coverage<'_>> {
        if table.is_foreign() {
            return None;
        }
        let has = |table: &TableDef| self.has_schema(table.schema) || self.listed(table.id).is_some();
        let topmost = table.is_partition().then(|| catalog.ancestors(table).into_iter().rfind(|ancestor| has(ancestor))).flatten();
        if topmost.is_none() && !has(table) || catalog.view_by_name(table.schema, &ViewDef::name_of_query(table.id)).is_some() {
            return None;
        }
        let sent_as = topmost.filter(|_| self.via_root).unwrap_or_else(|| table.clone());
        Some(Coverage { listed: self.listed(sent_as.id).filter(|_| !self.has_schema(sent_as.schema)), sent_as })
    }
}

impl Catalog {
    /// Returns the publications of a database, by oid.
    pub fn publications_in(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<PublicationDef>> {
        self.publications.range((database, 0)..=(database, u32::MAX)).map(|(_, publication)| publication)
    }

    /// Looks up a publication by its name in a database.
    pub fn publication_named(&self, database: DatabaseId, name: &str) -> Option<&Arc<PublicationDef>> {
        self.publications_in(database).find(|publication| publication.name == name)
    }

    /// Returns the publications that cover a table. The caller excludes temporary tables.
    pub fn publications_of<'a>(&'a self, table: &'a Arc<TableDef>) -> impl Iterator<Item = (&'a Arc<PublicationDef>, Coverage<'a>)> {
        let database = self.schemas.get(&table.schema).map(|schema| schema.database);
        let all = database.into_iter().flat_map(|database| self.publications_in(database));
        all.filter_map(move |publication| Some((publication, publication.coverage(self, table)?)))
    }

    /// Returns the actions on a table that any publication sends.
    #[inline]
    pub fn published_actions(&self, table: TableId) -> Actions {
        if self.publications.is_empty() {
            return Actions::NONE;
        }
        let Some(table) = self.tables.get(&table) else { return Actions::NONE };
        self.publications_of(table).fold(Actions::NONE, |all, (publication, _)| all | publication.actions)
    }

    pub(crate) fn change_publication(&mut self, change: &PublicationChange) {
        let Some(key) = change.key() else { return };
        match &change.now {
            Some(now) => self.publications.insert(key, now.clone()),
            None => self.publications.remove(&key),
        };
    }
}
