//! Reads from a statement's syntax whether it fires event triggers, with which tag, and which objects it names.

use quire_syntax::identifiers::fold;
use quire_syntax::statements::access::{AccessStatement, GrantObjects, OwnedObjectKind, RoleName};
use quire_syntax::statements::extensions::ExtensionAction;
use quire_syntax::statements::foreign::ForeignStatement;
use quire_syntax::statements::maintenance::{Reindex, ReindexKind};
use quire_syntax::statements::publications::{PublicationAction, PublicationStatement};
use quire_syntax::statements::routines::{RoutineKind, RoutineStatement};
use quire_syntax::statements::text_objects::{TextAction, TextStatement};
use quire_syntax::statements::triggers::TriggerStatement;
use quire_syntax::statements::user_types::{AttributeAction, DomainAction, TypeAction};
use quire_syntax::statements::{AlterView, Command, CommentObject, PgStatement, ViewAction};
use quire_types::{ObjectKind, RightsTarget, RoleId, TableDef, TableId};
use sqlparser::ast::{AlterColumnOperation, AlterTable, AlterTableOperation, CreateTable, ObjectName, ObjectType, SetExpr, Statement};

use crate::context::{Context, bare};
use crate::objects::Object;

/// A statement that fires event triggers, with its names resolved before it runs.
pub struct Ddl {
    /// The value of TG_TAG.
    pub tag: String,
    pub(crate) effect: Effect,
    /// The objects that the statement itself names to be dropped. `None` if it drops nothing, although a renamed index looks dropped.
    pub(crate) originals: Option<Vec<Object>>,
}

/// What a statement reports in `pg_event_trigger_ddl_commands`.
pub(crate) enum Effect {
    /// These objects, which exist before the statement.
    Alters(Vec<Object>),
    /// A table, with the sequences that its columns gain or change.
    AltersTable(TableId),
    /// The objects that are new afterwards, and of this kind.
    Creates(New),
    /// No object, but the kind of those whose privileges change.
    Grants(&'static str),
}

/// A kind of object that a statement creates. A name tells the statement's own object from those that come with it.
pub(crate) enum New {
    Schema,
    Table(String),
    /// A view that may replace another.
    View(String),
    Sequence,
    ForeignTables,
    Index(Option<TableId>),
    /// A trigger that may replace another.
    Trigger(Option<TableId>),
    Policy,
    Type(String),
    /// A function that may replace another.
    Function,
    Extension(String),
    Text,
    Server,
    Publication,
    /// The tables and schemas of a publication.
    Members,
}

impl Ddl {
    /// Returns `None` for a statement that fires nothing: one that is no DDL, or is about databases, roles or event triggers.
    pub fn of(command: &Command, cx: &Context<'_>) -> Option<Ddl> {
        match command {
            Command::Sql(statement) => of_sql(statement, cx),
            Command::Pg(statement) => of_pg(statement, cx),
        }
    }

