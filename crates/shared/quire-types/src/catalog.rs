//! The catalog: definitions of schemas, tables, columns, constraints and views.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use imbl::OrdMap;

use crate::{
    Access, AccessChange, ColumnId, CommentTarget, DatabaseChange, DatabaseDef, DatabaseId, Datum, FunctionChange, GroupedMap, IndexForm,
    Inheritance, KeyPart, Lookup, RightsTarget, RowSecurity, SchemaId, SequenceDef, SequencePosition, SqlType, TableId, TriggerChange,
    TriggerDef, TypeChange, TypeId, UserFunctions, UserTypes, database::INITIAL, sequences_of, sql_type::FIELD_COLUMN_ID,
};

/// The schema that exists from the start; its id is Postgres' oid of `public`.
pub const DEFAULT_SCHEMA: (SchemaId, &str) = (SchemaId(2200), "public");

/// All definitions at one LSN. Cheap to clone: definitions are shared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    pub databases: GroupedMap<DatabaseId, Arc<DatabaseDef>>,
    /// The current database of the sessions that use this catalog. The catalog of all databases has the first database here; see
    /// [`Catalog::of_database`].
    pub database: DatabaseId,
    pub schemas: GroupedMap<SchemaId, Arc<SchemaDef>>,
    pub tables: GroupedMap<TableId, Arc<TableDef>>,
    /// Views by id; ids are shared with tables.
    pub views: GroupedMap<TableId, Arc<ViewDef>>,
    /// Sequences by id; ids are shared with tables.
    pub sequences: GroupedMap<TableId, Arc<SequenceDef>>,
    /// User-defined types. Caches that depend on the types check whether this set is still current.
    pub types: Arc<UserTypes>,
    /// User-defined functions. Caches that depend on the functions check whether this set is still current.
    pub functions: Arc<UserFunctions>,
    /// Triggers by their table or view and their name; see [`Catalog::triggers_on`].
    pub triggers: GroupedMap<(TableId, String), Arc<TriggerDef>>,
    /// Extensions that CREATE EXTENSION added to databases, by database and name.
    pub extensions: OrdMap<(DatabaseId, String), crate::ExtensionDef>,
    /// Text search objects and collations of all databases, by database and oid.
    pub text_objects: OrdMap<(DatabaseId, u32), Arc<crate::TextObject>>,
    /// The publications of all databases, by database and oid.
    pub publications: OrdMap<(DatabaseId, u32), Arc<crate::PublicationDef>>,
    /// The foreign servers of all databases, by database and id.
    pub servers: OrdMap<(DatabaseId, crate::ServerId), Arc<crate::ServerDef>>,
    /// The event triggers of all databases, by database and name.
    pub event_triggers: OrdMap<(DatabaseId, String), Arc<crate::EventTrigger>>,
    /// COMMENT ON texts by target object. Every target exists.
    pub comments: GroupedMap<CommentTarget, Arc<str>>,
    /// Roles, memberships, owners and privileges.
    pub access: Access,
}

/// The definition of a schema (namespace).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaDef {
    pub id: SchemaId,
    /// The schema's name, unique in its database.
    pub name: String,
    /// The database that contains the schema.
    pub database: DatabaseId,
}

/// The definition of a table.
#[derive(Clone, Debug, PartialEq)]
pub struct TableDef {
    pub id: TableId,
    pub schema: SchemaId,
    /// The table's name, unique among the tables, views, sequences and indexes of the schema.
    pub name: String,
    /// The table version, incremented by definition changes and truncations. A commit names the version that it was planned with.
    pub version: u64,
    /// How many earlier versions of the table's definition a commit may have been planned with and still be accepted.
    pub earlier: crate::EarlierVersions,
    /// Columns in SQL order.
    pub columns: Vec<ColumnDef>,
    /// The id that the next added column gets.
    pub next_column_id: ColumnId,
    /// Constraints and indexes in the order they were declared (NOT NULL is a property of the column).
    pub constraints: Vec<ConstraintDef>,
    /// The columns by which the table's segments are sorted. They are those of [`TableDef::chosen_clustering`], and may be none.
    pub clustering: Vec<ColumnId>,
    /// The table's row-level security flags and policies.
    pub row_security: RowSecurity,
    /// The table's parents, children and partitioning.
    pub inheritance: Inheritance,
    pub replica_identity: crate::ReplicaIdentity,
    /// For a foreign table: where its rows are.
    pub foreign: Option<Arc<crate::ForeignTable>>,
    /// Cached results of [`TableDef::arrow_schema`] and [`TableDef::arrow_schema_nullable`].
    pub arrow: MadeSchemas,
}

/// A cache of a table's Arrow schemas, which every statement needs. The cache is not part of the definition: all caches compare equal, and
/// a clone starts empty because it may be about to change.
#[derive(Default)]
pub struct MadeSchemas {
    exact: OnceLock<MadeSchema>,
    nullable: OnceLock<MadeSchema>,
}

/// A cached Arrow schema, with the id, type and nullability of the columns that it was built from.
type MadeSchema = (Vec<(ColumnId, SqlType, bool)>, SchemaRef);

impl Clone for MadeSchemas {
    fn clone(&self) -> Self {
        MadeSchemas::default()
    }
}

