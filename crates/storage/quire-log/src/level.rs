//! Feature levels of the log, for rolling upgrades.

use std::fmt;
use std::sync::Arc;

use quire_types::{
    AccessChange, AttributeDef, BuiltinLocale, CatalogChange, Collation, ColumnDef, CommentTarget, Commit, ConstraintDef, ConstraintKind,
    DEFAULT_SCHEMA, DatabaseLimits, EarlierVersions, FIRST_DATABASE, FunctionType, Grant, IndexKey, IndexMethod, Inheritance, KeyPart,
    LogEntry, MAINTAINER, Plugin, RangeOver, Reg, ReplicaIdentity, Rights, RightsTarget, RowSecurity, SchemaId, SlotChange, SqlType,
    TableWrite, TypeDef, TypeId, TypeKind, ViewOptions, WriteHints, is_system_domain,
};

/// A feature level that all storage nodes of a group support. A log entry raises the level once every node can.
///
/// A level's features (entries, changes, fields, certification rules) are not used before the level is in force, so nodes of an older
/// version never encounter them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u32);

impl Level {
    /// Feature level 1: logs written before levels existed.
    pub const FIRST: Level = Level(1);
    /// Feature level 2: entries carry the leader's time, and Raft's storage and messages use Quire's own formats. Adds roles and
    /// privileges.
    pub const SECOND: Level = Level(2);
    /// Feature level 3: more column types, user-defined types, row-level security, expression and partial indexes, and the archive.
    pub const THIRD: Level = Level(3);
    /// Feature level 4: multiple databases, more column types, view options, comments on policies and roles, notifications, NOT VALID
    /// constraints and MATCH FULL.
    pub const FOURTH: Level = Level(4);
    /// Feature level 5: EXCLUDE and UNIQUE NULLS NOT DISTINCT constraints, index parameters, the horizon for time travel, geometric, `oid`,
    /// `name` and `"char"` columns, time precisions, domains in composite types, user-defined ranges, functions, triggers, WITH CHECK
    /// OPTION, schema renames, partitions and inheritance.
    pub const FIFTH: Level = Level(5);
    /// Feature level 6: columns of oid alias types such as `regclass`, materialized views WITH NO DATA, and per-database default
    /// privileges.
    pub const SIXTH: Level = Level(6);
    /// Feature level 7: a leader may set the log's time back after a clock was ahead. Transactions take locks: a commit records when each
    /// part was checked, may delete rows by bitmap, and may name an earlier table version.
    pub const SEVENTH: Level = Level(7);
    /// Feature level 8: tables share segments; the first database can be renamed and dropped; a database may be a template or be published
    /// as Iceberg tables; the state keeps a history of drops and large deletes.
    pub const EIGHTH: Level = Level(8);
    /// Feature level 9: collations, text search configurations and dictionaries, `regconfig` and `ltree` columns, and SET NULL with a
    /// column list.
    pub const NINTH: Level = Level(9);
    /// Feature level 10: the log lists the compute nodes' connections for locks, and followers elect a leader after half a second.
    /// Reads and writes may name regions. A table may have a clustered index, and `xml` columns. It may have virtual
    /// columns, NOT NULL constraints with a name or attributes, and constraints that are NOT ENFORCED.
    /// Adds the privilege MAINTAIN, the role `pg_maintain`, the options INHERIT and SET of memberships, and the collation provider
    /// `builtin`. A column may have a table's row type. A CHECK may be NO INHERIT or read the whole row, a view's column may have a
    /// default, and a range may be over a domain. Adds logical replication, and materialized views that refresh themselves.
    /// Adds the types of the extension `vector`, and its index methods `hnsw` and `ivfflat`.
    pub const TENTH: Level = Level(10);
    /// Feature level 11: the log refuses the commits of an expelled compute node, and those that a client was told are not committed.
    /// Adds the type `bpchar`, owners of extensions, privileges on built-in functions, and the settings that a materialized view keeps. A
    /// commit moves the stream's position by at least the bytes of its messages. A log may be a standby, or be demoted.
    /// Adds foreign servers, foreign tables, event triggers, and definitions that use a domain of `information_schema`.
    /// A slot may have another plugin than `pgoutput`. The log keeps the transaction ids that clients see.
    /// Adds the index method `bm25`, limits and expiry of databases, and the refusal of a commit that exceeds a size limit.
    pub const ELEVENTH: Level = Level(11);
    /// The highest feature level that this version supports.
    pub const NEWEST: Level = Level::ELEVENTH;

