//! Conversions between Quire's types and protobuf messages. Encoding cannot fail; decoding is checked.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quire_types as t;
use roaring::RoaringTreemap;

pub use self::region::{decode_regions, encode_regions};
use crate::v1 as p;

/// The error for an invalid protobuf message, with the name of the offending field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub struct Malformed(pub &'static str);

type Result<T> = std::result::Result<T, Malformed>;

fn required<T>(value: Option<T>, field: &'static str) -> Result<T> {
    value.ok_or(Malformed(field))
}

fn all<P, T>(messages: Vec<P>) -> Result<Vec<T>>
where
    T: TryFrom<P, Error = Malformed>,
{
    messages.into_iter().map(T::try_from).collect()
}

fn ids(columns: &[t::ColumnId]) -> Vec<u32> {
    columns.iter().map(|c| c.0).collect()
}

fn column_ids(ids: Vec<u32>) -> Vec<t::ColumnId> {
    ids.into_iter().map(t::ColumnId).collect()
}

// --- types and values -----------------------------------------------------------------------

impl From<t::SqlType> for p::SqlType {
    fn from(ty: t::SqlType) -> Self {
        p::SqlType { name: ty.stored_name() }
    }
}

impl TryFrom<p::SqlType> for t::SqlType {
    type Error = Malformed;

    fn try_from(ty: p::SqlType) -> Result<Self> {
        required(t::SqlType::parse_stored_name(&ty.name), "type.name")
    }
}

impl From<&t::Datum> for p::Datum {
    fn from(datum: &t::Datum) -> Self {
        use p::datum::Value;
        let value = match datum {
            t::Datum::Bool(v) => Value::Boolean(*v),
            t::Datum::Int(v) => Value::Int(*v),
            t::Datum::Float(v) => Value::Float(*v),
            t::Datum::Decimal(v) => Value::Decimal(Bytes::copy_from_slice(&v.to_be_bytes())),
            t::Datum::Text(v) => Value::Text(v.clone()),
            t::Datum::Bytes(v) => Value::Bytes(Bytes::copy_from_slice(v)),
        };
        p::Datum { value: Some(value) }
    }
}

impl TryFrom<p::Datum> for t::Datum {
    type Error = Malformed;

    fn try_from(datum: p::Datum) -> Result<Self> {
        use p::datum::Value;
        Ok(match required(datum.value, "datum.value")? {
            Value::Boolean(v) => t::Datum::Bool(v),
            Value::Int(v) => t::Datum::Int(v),
            Value::Float(v) => t::Datum::Float(v),
            Value::Decimal(v) => {
                let bytes = <[u8; 16]>::try_from(v.as_ref()).map_err(|_| Malformed("datum.decimal"))?;
                t::Datum::Decimal(i128::from_be_bytes(bytes))
            }
            Value::Text(v) => t::Datum::Text(v),
            Value::Bytes(v) => t::Datum::Bytes(v.to_vec()),
        })
    }
}

// --- catalog ----------------------------------------------------------------------------------

impl From<&t::SchemaDef> for p::SchemaDef {
    fn from(schema: &t::SchemaDef) -> Self {
        p::SchemaDef { id: schema.id.0, name: schema.name.clone(), database: schema.database.0 }
    }
}

impl From<p::SchemaDef> for t::SchemaDef {
    fn from(schema: p::SchemaDef) -> Self {
        t::SchemaDef { id: t::SchemaId(schema.id), name: schema.name, database: t::DatabaseId(schema.database) }
    }
}

impl From<&t::ColumnDef> for p::ColumnDef {
    fn from(column: &t::ColumnDef) -> Self {
        p::ColumnDef {
            id: column.id.0,
            name: column.name.clone(),
            r#type: Some(column.ty.into()),
            nullable: column.nullable,
            default_sql: column.default.clone(),
            missing: column.missing.as_ref().map(Into::into),
            had_nulls: column.had_nulls,
            is_virtual: column.is_virtual,
            not_null_name: column.not_null.name.clone(),
            not_null_no_inherit: column.not_null.no_inherit,
            not_null_not_valid: column.not_null.not_valid,
            domain: column.domain.map_or(0, |id| id.0),
            digits: column.digits.map(u32::from),
            collation: column.collation.as_ref().map(Into::into),
            generated: column.generated.as_ref().map(|generated| match generated {
                t::Generated::Identity { sequence, always } => {
                    p::column_def::Generated::Identity(p::Identity { sequence: sequence.0, always: *always })
                }
                t::Generated::Stored(sql) => p::column_def::Generated::Stored(sql.clone()),
            }),
        }
    }
}

impl TryFrom<p::ColumnDef> for t::ColumnDef {
    type Error = Malformed;

