//! Definitions of roles and their memberships.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::{DatabaseId, Grant, GroupedMap, ObjectKind, RightsTarget, RoleId, SchemaId, TableId};

/// The role that is there from the start: a superuser, and the owner of all that has no other. Its id is Postgres' oid of such a role.
pub const FIRST_ROLE: (RoleId, &str) = (RoleId(10), "quire");

/// Everybody: what PUBLIC stands for in grants. No role has this id.
pub const PUBLIC: RoleId = RoleId(0);

/// Roles that are there from the start and that nobody logs in as, with Postgres' oids. Who is a member of one may do what it is named after.
const PREDEFINED: [(u32, &str); 6] = [
    (3373, "pg_monitor"),
    (3374, "pg_read_all_settings"),
    (3375, "pg_read_all_stats"),
    (4200, "pg_signal_backend"),
    (6181, "pg_read_all_data"),
    (6182, "pg_write_all_data"),
];
/// Those of which `pg_monitor` is a member.
const MONITORED: [RoleId; 2] = [RoleId(3374), RoleId(3375)];

/// A role: a user, or a group of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleDef {
    /// Its id.
    pub id: RoleId,
    /// Its name, unique.
    pub name: String,
    /// May do everything.
    pub superuser: bool,
    /// Has the rights of the roles that it is a member of without SET ROLE.
    pub inherits: bool,
    /// May make roles.
    pub creates_roles: bool,
    /// May make databases.
    pub creates_databases: bool,
    /// May log in.
    pub logs_in: bool,
    /// REPLICATION.
    pub replicates: bool,
    /// BYPASSRLS.
    pub bypasses_row_security: bool,
    /// Sessions at a time, of each compute node.
    pub connection_limit: Option<u32>,
    /// What its password is checked by; without, it has none.
    pub password: Option<StoredPassword>,
    /// Until when the password is good, in microseconds since 1970.
    pub valid_until: Option<i64>,
    /// ALTER ROLE … SET: what its sessions begin with, in the order it was said.
    pub settings: Vec<(String, String)>,
}

/// What is kept of a password: PostgreSQL's text of a SCRAM verifier. Nobody can log in with it, and still it is not shown.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredPassword(pub String);

impl fmt::Debug for StoredPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoredPassword")
    }
}

/// That a role is a member of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    /// WITH ADMIN OPTION: it may make others members.
    pub admin: bool,
    /// Who made it one.
    pub grantor: RoleId,
}

/// What ALTER DEFAULT PRIVILEGES is about: objects of a kind that a role will make, in a schema or in any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DefaultsFor {
    /// Who makes them.
    pub owner: RoleId,
    /// In which schema; `None` is in any.
    pub schema: Option<SchemaId>,
    /// In which database, where no schema says it. What was said below level 6 has none: it counts in each that says nothing else.
    pub database: Option<DatabaseId>,
    /// What they are.
    pub kind: ObjectKind,
}

/// Who there is, whose things are, and who may do what with them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Access {
    /// Roles by id.
    pub roles: BTreeMap<RoleId, Arc<RoleDef>>,
    /// Memberships, by the group and its member.
    pub members: BTreeMap<(RoleId, RoleId), Membership>,
    /// Owners. What is not here is the first role's.
    pub owners: GroupedMap<RightsTarget, RoleId>,
    /// What GRANT and REVOKE have made of the rights on something. What is not here has the rights that such things begin with.
    pub grants: GroupedMap<RightsTarget, Arc<[Grant]>>,
    /// ALTER DEFAULT PRIVILEGES.
    pub defaults: BTreeMap<DefaultsFor, Arc<[Grant]>>,
}

/// One change of it: what was there, which must still be, and what is there then. `None` is nothing.
#[derive(Clone, Debug, PartialEq)]
pub enum AccessChange {
    /// CREATE, ALTER and DROP ROLE.
    Role {
        /// The role as it was.
        was: Option<Arc<RoleDef>>,
        /// As it is.
        now: Option<Arc<RoleDef>>,
    },
    /// GRANT and REVOKE of a role.
    Member {
        /// The group.
        group: RoleId,
        /// Its member.
        member: RoleId,
        /// The membership as it was.
        was: Option<Membership>,
        /// As it is.
        now: Option<Membership>,
    },
    /// OWNER TO, and who makes something.
    Owner {
        /// What changes hands.
        of: RightsTarget,
        /// Whose it was.
        was: RoleId,
        /// Whose it is.
        now: RoleId,
    },
    /// GRANT and REVOKE of rights.
    Grants {
        /// On what.
        on: RightsTarget,
        /// As they were.
        was: Option<Arc<[Grant]>>,
        /// As they are.
        now: Option<Arc<[Grant]>>,
    },
    /// ALTER DEFAULT PRIVILEGES.
    Defaults {
        /// Of what.
        of: DefaultsFor,
        /// As they were.
        was: Option<Arc<[Grant]>>,
        /// As they are.
        now: Option<Arc<[Grant]>>,
    },
}