impl PartialEq for MadeSchemas {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for MadeSchemas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MadeSchemas")
    }
}

/// The definition of a table column.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnDef {
    pub id: ColumnId,
    /// The column's name, unique in the table.
    pub name: String,
    pub ty: SqlType,
    /// The column's domain, if any. `ty` is then the domain's base type.
    pub domain: Option<TypeId>,
    /// The precision of fractional seconds, such as the 3 in `timestamp(3)`.
    pub digits: Option<u8>,
    /// The collation of the column or of its domain; `None` for the database's default.
    pub collation: Option<crate::Collation>,
    /// False for NOT NULL and primary key columns.
    pub nullable: bool,
    /// The DEFAULT expression as SQL text, evaluated for each inserted row.
    pub default: Option<String>,
    /// The value for rows stored before the column was added: the column's default at that time. `None` is NULL.
    pub missing: Option<Datum>,
    /// Whether NOT NULL was added after the column was created, so that rows deleted earlier may still contain NULL.
    pub had_nulls: bool,
    /// How an identity or generated column gets its values.
    pub generated: Option<Generated>,
    /// Whether a generated column was declared VIRTUAL. Its values are stored all the same.
    pub is_virtual: bool,
    /// The name and the attributes of the column's NOT NULL constraint.
    pub not_null: NotNullOptions,
}

/// The name and the attributes that a NOT NULL constraint was declared with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotNullOptions {
    /// The constraint's name. Without one, a name is derived from those of the table and the column.
    pub name: Option<String>,
    /// NO INHERIT: the table's children do not get the constraint.
    pub no_inherit: bool,
    /// NOT VALID: new rows may not have a NULL, but older ones may. The column is still `nullable`.
    pub not_valid: bool,
}

/// Where the values of a generated column come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Generated {
    /// GENERATED … AS IDENTITY: values come from a sequence that the column owns.
    Identity {
        sequence: TableId,
        /// GENERATED ALWAYS: a statement may not supply a value for the column.
        always: bool,
    },
    /// GENERATED ALWAYS AS (expression), STORED or VIRTUAL: the expression as SQL text over the table's column names.
    Stored(String),
}

/// A table constraint, or an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConstraintDef {
    /// The constraint's name, unique in the table. PRIMARY KEY and UNIQUE share the name with their index. An index name is unique among
    /// the schema's relations.
    pub name: String,
    pub kind: ConstraintKind,
    /// When a unique or foreign key constraint is checked.
    pub deferrable: Deferrable,
    /// NOT VALID: rows that existed before the constraint was added need not satisfy it.
    pub not_valid: bool,
    /// NOT ENFORCED: no row is checked against this CHECK or foreign key. Such a constraint is also `not_valid`.
    pub not_enforced: bool,
    /// NO INHERIT: the table's children do not get this CHECK.
    pub no_inherit: bool,
    /// The columns of ON DELETE SET NULL (…) or SET DEFAULT (…), as positions among the foreign key's columns; empty for all columns.
    pub set_on_delete: Vec<u32>,
    /// DISABLE TRIGGER ALL: a foreign key does not check new rows, and a referenced key may be deleted without checks or actions.
    pub has_disabled_triggers: bool,
    /// CLUSTER ON: the table's rows are kept in the order of this index. At most one index of a table has the mark.
    pub is_clustered: bool,
    /// REPLICA IDENTITY USING INDEX has named this index. At most one index of a table has the mark.
    pub is_replica_identity: bool,
}

/// The kind of a constraint or index, with its columns or expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConstraintKind {
    /// PRIMARY KEY (columns).
    PrimaryKey(Vec<ColumnId>),
    /// UNIQUE (columns): rows with a NULL among them are exempt.
    Unique(Vec<ColumnId>),
    /// CHECK (expression), as SQL text over the table's column names.
    Check(String),
    /// FOREIGN KEY (columns) REFERENCES a unique key of a table.
    ForeignKey {
        /// Referencing columns.
        columns: Vec<ColumnId>,
        /// The referenced table.
        references: TableId,
        /// Referenced columns, one for each of `columns`.
        referenced: Vec<ColumnId>,
        /// The foreign key's ON DELETE action.
        on_delete: ReferentialAction,
        /// The foreign key's ON UPDATE action.
        on_update: ReferentialAction,
        /// MATCH FULL: the foreign key's columns must be all NULL or all non-NULL.
        full: bool,
    },
    /// An index from CREATE INDEX, which the system catalogs do not list as a constraint. Also represents constraints that need an index's
    /// options: see [`IndexForm::constraint`].
    Index {
        /// The index's key columns, up to the first expression key.
        columns: Vec<ColumnId>,
        /// CREATE UNIQUE INDEX: the index is enforced like a UNIQUE constraint.
        unique: bool,
        /// The full index definition, if the index has more than plain key columns; see [`ConstraintKind::index`].
        form: Option<Box<IndexForm>>,
    },
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deferrable {
    /// NOT DEFERRABLE: the constraint is checked at the end of each statement.
    #[default]
    Not,
    /// DEFERRABLE INITIALLY IMMEDIATE: the constraint is checked at the end of each statement unless SET CONSTRAINTS defers it.
    InitiallyImmediate,
    /// DEFERRABLE INITIALLY DEFERRED: the constraint is checked at the end of the transaction.
    InitiallyDeferred,
}

