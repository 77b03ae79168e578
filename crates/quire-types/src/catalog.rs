//! The catalog: definitions of schemas, tables, columns, constraints and views.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use imbl::OrdMap;

use crate::{
    Access, AccessChange, ColumnId, CommentTarget, DatabaseChange, DatabaseDef, DatabaseId, Datum, FunctionChange, GroupedMap, IndexForm,
    Inheritance, RightsTarget, RowSecurity, SchemaId, SequenceDef, SequencePosition, SqlType, TableId, TriggerChange, TriggerDef,
    TypeChange, TypeId, UserFunctions, UserTypes, database::INITIAL, sql_type::FIELD_COLUMN_ID,
};

/// The schema that exists from the start; its id is Postgres' oid of `public`.
pub const DEFAULT_SCHEMA: (SchemaId, &str) = (SchemaId(2200), "public");

/// All definitions at one LSN. Cheap to clone: definitions are shared.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    /// Databases by id.
    pub databases: BTreeMap<DatabaseId, Arc<DatabaseDef>>,
    /// The database whose sessions see this; the first also where all definitions are here: see [`Catalog::of_database`].
    pub database: DatabaseId,
    /// Schemas by id.
    pub schemas: GroupedMap<SchemaId, Arc<SchemaDef>>,
    /// Tables by id.
    pub tables: GroupedMap<TableId, Arc<TableDef>>,
    /// Views by id; ids are shared with tables.
    pub views: GroupedMap<TableId, Arc<ViewDef>>,
    /// Sequences by id; ids are shared with tables.
    pub sequences: GroupedMap<TableId, Arc<SequenceDef>>,
    /// Types that users define. Who keeps what was made with them asks whether they are these still.
    pub types: Arc<UserTypes>,
    /// Functions that users define. Likewise.
    pub functions: Arc<UserFunctions>,
    /// Triggers by their table or view and their name; see [`Catalog::triggers_on`].
    pub triggers: GroupedMap<(TableId, String), Arc<TriggerDef>>,
    /// Extensions that CREATE EXTENSION added to databases, and the schemas that they are in.
    pub extensions: OrdMap<(DatabaseId, String), SchemaId>,
    /// The text objects of all databases, by their oids.
    pub text_objects: OrdMap<(DatabaseId, u32), Arc<crate::TextObject>>,
    /// COMMENT ON: texts by what they are about, which is there.
    pub comments: GroupedMap<CommentTarget, Arc<str>>,
    /// Roles, and who may do what.
    pub access: Access,
    names: TableNames,
}

/// Where tables of a name are, as of when somebody first asked. Who changes the definitions need not look after it: what is found here is looked
/// at, and what is not found is looked for among all.
#[derive(Debug, Default)]
struct TableNames(OnceLock<HashMap<String, Vec<TableId>>>);

impl Clone for TableNames {
    fn clone(&self) -> TableNames {
        TableNames::default()
    }
}

impl PartialEq for TableNames {
    fn eq(&self, _: &TableNames) -> bool {
        true
    }
}

/// A schema (namespace).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaDef {
    /// Its id.
    pub id: SchemaId,
    /// Its name, unique in its database.
    pub name: String,
    /// The database that it is in.
    pub database: DatabaseId,
}

/// A table.
#[derive(Clone, Debug, PartialEq)]
pub struct TableDef {
    /// Its id.
    pub id: TableId,
    /// The schema it is in.
    pub schema: SchemaId,
    /// Its name, unique among tables, views, sequences and indexes of the schema.
    pub name: String,
    /// Counts definition changes and truncations; a commit names the version it was planned with.
    pub version: u64,
    /// The versions before this one that a commit may still name.
    pub earlier: crate::EarlierVersions,
    /// Columns in SQL order.
    pub columns: Vec<ColumnDef>,
    /// The id that the next added column gets.
    pub next_column_id: ColumnId,
    /// Constraints and indexes in the order they were declared (NOT NULL is a property of the column).
    pub constraints: Vec<ConstraintDef>,
    /// The clustering key: segments are sorted by it. The primary key's columns unless said otherwise; may be empty.
    pub clustering: Vec<ColumnId>,
    /// Which rows whom are shown, and who may write which.
    pub row_security: RowSecurity,
    /// Its parents and children, and how its rows are spread over them.
    pub inheritance: Inheritance,
    /// What [`TableDef::arrow_schema`] and [`TableDef::arrow_schema_nullable`] gave the first time.
    pub arrow: MadeSchemas,
}