impl AccessChange {
    /// The table, view or sequence that it is about.
    pub fn relation(&self) -> Option<TableId> {
        match self {
            AccessChange::Owner { of: target, .. } | AccessChange::Grants { on: target, .. } => match target {
                RightsTarget::Relation(id) | RightsTarget::Column(id, _) => Some(*id),
                RightsTarget::Database(_) | RightsTarget::Schema(_) | RightsTarget::Type(_) | RightsTarget::Function(_) => None,
            },
            AccessChange::Role { .. } | AccessChange::Member { .. } | AccessChange::Defaults { .. } => None,
        }
    }
}

impl RoleDef {
    /// A role as CREATE ROLE makes it when it says nothing more.
    pub fn new(id: RoleId, name: impl Into<String>) -> RoleDef {
        RoleDef {
            id,
            name: name.into(),
            superuser: false,
            inherits: true,
            creates_roles: false,
            creates_databases: false,
            logs_in: false,
            replicates: false,
            bypasses_row_security: false,
            connection_limit: None,
            password: None,
            valid_until: None,
            settings: vec![],
        }
    }
}

impl Access {
    /// Of an empty database.
    pub fn initial() -> Access {
        let mut access = Access::default();
        let (id, name) = FIRST_ROLE;
        let first = RoleDef {
            superuser: true,
            creates_roles: true,
            creates_databases: true,
            logs_in: true,
            replicates: true,
            bypasses_row_security: true,
            ..RoleDef::new(id, name)
        };
        let predefined = PREDEFINED.map(|(id, name)| RoleDef::new(RoleId(id), name));
        for role in std::iter::once(first).chain(predefined) {
            access.roles.insert(role.id, Arc::new(role));
        }
        for group in MONITORED {
            access.members.insert((group, RoleId(3373)), Membership { admin: false, grantor: id });
        }
        access
    }

    /// The role with this name.
    pub fn role_named(&self, name: &str) -> Option<&Arc<RoleDef>> {
        self.roles.values().find(|role| role.name == name)
    }

    /// The name of a role; of one that is gone its id, as PostgreSQL has it.
    pub fn name_of(&self, role: RoleId) -> String {
        self.roles.get(&role).map_or_else(|| format!("unknown (OID={role})"), |role| role.name.clone())
    }

    /// Whether a role may do everything.
    pub fn is_superuser(&self, role: RoleId) -> bool {
        self.roles.get(&role).is_some_and(|role| role.superuser)
    }

    /// Whether a role is another or a member of it, be it through others: it may SET ROLE to it.
    pub fn is_member(&self, role: RoleId, of: RoleId) -> bool {
        self.is_superuser(role) || self.leads_to(role, of, |_| true)
    }

    /// Whether a role has the rights of another without SET ROLE.
    pub fn has_rights_of(&self, role: RoleId, of: RoleId) -> bool {
        self.is_superuser(role) || self.leads_to(role, of, |role| role.inherits)
    }

    /// Whether memberships lead from a role to another, by way of those that `passes`.
    pub fn leads_to(&self, role: RoleId, to: RoleId, passes: impl Fn(&RoleDef) -> bool) -> bool {
        let mut reached = vec![role];
        let mut next = 0;
        while let Some(role) = reached.get(next).copied() {
            if role == to {
                return true;
            }
            next += 1;
            if self.roles.get(&role).is_some_and(|role| passes(role)) {
                let groups = self.members.keys().filter(|(_, member)| *member == role).map(|(group, _)| *group);
                let new: Vec<RoleId> = groups.filter(|group| !reached.contains(group)).collect();
                reached.extend(new);
            }
        }
        false
    }

    /// What a change says must be there.
    pub fn is_as_it_was(&self, change: &AccessChange) -> bool {
        match change {
            AccessChange::Role { was, now } => {
                let id = was.as_ref().or(now.as_ref()).map(|role| role.id);
                id.and_then(|id| self.roles.get(&id)) == was.as_ref()
            }
            AccessChange::Member { group, member, was, .. } => self.members.get(&(*group, *member)) == was.as_ref(),
            AccessChange::Owner { of, was, .. } => self.owners.get(of).copied().unwrap_or(FIRST_ROLE.0) == *was,
            AccessChange::Grants { on, was, .. } => self.grants.get(on) == was.as_ref(),
            AccessChange::Defaults { of, was, .. } => self.defaults.get(of) == was.as_ref(),
        }
    }