    fn with_drops(self, originals: Vec<Object>) -> Ddl {
        Ddl { originals: Some(originals), ..self }
    }
}

fn creates(tag: &str, new: New) -> Ddl {
    Ddl { tag: tag.to_string(), effect: Effect::Creates(new), originals: None }
}

fn alters(tag: &str, object: Option<Object>) -> Ddl {
    Ddl { tag: tag.to_string(), effect: Effect::Alters(object.into_iter().collect()), originals: None }
}

fn drops(tag: &str, originals: Vec<Object>) -> Ddl {
    alters(tag, None).with_drops(originals)
}

fn relations(names: &[ObjectName], cx: &Context<'_>) -> Vec<Object> {
    names.iter().filter_map(|name| cx.relation(name)).collect()
}

fn of_sql(statement: &Statement, cx: &Context<'_>) -> Option<Ddl> {
    Some(match statement {
        Statement::CreateTable(create) => create_table(create, cx),
        Statement::CreateIndex(create) => creates("CREATE INDEX", New::Index(cx.relation_id(&create.table_name))),
        Statement::CreateView(create) if create.materialized => creates("CREATE MATERIALIZED VIEW", New::Table(bare(&create.name))),
        Statement::CreateView(create) => creates("CREATE VIEW", New::View(bare(&create.name))),
        Statement::CreateSchema { .. } => creates("CREATE SCHEMA", New::Schema),
        Statement::CreateType { name, .. } => creates("CREATE TYPE", New::Type(bare(name))),
        Statement::CreatePolicy(_) => creates("CREATE POLICY", New::Policy),
        Statement::AlterTable(alter) => alter_table("ALTER TABLE", alter, cx),
        Statement::AlterType(alter) => alters("ALTER TYPE", cx.user_type(&alter.name)),
        Statement::AlterPolicy(alter) => alters("ALTER POLICY", cx.policy(&alter.table_name, &alter.name)),
        Statement::DropPolicy(drop) => drops("DROP POLICY", cx.policy(&drop.table_name, &drop.name).into_iter().collect()),
        Statement::DropExtension(drop) => drops("DROP EXTENSION", drop.names.iter().map(|name| Object::Extension(fold(name))).collect()),
        Statement::Drop { object_type, names, .. } => {
            let originals = match object_type {
                ObjectType::Table | ObjectType::View | ObjectType::MaterializedView | ObjectType::Sequence => relations(names, cx),
                ObjectType::Schema => names.iter().filter_map(|name| cx.schema(&bare(name))).collect(),
                ObjectType::Type => names.iter().filter_map(|name| cx.user_type(name)).collect(),
                _ => return None,
            };
            drops(&format!("DROP {object_type}"), originals)
        }
        _ => return None,
    })
}

fn of_pg(statement: &PgStatement, cx: &Context<'_>) -> Option<Ddl> {
    Some(match statement {
        PgStatement::Access(access) => return of_access(access, cx),
        PgStatement::Comment { on, .. } => return comment(on, cx),
        PgStatement::Routine(routine) => return of_routine(routine, cx),
        PgStatement::Trigger(TriggerStatement::Create(create)) => creates("CREATE TRIGGER", New::Trigger(cx.relation_id(&create.table))),
        PgStatement::Trigger(TriggerStatement::Rename { name, table, .. }) => alters("ALTER TRIGGER", cx.trigger(table, name)),
        PgStatement::Trigger(TriggerStatement::Drop { name, table, .. }) => {
            drops("DROP TRIGGER", cx.trigger(table, name).into_iter().collect())
        }
        PgStatement::CreateSchema(_) => creates("CREATE SCHEMA", New::Schema),
        PgStatement::RenameSchema { name, .. } => alters("ALTER SCHEMA", cx.schema(&fold(name))),
        PgStatement::CreateTable(create) => create_table(&create.create, cx),
        PgStatement::Clone(clone) => creates("CREATE TABLE", New::Table(bare(&clone.name))),
        PgStatement::Undrop(name) => creates("CREATE TABLE", New::Table(bare(name))),
        PgStatement::AlterTable(alter) => {
            alter_table(if alter.is_foreign { "ALTER FOREIGN TABLE" } else { "ALTER TABLE" }, &alter.known, cx)
        }
        PgStatement::CreateSequence(_) => creates("CREATE SEQUENCE", New::Sequence),
        PgStatement::AlterSequence(alter) => alters("ALTER SEQUENCE", cx.relation(&alter.name)),
        PgStatement::AlterView(alter) => alter_view(alter, cx),
        PgStatement::Refresh(refresh) => alters("REFRESH MATERIALIZED VIEW", cx.relation(&refresh.view)),
        PgStatement::AlterIndex { name, .. } | PgStatement::AttachIndex { index: name, .. } => alters("ALTER INDEX", cx.relation(name)),
        PgStatement::DropIndexes(drop) => drops("DROP INDEX", relations(&drop.names, cx)),
        PgStatement::Reindex(reindex) if cx.is_version_18 => {
            Ddl { tag: "REINDEX".into(), effect: Effect::Alters(reindexed(reindex, cx)), originals: None }
        }
        PgStatement::CreateDomain(create) => creates("CREATE DOMAIN", New::Type(bare(&create.name))),
        PgStatement::AlterDomain { name, action } => alter_domain(name, action, cx),
        PgStatement::DropDomains { names, .. } => drops("DROP DOMAIN", names.iter().filter_map(|name| cx.user_type(name)).collect()),
        PgStatement::AlterType { name, action } => alter_type(name, action, cx),
        PgStatement::Extension(extension) => match extension.action {
            ExtensionAction::Create { .. } => creates("CREATE EXTENSION", New::Extension(extension.name.clone())),
            _ => alters("ALTER EXTENSION", Some(Object::Extension(extension.name.clone()))),
        },
        PgStatement::TextObject(text) => of_text(text, cx),
        PgStatement::Publication(publication) => of_publication(publication, cx),
        PgStatement::Foreign(foreign) => of_foreign(foreign, cx),
        PgStatement::DropAbsent(drop) if drop.kind.name != "tablespace" => drops(&drop.tag(), vec![]),
        _ => return None,
    })
}

fn create_table(create: &CreateTable, cx: &Context<'_>) -> Ddl {
    let tag = match &create.query {
        None => "CREATE TABLE",
        Some(_) if is_select_into(create) => "SELECT INTO",
        Some(_) => "CREATE TABLE AS",
    };
    let ddl = creates(tag, New::Table(bare(&create.name)));
    if create.or_replace { ddl.with_drops(cx.relation(&create.name).into_iter().collect()) } else { ddl }
}

/// Whether the parser has made this CREATE TABLE AS of a SELECT INTO, in whose text the table's name follows the first SELECT.
fn is_select_into(create: &CreateTable) -> bool {
    let Some(query) = &create.query else { return false };
    let Some(name) = create.name.0.first().and_then(|part| part.as_ident()) else { return false };
    let mut body: &SetExpr = &query.body;
    loop {
        match body {
            SetExpr::SetOperation { left, .. } => body = &**left,
            SetExpr::Query(inner) => body = &*inner.body,
            SetExpr::Select(select) => {
                let keyword = select.select_token.0.span.start;
                // A token that a rewrite has added may have no place, which is line 0.
                return keyword.line > 0 && (keyword.line, keyword.column) < (name.span.start.line, name.span.start.column);
            }
            _ => return false,
        }
    }
}

fn alter_table(tag: &str, alter: &AlterTable, cx: &Context<'_>) -> Ddl {
    let name = &alter.name;
    let Some(id) = cx.relation_id(name) else { return alters(tag, cx.relation(name)) };
    let mut originals: Vec<Object> = vec![];
    for operation in &alter.operations {
        match operation {
            AlterTableOperation::RenameColumn { old_column_name, .. } => return alters(tag, cx.column(name, old_column_name)),
            AlterTableOperation::RenameConstraint { old_name, .. } => return alters(tag, cx.constraint(name, old_name)),
            AlterTableOperation::DropConstraint { name: constraint, .. } => originals.extend(cx.constraint(name, constraint)),
            AlterTableOperation::DropColumn { column_names, .. } => {
                let tables = cx.catalog.tables.get(&id).map(|table| cx.catalog.descendants(table)).unwrap_or_default();
                for column in column_names.iter().map(fold) {
                    originals.extend(tables.iter().filter_map(|table| cx.column_in(table.id, &column)));
                }
            }
            AlterTableOperation::AlterColumn { column_name, op } => match (cx.column(name, column_name), op) {
                (Some(Object::Column(_, column)), AlterColumnOperation::DropDefault) => originals.push(Object::Default(id, column)),
                (Some(Object::Column(_, column)), AlterColumnOperation::DropNotNull) => originals.push(Object::NotNull(id, column)),
                _ => {}
            },
            _ => {}
        }
    }
    Ddl { tag: tag.to_string(), effect: Effect::AltersTable(id), originals: Some(originals).filter(|named| !named.is_empty()) }
}

fn alter_view(alter: &AlterView, cx: &Context<'_>) -> Ddl {
    let tag = if alter.is_materialized { "ALTER MATERIALIZED VIEW" } else { "ALTER VIEW" };
    match &alter.action {
        ViewAction::RenameColumn { column, .. } => alters(tag, cx.column(&alter.view, column)),
        ViewAction::Defaults(defaults) => {
            let mut originals: Vec<Object> = vec![];
            for (column, _) in defaults.iter().filter(|(_, default)| default.is_none()) {
                if let Some(Object::Column(view, column)) = cx.column(&alter.view, column) {
                    originals.push(Object::Default(view, column));
                }
            }
            alters(tag, cx.relation(&alter.view)).with_drops(originals)
        }
        _ => alters(tag, cx.relation(&alter.view)),
    }
}

fn alter_domain(domain: &ObjectName, action: &DomainAction, cx: &Context<'_>) -> Ddl {
    const TAG: &str = "ALTER DOMAIN";
    match (cx.type_id(domain), action) {
        (Some(id), DomainAction::RenameConstraint { name, .. }) => alters(TAG, Some(Object::DomainCheck(id, fold(name)))),
        (Some(id), DomainAction::DropConstraint { name, .. }) => {
            alters(TAG, Some(Object::Type(id))).with_drops(vec![Object::DomainCheck(id, fold(name))])
        }
        (id, _) => alters(TAG, id.map(Object::Type)),
    }
}

fn alter_type(ty: &ObjectName, action: &TypeAction, cx: &Context<'_>) -> Ddl {
    const TAG: &str = "ALTER TYPE";
    let TypeAction::Attributes(actions) = action else { return alters(TAG, cx.user_type(ty)) };
    let mut originals: Vec<Object> = vec![];
    for action in actions {
        match action {
            AttributeAction::Rename { name, .. } => return alters(TAG, cx.column(ty, name)),
            AttributeAction::Drop { name, .. } => originals.extend(cx.column(ty, name)),
            _ => {}
        }
    }
    alters(TAG, cx.type_id(ty).map(Object::CompositeClass)).with_drops(originals)
}

/// Returns the indexes that PostgreSQL's REINDEX builds: those of partitions in the place of their parents'.
fn reindexed(reindex: &Reindex, cx: &Context<'_>) -> Vec<Object> {
    let catalog = cx.catalog;
    let named = if matches!(reindex.what, ReindexKind::Index | ReindexKind::Table) { cx.relation(&reindex.name) } else { None };
    let schema = cx.schema(&bare(&reindex.name));
    let below = |id: &TableId| match catalog.tables.get(id) {
        Some(table) if table.is_partitioned() => catalog.descendants(table),
        table => table.into_iter().cloned().collect(),
    };
    let mut tables = match (&named, reindex.what) {
        (Some(Object::Relation(id) | Object::Index(id, _)), _) => below(id),
        (_, ReindexKind::Schema) => catalog.tables.values().filter(|table| schema == Some(Object::Schema(table.schema))).cloned().collect(),
        (_, ReindexKind::Database) => catalog.tables.values().cloned().collect(),
        _ => vec![],
    };
    tables.retain(|table| !table.is_partitioned());
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    let is_wanted = |table: &TableDef, index: &str| match &named {
        Some(Object::Index(id, name)) if *id == table.id => name == index,
        Some(Object::Index(id, name)) => catalog.tables.get(id).is_some_and(|parent| key_names(parent, name) == key_names(table, index)),
        _ => true,
    };
    let mut indexes = vec![];
    for table in &tables {
        for (_, name, _) in table.indexes() {
            if is_wanted(table, name) {
                indexes.push(Object::Index(table.id, name.to_string()));
            }
        }
    }
    indexes
}

/// Returns the names of an index's columns.
fn key_names(table: &TableDef, index: &str) -> Vec<String> {
    let columns = table.indexes().find(|(_, name, _)| *name == index).map(|(_, _, columns)| columns).unwrap_or_default();
    columns.iter().filter_map(|id| table.column(*id)).map(|column| column.name.clone()).collect()
}

fn of_routine(statement: &RoutineStatement, cx: &Context<'_>) -> Option<Ddl> {
    let tag = |verb: &str, kind: RoutineKind| format!("{verb} {}", kind.name().to_uppercase());
    Some(match statement {
        RoutineStatement::Create(create) if create.is_procedure => creates("CREATE PROCEDURE", New::Function),
        RoutineStatement::Create(_) => creates("CREATE FUNCTION", New::Function),
        RoutineStatement::CreateAggregate(_) => creates("CREATE AGGREGATE", New::Function),
        RoutineStatement::Alter { routine, .. } => alters(&tag("ALTER", routine.kind), cx.routine(routine)),
        RoutineStatement::Drop { routines, .. } => {
            drops(&tag("DROP", routines.first()?.kind), routines.iter().filter_map(|routine| cx.routine(routine)).collect())
        }
        RoutineStatement::Call { .. } => return None,
    })
}

fn of_access(statement: &AccessStatement, cx: &Context<'_>) -> Option<Ddl> {
    let grants = |tag: &str, kind: &'static str| Ddl { tag: tag.to_string(), effect: Effect::Grants(kind), originals: None };
    Some(match statement {
        AccessStatement::Grant(grant) => grants(if grant.grant.revokes { "REVOKE" } else { "GRANT" }, granted_kind(&grant.on)?),
        AccessStatement::Defaults { kind, .. } => {
            let kinds = match kind {
                ObjectKind::Sequence => "SEQUENCES",
                ObjectKind::Function => "FUNCTIONS",
                ObjectKind::Type => "TYPES",
                ObjectKind::Schema => "SCHEMAS",
                _ => "TABLES",
            };
            grants("ALTER DEFAULT PRIVILEGES", kinds)
        }
        AccessStatement::DropOwned { roles, .. } => drops("DROP OWNED", owned_by(roles, cx)),
        AccessStatement::Owner { kind, name, .. } => match kind {
            OwnedObjectKind::Table => alters("ALTER TABLE", cx.relation(name)),
            OwnedObjectKind::ForeignTable => alters("ALTER FOREIGN TABLE", cx.relation(name)),
            OwnedObjectKind::View => alters("ALTER VIEW", cx.relation(name)),
            OwnedObjectKind::MaterializedView => alters("ALTER MATERIALIZED VIEW", cx.relation(name)),
            OwnedObjectKind::Sequence => alters("ALTER SEQUENCE", cx.relation(name)),
            OwnedObjectKind::Schema => alters("ALTER SCHEMA", cx.schema(&bare(name))),
            OwnedObjectKind::Server => alters("ALTER SERVER", cx.server(&bare(name))),
            OwnedObjectKind::Type => {
                let is_domain = cx.type_id(name).and_then(|id| cx.catalog.types.get(id)).is_some_and(|ty| ty.domain().is_some());
                alters(if is_domain { "ALTER DOMAIN" } else { "ALTER TYPE" }, cx.user_type(name))
            }
            _ => return None,
        },
        _ => return None,
    })
}

/// Returns the kind of the objects of a GRANT or REVOKE, unless they are outside the database.
fn granted_kind(objects: &GrantObjects) -> Option<&'static str> {
    let of_routines = |kind: RoutineKind| match kind {
        RoutineKind::Procedure => "PROCEDURE",
        RoutineKind::Routine => "ROUTINE",
        RoutineKind::Function | RoutineKind::Aggregate => "FUNCTION",
    };
    Some(match objects {
        GrantObjects::Sequences(_) | GrantObjects::All(ObjectKind::Sequence, _) => "SEQUENCE",
        GrantObjects::All(ObjectKind::Function, _) => "FUNCTION",
        GrantObjects::Relations(_) | GrantObjects::All(..) => "TABLE",
        GrantObjects::Schemas(_) => "SCHEMA",
        GrantObjects::Servers(_) => "FOREIGN SERVER",
        GrantObjects::Types(_) => "TYPE",
        GrantObjects::Routines(routines) => of_routines(routines.first()?.kind),
        GrantObjects::AllRoutines(kind, _) => of_routines(*kind),
        _ => return None,
    })
}