    fn try_from(column: p::ColumnDef) -> Result<Self> {
        Ok(t::ColumnDef {
            id: t::ColumnId(column.id),
            name: column.name,
            ty: required(column.r#type, "column.type")?.try_into()?,
            nullable: column.nullable,
            default: column.default_sql,
            collation: column.collation.map(Into::into),
            missing: column.missing.map(TryInto::try_into).transpose()?,
            had_nulls: column.had_nulls,
            is_virtual: column.is_virtual,
            not_null: t::NotNullOptions {
                name: column.not_null_name,
                no_inherit: column.not_null_no_inherit,
                not_valid: column.not_null_not_valid,
            },
            domain: (column.domain != 0).then_some(t::TypeId(column.domain)),
            digits: column.digits.map(|digits| u8::try_from(digits).map_err(|_| Malformed("column.digits"))).transpose()?,
            generated: column.generated.map(|generated| match generated {
                p::column_def::Generated::Identity(identity) => {
                    t::Generated::Identity { sequence: t::TableId(identity.sequence), always: identity.always }
                }
                p::column_def::Generated::Stored(sql) => t::Generated::Stored(sql),
            }),
        })
    }
}

fn action_to_wire(action: t::ReferentialAction) -> i32 {
    match action {
        t::ReferentialAction::NoAction => p::ReferentialAction::NoAction,
        t::ReferentialAction::Restrict => p::ReferentialAction::Restrict,
        t::ReferentialAction::Cascade => p::ReferentialAction::Cascade,
        t::ReferentialAction::SetNull => p::ReferentialAction::SetNull,
        t::ReferentialAction::SetDefault => p::ReferentialAction::SetDefault,
    }
    .into()
}

fn action_from_wire(action: i32) -> Result<t::ReferentialAction> {
    Ok(match p::ReferentialAction::try_from(action).map_err(|_| Malformed("foreign_key.action"))? {
        p::ReferentialAction::NoAction => t::ReferentialAction::NoAction,
        p::ReferentialAction::Restrict => t::ReferentialAction::Restrict,
        p::ReferentialAction::Cascade => t::ReferentialAction::Cascade,
        p::ReferentialAction::SetNull => t::ReferentialAction::SetNull,
        p::ReferentialAction::SetDefault => t::ReferentialAction::SetDefault,
    })
}

fn deferrable_to_wire(deferrable: t::Deferrable) -> i32 {
    match deferrable {
        t::Deferrable::Not => p::Deferrable::Not,
        t::Deferrable::InitiallyImmediate => p::Deferrable::InitiallyImmediate,
        t::Deferrable::InitiallyDeferred => p::Deferrable::InitiallyDeferred,
    }
    .into()
}

fn deferrable_from_wire(deferrable: i32) -> Result<t::Deferrable> {
    Ok(match p::Deferrable::try_from(deferrable).map_err(|_| Malformed("constraint.deferrable"))? {
        p::Deferrable::Not => t::Deferrable::Not,
        p::Deferrable::InitiallyImmediate => t::Deferrable::InitiallyImmediate,
        p::Deferrable::InitiallyDeferred => t::Deferrable::InitiallyDeferred,
    })
}

impl From<&t::ConstraintDef> for p::ConstraintDef {
    fn from(constraint: &t::ConstraintDef) -> Self {
        use p::constraint_def::Kind;
        let deferrable = deferrable_to_wire(constraint.deferrable);
        let kind = match &constraint.kind {
            t::ConstraintKind::PrimaryKey(columns) => Kind::PrimaryKey(p::ColumnIds { ids: ids(columns) }),
            t::ConstraintKind::Unique(columns) => Kind::Unique(p::ColumnIds { ids: ids(columns) }),
            t::ConstraintKind::Check(sql) => Kind::Check(sql.clone()),
            t::ConstraintKind::ForeignKey { columns, references, referenced, on_delete, on_update, full } => {
                Kind::ForeignKey(p::ForeignKey {
                    columns: ids(columns),
                    references_table: references.0,
                    referenced: ids(referenced),
                    on_delete: action_to_wire(*on_delete),
                    on_update: action_to_wire(*on_update),
                    deferrable,
                    full: *full,
                })
            }
            t::ConstraintKind::Index { columns, unique, form: None } => Kind::Index(p::IndexDef { columns: ids(columns), unique: *unique }),
            t::ConstraintKind::Index { unique, form: Some(form), .. } => Kind::FormedIndex(index_form::to_wire(*unique, form)),
        };
        // Foreign keys had their own field for this before other keys could be deferred.
        let apart = matches!(kind, Kind::ForeignKey(_));
        p::ConstraintDef {
            name: constraint.name.clone(),
            kind: Some(kind),
            deferrable: if apart { 0 } else { deferrable },
            not_valid: constraint.not_valid,
            not_enforced: constraint.not_enforced,
            no_inherit: constraint.no_inherit,
            set_on_delete: constraint.set_on_delete.clone(),
            has_disabled_triggers: constraint.has_disabled_triggers,
            is_clustered: constraint.is_clustered,
            is_replica_identity: constraint.is_replica_identity,
        }
    }
}

impl TryFrom<p::ConstraintDef> for t::ConstraintDef {
    type Error = Malformed;