    /// Returns the feature level that must be in force before the entry may go into the log.
    pub fn needed_by(entry: &LogEntry) -> Level {
        match entry {
            LogEntry::Commit(commit) => {
                let needs = if commit.needs.is_empty() { Level::FIRST } else { Level::SECOND };
                let tells = if commit.notifications.is_empty() { needs } else { Level::FOURTH };
                let needed = |change: &CatalogChange| {
                    let of_collations = if has_collation(change) { Level::NINTH } else { Level::FIRST };
                    Level::needed_by_change(change).max(Level::needed_by_place(change)).max(of_collations)
                };
                let locks = if uses_locks(commit) { Level::SEVENTH } else { tells };
                let shares = if commit.writes.iter().any(|write| write.share.is_some()) { Level::EIGHTH } else { locks };
                let has_regions = commit.writes.iter().any(|write| !write.footprint.is_empty())
                    || commit.reads.iter().any(|read| !read.regions.is_empty());
                let maintains = commit.needs.iter().any(|need| need.any_of == Rights::MAINTAIN || need.role == MAINTAINER);
                let is_newest = has_regions || maintains || is_for_replication(commit);
                let needed = commit.catalog.iter().map(needed).fold(if is_newest { Level::TENTH } else { shares }, Level::max);
                let needed = if has_later_plugin(commit) { Level::ELEVENTH } else { needed };
                let needs_server = commit.needs.iter().any(|need| matches!(need.on, RightsTarget::Server(..)));
                if commit.incarnation.is_some()
                    || commit.stream.xid != quire_types::XidRequest::None
                    || needs_server
                    || commit.over_limit.is_some()
                {
                    needed.max(Level::ELEVENTH)
                } else {
                    needed
                }
            }
            LogEntry::Seal(_) | LogEntry::Compact(_) => Level::FIRST,
            LogEntry::Abandon(_) => Level::ELEVENTH,
        }
    }

    fn needed_by_constraint(constraint: &ConstraintDef) -> Level {
        let of_key = |key: &IndexKey| match &key.part {
            KeyPart::Expression { ty, .. } => Level::needed_by_type(*ty),
            KeyPart::Column(_) => Level::FIRST,
        };
        let of_keys = constraint.kind.index_form().map_or(Level::FIRST, |form| form.keys.iter().map(of_key).fold(Level::THIRD, Level::max));
        of_keys.max(match &constraint.kind {
            _ if constraint.is_clustered || constraint.not_enforced || constraint.no_inherit || constraint.kind.reads_whole_row() => {
                Level::TENTH
            }
            kind if kind.index_form().is_some_and(|form| matches!(form.method, IndexMethod::Hnsw | IndexMethod::Ivfflat)) => Level::TENTH,
            _ if constraint.has_disabled_triggers || !constraint.set_on_delete.is_empty() => Level::NINTH,
            ConstraintKind::ForeignKey { full: true, .. } => Level::FOURTH,
            _ if constraint.not_valid => Level::FOURTH,
            kind if kind.index_form().is_some_and(|form| form.constraint || !form.options.is_empty()) => Level::FIFTH,
            kind if kind.index_form().is_some_and(|form| form.method == IndexMethod::Bloom) => Level::FOURTH,
            _ => Level::FIRST,
        })
    }

