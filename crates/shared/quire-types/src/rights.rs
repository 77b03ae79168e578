//! Privileges and grants.

use std::borrow::Cow;
use std::fmt;
use std::ops::{BitAnd, BitOr, Not};
use std::sync::Arc;

use crate::{
    Catalog, ColumnId, DatabaseId, DefaultsFor, FIRST_ROLE, FunctionId, MAINTAINER, PUBLIC, RoleId, SchemaId, ServerId, TableId, TypeId,
};

/// A set of privileges, as bit flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights(pub u32);

/// An object that has privileges and an owner. A column has its table's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RightsTarget {
    Database(DatabaseId),
    Schema(SchemaId),
    /// A table, view or sequence.
    Relation(TableId),
    /// A column: a table's column by its id, or a view's column by its 1-based number.
    Column(TableId, ColumnId),
    Type(TypeId),
    /// A function, procedure or aggregate.
    Function(FunctionId),
    /// A built-in function in one database; see [`Catalog::function_target`]. The log knows it from feature level 11 on.
    BuiltinFunction(DatabaseId, FunctionId),
    /// A foreign server. The log knows it from feature level 11 on.
    Server(DatabaseId, ServerId),
}

/// The kind of object that privileges are granted on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectKind {
    /// A table or view.
    Table,
    Sequence,
    Schema,
    Database,
    Column,
    /// A function, procedure or aggregate.
    Function,
    /// A type. Every role may use the built-in types.
    Type,
    /// A foreign server.
    Server,
}

/// The privileges that one role has granted to another role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The grantee; [`PUBLIC`] means all roles.
    pub to: RoleId,
    /// The grantor.
    pub by: RoleId,
    /// The granted privileges.
    pub rights: Rights,
    /// The privileges that the grantee may grant to others (WITH GRANT OPTION).
    pub grantable: Rights,
}

/// A privilege that a statement relied on, and that the role must still have at commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequiredPrivilege {
    /// The role that needs the privilege.
    pub role: RoleId,
    /// The object that the privilege is needed on.
    pub on: RightsTarget,
    /// The acceptable privileges. Any one of them is enough.
    pub any_of: Rights,
}

impl Grant {
    /// Adds this grant to a list, merging it with an existing grant that has the same grantor and grantee.
    pub fn add_to(&self, grants: &mut Vec<Grant>) {
        match grants.iter_mut().find(|other| (other.to, other.by) == (self.to, self.by)) {
            Some(other) => {
                other.rights = other.rights | self.rights;
                other.grantable = other.grantable | self.grantable;
            }
            None => grants.push(*self),
        }
    }

    /// Converts between a grant and its stored form, in either direction.
    ///
    /// Releases without MAINTAIN stored an owner's full privileges as the other seven. So in a role's grant of these seven to itself, the
    /// stored bit of MAINTAIN says that the privilege is missing.
    pub fn with_stored_bit_swapped(self) -> Grant {
        match self.to == self.by && self.rights.contains(Rights::TABLE_WITHOUT_MAINTAIN) {
            true => Grant { rights: Rights(self.rights.0 ^ Rights::MAINTAIN.0), ..self },
            false => self,
        }
    }
}

impl Rights {
    /// The empty set of privileges.
    pub const NONE: Rights = Rights(0);
    pub const INSERT: Rights = Rights(1);
    pub const SELECT: Rights = Rights(1 << 1);
    pub const UPDATE: Rights = Rights(1 << 2);
    pub const DELETE: Rights = Rights(1 << 3);
    pub const TRUNCATE: Rights = Rights(1 << 4);
    pub const REFERENCES: Rights = Rights(1 << 5);
    pub const TRIGGER: Rights = Rights(1 << 6);
    pub const EXECUTE: Rights = Rights(1 << 7);
    pub const USAGE: Rights = Rights(1 << 8);
    pub const CREATE: Rights = Rights(1 << 9);
    pub const TEMPORARY: Rights = Rights(1 << 10);
    pub const CONNECT: Rights = Rights(1 << 11);
    /// The privilege to run VACUUM, ANALYZE, REINDEX, REFRESH, CLUSTER and LOCK on a table.
    pub const MAINTAIN: Rights = Rights(1 << 12);
    /// The seven privileges on a table that PostgreSQL 15 has: INSERT to TRIGGER.
    pub const TABLE_WITHOUT_MAINTAIN: Rights = Rights((1 << 7) - 1);
    /// The pseudo-privilege to read and write rows regardless of row-level security. It cannot be granted.
    pub const ALL_ROWS: Rights = Rights(1 << 30);
    /// The pseudo-privilege of being the object's owner. It cannot be granted.
    pub const OWNERSHIP: Rights = Rights(1 << 31);