/// Arrow schemas that were made of a definition's columns, kept because every statement asks for them. No part of the definition: all are
/// equal, and a clone, which may be about to be changed, begins without.
#[derive(Default)]
pub struct MadeSchemas {
    exact: OnceLock<MadeSchema>,
    nullable: OnceLock<MadeSchema>,
}

/// A schema, and the columns that it was made of.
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

/// A column.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnDef {
    /// Its id.
    pub id: ColumnId,
    /// Its name, unique in the table.
    pub name: String,
    /// Its type.
    pub ty: SqlType,
    /// The domain that it is of, whose type `ty` is then.
    pub domain: Option<TypeId>,
    /// Digits of a second that its times have at most, as `timestamp(3)` says.
    pub digits: Option<u8>,
    /// Its own collation or that of its domain; `None` for the database's.
    pub collation: Option<crate::Collation>,
    /// False for NOT NULL and primary key columns.
    pub nullable: bool,
    /// The DEFAULT expression as SQL text, evaluated for each inserted row.
    pub default: Option<String>,
    /// The value of rows that were stored before the column was there: its default as it was then. `None` is NULL.
    pub missing: Option<Datum>,
    /// NOT NULL came later than the column: rows that were deleted before may hold a NULL still.
    pub had_nulls: bool,
    /// Values come from a sequence, or from the row's other values.
    pub generated: Option<Generated>,
}

/// Where the values of a generated column come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Generated {
    /// GENERATED … AS IDENTITY: from the sequence that the column owns.
    Identity {
        /// The sequence.
        sequence: TableId,
        /// GENERATED ALWAYS: a statement may not give a value.
        always: bool,
    },
    /// GENERATED ALWAYS AS (expression) STORED: the expression as SQL text over the table's column names.
    Stored(String),
}

/// A table constraint, or an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConstraintDef {
    /// Its name, unique in the table; for PRIMARY KEY and UNIQUE also that of their index. An index's name is unique among those of the
    /// schema's relations.
    pub name: String,
    /// What it says.
    pub kind: ConstraintKind,
    /// When a key, or a foreign key, is checked.
    pub deferrable: Deferrable,
    /// NOT VALID: rows that were there before it need not satisfy it.
    pub not_valid: bool,
    /// The columns of ON DELETE SET NULL (…) or SET DEFAULT (…), as places among the foreign key's columns; empty for all of them.
    pub set_on_delete: Vec<u32>,
    /// DISABLE TRIGGER ALL: a foreign key does not check new rows, and a referenced key may go without checks or actions.
    pub has_disabled_triggers: bool,
}

/// What a constraint says, or what an index is over.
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
        /// ON DELETE.
        on_delete: ReferentialAction,
        /// ON UPDATE.
        on_update: ReferentialAction,
        /// MATCH FULL: a row has NULL in all of its columns, or in none.
        full: bool,
    },
    /// CREATE INDEX (columns), which is no constraint to the catalogs; and constraints that need as many words: see [`IndexForm::constraint`].
    Index {
        /// Its columns; with expressions among its keys, those before the first.
        columns: Vec<ColumnId>,
        /// CREATE UNIQUE INDEX: it is enforced as UNIQUE is.
        unique: bool,
        /// What else was said; see [`ConstraintKind::index`].
        form: Option<Box<IndexForm>>,
    },
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deferrable {
    /// NOT DEFERRABLE: at the end of each statement.
    #[default]
    Not,
    /// DEFERRABLE INITIALLY IMMEDIATE: likewise, until SET CONSTRAINTS says otherwise.
    InitiallyImmediate,
    /// DEFERRABLE INITIALLY DEFERRED: at the end of the transaction.
    InitiallyDeferred,
}