    fn needed_by_change(change: &CatalogChange) -> Level {
        match change {
            _ if has_bpchar(change) || has_system_domain(change) || has_bm25_index(change) => Level::ELEVENTH,
            CatalogChange::EventTrigger(_) => Level::ELEVENTH,
            CatalogChange::Access(
                AccessChange::Owner { of: RightsTarget::BuiltinFunction(..) | RightsTarget::Server(..), .. }
                | AccessChange::Grants { on: RightsTarget::BuiltinFunction(..) | RightsTarget::Server(..), .. },
            ) => Level::ELEVENTH,
            CatalogChange::Server(_) | CatalogChange::SetComment { target: CommentTarget::Server(..), .. } => Level::ELEVENTH,
            CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) if table.is_foreign() => Level::ELEVENTH,
            _ if has_newer_access(change) || has_builtin_provider(change) => Level::TENTH,
            CatalogChange::Publication(_) => Level::TENTH,
            CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table)
                if table.replica_identity != ReplicaIdentity::Default =>
            {
                Level::TENTH
            }
            CatalogChange::TextObject(_) => Level::NINTH,
            CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => {
                let of_rows = if table.row_security == RowSecurity::default() { Level::FIRST } else { Level::THIRD };
                let of_rows = if table.inheritance == Inheritance::default() { of_rows } else { Level::FIFTH };
                let of_rows = if table.earlier == EarlierVersions::default() { of_rows } else { Level::SEVENTH };
                let of_constraints = table.constraints.iter().map(Level::needed_by_constraint);
                table.columns.iter().map(Level::needed_by_column).chain(of_constraints).fold(of_rows, Level::max)
            }
            CatalogChange::CreateView { view, .. } => {
                let of_options = match view.options {
                    _ if view.settings.is_some() => Level::ELEVENTH,
                    _ if !view.defaults.is_empty() || view.options.refresh_every_ms.is_some() => Level::TENTH,
                    ViewOptions { unpopulated: true, .. } => Level::SIXTH,
                    ViewOptions { check: Some(_), .. } => Level::FIFTH,
                    options if options == ViewOptions::default() => Level::FIRST,
                    _ => Level::FOURTH,
                };
                view.columns.iter().map(|(_, ty)| Level::needed_by_type(*ty)).fold(of_options, Level::max)
            }
            CatalogChange::Function(_) | CatalogChange::Trigger(_) | CatalogChange::RenameSchema { .. } => Level::FIFTH,
            CatalogChange::SetComment { target: CommentTarget::Function(_) | CommentTarget::Trigger(..), .. } => Level::FIFTH,
            CatalogChange::SetComment { target: CommentTarget::Attribute(..) | CommentTarget::DomainCheck(..), .. } => Level::FIFTH,
            CatalogChange::SetComment { target: CommentTarget::Policy(..) | CommentTarget::Role(_), .. } => Level::FOURTH,
            CatalogChange::CreateSchema(_)
            | CatalogChange::DropSchema(_)
            | CatalogChange::DropTable { .. }
            | CatalogChange::DropView(_)
            | CatalogChange::CreateSequence(_)
            | CatalogChange::ReplaceSequence { .. }
            | CatalogChange::MoveSequence { .. }
            | CatalogChange::DropSequence(_)
            | CatalogChange::SetComment { .. } => Level::FIRST,
            CatalogChange::Access(
                AccessChange::Owner { of: RightsTarget::Function(_), .. } | AccessChange::Grants { on: RightsTarget::Function(_), .. },
            ) => Level::FIFTH,
            CatalogChange::Access(AccessChange::Defaults { of, .. }) if of.database.is_some() => Level::SIXTH,
            CatalogChange::Access(_) => Level::SECOND,
            CatalogChange::Type(change) => {
                if change.now.iter().any(|ty| matches!(&ty.kind, TypeKind::Range(range) if range.domain.is_some())) {
                    return Level::TENTH;
                }
                let is_range = |ty: &Arc<TypeDef>| matches!(ty.kind, TypeKind::Range(_) | TypeKind::Multirange(_));
                if change.was.iter().chain(&change.now).any(is_range) {
                    return Level::FIFTH;
                }
                let is_composite = |ty: &Arc<TypeDef>| matches!(ty.kind, TypeKind::Composite(_));
                if change.was.iter().chain(&change.now).any(is_composite) {
                    let attributes = change.now.iter().flat_map(|ty| ty.attributes());
                    let needed = |attribute: &AttributeDef| match attribute.domain {
                        Some(_) => Level::FIFTH,
                        None => Level::needed_by_type(attribute.ty),
                    };
                    return attributes.map(needed).fold(Level::FOURTH, Level::max);
                }
                let values = change.now.as_ref().and_then(|ty| ty.domain()).map(|domain| Level::needed_by_type(domain.ty));
                Level::THIRD.max(values.unwrap_or_default())
            }
            CatalogChange::Extension { was, now, .. } if was.iter().chain(now).any(|extension| extension.owner.is_some()) => {
                Level::ELEVENTH
            }
            CatalogChange::Extension { .. } => Level::THIRD,
            CatalogChange::Database(change)
                if change.now.iter().any(|now| now.limits() != DatabaseLimits::default() || now.expires_at().is_some()) =>
            {
                Level::ELEVENTH
            }
            CatalogChange::Database(change) => {
                let now = change.now.as_deref();
                let leaves_first = change.id() == Some(FIRST_DATABASE.0) && now.is_none_or(|now| now.name != FIRST_DATABASE.1);
                let says_more = now.is_some_and(|now| now.is_template || now.origin.is_some() || now.is_published());
                if leaves_first || says_more { Level::EIGHTH } else { Level::FOURTH }
            }
        }
    }

    /// Returns feature level 4 if a catalog change touches a database other than the first, otherwise level 1. Only the initial databases
    /// need this check, since creating a database already requires level 4.
    fn needed_by_place(change: &CatalogChange) -> Level {
        let is_other = |schema: &SchemaId| schema.is_initial() && *schema != DEFAULT_SCHEMA.0;
        let of_target = |target: &RightsTarget| match target {
            RightsTarget::Database(id) => *id != FIRST_DATABASE.0,
            RightsTarget::Schema(id) => is_other(id),
            _ => false,
        };
        let is_elsewhere = match change {
            CatalogChange::CreateSchema(schema) => schema.database != FIRST_DATABASE.0,
            CatalogChange::DropSchema(id) | CatalogChange::SetComment { target: CommentTarget::Schema(id), .. } => is_other(id),
            CatalogChange::SetComment { target: CommentTarget::Database(id), .. } => *id != FIRST_DATABASE.0,
            CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => is_other(&table.schema),
            CatalogChange::CreateView { view, .. } => is_other(&view.schema),
            CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } => is_other(&sequence.schema),
            CatalogChange::Type(change) => change.now.as_ref().is_some_and(|ty| is_other(&ty.schema)),
            CatalogChange::Extension { database, .. } => *database != FIRST_DATABASE.0,
            CatalogChange::Access(AccessChange::Owner { of: on, .. } | AccessChange::Grants { on, .. }) => of_target(on),
            CatalogChange::Access(AccessChange::Defaults { of, .. }) => of.schema.as_ref().is_some_and(is_other),
            _ => false,
        };
        if is_elsewhere { Level::FOURTH } else { Level::FIRST }
    }

    fn needed_by_column(column: &ColumnDef) -> Level {
        let has_row_type = matches!(column.ty.element().unwrap_or(column.ty), SqlType::Composite(id) if id.relation().is_some());
        if has_row_type || column.is_virtual || column.not_null != quire_types::NotNullOptions::default() {
            return Level::TENTH;
        }
        let of_digits = if column.digits.is_some() { Level::FIFTH } else { Level::FIRST };
        Level::needed_by_type(column.ty).max(of_digits)
    }

    fn needed_by_type(ty: SqlType) -> Level {
        match ty {
            SqlType::Bpchar => Level::ELEVENTH,
            SqlType::Xml | SqlType::Vector(..) => Level::TENTH,
            SqlType::Ltree | SqlType::Lquery | SqlType::Ltxtquery => Level::NINTH,
            SqlType::Citext | SqlType::Hstore | SqlType::Bit(_) | SqlType::Varbit(_) => Level::FOURTH,
            SqlType::Timetz | SqlType::Money | SqlType::Macaddr8 | SqlType::Tsvector | SqlType::Tsquery => Level::FOURTH,
            SqlType::Jsonb | SqlType::Jsonpath | SqlType::Exact(_) => Level::THIRD,
            SqlType::Range(RangeOver::User { .. }) | SqlType::Multirange(RangeOver::User { .. }) => Level::FIFTH,
            SqlType::Range(_) | SqlType::Multirange(_) => Level::FOURTH,
            SqlType::Array(element) => Level::THIRD.max(Level::needed_by_type(element.ty())),
            SqlType::Inet | SqlType::Cidr | SqlType::Macaddr => Level::THIRD,
            SqlType::Enum(_) => Level::THIRD,
            SqlType::Composite(_) => Level::FOURTH,
            SqlType::Figure(_) | SqlType::Oid | SqlType::Tid | SqlType::Name | SqlType::QuotedChar | SqlType::Void => Level::FIFTH,
            SqlType::Reg(Reg::Config | Reg::Dictionary) => Level::NINTH,
            SqlType::Reg(_) => Level::SIXTH,
            _ => Level::FIRST,
        }
    }
}