    /// All grantable privileges with their ACL letters and names, in PostgreSQL's order.
    pub const ALL: [(Rights, char, &'static str); 13] = [
        (Rights::INSERT, 'a', "INSERT"),
        (Rights::SELECT, 'r', "SELECT"),
        (Rights::UPDATE, 'w', "UPDATE"),
        (Rights::DELETE, 'd', "DELETE"),
        (Rights::TRUNCATE, 'D', "TRUNCATE"),
        (Rights::REFERENCES, 'x', "REFERENCES"),
        (Rights::TRIGGER, 't', "TRIGGER"),
        (Rights::EXECUTE, 'X', "EXECUTE"),
        (Rights::USAGE, 'U', "USAGE"),
        (Rights::CREATE, 'C', "CREATE"),
        (Rights::TEMPORARY, 'T', "TEMPORARY"),
        (Rights::CONNECT, 'c', "CONNECT"),
        (Rights::MAINTAIN, 'm', "MAINTAIN"),
    ];

    pub fn is_empty(self) -> bool {
        self == Rights::NONE
    }

    /// Whether this set includes every privilege in `other`.
    pub fn contains(self, other: Rights) -> bool {
        self & other == other
    }

    /// Iterates over the single privileges in the set, each with its ACL letter and name.
    pub fn each(self) -> impl Iterator<Item = (Rights, char, &'static str)> {
        Rights::ALL.into_iter().filter(move |(right, ..)| self.contains(*right))
    }
}

impl BitOr for Rights {
    type Output = Rights;

    fn bitor(self, other: Rights) -> Rights {
        Rights(self.0 | other.0)
    }
}

impl BitAnd for Rights {
    type Output = Rights;

    fn bitand(self, other: Rights) -> Rights {
        Rights(self.0 & other.0)
    }
}

impl Not for Rights {
    type Output = Rights;

    fn not(self) -> Rights {
        Rights(!self.0)
    }
}

impl ObjectKind {
    /// Returns all privileges that apply to this kind of object. The owner starts with all of them.
    pub fn rights(self) -> Rights {
        let of_columns = Rights::INSERT | Rights::SELECT | Rights::UPDATE | Rights::REFERENCES;
        match self {
            ObjectKind::Table => Rights::TABLE_WITHOUT_MAINTAIN | Rights::MAINTAIN,
            ObjectKind::Sequence => Rights::SELECT | Rights::UPDATE | Rights::USAGE,
            ObjectKind::Schema => Rights::USAGE | Rights::CREATE,
            ObjectKind::Database => Rights::CREATE | Rights::TEMPORARY | Rights::CONNECT,
            ObjectKind::Column => of_columns,
            ObjectKind::Function => Rights::EXECUTE,
            ObjectKind::Type | ObjectKind::Server => Rights::USAGE,
        }
    }

    /// Returns the privileges that PUBLIC has by default on this kind of object.
    pub fn rights_of_all(self) -> Rights {
        match self {
            ObjectKind::Database => Rights::TEMPORARY | Rights::CONNECT,
            ObjectKind::Function => Rights::EXECUTE,
            ObjectKind::Type => Rights::USAGE,
            ObjectKind::Table | ObjectKind::Sequence | ObjectKind::Schema | ObjectKind::Column | ObjectKind::Server => Rights::NONE,
        }
    }