    /// Applies a change that was found valid.
    pub(crate) fn apply(&mut self, change: &AccessChange) {
        fn set<K: Ord + Copy, V: Clone>(map: &mut BTreeMap<K, V>, key: K, now: Option<&V>) {
            match now {
                Some(now) => map.insert(key, now.clone()),
                None => map.remove(&key),
            };
        }
        match change {
            AccessChange::Role { was, now } => {
                if let Some(id) = now.as_ref().or(was.as_ref()).map(|role| role.id) {
                    set(&mut self.roles, id, now.as_ref());
                }
            }
            AccessChange::Member { group, member, now, .. } => set(&mut self.members, (*group, *member), now.as_ref()),
            AccessChange::Owner { of, now, .. } => self.owners.set(*of, Some(*now).filter(|now| *now != FIRST_ROLE.0)),
            AccessChange::Grants { on, now, .. } => self.grants.set(*on, now.clone()),
            AccessChange::Defaults { of, now, .. } => set(&mut self.defaults, *of, now.as_ref()),
        }
    }

    /// The changes that lead here from [`Access::initial`].
    pub(crate) fn dump(&self) -> Vec<AccessChange> {
        let initial = Access::initial();
        let mut changes = vec![];
        let role = |now: Option<&Arc<RoleDef>>, was: Option<&Arc<RoleDef>>| AccessChange::Role { was: was.cloned(), now: now.cloned() };
        let gone = initial.roles.iter().filter(|(id, _)| !self.roles.contains_key(id));
        changes.extend(gone.map(|(_, was)| role(None, Some(was))));
        let other = self.roles.iter().filter(|(id, now)| initial.roles.get(id) != Some(now));
        changes.extend(other.map(|(id, now)| role(Some(now), initial.roles.get(id))));
        let members = initial.members.keys().chain(self.members.keys().filter(|key| !initial.members.contains_key(key)));
        for key @ (group, member) in members {
            let (was, now) = (initial.members.get(key).copied(), self.members.get(key).copied());
            if was != now {
                changes.push(AccessChange::Member { group: *group, member: *member, was, now });
            }
        }
        changes.extend(self.owners.iter().map(|(of, now)| AccessChange::Owner { of: *of, was: FIRST_ROLE.0, now: *now }));
        changes.extend(self.grants.iter().map(|(on, now)| AccessChange::Grants { on: *on, was: None, now: Some(now.clone()) }));
        changes.extend(self.defaults.iter().map(|(of, now)| AccessChange::Defaults { of: *of, was: None, now: Some(now.clone()) }));
        changes
    }

    /// What names a role: it cannot go before that does.
    pub fn uses(&self, role: RoleId) -> Uses<'_> {
        Uses { access: self, role }
    }
}

/// What names a role.
pub struct Uses<'a> {
    access: &'a Access,
    role: RoleId,
}

impl<'a> Uses<'a> {
    /// What it owns.
    pub fn owned(&self) -> impl Iterator<Item = RightsTarget> + use<'a> {
        let role = self.role;
        self.access.owners.iter().filter(move |(_, owner)| **owner == role).map(|(of, _)| *of)
    }

    /// What it has rights on, or has given such to others.
    pub fn granted(&self) -> impl Iterator<Item = RightsTarget> + use<'a> {
        let role = self.role;
        self.access.grants.iter().filter(move |(_, grants)| Self::is_in(role, grants)).map(|(on, _)| *on)
    }

    /// Default rights that are its own, or speak of it.
    pub fn defaults(&self) -> impl Iterator<Item = DefaultsFor> + use<'a> {
        let role = self.role;
        self.access.defaults.iter().filter(move |(of, grants)| of.owner == role || Self::is_in(role, grants)).map(|(of, _)| *of)
    }

    /// Memberships, on either side.
    pub fn memberships(&self) -> impl Iterator<Item = (RoleId, RoleId)> + use<'a> {
        let role = self.role;
        self.access.members.keys().filter(move |(group, member)| *group == role || *member == role).copied()
    }

    fn is_in(role: RoleId, grants: &[Grant]) -> bool {
        grants.iter().any(|grant| grant.to == role || grant.by == role)
    }
}