fn owned_by(roles: &[RoleName], cx: &Context<'_>) -> Vec<Object> {
    let catalog = cx.catalog;
    let role = |name: &RoleName| match name {
        RoleName::Named(name) => catalog.access.role_named(&fold(name)).map(|role| role.id),
        _ => Some(cx.role),
    };
    let roles: Vec<RoleId> = roles.iter().filter_map(role).collect();
    let mut owned: Vec<Object> = vec![];
    for role in roles {
        owned.extend(catalog.access.uses(role).owned().filter_map(|target| match target {
            RightsTarget::Schema(id) => Some(Object::Schema(id)),
            RightsTarget::Relation(id) if catalog.views.get(&id).is_none_or(|view| view.rows_in().is_none()) => Some(Object::Relation(id)),
            RightsTarget::Type(id) => Some(Object::Type(id)),
            RightsTarget::Function(id) => Some(Object::Function(id)),
            RightsTarget::Server(_, id) => Some(Object::Server(id)),
            _ => None,
        }));
        owned.extend(catalog.own_text_objects().filter(|object| object.owner == role).map(|object| Object::Text(object.oid)));
        owned.extend(catalog.publications_in(catalog.database).filter(|own| own.owner == role).map(|own| Object::Publication(own.oid)));
    }
    owned
}