/// What a foreign key does when the row it points at goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReferentialAction {
    /// NO ACTION
    #[default]
    NoAction,
    /// RESTRICT
    Restrict,
    /// CASCADE
    Cascade,
    /// SET NULL
    SetNull,
    /// SET DEFAULT
    SetDefault,
}

/// A view: a named query, kept as SQL text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewDef {
    /// Its id.
    pub id: TableId,
    /// The schema it is in.
    pub schema: SchemaId,
    /// Its name.
    pub name: String,
    /// The query, as text.
    pub sql: String,
    /// Output columns, as planned when the view was made.
    pub columns: Vec<(String, SqlType)>,
    /// The relations that the text names, as they were then.
    pub reads: Vec<ViewRead>,
    /// What it was created WITH.
    pub options: ViewOptions,
}

/// How a view guards what it reads, and what is written through it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ViewOptions {
    /// Conditions of a query see no row that the view leaves out.
    pub security_barrier: bool,
    /// The rights of whoever asks count, not the owner's.
    pub security_invoker: bool,
    /// WITH CHECK OPTION: what is written through the view must show in it.
    pub check: Option<ViewCheck>,
    /// Of the query of a materialized view: it was last made or refreshed WITH NO DATA.
    pub unpopulated: bool,
}

/// Which conditions a row must meet that is written through a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ViewCheck {
    /// The view's own.
    Local,
    /// Those of the views below it, too.
    Cascaded,
}

/// A relation that a view's text names. Renamed, moved or altered, it goes on meaning the same to the view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewRead {
    /// The table or view.
    pub id: TableId,
    /// The schema that the text names.
    pub schema: String,
    /// The name in the text.
    pub name: String,
    /// A table's columns when the view was made, with the names that the text knows; of a view none until it gets more.
    pub columns: Vec<(ColumnId, String)>,
}

/// One change of the catalog, as a commit carries it. Ids are chosen by the compute node, at random for schemas and tables.
#[derive(Clone, Debug, PartialEq)]
pub enum CatalogChange {
    /// A new schema. Refused when the id or name is taken.
    CreateSchema(SchemaDef),
    /// A schema under another name. Refused unless it is called as it says that it was, and the name is free.
    RenameSchema {
        /// The schema, as it is called then.
        schema: SchemaDef,
        /// Its name before.
        from: String,
    },
    /// Drops an empty schema.
    DropSchema(SchemaId),
    /// A new table. Refused when the id or name is taken or the schema is gone.
    CreateTable(TableDef),
    /// A new definition for an existing table; its `version` is the old one's plus one.
    ReplaceTable(TableDef),
    /// Drops a table and its rows. `version` is the one the statement was planned with.
    DropTable {
        /// The table.
        id: TableId,
        /// Its version at planning.
        version: u64,
    },
    /// A new view, or with `replace` a new text for an existing one.
    CreateView {
        /// The view.
        view: ViewDef,
        /// CREATE OR REPLACE.
        replace: bool,
    },
    /// Drops a view.
    DropView(TableId),
    /// A new sequence. Refused when the id or name is taken or the schema is gone.
    CreateSequence(SequenceDef),
    /// A new definition or position for an existing sequence; its `epoch` is the old one's plus one.
    ReplaceSequence {
        /// The new definition.
        sequence: SequenceDef,
        /// The position that it was made from.
        from: SequencePosition,
    },
    /// Values are handed out: the sequence moves on. Refused unless it is still at `from`.
    MoveSequence {
        /// The sequence.
        id: TableId,
        /// Where it is.
        from: SequencePosition,
        /// Where it will be.
        to: SequencePosition,
    },
    /// Drops a sequence.
    DropSequence(TableId),
    /// COMMENT ON. Refused when what it is about is not there.
    SetComment {
        /// What it is about.
        target: CommentTarget,
        /// The text; `None` takes it away.
        text: Option<Arc<str>>,
    },
    /// Roles, owners and rights. Refused unless all is as it says that it was.
    Access(AccessChange),
    /// CREATE, ALTER and DROP of a type. Likewise.
    Type(TypeChange),
    /// CREATE, ALTER and DROP of a function, procedure or aggregate. Likewise.
    Function(FunctionChange),
    /// CREATE, ALTER and DROP of a trigger. Likewise.
    Trigger(TriggerChange),
    /// CREATE, ALTER and DROP of a text object. Likewise.
    TextObject(crate::TextObjectChange),
    /// CREATE and DROP EXTENSION: the schema that it was in, and the one that it is in then.
    Extension { database: DatabaseId, name: String, was: Option<SchemaId>, now: Option<SchemaId> },
    /// CREATE, ALTER and DROP DATABASE. Refused unless the database is as it says that it was.
    Database(DatabaseChange),
}