    fn try_from(constraint: p::ConstraintDef) -> Result<Self> {
        use p::constraint_def::Kind;
        let mut deferrable = deferrable_from_wire(constraint.deferrable)?;
        let kind = match required(constraint.kind, "constraint.kind")? {
            Kind::PrimaryKey(columns) => t::ConstraintKind::PrimaryKey(column_ids(columns.ids)),
            Kind::Unique(columns) => t::ConstraintKind::Unique(column_ids(columns.ids)),
            Kind::Check(sql) => t::ConstraintKind::Check(sql),
            Kind::ForeignKey(key) => {
                deferrable = deferrable_from_wire(key.deferrable)?;
                t::ConstraintKind::ForeignKey {
                    columns: column_ids(key.columns),
                    references: t::TableId(key.references_table),
                    referenced: column_ids(key.referenced),
                    on_delete: action_from_wire(key.on_delete)?,
                    on_update: action_from_wire(key.on_update)?,
                    full: key.full,
                }
            }
            Kind::Index(index) => t::ConstraintKind::Index { columns: column_ids(index.columns), unique: index.unique, form: None },
            Kind::FormedIndex(index) => index_form::from_wire(index)?,
        };
        Ok(t::ConstraintDef {
            name: constraint.name,
            kind,
            deferrable,
            not_valid: constraint.not_valid,
            not_enforced: constraint.not_enforced,
            no_inherit: constraint.no_inherit,
            set_on_delete: constraint.set_on_delete,
            has_disabled_triggers: constraint.has_disabled_triggers,
            is_clustered: constraint.is_clustered,
            is_replica_identity: constraint.is_replica_identity,
        })
    }
}

impl From<&t::TableDef> for p::TableDef {
    fn from(table: &t::TableDef) -> Self {
        p::TableDef {
            id: table.id.0,
            schema: table.schema.0,
            name: table.name.clone(),
            version: table.version,
            columns: table.columns.iter().map(Into::into).collect(),
            next_column_id: table.next_column_id.0,
            constraints: table.constraints.iter().map(Into::into).collect(),
            clustering: ids(&table.clustering),
            earlier_writes: table.earlier.writes,
            earlier_reads: table.earlier.reads,
            row_security: policies::to_wire(&table.row_security),
            inheritance: inheritance::to_wire(&table.inheritance),
            replica_identity: replication::identity_to_wire(table.replica_identity),
            foreign: table.foreign.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<p::TableDef> for t::TableDef {
    type Error = Malformed;

    fn try_from(table: p::TableDef) -> Result<Self> {
        let table = t::TableDef {
            id: t::TableId(table.id),
            schema: t::SchemaId(table.schema),
            name: table.name,
            version: table.version,
            columns: all(table.columns)?,
            next_column_id: t::ColumnId(table.next_column_id),
            constraints: all(table.constraints)?,
            clustering: column_ids(table.clustering),
            earlier: t::EarlierVersions { writes: table.earlier_writes, reads: table.earlier_reads },
            row_security: policies::from_wire(table.row_security)?,
            inheritance: inheritance::from_wire(table.inheritance)?,
            replica_identity: replication::identity_from_wire(table.replica_identity)?,
            foreign: table.foreign.map(t::ForeignTable::try_from).transpose()?.map(Arc::new),
            arrow: t::MadeSchemas::default(),
        };
        let known = |columns: &[t::ColumnId]| columns.iter().all(|id| table.column(*id).is_some());
        let keys = table.constraints.iter().all(|constraint| match (constraint.kind.index_form(), constraint.kind.index_columns()) {
            (Some(form), _) => form.columns().all(|id| table.column(id).is_some()),
            (None, Some(columns)) => !columns.is_empty() && known(columns),
            (None, None) => true,
        });
        if !known(&table.clustering) || !keys {
            return Err(Malformed("table.constraints"));
        }
        Ok(table)
    }
}

impl From<&t::ViewDef> for p::ViewDef {
    fn from(view: &t::ViewDef) -> Self {
        let columns = view.columns.iter().map(|(name, ty)| p::ViewColumn { name: name.clone(), r#type: Some((*ty).into()) });
        p::ViewDef {
            id: view.id.0,
            schema: view.schema.0,
            name: view.name.clone(),
            sql: view.sql.clone(),
            columns: columns.collect(),
            reads: view.reads.iter().map(view_read_to_wire).collect(),
            defaults: view.defaults.iter().map(|(column, sql)| p::ViewDefault { column: *column as u32, sql: sql.clone() }).collect(),
            security_barrier: view.options.security_barrier,
            security_invoker: view.options.security_invoker,
            check: view_check_to_wire(view.options.check),
            unpopulated: view.options.unpopulated,
            refresh_every_ms: view.options.refresh_every_ms,
            settings: view.settings.as_ref().map(view_settings_to_wire),
        }
    }
}

impl TryFrom<p::ViewDef> for t::ViewDef {
    type Error = Malformed;

    fn try_from(view: p::ViewDef) -> Result<Self> {
        let column = |c: p::ViewColumn| Ok((c.name, required(c.r#type, "view.column.type")?.try_into()?));
        if view.defaults.iter().any(|default| default.column as usize >= view.columns.len()) {
            return Err(Malformed("view.default.column"));
        }
        Ok(t::ViewDef {
            id: t::TableId(view.id),
            schema: t::SchemaId(view.schema),
            name: view.name,
            sql: view.sql,
            columns: view.columns.into_iter().map(column).collect::<Result<_>>()?,
            reads: view.reads.into_iter().map(view_read).collect(),
            defaults: view.defaults.into_iter().map(|default| (default.column as usize, default.sql)).collect(),
            options: t::ViewOptions {
                security_barrier: view.security_barrier,
                security_invoker: view.security_invoker,
                check: view_check_from_wire(view.check)?,
                unpopulated: view.unpopulated,
                refresh_every_ms: view.refresh_every_ms,
            },
            settings: view.settings.map(view_settings),
        })
    }
}

fn view_settings_to_wire(settings: &t::ViewSettings) -> p::ViewSettings {
    let schema = |schema: &t::KeptSchema| p::view_settings::Schema { id: schema.id.map(|id| id.0), name: schema.name.clone() };
    let setting = |(name, value): &(String, String)| p::view_settings::Setting { name: name.clone(), value: value.clone() };
    p::ViewSettings {
        search_path: settings.search_path.iter().map(schema).collect(),
        values: settings.values.iter().map(setting).collect(),
    }
}

fn view_settings(settings: p::ViewSettings) -> t::ViewSettings {
    let schemas = settings.search_path.into_iter().map(|schema| t::KeptSchema { id: schema.id.map(t::SchemaId), name: schema.name });
    let values = settings.values.into_iter().map(|setting| (setting.name, setting.value));
    t::ViewSettings { search_path: schemas.collect(), values: values.collect() }
}

fn view_check_to_wire(check: Option<t::ViewCheck>) -> i32 {
    let check = match check {
        None => p::ViewCheck::None,
        Some(t::ViewCheck::Local) => p::ViewCheck::Local,
        Some(t::ViewCheck::Cascaded) => p::ViewCheck::Cascaded,
    };
    check.into()
}

fn view_check_from_wire(check: i32) -> Result<Option<t::ViewCheck>> {
    Ok(match p::ViewCheck::try_from(check).map_err(|_| Malformed("view.check"))? {
        p::ViewCheck::None => None,
        p::ViewCheck::Local => Some(t::ViewCheck::Local),
        p::ViewCheck::Cascaded => Some(t::ViewCheck::Cascaded),
    })
}

fn view_read_to_wire(read: &t::ViewRead) -> p::ViewRead {
    p::ViewRead {
        id: read.id.0,
        schema: read.schema.clone(),
        name: read.name.clone(),
        columns: read.columns.iter().map(|(id, name)| p::view_read::Column { id: id.0, name: name.clone() }).collect(),
    }
}

fn view_read(read: p::ViewRead) -> t::ViewRead {
    t::ViewRead {
        id: t::TableId(read.id),
        schema: read.schema,
        name: read.name,
        columns: read.columns.into_iter().map(|c| (t::ColumnId(c.id), c.name)).collect(),
    }
}

impl From<&t::CatalogChange> for p::CatalogChange {
    fn from(change: &t::CatalogChange) -> Self {
        use p::catalog_change::Change;
        let change = match change {
            t::CatalogChange::CreateSchema(schema) => Change::CreateSchema(schema.into()),
            t::CatalogChange::RenameSchema { schema, from } => {
                Change::RenameSchema(p::RenameSchema { schema: Some(schema.into()), from: from.clone() })
            }
            t::CatalogChange::DropSchema(id) => Change::DropSchema(id.0),
            t::CatalogChange::CreateTable(table) => Change::CreateTable(table.into()),
            t::CatalogChange::ReplaceTable(table) => Change::ReplaceTable(table.into()),
            t::CatalogChange::DropTable { id, version } => Change::DropTable(p::DropTable { id: id.0, version: *version }),
            t::CatalogChange::CreateView { view, replace } => {
                Change::CreateView(p::CreateView { view: Some(view.into()), replace: *replace })
            }
            t::CatalogChange::DropView(id) => Change::DropView(id.0),
            t::CatalogChange::CreateSequence(sequence) => Change::CreateSequence(sequence.into()),
            t::CatalogChange::ReplaceSequence { sequence, from } => {
                Change::ReplaceSequence(p::ReplaceSequence { sequence: Some(sequence.into()), from: Some((*from).into()) })
            }
            t::CatalogChange::MoveSequence { id, from, to } => {
                Change::MoveSequence(p::MoveSequence { id: id.0, from: Some((*from).into()), to: Some((*to).into()) })
            }
            t::CatalogChange::DropSequence(id) => Change::DropSequence(id.0),
            t::CatalogChange::SetComment { target, text } => {
                Change::SetComment(p::SetComment { target: Some(target.into()), text: text.as_ref().map(|text| text.to_string()) })
            }
            t::CatalogChange::Access(change) => Change::Access(change.into()),
            t::CatalogChange::Type(change) => Change::Type(change.into()),
            t::CatalogChange::Function(change) => Change::Function(change.into()),
            t::CatalogChange::Trigger(change) => Change::Trigger(change.into()),
            t::CatalogChange::TextObject(change) => Change::TextObject(change.into()),
            t::CatalogChange::Publication(change) => Change::Publication(change.into()),
            t::CatalogChange::Server(change) => Change::Server(change.into()),
            t::CatalogChange::EventTrigger(change) => Change::EventTrigger(change.into()),
            t::CatalogChange::Extension { database, name, was, now } => Change::Extension(p::ExtensionChange {
                name: name.clone(),
                was: was.map(|extension| extension.schema.0),
                now: now.map(|extension| extension.schema.0),
                was_owner: was.and_then(|extension| extension.owner).map(|role| role.0),
                now_owner: now.and_then(|extension| extension.owner).map(|role| role.0),
                database: database.0,
            }),
            t::CatalogChange::Database(change) => Change::Database(change.into()),
        };
        p::CatalogChange { change: Some(change) }
    }
}

impl TryFrom<p::CatalogChange> for t::CatalogChange {
    type Error = Malformed;

    fn try_from(change: p::CatalogChange) -> Result<Self> {
        use p::catalog_change::Change;
        Ok(match required(change.change, "catalog_change.change")? {
            Change::CreateSchema(schema) => t::CatalogChange::CreateSchema(schema.into()),
            Change::RenameSchema(rename) => {
                t::CatalogChange::RenameSchema { schema: required(rename.schema, "rename_schema.schema")?.into(), from: rename.from }
            }
            Change::DropSchema(id) => t::CatalogChange::DropSchema(t::SchemaId(id)),
            Change::CreateTable(table) => t::CatalogChange::CreateTable(table.try_into()?),
            Change::ReplaceTable(table) => t::CatalogChange::ReplaceTable(table.try_into()?),
            Change::DropTable(drop) => t::CatalogChange::DropTable { id: t::TableId(drop.id), version: drop.version },
            Change::CreateView(create) => {
                t::CatalogChange::CreateView { view: required(create.view, "create_view.view")?.try_into()?, replace: create.replace }
            }
            Change::DropView(id) => t::CatalogChange::DropView(t::TableId(id)),
            Change::CreateSequence(sequence) => t::CatalogChange::CreateSequence(sequence.try_into()?),
            Change::ReplaceSequence(replace) => t::CatalogChange::ReplaceSequence {
                sequence: required(replace.sequence, "replace_sequence.sequence")?.try_into()?,
                from: required(replace.from, "replace_sequence.from")?.into(),
            },
            Change::MoveSequence(moved) => t::CatalogChange::MoveSequence {
                id: t::TableId(moved.id),
                from: required(moved.from, "move_sequence.from")?.into(),
                to: required(moved.to, "move_sequence.to")?.into(),
            },
            Change::DropSequence(id) => t::CatalogChange::DropSequence(t::TableId(id)),
            Change::SetComment(set) => t::CatalogChange::SetComment {
                target: required(set.target, "set_comment.target")?.try_into()?,
                text: set.text.map(Into::into),
            },
            Change::Access(change) => t::CatalogChange::Access(change.try_into()?),
            Change::Type(change) => t::CatalogChange::Type(change.try_into()?),
            Change::Function(change) => t::CatalogChange::Function(change.try_into()?),
            Change::Trigger(change) => t::CatalogChange::Trigger(change.try_into()?),
            Change::TextObject(change) => t::CatalogChange::TextObject(change.try_into()?),
            Change::Publication(change) => t::CatalogChange::Publication(change.try_into()?),
            Change::Server(change) => t::CatalogChange::Server(change.try_into()?),
            Change::EventTrigger(change) => t::CatalogChange::EventTrigger(change.try_into()?),
            Change::Extension(change) => {
                let extension = |schema, owner: Option<u32>| t::ExtensionDef { schema: t::SchemaId(schema), owner: owner.map(t::RoleId) };
                let was = change.was.map(|schema| extension(schema, change.was_owner));
                let now = change.now.map(|schema| extension(schema, change.now_owner));
                t::CatalogChange::Extension { database: t::DatabaseId(change.database), name: change.name, was, now }
            }
            Change::Database(change) => t::CatalogChange::Database(change.into()),
        })
    }
}

// --- manifest -----------------------------------------------------------------------------------

impl From<&t::PageMeta> for p::PageMeta {
    fn from(page: &t::PageMeta) -> Self {
        p::PageMeta {
            offset: page.offset,
            length: page.length,
            checksum: page.checksum,
            nulls: page.nulls,
            min: page.min.as_ref().map(Into::into),
            max: page.max.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<p::PageMeta> for t::PageMeta {
    type Error = Malformed;

    fn try_from(page: p::PageMeta) -> Result<Self> {
        Ok(t::PageMeta {
            offset: page.offset,
            length: page.length,
            checksum: page.checksum,
            nulls: page.nulls,
            min: page.min.map(TryInto::try_into).transpose()?,
            max: page.max.map(TryInto::try_into).transpose()?,
        })
    }
}

impl From<&t::SegmentMeta> for p::SegmentMeta {
    fn from(segment: &t::SegmentMeta) -> Self {
        p::SegmentMeta {
            id: segment.id.0,
            table: segment.table.0,
            term: segment.term.0,
            rows: segment.rows,
            bytes: segment.bytes,
            row_id_base: match segment.row_ids {
                t::RowIds::Base(base) => Some(base.0),
                t::RowIds::Column => None,
            },
            row_id_min: segment.row_id_min.0,
            row_id_max: segment.row_id_max.0,
            footer: segment.footer.clone(),
            columns: segment.columns.iter().map(|c| p::ColumnStats { column: c.column.0, sketch: c.sketch.clone() }).collect(),
            row_groups: segment
                .row_groups
                .iter()
                .map(|g| p::RowGroupMeta { rows: g.rows, pages: g.pages.iter().map(Into::into).collect() })
                .collect(),
        }
    }
}

impl TryFrom<p::SegmentMeta> for t::SegmentMeta {
    type Error = Malformed;

    fn try_from(segment: p::SegmentMeta) -> Result<Self> {
        let columns = segment.columns.len();
        let mut rows = 0u64;
        let mut row_groups = Vec::with_capacity(segment.row_groups.len());
        for group in segment.row_groups {
            if group.pages.len() != columns {
                return Err(Malformed("segment.row_groups.pages"));
            }
            rows += u64::from(group.rows);
            row_groups.push(t::RowGroupMeta { rows: group.rows, pages: all(group.pages)? });
        }
        if rows != segment.rows {
            return Err(Malformed("segment.rows"));
        }
        Ok(t::SegmentMeta {
            id: t::SegmentId(segment.id),
            table: t::TableId(segment.table),
            term: t::Term(segment.term),
            rows: segment.rows,
            bytes: segment.bytes,
            row_ids: segment.row_id_base.map_or(t::RowIds::Column, |base| t::RowIds::Base(t::RowId(base))),
            row_id_min: t::RowId(segment.row_id_min),
            row_id_max: t::RowId(segment.row_id_max),
            footer: segment.footer,
            columns: segment.columns.into_iter().map(|c| t::ColumnStats { column: t::ColumnId(c.column), sketch: c.sketch }).collect(),
            row_groups,
        })
    }
}

impl From<&t::DeltaMeta> for p::DeltaMeta {
    fn from(delta: &t::DeltaMeta) -> Self {
        p::DeltaMeta { first: delta.first.0, rows: delta.rows, bytes: delta.bytes, version: delta.version, lsn: delta.lsn.0 }
    }
}

impl From<p::DeltaMeta> for t::DeltaMeta {
    fn from(delta: p::DeltaMeta) -> Self {
        t::DeltaMeta { first: t::RowId(delta.first), rows: delta.rows, bytes: delta.bytes, version: delta.version, lsn: t::Lsn(delta.lsn) }
    }
}

// --- row sets -----------------------------------------------------------------------------------

/// The maximum number of rows in a decoded bitmap: 256 MiB of bits. A few bytes of runs could otherwise stand for more rows than fit into
/// memory.
const SET_ROWS_MAX: u64 = 1 << 31;

/// Serializes a set of row ids as one roaring bitmap. The empty set gives no bytes.
pub fn encode_rows(rows: &t::RowSet) -> Bytes {
    if rows.is_empty() { Bytes::new() } else { set_bytes(rows) }
}

/// Serializes a set of row ids as a roaring bitmap, even if it is empty.
fn set_bytes(rows: &t::RowSet) -> Bytes {
    match rows.single() {
        // The encoder clones the bytes, for which copied bytes would need a second allocation.
        Some(row) => Bytes::from_owner(single_row_bitmap(row)),
        None => bitmap_bytes(rows.iter()),
    }
}

/// Serializes a single row id as [`bitmap_bytes`] would, as a fast path for the most common delete. Each storage node writes such a set
/// twice per table of a commit.
fn single_row_bitmap(row: t::RowId) -> [u8; 30] {
    let [a, b, c, d, e, f, g, h] = row.0.to_le_bytes();
    // One bitmap and its upper bits; the cookie; one container, its middle bits, its length less one and its offset; the lower bits.
    [1, 0, 0, 0, 0, 0, 0, 0, e, f, g, h, 0x3a, 0x30, 0, 0, 1, 0, 0, 0, c, d, 0, 0, 16, 0, 0, 0, a, b]
}

/// Decodes a serialized bitmap that holds exactly one row id; `None` for any other bytes.
fn single_row(bytes: &[u8]) -> Option<t::RowId> {
    let bytes = <[u8; 30]>::try_from(bytes).ok()?;
    let row = t::RowId(u64::from_le_bytes([28, 29, 20, 21, 8, 9, 10, 11].map(|at| bytes[at])));
    (single_row_bitmap(row) == bytes).then_some(row)
}

fn bitmap_bytes(rows: impl Iterator<Item = t::RowId>) -> Bytes {
    let set = t::row_bitmap(rows);
    let mut bytes = Vec::with_capacity(set.serialized_size());
    set.serialize_into(&mut bytes).expect("writing to a vector does not fail");
    bytes.into()
}

/// Deserializes a set of row ids from a roaring bitmap. An error names `field`.
pub fn decode_rows(bytes: &[u8], field: &'static str) -> Result<t::RowSet> {
    if bytes.is_empty() {
        return Ok(t::RowSet::default());
    }
    if let Some(row) = single_row(bytes) {
        let mut set = t::RowSet::default();
        set.insert(row);
        return Ok(set);
    }
    let set = RoaringTreemap::deserialize_from(bytes).map_err(|_| Malformed(field))?;
    if set.len() > SET_ROWS_MAX {
        return Err(Malformed(field));
    }
    Ok(set.iter().map(t::RowId).collect())
}

// --- the log ----------------------------------------------------------------------------------

impl From<&t::TableWrite> for p::TableWrite {
    fn from(write: &t::TableWrite) -> Self {
        p::TableWrite {
            table: write.table.0,
            version: write.version,
            truncate: write.truncate,
            rows: write.rows.clone(),
            row_count: write.row_count,
            segments: write.segments.iter().map(Into::into).collect(),
            deletes: write.deletes.iter().map(|r| r.0).collect(),
            segment_deletes: write.segment_deletes.clone(),
            keys: key_asserts(&write.keys),
            all_keys: write.all_keys,
            key_reads: write.key_reads.iter().map(|k| p::KeyAssert { constraint: k.constraint, hash: k.hash }).collect(),
            all_key_reads: write.all_key_reads,
            unwritten: write.unwritten,
            deleted_set: encode_rows(&write.deleted_set),
            segment_deleted_set: encode_rows(&write.segment_deleted_set),
            share: write.share.as_deref().map(Into::into),
            footprint: encode_regions(&write.footprint),
            dead_rows: write.dead_rows.clone(),
            hints: replication::hints_to_wire(write.hints),
            keys_checked_at: write.checked_at.keys.iter().map(|lsn| lsn.0).collect(),
            key_reads_checked_at: write.checked_at.key_reads.iter().map(|lsn| lsn.0).collect(),
            all_keys_checked_at: write.checked_at.all_keys.map(|lsn| lsn.0),
            all_key_reads_checked_at: write.checked_at.all_key_reads.map(|lsn| lsn.0),
            table_checked_at: write.checked_at.table.map(|lsn| lsn.0),
            deletes_checked_at: lock::checked_to_wire(&write.checked_at.deletes),
        }
    }
}

impl TryFrom<p::TableWrite> for t::TableWrite {
    type Error = Malformed;

    fn try_from(write: p::TableWrite) -> Result<Self> {
        Ok(t::TableWrite {
            table: t::TableId(write.table),
            version: write.version,
            truncate: write.truncate,
            rows: write.rows,
            row_count: write.row_count,
            segments: all(write.segments)?,
            deletes: write.deletes.into_iter().map(t::RowId).collect(),
            segment_deletes: write.segment_deletes,
            keys: write.keys.into_iter().map(|k| t::KeyAssert { constraint: k.constraint, hash: k.hash }).collect(),
            all_keys: write.all_keys,
            key_reads: write.key_reads.into_iter().map(|k| t::KeyAssert { constraint: k.constraint, hash: k.hash }).collect(),
            all_key_reads: write.all_key_reads,
            unwritten: write.unwritten,
            deleted_set: decode_rows(&write.deleted_set, "write.deleted_set")?,
            segment_deleted_set: decode_rows(&write.segment_deleted_set, "write.segment_deleted_set")?,
            share: write.share.map(TryInto::try_into).transpose()?.map(Box::new),
            footprint: decode_regions(write.footprint, t::FOOTPRINT_REGIONS_MAX)?,
            dead_rows: write.dead_rows,
            hints: replication::hints_from_wire(write.hints)?,
            checked_at: t::WriteCheckedAt {
                keys: write.keys_checked_at.into_iter().map(t::Lsn).collect(),
                key_reads: write.key_reads_checked_at.into_iter().map(t::Lsn).collect(),
                all_keys: write.all_keys_checked_at.map(t::Lsn),
                all_key_reads: write.all_key_reads_checked_at.map(t::Lsn),
                table: write.table_checked_at.map(t::Lsn),
                deletes: lock::checked_from_wire(write.deletes_checked_at)?,
            },
        })
    }
}

fn key_asserts(keys: &[t::KeyAssert]) -> Vec<p::KeyAssert> {
    keys.iter().map(|k| p::KeyAssert { constraint: k.constraint, hash: k.hash }).collect()
}

impl From<&t::TableRead> for p::TableRead {
    fn from(read: &t::TableRead) -> Self {
        let ids = |rows: &[t::RowId]| rows.iter().map(|r| r.0).collect();
        p::TableRead {
            table: read.table.0,
            version: read.version,
            whole: read.whole,
            rows: ids(&read.rows),
            absent: key_asserts(&read.absent),
            regions: encode_regions(&read.regions),
            locked: ids(&read.locked),
            shared: ids(&read.shared),
            checked_at: lock::checked_to_wire(&read.checked_at),
        }
    }
}

impl TryFrom<p::TableRead> for t::TableRead {
    type Error = Malformed;

    fn try_from(read: p::TableRead) -> Result<Self> {
        let rows = |ids: Vec<u64>| ids.into_iter().map(t::RowId).collect();
        Ok(t::TableRead {
            table: t::TableId(read.table),
            version: read.version,
            whole: read.whole,
            rows: rows(read.rows),
            absent: read.absent.into_iter().map(|k| t::KeyAssert { constraint: k.constraint, hash: k.hash }).collect(),
            regions: decode_regions(read.regions, t::READ_REGIONS_MAX)?,
            locked: rows(read.locked),
            shared: rows(read.shared),
            checked_at: lock::checked_from_wire(read.checked_at)?,
        })
    }
}

impl From<&t::Commit> for p::Commit {
    fn from(commit: &t::Commit) -> Self {
        let isolation = match commit.isolation {
            t::Isolation::ReadCommitted => p::Isolation::ReadCommitted,
            t::Isolation::RepeatableRead => p::Isolation::RepeatableRead,
            t::Isolation::Serializable => p::Isolation::Serializable,
        };
        p::Commit {
            txn_id: Bytes::from_owner(commit.txn_id.0.to_be_bytes()),
            snapshot: commit.snapshot.0,
            isolation: isolation.into(),
            catalog: commit.catalog.iter().map(Into::into).collect(),
            writes: commit.writes.iter().map(Into::into).collect(),
            reads: commit.reads.iter().map(Into::into).collect(),
            needs: commit.needs.iter().map(Into::into).collect(),
            notifications: commit.notifications.iter().map(Into::into).collect(),
            lacks_locks: commit.lacks_locks,
            over_limit: commit.over_limit,
            incarnation: commit.incarnation.unwrap_or_default().0,
            slots: commit.stream.slots.iter().map(Into::into).collect(),
            messages: commit.stream.messages.iter().map(Into::into).collect(),
            xid: xids::request_to_wire(commit.stream.xid),
        }
    }
}

impl TryFrom<p::Commit> for t::Commit {
    type Error = Malformed;

    fn try_from(commit: p::Commit) -> Result<Self> {
        let txn_id = <[u8; 16]>::try_from(commit.txn_id.as_ref()).map_err(|_| Malformed("commit.txn_id"))?;
        let isolation = match p::Isolation::try_from(commit.isolation).map_err(|_| Malformed("commit.isolation"))? {
            p::Isolation::ReadCommitted => t::Isolation::ReadCommitted,
            p::Isolation::RepeatableRead => t::Isolation::RepeatableRead,
            p::Isolation::Serializable => t::Isolation::Serializable,
        };
        Ok(t::Commit {
            txn_id: t::TxnId(u128::from_be_bytes(txn_id)),
            snapshot: t::Lsn(commit.snapshot),
            isolation,
            catalog: all(commit.catalog)?,
            writes: all(commit.writes)?,
            reads: all(commit.reads)?,
            needs: all(commit.needs)?,
            notifications: commit.notifications.into_iter().map(Into::into).collect(),
            lacks_locks: commit.lacks_locks,
            over_limit: commit.over_limit,
            incarnation: t::Incarnation::from_wire(commit.incarnation),
            stream: t::StreamRequest {
                slots: all(commit.slots)?,
                messages: commit.messages.into_iter().map(Into::into).collect(),
                xid: xids::request_from_wire(commit.xid),
            },
        })
    }
}

impl From<&t::Notification> for p::Notification {
    fn from(told: &t::Notification) -> Self {
        p::Notification { channel: told.channel.clone(), payload: told.payload.clone(), pid: told.pid, database: told.database.0 }
    }
}

impl From<p::Notification> for t::Notification {
    fn from(told: p::Notification) -> Self {
        t::Notification { channel: told.channel, payload: told.payload, pid: told.pid, database: t::DatabaseId(told.database) }
    }
}

impl From<&t::LogEntry> for p::LogEntry {
    fn from(entry: &t::LogEntry) -> Self {
        use p::log_entry::Entry;
        let entry = match entry {
            t::LogEntry::Commit(commit) => Entry::Commit(commit.into()),
            t::LogEntry::Seal(seal) => Entry::Seal(p::Seal {
                table: seal.table.0,
                version: seal.version,
                first: seal.first.0,
                end: seal.end.0,
                segments: seal.segments.iter().map(Into::into).collect(),
                dropped: encode_rows(&seal.dropped),
            }),
            t::LogEntry::Compact(compact) => Entry::Compact(p::Compact {
                table: compact.table.0,
                inputs: compact.inputs.iter().map(|s| s.0).collect(),
                outputs: compact.outputs.iter().map(Into::into).collect(),
                dropped: encode_rows(&compact.dropped),
            }),
            t::LogEntry::Abandon(txn_id) => Entry::Abandon(Bytes::from_owner(txn_id.0.to_be_bytes())),
        };
        p::LogEntry { entry: Some(entry) }
    }
}

impl TryFrom<p::LogEntry> for t::LogEntry {
    type Error = Malformed;

    fn try_from(entry: p::LogEntry) -> Result<Self> {
        use p::log_entry::Entry;
        Ok(match required(entry.entry, "log_entry.entry")? {
            Entry::Commit(commit) => t::LogEntry::Commit(commit.try_into()?),
            Entry::Seal(seal) => t::LogEntry::Seal(t::Seal {
                table: t::TableId(seal.table),
                version: seal.version,
                first: t::RowId(seal.first),
                end: t::RowId(seal.end),
                segments: all(seal.segments)?,
                dropped: decode_rows(&seal.dropped, "seal.dropped")?,
            }),
            Entry::Compact(compact) => t::LogEntry::Compact(t::Compact {
                table: t::TableId(compact.table),
                inputs: compact.inputs.into_iter().map(t::SegmentId).collect(),
                outputs: all(compact.outputs)?,
                dropped: decode_rows(&compact.dropped, "compact.dropped")?,
            }),
            Entry::Abandon(txn_id) => {
                let txn_id = <[u8; 16]>::try_from(txn_id.as_ref()).map_err(|_| Malformed("log_entry.abandon"))?;
                t::LogEntry::Abandon(t::TxnId(u128::from_be_bytes(txn_id)))
            }
        })
    }
}

/// Serializes a log entry as it is stored in the log.
pub fn encode_entry(entry: &t::LogEntry) -> Bytes {
    p::LogEntry::from(entry).encode_to_vec().into()
}

/// Deserializes and validates a log entry.
pub fn decode_entry(bytes: Bytes) -> Result<t::LogEntry> {
    p::LogEntry::decode(bytes).map_err(|_| Malformed("log entry"))?.try_into()
}

impl From<&t::Outcome> for p::Outcome {
    fn from(outcome: &t::Outcome) -> Self {
        use p::outcome::{Conflict, Outcome};
        let over_limit = if let t::Outcome::OverLimit { bytes_max } = outcome { Some(*bytes_max) } else { None };
        let outcome = match outcome {
            t::Outcome::Committed(lsn) => Outcome::Committed(lsn.0),
            t::Outcome::RowConflict { table, row } => Outcome::RowConflict(Conflict { table: table.0, row: row.0, constraint: None }),
            t::Outcome::KeyConflict { table, constraint } => {
                Outcome::KeyConflict(Conflict { table: table.0, row: 0, constraint: *constraint })
            }
            t::Outcome::ReadConflict { table } => Outcome::ReadConflict(table.0),
            t::Outcome::SchemaConflict { table } => Outcome::SchemaConflict(table.0),
            t::Outcome::CatalogConflict(why) => Outcome::CatalogConflict(why.clone()),
            t::Outcome::SnapshotTooOld => Outcome::SnapshotTooOld(true),
            t::Outcome::FutureSnapshot => Outcome::FutureSnapshot(true),
            t::Outcome::Refused(why) => Outcome::Refused(why.clone()),
            t::Outcome::Stale => Outcome::Stale(true),
            t::Outcome::Denied(why) => Outcome::Denied(why.clone()),
            t::Outcome::LacksLocks => Outcome::LacksLocks(true),
            t::Outcome::Expelled => Outcome::Expelled(true),
            t::Outcome::Abandoned => Outcome::Abandoned(true),
            t::Outcome::ReadOnly => Outcome::ReadOnly(true),
            // A compute node of an earlier version would fail its whole request at an outcome that it does not know.
            t::Outcome::OverLimit { bytes_max } => {
                Outcome::Refused(format!("the database would exceed its size limit of {bytes_max} bytes"))
            }
        };
        p::Outcome { outcome: Some(outcome), over_limit }
    }
}

impl TryFrom<p::Outcome> for t::Outcome {
    type Error = Malformed;

    fn try_from(outcome: p::Outcome) -> Result<Self> {
        use p::outcome::Outcome;
        if let Some(bytes_max) = outcome.over_limit {
            return Ok(t::Outcome::OverLimit { bytes_max });
        }
        Ok(match required(outcome.outcome, "outcome.outcome")? {
            Outcome::Committed(lsn) => t::Outcome::Committed(t::Lsn(lsn)),
            Outcome::RowConflict(c) => t::Outcome::RowConflict { table: t::TableId(c.table), row: t::RowId(c.row) },
            Outcome::KeyConflict(c) => t::Outcome::KeyConflict { table: t::TableId(c.table), constraint: c.constraint },
            Outcome::ReadConflict(table) => t::Outcome::ReadConflict { table: t::TableId(table) },
            Outcome::SchemaConflict(table) => t::Outcome::SchemaConflict { table: t::TableId(table) },
            Outcome::CatalogConflict(why) => t::Outcome::CatalogConflict(why),
            Outcome::SnapshotTooOld(_) => t::Outcome::SnapshotTooOld,
            Outcome::FutureSnapshot(_) => t::Outcome::FutureSnapshot,
            Outcome::Refused(why) => t::Outcome::Refused(why),
            Outcome::Stale(_) => t::Outcome::Stale,
            Outcome::Denied(why) => t::Outcome::Denied(why),
            Outcome::LacksLocks(_) => t::Outcome::LacksLocks,
            Outcome::Expelled(_) => t::Outcome::Expelled,
            Outcome::Abandoned(_) => t::Outcome::Abandoned,
            Outcome::ReadOnly(_) => t::Outcome::ReadOnly,
        })
    }
}

impl From<&t::Change> for p::Change {
    fn from(change: &t::Change) -> Self {
        use p::change::{Change, DeltaAdded, DeltaRange, RowLimit, RowsDeleted, SegmentRemoved};
        let xid = if let t::Change::Xid(xid) = change { Some((*xid).into()) } else { None };
        let change = match change {
            t::Change::Catalog(change) => Change::Catalog(change.as_ref().into()),
            t::Change::Truncated(table) => Change::Truncated(table.0),
            t::Change::DeltaAdded { table, delta } => Change::DeltaAdded(DeltaAdded { table: table.0, delta: Some(delta.into()) }),
            t::Change::DeltaSealed { table, first, end } => Change::DeltaSealed(DeltaRange { table: table.0, first: first.0, end: end.0 }),
            t::Change::SegmentAdded(segment) => Change::SegmentAdded(segment.as_ref().into()),
            t::Change::SegmentShared { table, from, segment } => {
                Change::SegmentShared(p::change::SegmentShared { table: table.0, from: from.0, segment: segment.0 })
            }
            t::Change::SegmentAdopted { table, segment } => {
                Change::SegmentAdopted(p::change::SegmentAdopted { table: table.0, segment: Some(segment.as_ref().into()) })
            }
            t::Change::SegmentRemoved { table, segment } => Change::SegmentRemoved(SegmentRemoved { table: table.0, segment: segment.0 }),
            t::Change::RowsDeleted { table, rows } => Change::RowsDeleted(RowsDeleted { table: table.0, rows: set_bytes(rows) }),
            t::Change::RowsPurged { table, rows } => Change::RowsPurged(RowsDeleted { table: table.0, rows: encode_rows(rows) }),
            t::Change::RowLimit { table, next } => Change::RowLimit(RowLimit { table: table.0, next: next.0 }),
            t::Change::Streamed(commit) => Change::Streamed(commit.as_ref().into()),
            t::Change::SlotSet(slot) => Change::SlotSet(slot.as_ref().into()),
            t::Change::SlotDropped(name) => Change::SlotDropped(name.clone()),
            t::Change::Xid(_) => Change::RowsPurged(RowsDeleted { table: 0, rows: encode_rows(&t::RowSet::default()) }),
        };
        p::Change { change: Some(change), xid }
    }
}

impl TryFrom<p::Change> for t::Change {
    type Error = Malformed;

    fn try_from(change: p::Change) -> Result<Self> {
        use p::change::Change;
        if let Some(xid) = change.xid {
            return Ok(t::Change::Xid(xid.try_into()?));
        }
        Ok(match required(change.change, "change.change")? {
            Change::Catalog(change) => t::Change::catalog(change.try_into()?),
            Change::Truncated(table) => t::Change::Truncated(t::TableId(table)),
            Change::DeltaAdded(added) => {
                t::Change::DeltaAdded { table: t::TableId(added.table), delta: required(added.delta, "delta_added.delta")?.into() }
            }
            Change::DeltaSealed(range) => {
                t::Change::DeltaSealed { table: t::TableId(range.table), first: t::RowId(range.first), end: t::RowId(range.end) }
            }
            Change::SegmentAdded(segment) => t::Change::SegmentAdded(Arc::new(segment.try_into()?)),
            Change::SegmentShared(shared) => t::Change::SegmentShared {
                table: t::TableId(shared.table),
                from: t::TableId(shared.from),
                segment: t::SegmentId(shared.segment),
            },
            Change::SegmentAdopted(adopted) => t::Change::SegmentAdopted {
                table: t::TableId(adopted.table),
                segment: Arc::new(adopted.segment.ok_or(Malformed("change.segment"))?.try_into()?),
            },
            Change::SegmentRemoved(removed) => {
                t::Change::SegmentRemoved { table: t::TableId(removed.table), segment: t::SegmentId(removed.segment) }
            }
            Change::RowsDeleted(deleted) => {
                t::Change::RowsDeleted { table: t::TableId(deleted.table), rows: decode_rows(&deleted.rows, "rows_deleted.rows")? }
            }
            Change::RowsPurged(purged) => {
                t::Change::RowsPurged { table: t::TableId(purged.table), rows: decode_rows(&purged.rows, "rows_purged.rows")? }
            }
            Change::RowLimit(limit) => t::Change::RowLimit { table: t::TableId(limit.table), next: t::RowId(limit.next) },
            Change::Streamed(commit) => t::Change::Streamed(Box::new(commit.try_into()?)),
            Change::SlotSet(slot) => t::Change::SlotSet(Arc::new(slot.try_into()?)),
            Change::SlotDropped(name) => t::Change::SlotDropped(name),
        })
    }
}

// --- pages ------------------------------------------------------------------------------------

impl From<&t::PageRead> for p::PageRead {
    fn from(read: &t::PageRead) -> Self {
        p::PageRead {
            table: read.table.0,
            segment: read.page.segment.0,
            term: read.term.0,
            row_group: read.page.row_group,
            column: read.page.column.0,
            offset: read.offset,
            length: read.length,
            checksum: read.checksum,
        }
    }
}

impl From<p::PageRead> for t::PageRead {
    fn from(read: p::PageRead) -> Self {
        t::PageRead {
            page: t::PageId { segment: t::SegmentId(read.segment), row_group: read.row_group, column: t::ColumnId(read.column) },
            table: t::TableId(read.table),
            term: t::Term(read.term),
            offset: read.offset,
            length: read.length,
            checksum: read.checksum,
        }
    }
}

mod access;
mod comment;
mod database;
mod event_trigger;
mod foreign;
mod function;
mod index_form;
mod inheritance;
mod lock;
mod policies;
mod region;
mod replication;
mod row_filter;
mod sequence;
mod share;
mod tables;
mod text_object;
mod trigger;
mod user_type;
mod xids;

#[cfg(test)]
mod tests;