fn comment(on: &CommentObject, cx: &Context<'_>) -> Option<Ddl> {
    let object = match on {
        CommentObject::Table(name)
        | CommentObject::ForeignTable(name)
        | CommentObject::View(name)
        | CommentObject::MaterializedView(name)
        | CommentObject::Sequence(name)
        | CommentObject::Index(name) => cx.relation(name),
        CommentObject::Type(name) => cx.user_type(name),
        CommentObject::Column { relation, column } => cx.column(relation, column),
        CommentObject::Constraint { name, table } => cx.constraint(table, name),
        CommentObject::DomainConstraint { name, domain } => cx.type_id(domain).map(|id| Object::DomainCheck(id, fold(name))),
        CommentObject::Policy { name, table } => cx.policy(table, name),
        CommentObject::Trigger { name, table } => cx.trigger(table, name),
        CommentObject::Schema(name) => cx.schema(&fold(name)),
        CommentObject::Extension(name) => Some(Object::Extension(fold(name))),
        CommentObject::Server(name) => cx.server(&fold(name)),
        CommentObject::Routine(name) => cx.routine(name),
        _ => return None,
    };
    Some(alters("COMMENT", object))
}

fn of_text(statement: &TextStatement, cx: &Context<'_>) -> Ddl {
    let tag = statement.tag();
    match &statement.action {
        TextAction::Create { .. } => creates(&tag, New::Text),
        TextAction::Alter(name, _) => alters(&tag, cx.text_object(statement.kind, name)),
        TextAction::Drop { names, .. } => drops(&tag, names.iter().filter_map(|name| cx.text_object(statement.kind, name)).collect()),
    }
}