impl Catalog {
    /// What is there from the start: databases, in each the schema `public`, and the first roles.
    pub fn initial() -> Catalog {
        let mut catalog = Catalog { access: Access::initial(), ..Catalog::default() };
        for ((database, name), schema) in INITIAL {
            catalog.databases.insert(database, Arc::new(DatabaseDef::new(database, name)));
            catalog.schemas.insert(schema, Arc::new(SchemaDef { id: schema, name: DEFAULT_SCHEMA.1.to_string(), database }));
        }
        catalog
    }

    /// The schema with this name in the database whose sessions see this.
    pub fn schema_by_name(&self, name: &str) -> Option<&Arc<SchemaDef>> {
        self.schema_in(self.database, name)
    }

    /// The table with this name in this schema.
    pub fn table_by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<TableDef>> {
        let is_it = |table: &&Arc<TableDef>| table.schema == schema && table.name == name;
        let names = self.names.0.get_or_init(|| {
            let mut names: HashMap<String, Vec<TableId>> = HashMap::with_capacity(self.tables.len());
            self.tables.values().for_each(|table| names.entry(table.name.clone()).or_default().push(table.id));
            names
        });
        let known = names.get(name).into_iter().flatten().filter_map(|id| self.tables.get(id)).find(is_it);
        known.or_else(|| self.tables.values_of(schema).find(is_it))
    }

    /// The view with this name in this schema.
    pub fn view_by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<ViewDef>> {
        self.views.values_of(schema).find(|v| v.name == name)
    }

    /// The sequence with this name in this schema.
    pub fn sequence_by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<SequenceDef>> {
        self.sequences.values_of(schema).find(|s| s.name == name)
    }

    /// The index with this name in this schema, be it a constraint's or not: its table, and its ordinal among the constraints.
    pub fn index_by_name(&self, schema: SchemaId, name: &str) -> Option<(&Arc<TableDef>, u32)> {
        self.tables.values_of(schema).find_map(|table| {
            let (ordinal, ..) = table.indexes().find(|(_, index, _)| *index == name)?;
            Some((table, ordinal))
        })
    }

    /// True when a table, view or sequence of the schema has this name: what a query may read.
    pub fn has_relation(&self, schema: SchemaId, name: &str) -> bool {
        self.tables.values_of(schema).any(|table| table.name == name)
            || self.view_by_name(schema, name).is_some()
            || self.sequence_by_name(schema, name).is_some()
    }

    /// True when a table, view, sequence or index of the schema has this name: nothing new can have it.
    pub fn name_taken(&self, schema: SchemaId, name: &str) -> bool {
        self.has_relation(schema, name) || self.index_by_name(schema, name).is_some()
    }

    /// True when something has this name that is not an index of the table: none of that table's can have it.
    pub fn name_taken_beside(&self, table: TableId, schema: SchemaId, name: &str) -> bool {
        self.has_relation(schema, name) || self.index_by_name(schema, name).is_some_and(|(of, _)| of.id != table)
    }