/// A foreign key's action when the referenced row is deleted or updated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReferentialAction {
    #[default]
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// The definition of a view: a named query, stored as SQL text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewDef {
    pub id: TableId,
    pub schema: SchemaId,
    pub name: String,
    /// The view's query as SQL text.
    pub sql: String,
    /// The view's output columns, as planned at CREATE VIEW.
    pub columns: Vec<(String, SqlType)>,
    /// The relations that the view's query references, as they were at CREATE VIEW.
    pub reads: Vec<ViewRead>,
    /// The defaults of the view's columns as SQL text, by the index of the column.
    pub defaults: BTreeMap<usize, String>,
    /// The options from CREATE VIEW … WITH.
    pub options: ViewOptions,
    /// For a materialized view's query: the settings of its creation. `None` if the log's level was too low to store them.
    pub settings: Option<ViewSettings>,
}

/// The run-time parameters that a materialized view keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ViewSettings {
    pub search_path: Vec<KeptSchema>,
    /// The names and values of the other parameters that were set.
    pub values: Vec<(String, String)>,
}

/// A schema in the search path that a materialized view keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptSchema {
    /// `None` for a system schema, and for a name that no schema had.
    pub id: Option<SchemaId>,
    /// The schema's name at the view's creation.
    pub name: String,
}

/// A view's security and check options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ViewOptions {
    /// Whether a query's predicates are kept from seeing rows that the view filters out.
    pub security_barrier: bool,
    /// Whether privileges are checked for the querying role instead of the view's owner.
    pub security_invoker: bool,
    /// WITH CHECK OPTION: rows written through the view must be visible in the view.
    pub check: Option<ViewCheck>,
    /// Whether the materialized view was last created or refreshed WITH NO DATA.
    pub unpopulated: bool,
    /// The option `refresh_every` of a materialized view, in milliseconds.
    pub refresh_every_ms: Option<u64>,
}

/// The scope of a view's WITH CHECK OPTION.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ViewCheck {
    /// LOCAL: written rows must satisfy this view's condition.
    Local,
    /// CASCADED: written rows must also satisfy the conditions of the underlying views.
    Cascaded,
}

/// A relation that a view's SQL text references. The reference stays valid when the relation is renamed, moved or altered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewRead {
    /// The referenced table or view.
    pub id: TableId,
    /// The schema name as written in the view's SQL text.
    pub schema: String,
    /// The relation name as written in the view's SQL text.
    pub name: String,
    /// The referenced table's columns at CREATE VIEW, under the names that the SQL text uses. Empty for a referenced view until that view
    /// gains columns.
    pub columns: Vec<(ColumnId, String)>,
}

/// One change of the catalog, as a commit carries it. Ids are chosen by the compute node, at random for schemas and tables.
#[derive(Clone, Debug, PartialEq)]
pub enum CatalogChange {
    /// Creates a schema. Rejected if the id or name is taken.
    CreateSchema(SchemaDef),
    /// Renames a schema. Rejected unless the schema still has its old name and the new name is free.
    RenameSchema {
        /// The schema's definition with its new name.
        schema: SchemaDef,
        /// The schema's old name.
        from: String,
    },
    /// Drops an empty schema.
    DropSchema(SchemaId),
    /// Creates a table. Rejected if the id or name is taken or the schema no longer exists.
    CreateTable(TableDef),
    /// Replaces the definition of an existing table. The new `version` is the old one plus one.
    ReplaceTable(TableDef),
    /// Drops a table and its rows. `version` is the one the statement was planned with.
    DropTable {
        id: TableId,
        /// The table version that the statement was planned with.
        version: u64,
    },
    /// Creates a view or, with `replace`, replaces an existing view's definition.
    CreateView {
        view: ViewDef,
        /// Whether the statement was CREATE OR REPLACE VIEW.
        replace: bool,
    },
    DropView(TableId),
    /// Creates a sequence. Rejected if the id or name is taken or the schema no longer exists.
    CreateSequence(SequenceDef),
    /// Replaces the definition or position of an existing sequence. The new `epoch` is the old one plus one.
    ReplaceSequence {
        /// The sequence's new definition.
        sequence: SequenceDef,
        /// The sequence position that the new definition was derived from.
        from: SequencePosition,
    },
    /// Advances a sequence to allocate values. Rejected unless the sequence is still at `from`.
    MoveSequence {
        id: TableId,
        /// The sequence's expected current position.
        from: SequencePosition,
        /// The sequence's new position.
        to: SequencePosition,
    },
    DropSequence(TableId),
    /// Sets or removes a COMMENT ON text. Rejected if the target does not exist.
    SetComment {
        target: CommentTarget,
        /// The comment's text; `None` removes the comment.
        text: Option<Arc<str>>,
    },
    /// Changes roles, owners or privileges. Rejected unless the recorded old state is still current.
    Access(AccessChange),
    /// Creates, alters or drops a type. Rejected unless the recorded old definition is still current.
    Type(TypeChange),
    /// Creates, alters or drops a function, procedure or aggregate. Rejected unless the recorded old definition is still current.
    Function(FunctionChange),
    /// Creates, alters or drops a trigger. Rejected unless the recorded old definition is still current.
    Trigger(TriggerChange),
    /// Creates, alters or drops a text search object or collation. Rejected unless the recorded old definition is still current.
    TextObject(crate::TextObjectChange),
    /// Creates, alters or drops an extension. `was` and `now` are the extension's definition before and after the change.
    Extension {
        database: DatabaseId,
        name: String,
        was: Option<crate::ExtensionDef>,
        now: Option<crate::ExtensionDef>,
    },
    /// Creates, alters or drops a database. Rejected unless the recorded old definition is still current.
    Database(DatabaseChange),
    /// Creates, alters or drops a publication. Rejected unless the recorded old definition is still current.
    Publication(crate::PublicationChange),
    /// Creates, alters or drops a foreign server.
    Server(crate::ServerChange),
    /// Creates, alters or drops an event trigger. Rejected unless the recorded old definition is still current.
    EventTrigger(crate::EventTriggerChange),
}