fn of_publication(statement: &PublicationStatement, cx: &Context<'_>) -> Ddl {
    let tag = statement.tag();
    match statement {
        PublicationStatement::Create { .. } => creates(tag, New::Publication),
        PublicationStatement::Alter {
            action: PublicationAction::Add(_) | PublicationAction::Set(_) | PublicationAction::Drop(_), ..
        } => {
            let mut members: Vec<Object> = vec![];
            for publication in cx.catalog.publications_in(cx.catalog.database) {
                members.extend(publication.tables.iter().map(|listed| Object::PublishedTable(publication.oid, listed.table)));
                members.extend(publication.schemas.iter().map(|listed| Object::PublishedSchema(publication.oid, listed.schema)));
            }
            creates(tag, New::Members).with_drops(members)
        }
        PublicationStatement::Alter { name, .. } | PublicationStatement::Comment { name, .. } => alters(tag, cx.publication(name)),
        PublicationStatement::Drop { names, .. } => drops(tag, names.iter().filter_map(|name| cx.publication(name)).collect()),
    }
}

fn of_foreign(statement: &ForeignStatement, cx: &Context<'_>) -> Ddl {
    let tag = statement.tag();
    match statement {
        ForeignStatement::CreateServer(_) => creates(tag, New::Server),
        ForeignStatement::AlterServer { name, .. } => alters(tag, cx.server(name)),
        ForeignStatement::DropServers { names, .. } => drops(tag, names.iter().filter_map(|name| cx.server(name)).collect()),
        ForeignStatement::CreateTable(_) | ForeignStatement::Import(_) => creates(tag, New::ForeignTables),
        ForeignStatement::DropTables { names, .. } => drops(tag, relations(names, cx)),
    }
}