    /// True when a table, view or sequence has this id.
    pub fn id_taken(&self, id: TableId) -> bool {
        self.tables.contains_key(&id) || self.views.contains_key(&id) || self.sequences.contains_key(&id)
    }

    /// A foreign key whose table or key is gone: the table that has it, and its name. Concurrent definitions can lead there, each valid alone.
    pub fn broken_foreign_key(&self) -> Option<(&TableDef, &str)> {
        self.tables.values().find_map(|table| {
            let broken = table.constraints.iter().find(|constraint| match &constraint.kind {
                ConstraintKind::ForeignKey { references, referenced, .. } => {
                    self.tables.get(references).is_none_or(|parent| parent.key_over(referenced).is_none())
                }
                _ => false,
            });
            broken.map(|constraint| (table.as_ref(), constraint.name.as_str()))
        })
    }

    /// Applies a change that was found valid (by certification, or by the session that made it).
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
            CatalogChange::Function(change) => self.change_function(change),
            CatalogChange::Trigger(change) => self.change_trigger(change),
            CatalogChange::Extension { database, name, now: Some(schema), .. } => {
                self.extensions.insert((*database, name.clone()), *schema);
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

    /// The object that is gone after it, or may have lost a part that had comments or rights: a column, a constraint.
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
            | CatalogChange::Access(_) => None,
        }
    }
}

/// What the name begins with of a view that nobody sees: it has the query of a materialized view, whose table's id comes after it.
const QUERY_OF: &str = "quire:query of ";

impl ViewDef {
    /// The name of the view with the query of a table, which is a materialized view then.
    pub fn name_of_query(table: TableId) -> String {
        format!("{QUERY_OF}{}", table.0)
    }

    /// The table that has the rows of the query, when the view is a materialized one's.
    pub fn rows_in(&self) -> Option<TableId> {
        self.name.strip_prefix(QUERY_OF)?.parse().ok().map(TableId)
    }
}

impl ConstraintKind {
    /// The columns of what has an index: PRIMARY KEY, UNIQUE, and indexes themselves. None where an index begins with an expression.
    pub fn index_columns(&self) -> Option<&[ColumnId]> {
        match self {
            ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) | ConstraintKind::Index { columns, .. } => {
                Some(columns.as_slice())
            }
            ConstraintKind::Check(_) | ConstraintKind::ForeignKey { .. } => None,
        }
    }

    /// The columns of what no two rows may have in common: PRIMARY KEY, UNIQUE, and a unique index. Not of one that is about something else
    /// than columns of all rows: see [`ConstraintKind::unique_form`].
    pub fn unique_columns(&self) -> Option<&[ColumnId]> {
        match self {
            ConstraintKind::Index { unique: false, .. } => None,
            _ if self.unique_form().is_some() => None,
            _ => self.index_columns(),
        }
    }

    /// What a unique index forbids that UNIQUE has no words for: over expressions, over a part of the rows, or with NULLS NOT DISTINCT.
    pub fn unique_form(&self) -> Option<&IndexForm> {
        match self {
            ConstraintKind::Index { unique: true, form: Some(form), .. } if !form.is_over_columns() => Some(form),
            _ => None,
        }
    }

    /// EXCLUDE.
    pub fn exclusion(&self) -> Option<&IndexForm> {
        self.index_form().filter(|form| !form.excluded.is_empty())
    }

    /// Whether it forbids rows that have something in common.
    pub fn is_unique(&self) -> bool {
        self.unique_columns().is_some() || self.unique_form().is_some()
    }

    /// What is said of an index beyond its columns.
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

    /// A constraint, or an index, that is not deferrable.
    pub fn new(name: impl Into<String>, kind: ConstraintKind) -> ConstraintDef {
        ConstraintDef {
            name: name.into(),
            kind,
            deferrable: Deferrable::Not,
            not_valid: false,
            set_on_delete: vec![],
            has_disabled_triggers: false,
        }
    }

    /// False for an index that is by itself: it has a constraint's place and is none.
    pub fn is_constraint(&self) -> bool {
        match &self.kind {
            ConstraintKind::Index { form, .. } => form.as_ref().is_some_and(|form| form.constraint),
            _ => true,
        }
    }
}