impl Catalog {
    /// Returns the catalog of a new cluster: the initial databases, each with the schema `public`, and the initial roles.
    pub fn initial() -> Catalog {
        let mut catalog = Catalog { access: Access::initial(), ..Catalog::default() };
        for ((database, name), schema) in INITIAL {
            catalog.databases.insert(database, Arc::new(DatabaseDef::new(database, name)));
            catalog.schemas.insert(schema, Arc::new(SchemaDef { id: schema, name: DEFAULT_SCHEMA.1.to_string(), database }));
        }
        catalog
    }

    /// Looks up a schema by name in the current database.
    pub fn schema_by_name(&self, name: &str) -> Option<&Arc<SchemaDef>> {
        self.schema_in(self.database, name)
    }

    /// The table with this name in this schema.
    pub fn table_by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<TableDef>> {
        self.tables.candidates([Lookup::Name(schema, name.into())]).into_iter().find(|t| t.schema == schema && t.name == name)
    }

    /// The view with this name in this schema.
    pub fn view_by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<ViewDef>> {
        self.views.candidates([Lookup::Name(schema, name.into())]).into_iter().find(|v| v.schema == schema && v.name == name)
    }

    /// The sequence with this name in this schema.
    pub fn sequence_by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<SequenceDef>> {
        self.sequences.candidates([Lookup::Name(schema, name.into())]).into_iter().find(|s| s.schema == schema && s.name == name)
    }

    /// Looks up an index by name in a schema, including the indexes of constraints. Returns the index's table and its ordinal among that
    /// table's constraints.
    pub fn index_by_name(&self, schema: SchemaId, name: &str) -> Option<(&Arc<TableDef>, u32)> {
        self.tables.candidates([Lookup::Name(schema, name.into())]).into_iter().filter(|table| table.schema == schema).find_map(|table| {
            let (ordinal, ..) = table.indexes().find(|(_, index, _)| *index == name)?;
            Some((table, ordinal))
        })
    }

    /// Whether a table, view or sequence of the schema has this name.
    pub fn has_relation(&self, schema: SchemaId, name: &str) -> bool {
        self.table_by_name(schema, name).is_some()
            || self.view_by_name(schema, name).is_some()
            || self.sequence_by_name(schema, name).is_some()
    }

    /// Whether a table, view, sequence or index of the schema already has this name.
    pub fn name_taken(&self, schema: SchemaId, name: &str) -> bool {
        self.has_relation(schema, name) || self.index_by_name(schema, name).is_some()
    }

    /// Whether the name is taken in the schema by anything other than an index of `table`.
    pub fn name_taken_beside(&self, table: TableId, schema: SchemaId, name: &str) -> bool {
        self.has_relation(schema, name) || self.index_by_name(schema, name).is_some_and(|(of, _)| of.id != table)
    }

    /// True when a table, view or sequence has this id.
    pub fn id_taken(&self, id: TableId) -> bool {
        self.tables.contains_key(&id) || self.views.contains_key(&id) || self.sequences.contains_key(&id)
    }

    /// Returns the tables whose foreign keys, policies, defaults or identity columns may use any of the relations, ordered by id.
    pub fn tables_using(&self, relations: impl IntoIterator<Item = TableId>) -> Vec<&Arc<TableDef>> {
        self.tables.candidates(relations.into_iter().map(Lookup::Uses))
    }