/// Whether a changed definition has a collation that feature levels below 9 cannot represent.
fn has_collation(change: &CatalogChange) -> bool {
    match change {
        CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => {
            table.columns.iter().any(|column| column.collation.is_some()) || table.key_collations().any(|own| own.legacy_name().is_none())
        }
        CatalogChange::Type(change) => change.now.iter().filter_map(|ty| ty.domain()).any(|domain| domain.collation.is_some()),
        CatalogChange::Database(change) => change.now.iter().any(|database| database.collation().is_some()),
        _ => false,
    }
}

/// Whether a changed definition has a domain of `information_schema`, which replicas of earlier versions would take for a dropped type.
fn has_system_domain(change: &CatalogChange) -> bool {
    let is_system = |domain: Option<TypeId>| domain.is_some_and(|id| is_system_domain(id.0));
    match change {
        CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => {
            table.columns.iter().any(|column| is_system(column.domain))
        }
        CatalogChange::Function(change) => change.now.iter().any(|function| function.types().map(FunctionType::of_user).any(is_system)),
        CatalogChange::Type(change) => change.now.iter().any(|ty| match &ty.kind {
            TypeKind::Domain(domain) => is_system(domain.over),
            TypeKind::Range(range) => is_system(range.domain),
            _ => ty.attributes().iter().any(|attribute| is_system(attribute.domain)),
        }),
        _ => false,
    }
}