    /// Returns the default grants of a new object of this kind.
    pub fn first_grants(self, owner: RoleId) -> Vec<Grant> {
        let of = |to: RoleId, rights: Rights| Grant { to, by: owner, rights, grantable: Rights::NONE };
        let grants = [of(PUBLIC, self.rights_of_all()), of(owner, self.rights())];
        grants.into_iter().filter(|grant| !grant.rights.is_empty() && self != ObjectKind::Column).collect()
    }
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ObjectKind::Table => "table",
            ObjectKind::Sequence => "sequence",
            ObjectKind::Schema => "schema",
            ObjectKind::Database => "database",
            ObjectKind::Column => "column",
            ObjectKind::Function => "function",
            ObjectKind::Type => "type",
            ObjectKind::Server => "foreign server",
        })
    }
}

/// The predefined role `pg_read_all_data`, which may read all relations.
const READS_ALL: RoleId = RoleId(6181);
const WRITES_ALL: RoleId = RoleId(6182);

impl Catalog {
    /// Returns the object kind of a privilege target.
    pub fn kind_of(&self, target: RightsTarget) -> ObjectKind {
        match target {
            RightsTarget::Database(_) => ObjectKind::Database,
            RightsTarget::Schema(_) => ObjectKind::Schema,
            RightsTarget::Relation(id) if self.sequences.contains_key(&id) => ObjectKind::Sequence,
            RightsTarget::Relation(_) => ObjectKind::Table,
            RightsTarget::Column(..) => ObjectKind::Column,
            RightsTarget::Type(_) => ObjectKind::Type,
            RightsTarget::Function(_) | RightsTarget::BuiltinFunction(..) => ObjectKind::Function,
            RightsTarget::Server(..) => ObjectKind::Server,
        }
    }

    /// Whether the object of a privilege target exists.
    pub fn has_target(&self, target: RightsTarget) -> bool {
        match target {
            RightsTarget::Database(id) | RightsTarget::BuiltinFunction(id, _) => self.databases.contains_key(&id),
            RightsTarget::Schema(id) => self.schemas.contains_key(&id),
            RightsTarget::Relation(id) => self.id_taken(id),
            RightsTarget::Type(id) => self.types.get(id).is_some(),
            RightsTarget::Function(id) => self.functions.get(id).is_some(),
            RightsTarget::Server(database, id) => self.servers.contains_key(&(database, id)),
            RightsTarget::Column(id, column) => match (self.tables.get(&id), self.views.get(&id)) {
                (Some(table), _) => table.column(column).is_some(),
                (None, Some(view)) => (1..=view.columns.len()).contains(&(column.0 as usize)),
                (None, None) => false,
            },
        }
    }

    /// Returns an object's owner. A column has its table's owner.
    pub fn owner_of(&self, target: RightsTarget) -> RoleId {
        let target = match target {
            RightsTarget::Column(id, _) => RightsTarget::Relation(id),
            target => target,
        };
        self.access.owners.get(&target).copied().unwrap_or(FIRST_ROLE.0)
    }