    /// Finds a foreign key of `tables` whose referenced table or key no longer exists, and returns the referencing table and the
    /// constraint's name. Concurrent DDL statements that are each valid can cause this.
    pub fn broken_foreign_key<'a>(&self, tables: &[&'a Arc<TableDef>]) -> Option<(&'a TableDef, &'a str)> {
        tables.iter().copied().find_map(|table| {
            let broken = table.constraints.iter().find(|constraint| match &constraint.kind {
                ConstraintKind::ForeignKey { references, referenced, .. } => {
                    self.tables.get(references).is_none_or(|parent| parent.key_over(referenced).is_none())
                }
                _ => false,
            });
            broken.map(|constraint| (table.as_ref(), constraint.name.as_str()))
        })
    }

    /// Applies a catalog change that the log's commit check or the originating session has already validated.
    pub fn apply(&mut self, change: &CatalogChange) {
        match change {
            CatalogChange::CreateSchema(def) | CatalogChange::RenameSchema { schema: def, .. } => {
                self.schemas.insert(def.id, Arc::new(def.clone()));
            }
            CatalogChange::DropSchema(id) => {
                self.schemas.remove(id);
            }
            CatalogChange::CreateTable(def) | CatalogChange::ReplaceTable(def) => {
                self.tables.insert(def.id, Arc::new(def.clone()));
            }
            CatalogChange::DropTable { id, .. } => {
                self.tables.remove(id);
            }
            CatalogChange::CreateView { view, .. } => {
                self.views.insert(view.id, Arc::new(view.clone()));
            }
            CatalogChange::DropView(id) => {
                self.views.remove(id);
            }
            CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } => {
                self.sequences.insert(sequence.id, Arc::new(sequence.clone()));
            }
            CatalogChange::MoveSequence { id, to, .. } => {
                if let Some(sequence) = self.sequences.get(id).cloned() {
                    self.sequences.insert(*id, Arc::new(SequenceDef { position: *to, ..sequence.as_ref().clone() }));
                }
            }
            CatalogChange::DropSequence(id) => {
                self.sequences.remove(id);
            }
            CatalogChange::SetComment { target, text: Some(text) } => {
                self.comments.insert(target.clone(), text.clone());
            }
            CatalogChange::SetComment { target, text: None } => {
                self.comments.remove(target);
            }
            CatalogChange::Access(change) => {
                self.access.apply(change);
                if let AccessChange::Role { was: Some(role), now: None } = change {
                    self.comments.remove(&CommentTarget::Role(role.id));
                }
            }
            CatalogChange::Type(change) => self.change_type(change),
            CatalogChange::TextObject(change) => self.change_text_object(change),
            CatalogChange::Publication(change) => self.change_publication(change),
            CatalogChange::Server(change) => self.change_server(change),
            CatalogChange::EventTrigger(change) => self.change_event_trigger(change),
            CatalogChange::Function(change) => self.change_function(change),
            CatalogChange::Trigger(change) => self.change_trigger(change),
            CatalogChange::Extension { database, name, now: Some(extension), .. } => {
                self.extensions.insert((*database, name.clone()), *extension);
            }
            CatalogChange::Extension { database, name, now: None, .. } => {
                self.extensions.remove(&(*database, name.clone()));
            }
            CatalogChange::Database(DatabaseChange { now: Some(database), .. }) => {
                self.databases.insert(database.id, database.clone());
            }
            CatalogChange::Database(change) => {
                change.id().and_then(|id| self.databases.remove(&id));
            }
        }
        if let Some(object) = change.takes_from() {
            self.forget_triggers(object);
            self.forget_comments(object);
            self.forget_rights(object);
        }
    }
}

impl CatalogChange {
    /// The table, view or sequence that changes.
    pub fn relation(&self) -> Option<TableId> {
        match self {
            CatalogChange::CreateSchema(_)
            | CatalogChange::RenameSchema { .. }
            | CatalogChange::DropSchema(_)
            | CatalogChange::Type(_)
            | CatalogChange::Function(_)
            | CatalogChange::Extension { .. }
            | CatalogChange::TextObject(_)
            | CatalogChange::Publication(_)
            | CatalogChange::Server(_)
            | CatalogChange::EventTrigger(_)
            | CatalogChange::Database(_) => None,
            CatalogChange::Trigger(change) => change.trigger().map(|trigger| trigger.table),
            CatalogChange::Access(change) => change.relation(),
            CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => Some(table.id),
            CatalogChange::CreateView { view, .. } => Some(view.id),
            CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } => Some(sequence.id),
            CatalogChange::DropTable { id, .. }
            | CatalogChange::DropView(id)
            | CatalogChange::MoveSequence { id, .. }
            | CatalogChange::DropSequence(id) => Some(*id),
            CatalogChange::SetComment { target, .. } => target.relation(),
        }
    }

    /// Returns the object that this change drops, or from which it may remove a column or constraint that had comments or privileges.
    fn takes_from(&self) -> Option<RightsTarget> {
        match self {
            CatalogChange::DropSchema(id) => Some(RightsTarget::Schema(*id)),
            CatalogChange::ReplaceTable(_)
            | CatalogChange::DropTable { .. }
            | CatalogChange::DropView(_)
            | CatalogChange::DropSequence(_)
            | CatalogChange::Trigger(_) => self.relation().map(RightsTarget::Relation),
            CatalogChange::Type(change) => change.was.as_ref().map(|ty| RightsTarget::Type(ty.id)),
            CatalogChange::Function(change) => change.was.as_ref().map(|function| RightsTarget::Function(function.id)),
            CatalogChange::Database(change) => change.was.as_ref().map(|database| RightsTarget::Database(database.id)),
            CatalogChange::Server(crate::ServerChange::Drop { database, id }) => Some(RightsTarget::Server(*database, *id)),
            CatalogChange::CreateSchema(_)
            | CatalogChange::RenameSchema { .. }
            | CatalogChange::CreateTable(_)
            | CatalogChange::CreateView { .. }
            | CatalogChange::CreateSequence(_)
            | CatalogChange::ReplaceSequence { .. }
            | CatalogChange::MoveSequence { .. }
            | CatalogChange::SetComment { .. }
            | CatalogChange::Extension { .. }
            | CatalogChange::TextObject(_)
            | CatalogChange::Publication(_)
            | CatalogChange::Server(_)
            | CatalogChange::EventTrigger(_)
            | CatalogChange::Access(_) => None,
        }
    }
}