/// Whether a change defines a table with a `bm25` index.
fn has_bm25_index(change: &CatalogChange) -> bool {
    let (CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table)) = change else { return false };
    table.constraints.iter().filter_map(|constraint| constraint.kind.index_form()).any(|form| form.method == IndexMethod::Bm25)
}

/// Whether a changed definition stores the type `bpchar`, or an array of it.
fn has_bpchar(change: &CatalogChange) -> bool {
    let is_of_key = |key: &IndexKey| matches!(key.part, KeyPart::Expression { ty, .. } if ty.has_blanks());
    match change {
        CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => {
            table.columns.iter().any(|column| column.ty.has_blanks())
                || table.inheritance.key.iter().flat_map(|key| &key.parts).any(is_of_key)
        }
        CatalogChange::Type(change) => change.now.iter().any(|ty| match &ty.kind {
            TypeKind::Range(range) => range.element.has_blanks(),
            _ => ty.attributes().iter().any(|attribute| attribute.ty.has_blanks()),
        }),
        _ => false,
    }
}

/// Whether a changed definition has or is a collation of the provider `builtin`.
fn has_builtin_provider(change: &CatalogChange) -> bool {
    let is_predefined = |collation: &Collation| BuiltinLocale::of_predefined(collation).is_some();
    match change {
        CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => table.collations().any(is_predefined),
        CatalogChange::Type(change) => change.now.iter().filter_map(|ty| ty.domain()?.collation.as_ref()).any(is_predefined),
        CatalogChange::TextObject(change) => change.now.iter().any(|object| BuiltinLocale::of_definition(&object.def).is_some()),
        _ => false,
    }
}

/// Whether a change names the role `pg_maintain`, grants MAINTAIN to another role, or gives a membership the option INHERIT or SET.
fn has_newer_access(change: &CatalogChange) -> bool {
    let is_newer = |grant: &Grant| grant.to == MAINTAINER || grant.to != grant.by && grant.rights.contains(Rights::MAINTAIN);
    let has_newer = |grants: &Option<Arc<[Grant]>>| grants.iter().flat_map(|grants| grants.iter()).any(is_newer);
    match change {
        CatalogChange::Access(AccessChange::Role { was, now }) => was.iter().chain(now).any(|role| role.id == MAINTAINER),
        CatalogChange::Access(AccessChange::Member { group, member, now, .. }) => {
            [*group, *member].contains(&MAINTAINER) || now.is_some_and(|now| now.inherit.is_some() || !now.set || now.grantor == MAINTAINER)
        }
        CatalogChange::Access(AccessChange::Owner { now, .. }) => *now == MAINTAINER,
        CatalogChange::Access(AccessChange::Grants { now, .. }) => has_newer(now),
        CatalogChange::Access(AccessChange::Defaults { of, now, .. }) => of.owner == MAINTAINER || has_newer(now),
        CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => table.row_security.names(MAINTAINER),
        CatalogChange::TextObject(change) => change.now.iter().any(|object| object.owner == MAINTAINER),
        CatalogChange::SetComment { target: CommentTarget::Role(role), .. } => *role == MAINTAINER,
        _ => false,
    }
}

fn has_later_plugin(commit: &Commit) -> bool {
    commit.stream.slots.iter().any(|change| matches!(change, SlotChange::Create { plugin, .. } if *plugin != Plugin::Pgoutput))
}

fn is_for_replication(commit: &Commit) -> bool {
    let of_write = |write: &TableWrite| !write.dead_rows.is_empty() || write.hints != WriteHints::default();
    !commit.stream.slots.is_empty() || !commit.stream.messages.is_empty() || commit.writes.iter().any(of_write)
}

fn uses_locks(commit: &Commit) -> bool {
    let of_write = |write: &TableWrite| {
        write.checked_at.lsns().next().is_some() || !write.deleted_set.is_empty() || !write.segment_deleted_set.is_empty()
    };
    commit.lacks_locks || commit.writes.iter().any(of_write) || commit.reads.iter().any(|read| read.checked_at.lsns().next().is_some())
}

impl Default for Level {
    fn default() -> Level {
        Level::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