impl ColumnDef {
    /// A column of this name and type that takes NULL and has no default.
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
        }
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

    /// The unique key over just these columns, in whatever order: its ordinal among the constraints, and its columns. Not a deferrable one.
    pub fn key_over(&self, columns: &[ColumnId]) -> Option<(u32, &[ColumnId])> {
        let same = |key: &[ColumnId]| key.len() == columns.len() && columns.iter().all(|id| key.contains(id));
        self.certain_keys().find(|(_, _, key)| same(key)).map(|(ordinal, _, key)| (ordinal, key))
    }

    /// The unique keys that no two rows have in common whenever one looks: a transaction may break deferrable ones on its way.
    pub fn certain_keys(&self) -> impl Iterator<Item = (u32, &str, &[ColumnId])> {
        self.unique_keys().filter(move |(ordinal, ..)| self.constraints[*ordinal as usize].deferrable == Deferrable::Not)
    }

    /// PRIMARY KEY and UNIQUE constraints, and unique indexes over columns: (ordinal among the constraints, name, columns).
    pub fn unique_keys(&self) -> impl Iterator<Item = (u32, &str, &[ColumnId])> {
        self.constraints.iter().enumerate().filter_map(|(i, c)| Some((i as u32, c.name.as_str(), c.kind.unique_columns()?)))
    }

    /// Everything that has an index: the unique keys, and the other indexes. (ordinal among the constraints, name, columns, of which there are
    /// none where it begins with an expression)
    pub fn indexes(&self) -> impl Iterator<Item = (u32, &str, &[ColumnId])> {
        self.constraints.iter().enumerate().filter_map(|(i, c)| Some((i as u32, c.name.as_str(), c.kind.index_columns()?)))
    }

    /// The Arrow schema of the table's rows: fields in SQL order, each with its SQL type and column id as metadata.
    pub fn arrow_schema(&self) -> SchemaRef {
        self.made_schema(&self.arrow.exact, |column| column.nullable || column.had_nulls)
    }

    /// The same for rows whose NOT NULL constraints are still to be checked.
    pub fn arrow_schema_nullable(&self) -> SchemaRef {
        self.made_schema(&self.arrow.nullable, |_| true)
    }

    fn made_schema(&self, kept: &OnceLock<MadeSchema>, nullable: impl Fn(&ColumnDef) -> bool) -> SchemaRef {
        let make = || (self.columns.iter().map(|c| (c.id, c.ty, nullable(c))).collect(), self.schema_with(&nullable));
        let (columns, schema) = kept.get_or_init(make);
        let same = |((made, field), now): ((&(ColumnId, SqlType, bool), &FieldRef), &ColumnDef)| {
            *made == (now.id, now.ty, nullable(now)) && *field.name() == now.name
        };
        // The columns of a definition in the making may have changed since.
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
            arrow: Default::default(),
        })
    }

    #[test]
    fn tables_are_found_by_the_names_that_they_have_now() {
        let mut catalog = Catalog::default();
        catalog.tables.extend([(TableId(1), table(1, "a")), (TableId(2), table(2, "b"))]);
        let found = |catalog: &Catalog, name: &str| catalog.table_by_name(SchemaId(1), name).map(|table| table.id.0);
        assert_eq!(["a", "b", "c"].map(|name| found(&catalog, name)), [Some(1), Some(2), None]);
        // Renamed, dropped and made since somebody asked.
        catalog.tables.extend([(TableId(1), table(1, "c")), (TableId(3), table(3, "a"))]);
        catalog.tables.remove(&TableId(2));
        assert_eq!(["a", "b", "c"].map(|name| found(&catalog, name)), [Some(3), None, Some(1)]);
        assert_eq!(catalog.table_by_name(SchemaId(2), "a"), None);
    }
}