/// The name prefix of the hidden view that holds a materialized view's query. The id of the materialized view's table follows the prefix.
const QUERY_OF: &str = "quire:query of ";

impl ViewDef {
    /// Returns the name of the hidden view that holds the query of the materialized view `table`.
    pub fn name_of_query(table: TableId) -> String {
        format!("{QUERY_OF}{}", table.0)
    }

    /// Returns the table that stores a materialized view's rows, if this view holds that materialized view's query.
    pub fn rows_in(&self) -> Option<TableId> {
        self.name.strip_prefix(QUERY_OF)?.parse().ok().map(TableId)
    }
}

/// The name that stands for the table's whole row in the stored text of a CHECK. It stays valid when the table is renamed.
pub const WHOLE_ROW: &str = "quire:row";

impl ConstraintKind {
    /// Whether this is a CHECK that refers to its table's whole row.
    pub fn reads_whole_row(&self) -> bool {
        matches!(self, ConstraintKind::Check(sql) if sql.contains(&format!("\"{WHOLE_ROW}\"")))
    }

    /// Returns the leading key columns of a PRIMARY KEY, UNIQUE constraint or index. The slice is empty if the index begins with an
    /// expression.
    pub fn index_columns(&self) -> Option<&[ColumnId]> {
        match self {
            ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) | ConstraintKind::Index { columns, .. } => {
                Some(columns.as_slice())
            }
            ConstraintKind::Check(_) | ConstraintKind::ForeignKey { .. } => None,
        }
    }

    /// Returns the columns of a PRIMARY KEY, UNIQUE constraint or plain unique index. `None` for a unique index with expressions, a
    /// predicate or NULLS NOT DISTINCT; see [`ConstraintKind::unique_form`].
    pub fn unique_columns(&self) -> Option<&[ColumnId]> {
        match self {
            ConstraintKind::Index { unique: false, .. } => None,
            _ if self.unique_form().is_some() => None,
            _ => self.index_columns(),
        }
    }

    /// Returns the definition of a unique index that a plain UNIQUE cannot express: one with expressions, a predicate or NULLS NOT
    /// DISTINCT.
    pub fn unique_form(&self) -> Option<&IndexForm> {
        match self {
            ConstraintKind::Index { unique: true, form: Some(form), .. } if !form.is_over_columns() => Some(form),
            _ => None,
        }
    }

    /// Returns the index definition if this is an EXCLUDE constraint.
    pub fn exclusion(&self) -> Option<&IndexForm> {
        self.index_form().filter(|form| !form.excluded.is_empty())
    }

    /// Whether this is a primary key, unique constraint or unique index.
    pub fn is_unique(&self) -> bool {
        self.unique_columns().is_some() || self.unique_form().is_some()
    }

    /// Returns the full definition of an index that has more than plain key columns.
    pub fn index_form(&self) -> Option<&IndexForm> {
        match self {
            ConstraintKind::Index { form, .. } => form.as_deref(),
            _ => None,
        }
    }
}

impl ConstraintDef {
    /// The columns that a foreign key's ON DELETE SET NULL or SET DEFAULT lists; `None` without a list.
    pub fn columns_set_on_delete(&self) -> Option<Vec<ColumnId>> {
        let ConstraintKind::ForeignKey { columns, .. } = &self.kind else { return None };
        (!self.set_on_delete.is_empty())
            .then(|| self.set_on_delete.iter().filter_map(|place| columns.get(*place as usize).copied()).collect())
    }

    /// Creates a constraint or index that is not deferrable.
    pub fn new(name: impl Into<String>, kind: ConstraintKind) -> ConstraintDef {
        ConstraintDef {
            name: name.into(),
            kind,
            deferrable: Deferrable::Not,
            not_valid: false,
            not_enforced: false,
            no_inherit: false,
            set_on_delete: vec![],
            has_disabled_triggers: false,
            is_clustered: false,
            is_replica_identity: false,
        }
    }

    /// Whether this is a real constraint, as opposed to a standalone index stored in the list of constraints.
    pub fn is_constraint(&self) -> bool {
        match &self.kind {
            ConstraintKind::Index { form, .. } => form.as_ref().is_some_and(|form| form.constraint),
            _ => true,
        }
    }
}

impl ColumnDef {
    /// Creates a nullable column without a default.
    pub fn new(id: ColumnId, name: impl Into<String>, ty: SqlType) -> ColumnDef {
        ColumnDef {
            id,
            name: name.into(),
            ty,
            domain: None,
            digits: None,
            collation: None,
            nullable: true,
            default: None,
            missing: None,
            had_nulls: false,
            generated: None,
            is_virtual: false,
            not_null: NotNullOptions::default(),
        }
    }

    /// Whether the column has a NOT NULL constraint, which new rows must satisfy even if it is NOT VALID.
    #[inline]
    pub fn refuses_null(&self) -> bool {
        !self.nullable || self.not_null.not_valid
    }