    /// Returns an object's access control list: the stored grants, or else the defaults for its kind.
    pub fn grants_on(&self, target: RightsTarget) -> Cow<'_, [Grant]> {
        if let Some(grants) = self.access.grants.get(&target) {
            return Cow::Borrowed(grants);
        }
        let owner = self.owner_of(target);
        let mut grants = self.kind_of(target).first_grants(owner);
        if matches!(target, RightsTarget::Schema(id) if id.is_initial()) {
            grants.push(Grant { to: PUBLIC, by: owner, rights: Rights::USAGE, grantable: Rights::NONE });
        }
        Cow::Owned(grants)
    }

    /// Builds the key for an ALTER DEFAULT PRIVILEGES statement in the current database.
    pub fn defaults_for(&self, owner: RoleId, schema: Option<SchemaId>, kind: ObjectKind) -> DefaultsFor {
        DefaultsFor { owner, schema, database: schema.is_none().then_some(self.database), kind }
    }

    /// Returns the default privileges that apply in the current database.
    pub fn own_defaults(&self) -> impl Iterator<Item = (&DefaultsFor, &Arc<[Grant]>)> {
        self.access.defaults.iter().filter(|(of, _)| match (of.schema, of.database) {
            (Some(schema), _) => self.schemas.contains_key(&schema),
            (None, Some(database)) => database == self.database,
            (None, None) => !self.access.defaults.contains_key(&self.defaults_for(of.owner, None, of.kind)),
        })
    }

    fn defaults_in(&self, owner: RoleId, schema: Option<SchemaId>, kind: ObjectKind) -> Option<&Arc<[Grant]>> {
        self.own_defaults().find(|(of, _)| (of.owner, of.schema, of.kind) == (owner, schema, kind)).map(|(_, grants)| grants)
    }

    /// Returns the grants of a new object under ALTER DEFAULT PRIVILEGES; `None` if they equal the built-in defaults.
    pub fn grants_for_new(&self, owner: RoleId, schema: Option<SchemaId>, kind: ObjectKind) -> Option<Vec<Grant>> {
        let general = self.defaults_in(owner, None, kind);
        let of_schema = schema.and_then(|schema| self.defaults_in(owner, Some(schema), kind));
        let first = kind.first_grants(owner);
        let mut grants = general.map_or_else(|| first.clone(), |grants| grants.to_vec());
        for grant in of_schema.into_iter().flat_map(|grants| grants.iter()) {
            grant.add_to(&mut grants);
        }
        (grants != first).then_some(grants)
    }

    /// Returns the subset of `wanted` that a role holds on an object, directly or through role membership.
    pub fn rights_of(&self, role: RoleId, on: RightsTarget, wanted: Rights) -> Rights {
        let held = self.held(role, on, wanted, |grant| grant.rights);
        if held == wanted {
            return held;
        }
        let of_predefined = match self.kind_of(on) {
            ObjectKind::Table => [Rights::SELECT, Rights::INSERT | Rights::UPDATE | Rights::DELETE, Rights::MAINTAIN],
            ObjectKind::Sequence => [Rights::SELECT, Rights::UPDATE, Rights::NONE],
            ObjectKind::Schema => [Rights::USAGE, Rights::USAGE, Rights::NONE],
            _ => return held,
        };
        let missing = of_predefined.into_iter().map(|rights| rights & wanted & !held).zip([READS_ALL, WRITES_ALL, MAINTAINER]);
        let given = missing.filter(|(rights, of_role)| !rights.is_empty() && self.access.has_rights_of(role, *of_role));
        given.fold(held, |held, (rights, _)| held | rights)
    }

    /// Returns the subset of `wanted` that a role may grant on an object. The owner may grant every privilege.
    pub fn grantable_by(&self, role: RoleId, on: RightsTarget, wanted: Rights) -> Rights {
        match self.access.has_rights_of(role, self.owner_of(on)) {
            true => wanted,
            false => self.held(role, on, wanted, |grant| grant.grantable),
        }
    }

    fn held(&self, role: RoleId, on: RightsTarget, wanted: Rights, of: impl Fn(&Grant) -> Rights) -> Rights {
        let access = &self.access;
        if access.is_superuser(role) {
            return wanted;
        }
        let mut held = Rights::NONE;
        if wanted.contains(Rights::OWNERSHIP) && access.has_rights_of(role, self.owner_of(on)) {
            held = held | Rights::OWNERSHIP;
        }
        if wanted.contains(Rights::ALL_ROWS) && self.is_exempt(role, on) {
            held = held | Rights::ALL_ROWS;
        }
        for grant in self.grants_on(on).iter() {
            if !(of(grant) & wanted).is_empty() && (grant.to == PUBLIC || access.has_rights_of(role, grant.to)) {
                // The stored form gives MAINTAIN to every grant of all other privileges to oneself, but means only the owner's.
                let is_to_oneself = wanted.contains(Rights::MAINTAIN) && grant.to == grant.by && grant.to != self.owner_of(on);
                held = held | of(grant) & if is_to_oneself { wanted & !Rights::MAINTAIN } else { wanted };
            }
        }
        held
    }

    /// Whether a role is exempt from a table's row-level security policies.
    fn is_exempt(&self, role: RoleId, on: RightsTarget) -> bool {
        let RightsTarget::Relation(id) = on else { return false };
        let Some(security) = self.tables.get(&id).map(|table| &table.row_security).filter(|security| security.enabled) else { return true };
        self.access.roles.get(&role).is_some_and(|role| role.bypasses_row_security)
            || !security.forced && self.access.has_rights_of(role, self.owner_of(on))
    }

    /// Whether the role in `need` holds one of the required privileges.
    pub fn allows(&self, need: &RequiredPrivilege) -> bool {
        !self.rights_of(need.role, need.on, need.any_of).is_empty()
    }

    /// Returns PostgreSQL's error message for a missing privilege.
    pub fn denial(&self, need: &RequiredPrivilege) -> String {
        let target = match need.on {
            RightsTarget::Column(id, _) => RightsTarget::Relation(id),
            target => target,
        };
        let (kind, name) = self.called(target);
        match need.any_of == Rights::OWNERSHIP {
            true => format!("must be owner of {kind} {name}"),
            false => format!("permission denied for {kind} {name}"),
        }
    }

    /// Returns an object's kind and name for use in messages, such as `("table", "orders")`.
    pub fn called(&self, target: RightsTarget) -> (&'static str, String) {
        match target {
            RightsTarget::Database(id) => ("database", self.database_name(id)),
            RightsTarget::Schema(id) => ("schema", self.schemas.get(&id).map_or_else(|| id.to_string(), |schema| schema.name.clone())),
            RightsTarget::Type(id) => ("type", self.types.get(id).map_or_else(|| id.to_string(), |ty| ty.name.clone())),
            RightsTarget::BuiltinFunction(..) => ("function", crate::EMIT_MESSAGE.to_string()),
            RightsTarget::Server(database, id) => {
                ("foreign server", self.servers.get(&(database, id)).map_or_else(|| id.to_string(), |server| server.name.clone()))
            }
            RightsTarget::Function(id) => match self.functions.get(id) {
                Some(function) => (function.kind_name(), function.name.clone()),
                None => ("function", id.to_string()),
            },
            RightsTarget::Relation(id) => {
                let is_view = || self.views.values().any(|view| view.rows_in() == Some(id));
                let table = self.tables.get(&id).map(|table| match table.is_foreign() {
                    true => ("foreign table", table.name.clone()),
                    false => (if is_view() { "materialized view" } else { "table" }, table.name.clone()),
                });
                let view = || self.views.get(&id).map(|view| ("view", view.name.clone()));
                let sequence = || self.sequences.get(&id).map(|sequence| ("sequence", sequence.name.clone()));
                table.or_else(view).or_else(sequence).unwrap_or_else(|| ("table", id.to_string()))
            }
            RightsTarget::Column(id, column) => {
                let of_table = self.tables.get(&id).and_then(|table| table.column(column)).map(|column| column.name.clone());
                let of_view = || Some(self.views.get(&id)?.columns.get(column.0.checked_sub(1)? as usize)?.0.clone());
                ("column", of_table.or_else(of_view).unwrap_or_else(|| column.to_string()))
            }
        }
    }

    /// Removes the owners, grants and default privileges of a dropped object or of its dropped columns.
    pub(crate) fn forget_rights(&mut self, object: RightsTarget) {
        let targets = self.access.owners.of(object).map(|(of, _)| *of).chain(self.access.grants.of(object).map(|(on, _)| *on));
        for gone in targets.filter(|target| !self.has_target(*target)).collect::<Vec<_>>() {
            self.access.owners.remove(&gone);
            self.access.grants.remove(&gone);
        }
        if !self.has_target(object) {
            Arc::make_mut(&mut self.access.defaults)
                .retain(|of, _| ![of.schema.map(RightsTarget::Schema), of.database.map(RightsTarget::Database)].contains(&Some(object)));
        }
    }
}