    /// Whether the column has a NOT NULL constraint that the table's children inherit.
    pub fn passes_on_not_null(&self) -> bool {
        self.refuses_null() && !self.not_null.no_inherit
    }
}

impl TableDef {
    /// The column with this id.
    pub fn column(&self, id: ColumnId) -> Option<&ColumnDef> {
        self.columns.iter().find(|c| c.id == id)
    }

    /// The SQL position (from 0) of the column with this name.
    pub fn column_index(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|c| c.name == name)
    }

    /// The primary key's columns, when there is one.
    pub fn primary_key(&self) -> Option<&[ColumnId]> {
        self.constraints.iter().find_map(|c| match &c.kind {
            ConstraintKind::PrimaryKey(columns) => Some(columns.as_slice()),
            _ => None,
        })
    }

    /// Returns the columns by which CLUSTER has ordered the table: the leading plain columns of its clustered index, if it has any.
    pub fn clustered_columns(&self) -> Option<&[ColumnId]> {
        let index = self.constraints.iter().find(|index| index.is_clustered)?;
        index
            .kind
            .index_columns()
            .filter(|columns| !columns.is_empty() && index.kind.index_form().is_none_or(|form| form.method.is_ordered()))
    }

    /// Whether CLUSTER has chosen the table's order, which compaction then keeps across segments.
    pub fn is_clustered(&self) -> bool {
        self.clustered_columns().is_some()
    }

    /// Returns the columns by which new segments should be sorted: those of the clustered index, or else those of the primary key.
    pub fn chosen_clustering(&self) -> Vec<ColumnId> {
        let mut columns = vec![];
        for column in self.clustered_columns().or(self.primary_key()).unwrap_or_default() {
            if !columns.contains(column) {
                columns.push(*column);
            }
        }
        columns
    }

    /// Finds the non-deferrable unique key over exactly these columns, in any order. Returns the key's constraint ordinal and columns.
    pub fn key_over(&self, columns: &[ColumnId]) -> Option<(u32, &[ColumnId])> {
        let same = |key: &[ColumnId]| key.len() == columns.len() && columns.iter().all(|id| key.contains(id));
        self.certain_keys().find(|(_, _, key)| same(key)).map(|(ordinal, _, key)| (ordinal, key))
    }

    /// Returns the non-deferrable unique keys, which hold at all times. A transaction may temporarily violate deferrable keys.
    pub fn certain_keys(&self) -> impl Iterator<Item = (u32, &str, &[ColumnId])> {
        self.unique_keys().filter(move |(ordinal, ..)| self.constraints[*ordinal as usize].deferrable == Deferrable::Not)
    }

    /// PRIMARY KEY and UNIQUE constraints, and unique indexes over columns: (ordinal among the constraints, name, columns).
    pub fn unique_keys(&self) -> impl Iterator<Item = (u32, &str, &[ColumnId])> {
        self.constraints.iter().enumerate().filter_map(|(i, c)| Some((i as u32, c.name.as_str(), c.kind.unique_columns()?)))
    }

    /// Returns all indexes of the table, including unique keys, as (constraint ordinal, name, leading columns). The columns are empty if
    /// the index begins with an expression.
    pub fn indexes(&self) -> impl Iterator<Item = (u32, &str, &[ColumnId])> {
        self.constraints.iter().enumerate().filter_map(|(i, c)| Some((i as u32, c.name.as_str(), c.kind.index_columns()?)))
    }

    /// Returns the relations that the table's foreign keys, policies, defaults and identity columns use, some perhaps more than once.
    pub(crate) fn used_relations(&self) -> Vec<TableId> {
        let mut used = vec![];
        for constraint in &self.constraints {
            if let ConstraintKind::ForeignKey { references, .. } = &constraint.kind {
                used.push(*references);
            }
        }
        for column in &self.columns {
            if let Some(Generated::Identity { sequence, .. }) = &column.generated {
                used.push(*sequence);
            }
            used.extend(column.default.as_deref().map(sequences_of).unwrap_or_default());
        }
        let conditions = self.row_security.policies.iter().flat_map(|policy| policy.exprs());
        used.extend(conditions.flat_map(|condition| &condition.reads).map(|read| read.id));
        used
    }

    /// Returns the SQL texts of the table's defaults, generated columns, CHECKs, indexes, partition key and policies.
    pub(crate) fn expressions(&self) -> Vec<&str> {
        let mut texts: Vec<&str> = vec![];
        for column in &self.columns {
            texts.extend(column.default.as_deref());
            if let Some(Generated::Stored(sql)) = &column.generated {
                texts.push(sql);
            }
        }
        for constraint in &self.constraints {
            if let ConstraintKind::Check(sql) = &constraint.kind {
                texts.push(sql);
            }
            texts.extend(constraint.kind.index_form().into_iter().flat_map(|form| form.texts()));
        }
        for key in self.inheritance.key.iter().flat_map(|key| &key.parts) {
            if let KeyPart::Expression { sql, .. } = &key.part {
                texts.push(sql);
            }
        }
        texts.extend(self.row_security.policies.iter().flat_map(|policy| policy.exprs()).map(|condition| condition.sql.as_str()));
        texts
    }

    /// The Arrow schema of the table's rows: fields in SQL order, each with its SQL type and column id as metadata.
    pub fn arrow_schema(&self) -> SchemaRef {
        self.made_schema(&self.arrow.exact, |column| column.nullable || column.had_nulls)
    }

    /// Returns the table's Arrow schema with every field nullable, for rows whose NOT NULL constraints are not checked yet.
    pub fn arrow_schema_nullable(&self) -> SchemaRef {
        self.made_schema(&self.arrow.nullable, |_| true)
    }

    fn made_schema(&self, kept: &OnceLock<MadeSchema>, nullable: impl Fn(&ColumnDef) -> bool) -> SchemaRef {
        let make = || (self.columns.iter().map(|c| (c.id, c.ty, nullable(c))).collect(), self.schema_with(&nullable));
        let (columns, schema) = kept.get_or_init(make);
        let same = |((made, field), now): ((&(ColumnId, SqlType, bool), &FieldRef), &ColumnDef)| {
            *made == (now.id, now.ty, nullable(now)) && *field.name() == now.name
        };
        // A definition under construction may have changed its columns since the schema was cached.
        let unchanged = columns.len() == self.columns.len() && columns.iter().zip(schema.fields()).zip(&self.columns).all(same);
        if unchanged { schema.clone() } else { self.schema_with(&nullable) }
    }

    fn schema_with(&self, nullable: impl Fn(&ColumnDef) -> bool) -> SchemaRef {
        Arc::new(Schema::new(
            self.columns
                .iter()
                .map(|c| {
                    let field = c.ty.field(&c.name, nullable(c));
                    let mut metadata = field.metadata().clone();
                    metadata.insert(FIELD_COLUMN_ID.to_string(), c.id.0.to_string());
                    field.with_metadata(metadata)
                })
                .collect::<Vec<_>>(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(id: u32, name: &str) -> Arc<TableDef> {
        Arc::new(TableDef {
            id: TableId(id),
            schema: SchemaId(1),
            name: name.into(),
            version: 1,
            columns: vec![],
            next_column_id: ColumnId(1),
            earlier: Default::default(),
            constraints: vec![],
            clustering: vec![],
            row_security: Default::default(),
            inheritance: Default::default(),
            replica_identity: Default::default(),
            foreign: None,
            arrow: Default::default(),
        })
    }

    #[test]
    fn tables_are_found_by_the_names_that_they_have_now() {
        let mut catalog = Catalog::default();
        catalog.tables.extend([(TableId(1), table(1, "a")), (TableId(2), table(2, "b"))]);
        let found = |catalog: &Catalog, name: &str| catalog.table_by_name(SchemaId(1), name).map(|table| table.id.0);
        assert_eq!(["a", "b", "c"].map(|name| found(&catalog, name)), [Some(1), Some(2), None]);
        catalog.tables.extend([(TableId(1), table(1, "c")), (TableId(3), table(3, "a"))]);
        catalog.tables.remove(&TableId(2));
        assert_eq!(["a", "b", "c"].map(|name| found(&catalog, name)), [Some(3), None, Some(1)]);
        assert_eq!(catalog.table_by_name(SchemaId(2), "a"), None);
    }

    #[test]
    fn tables_are_found_by_the_relations_that_they_use_now() {
        let with_default = |id: u32, default: &str| {
            let column = ColumnDef { default: Some(default.into()), ..ColumnDef::new(ColumnId(1), "n", SqlType::Int8) };
            (TableId(id), Arc::new(TableDef { columns: vec![column], ..table(id, "t").as_ref().clone() }))
        };
        let users = |catalog: &Catalog, id| catalog.tables_using([TableId(id)]).iter().map(|table| table.id.0).collect::<Vec<_>>();
        let mut catalog = Catalog::default();
        catalog.tables.extend([with_default(1, "nextval(7)"), with_default(2, "nextval(7) + nextval(8)")]);
        assert_eq!([users(&catalog, 7), users(&catalog, 8)], [vec![1, 2], vec![2]]);
        catalog.tables.extend([with_default(1, "nextval(8)")]);
        catalog.tables.remove(&TableId(2));
        assert_eq!([users(&catalog, 7), users(&catalog, 8)], [vec![], vec![1]]);
    }

    #[test]
    fn a_database_has_only_its_own_tables_whether_they_are_many_or_few() {
        let [(first, large), (second, small), _] = INITIAL;
        let mut all = Catalog::initial();
        for (id, schema) in [(1, large), (2, large), (3, large), (4, large), (5, large), (6, small)] {
            all.apply(&CatalogChange::CreateTable(TableDef { schema, ..table(id, &format!("t{id}")).as_ref().clone() }));
            all.apply(&CatalogChange::SetComment { target: CommentTarget::Relation(TableId(id)), text: Some("a comment".into()) });
        }
        for (database, ids) in [(first.0, vec![1, 2, 3, 4, 5]), (second.0, vec![6])] {
            let own = all.of_database(database);
            assert_eq!(own.tables.keys().map(|id| id.0).collect::<Vec<_>>(), ids);
            assert_eq!(own.comments.len(), ids.len());
            assert_eq!(own.table_by_name(large, "t1").is_some(), database == first.0);
            assert_eq!(own.table_by_name(small, "t6").is_some(), database == second.0);
        }
    }
}
