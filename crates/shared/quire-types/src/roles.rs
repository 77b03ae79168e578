//! Definitions of roles and their memberships.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::{DatabaseId, Grant, GroupedMap, ObjectKind, RightsTarget, RoleId, SchemaId, TableId};

/// The bootstrap superuser, which owns every object that has no other owner. Its id is the oid of PostgreSQL's bootstrap superuser.
pub const FIRST_ROLE: (RoleId, &str) = (RoleId(10), "quire");

/// The pseudo-role PUBLIC in grants, which stands for all roles. No real role has this id.
pub const PUBLIC: RoleId = RoleId(0);

/// The predefined role `pg_maintain`, whose members have MAINTAIN on all tables. The log knows it from feature level 10 on.
pub const MAINTAINER: RoleId = RoleId(6337);

/// PostgreSQL's predefined roles, with their oids. They cannot log in, and their members get the capability that the name says.
const PREDEFINED: [(u32, &str); 7] = [
    (3373, "pg_monitor"),
    (3374, "pg_read_all_settings"),
    (3375, "pg_read_all_stats"),
    (4200, "pg_signal_backend"),
    (6181, "pg_read_all_data"),
    (6182, "pg_write_all_data"),
    (MAINTAINER.0, "pg_maintain"),
];
/// The predefined roles of which `pg_monitor` is a member.
const MONITORED: [RoleId; 2] = [RoleId(3374), RoleId(3375)];

/// The definition of a role, which is a user or a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleDef {
    pub id: RoleId,
    pub name: String,
    /// Whether the role bypasses all privilege checks.
    pub superuser: bool,
    /// INHERIT: the role has the privileges of the roles that it is a member of, without SET ROLE, unless a membership says otherwise.
    pub inherits: bool,
    /// Whether the role has the CREATEROLE attribute.
    pub creates_roles: bool,
    /// Whether the role has the CREATEDB attribute.
    pub creates_databases: bool,
    /// Whether the role has the LOGIN attribute.
    pub logs_in: bool,
    /// Whether the role has the REPLICATION attribute.
    pub replicates: bool,
    /// Whether the role has the BYPASSRLS attribute.
    pub bypasses_row_security: bool,
    /// The maximum number of the role's concurrent sessions on each compute node.
    pub connection_limit: Option<u32>,
    /// The role's password verifier; `None` if the role has no password.
    pub password: Option<StoredPassword>,
    /// The password's expiry time, in microseconds since 1970.
    pub valid_until: Option<i64>,
    /// Session parameter defaults from ALTER ROLE … SET, in the order they were set.
    pub settings: Vec<(String, String)>,
}

/// A SCRAM password verifier in PostgreSQL's text format. The verifier is not enough to log in, but `Debug` still hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredPassword(pub String);

impl fmt::Debug for StoredPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoredPassword")
    }
}

/// The attributes of one role's membership in another role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    /// WITH ADMIN OPTION: the member may grant the role to others.
    pub admin: bool,
    /// The role that granted the membership.
    pub grantor: RoleId,
    /// WITH INHERIT: whether the member has the role's privileges without SET ROLE. With `None`, the member's own attribute decides.
    pub inherit: Option<bool>,
    /// WITH SET: whether the member may SET ROLE to the role, and give objects to it.
    pub set: bool,
}

impl Membership {
    /// Creates the membership that a GRANT without options gives.
    pub fn granted_by(grantor: RoleId) -> Membership {
        Membership { admin: false, grantor, inherit: None, set: true }
    }

    /// Whether the membership passes the role's privileges on to its member.
    pub fn is_inherited_by(&self, member: &RoleDef) -> bool {
        self.inherit.unwrap_or(member.inherits)
    }
}

/// The scope of an ALTER DEFAULT PRIVILEGES entry: future objects of one kind that a role creates, in one schema or in any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DefaultsFor {
    /// The role whose future objects get the default privileges.
    pub owner: RoleId,
    /// The schema that the default privileges are limited to; `None` for all schemas.
    pub schema: Option<SchemaId>,
    /// The database of default privileges that name no schema. Entries written below feature level 6 have `None`, and apply in every
    /// database that has no entry of its own.
    pub database: Option<DatabaseId>,
    /// The kind of object that gets the default privileges.
    pub kind: ObjectKind,
}

/// The access control state: roles, memberships, owners, grants and default privileges. A clone shares all of it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Access {
    pub roles: Arc<BTreeMap<RoleId, Arc<RoleDef>>>,
    /// Role memberships, keyed by (group, member).
    pub members: Arc<BTreeMap<(RoleId, RoleId), Membership>>,
    /// The owner of each object. An object without an entry belongs to the bootstrap superuser.
    pub owners: GroupedMap<RightsTarget, RoleId>,
    /// The access control lists changed by GRANT or REVOKE. An object without an entry has the default grants of its kind.
    pub grants: GroupedMap<RightsTarget, Arc<[Grant]>>,
    /// The entries of ALTER DEFAULT PRIVILEGES.
    pub defaults: Arc<BTreeMap<DefaultsFor, Arc<[Grant]>>>,
}

/// A change of roles, owners or privileges, as old and new values. The old value must still be current at commit. `None` means absent.
#[derive(Clone, Debug, PartialEq)]
pub enum AccessChange {
    /// Creates, alters or drops a role.
    Role {
        /// The role's old definition; `None` if the role is being created.
        was: Option<Arc<RoleDef>>,
        /// The role's new definition; `None` if the role is being dropped.
        now: Option<Arc<RoleDef>>,
    },
    /// Grants or revokes membership in a role.
    Member {
        /// The role in which membership is granted or revoked.
        group: RoleId,
        /// The role that gains or loses the membership.
        member: RoleId,
        /// A role's membership in another role before the change, if it had one.
        was: Option<Membership>,
        /// The membership after the change.
        now: Option<Membership>,
    },
    /// Sets an object's owner, at creation or by OWNER TO.
    Owner {
        /// The object whose owner changes.
        of: RightsTarget,
        /// The old owner.
        was: RoleId,
        /// The new owner.
        now: RoleId,
    },
    /// Replaces an object's grants, for GRANT or REVOKE.
    Grants {
        /// The object whose grants change.
        on: RightsTarget,
        /// The grants before the change.
        was: Option<Arc<[Grant]>>,
        /// The grants after the change.
        now: Option<Arc<[Grant]>>,
    },
    /// Replaces an entry of ALTER DEFAULT PRIVILEGES.
    Defaults {
        /// The scope of the changed default privileges.
        of: DefaultsFor,
        /// The default grants before the change.
        was: Option<Arc<[Grant]>>,
        /// The default grants after the change.
        now: Option<Arc<[Grant]>>,
    },
}

impl AccessChange {
    /// Returns the table, view or sequence whose owner or grants change.
    pub fn relation(&self) -> Option<TableId> {
        match self {
            AccessChange::Owner { of: target, .. } | AccessChange::Grants { on: target, .. } => match target {
                RightsTarget::Relation(id) | RightsTarget::Column(id, _) => Some(*id),
                RightsTarget::Database(_)
                | RightsTarget::Schema(_)
                | RightsTarget::Type(_)
                | RightsTarget::Function(_)
                | RightsTarget::BuiltinFunction(..)
                | RightsTarget::Server(..) => None,
            },
            AccessChange::Role { .. } | AccessChange::Member { .. } | AccessChange::Defaults { .. } => None,
        }
    }
}

impl RoleDef {
    /// Creates a role with the default attributes of CREATE ROLE.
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
    /// Returns the access control state of a new cluster: the bootstrap superuser and the predefined roles.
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
            Arc::make_mut(&mut access.roles).insert(role.id, Arc::new(role));
        }
        for group in MONITORED {
            Arc::make_mut(&mut access.members).insert((group, RoleId(3373)), Membership::granted_by(id));
        }
        access
    }

    /// The role with this name.
    pub fn role_named(&self, name: &str) -> Option<&Arc<RoleDef>> {
        self.roles.values().find(|role| role.name == name)
    }

    /// Returns a role's name, or PostgreSQL's `unknown (OID=n)` if the role does not exist.
    pub fn name_of(&self, role: RoleId) -> String {
        self.roles.get(&role).map_or_else(|| format!("unknown (OID={role})"), |role| role.name.clone())
    }

    /// Whether a role is a superuser.
    pub fn is_superuser(&self, role: RoleId) -> bool {
        self.roles.get(&role).is_some_and(|role| role.superuser)
    }

    /// Whether `role` may SET ROLE to `to`: it is that role or a superuser, or memberships with the option SET lead there.
    pub fn may_become(&self, role: RoleId, to: RoleId) -> bool {
        self.is_superuser(role) || self.leads_to(role, to, |(_, membership)| membership.set)
    }

    /// Whether `role` is the role `of`, a direct or indirect member of it, or a superuser. Membership alone gives no privilege.
    pub fn is_member(&self, role: RoleId, of: RoleId) -> bool {
        self.is_superuser(role) || self.leads_to(role, of, |_| true)
    }

    /// Whether `role` has the privileges of the role `of` without SET ROLE.
    pub fn has_rights_of(&self, role: RoleId, of: RoleId) -> bool {
        self.is_superuser(role) || self.leads_to(role, of, |(member, membership)| membership.is_inherited_by(member))
    }

    /// Whether a chain of memberships leads from `role` to `to`, following only those that `passes` accepts with their member.
    pub fn leads_to(&self, role: RoleId, to: RoleId, passes: impl Fn((&RoleDef, &Membership)) -> bool) -> bool {
        let mut reached = vec![role];
        let mut next = 0;
        while let Some(role) = reached.get(next).copied() {
            if role == to {
                return true;
            }
            next += 1;
            let Some(def) = self.roles.get(&role) else { continue };
            for ((group, member), membership) in self.members.iter() {
                if *member == role && passes((def.as_ref(), membership)) && !reached.contains(group) {
                    reached.push(*group);
                }
            }
        }
        false
    }

    /// Returns a role and all roles that it is a direct or indirect member of.
    pub fn groups_of(&self, role: RoleId) -> BTreeSet<RoleId> {
        let mut groups = BTreeSet::from([role]);
        let mut unvisited = vec![role];
        while let Some(visited) = unvisited.pop() {
            for (group, member) in self.members.keys() {
                if *member == visited && groups.insert(*group) {
                    unvisited.push(*group);
                }
            }
        }
        groups
    }

    /// Whether the old value recorded in an access change is still current.
    pub fn is_old_value_current(&self, change: &AccessChange) -> bool {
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

    /// Applies an access change that has already been validated.
    pub(crate) fn apply(&mut self, change: &AccessChange) {
        fn set<K: Ord + Copy, V: Clone>(map: &mut Arc<BTreeMap<K, V>>, key: K, now: Option<&V>) {
            let map = Arc::make_mut(map);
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

    /// Returns the changes that turn [`Access::initial`] into this state.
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

    /// Returns the owners, grants and memberships that reference a role, and so prevent dropping it.
    pub fn uses(&self, role: RoleId) -> RoleReferences<'_> {
        RoleReferences { access: self, role }
    }
}

/// The owners, grants and memberships that reference one role.
pub struct RoleReferences<'a> {
    access: &'a Access,
    role: RoleId,
}

impl<'a> RoleReferences<'a> {
    /// Returns the objects that the role owns.
    pub fn owned(&self) -> impl Iterator<Item = RightsTarget> + use<'a> {
        let role = self.role;
        self.access.owners.iter().filter(move |(_, owner)| **owner == role).map(|(of, _)| *of)
    }

    /// Returns the objects on which the role is a grantee or a grantor.
    pub fn granted(&self) -> impl Iterator<Item = RightsTarget> + use<'a> {
        let role = self.role;
        self.access.grants.iter().filter(move |(_, grants)| Self::is_in(role, grants)).map(|(on, _)| *on)
    }

    /// Returns the default privileges that belong to the role or mention it.
    pub fn defaults(&self) -> impl Iterator<Item = DefaultsFor> + use<'a> {
        let role = self.role;
        self.access.defaults.iter().filter(move |(of, grants)| of.owner == role || Self::is_in(role, grants)).map(|(of, _)| *of)
    }

    /// Returns the memberships in which the role is the group or the member.
    pub fn memberships(&self) -> impl Iterator<Item = (RoleId, RoleId)> + use<'a> {
        let role = self.role;
        self.access.members.keys().filter(move |(group, member)| *group == role || *member == role).copied()
    }

    fn is_in(role: RoleId, grants: &[Grant]) -> bool {
        grants.iter().any(|grant| grant.to == role || grant.by == role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_in_the_groups_that_its_memberships_lead_to() {
        let mut access = Access::initial();
        for id in 101..=108 {
            access.apply(&AccessChange::Role { was: None, now: Some(Arc::new(RoleDef::new(RoleId(id), format!("r{id}")))) });
        }
        let before = access.clone();
        let chain = [(102, 101), (103, 102)];
        let diamond = [(105, 104), (106, 104), (107, 105), (107, 106)];
        for (group, member) in chain.into_iter().chain(diamond) {
            let now = Some(Membership::granted_by(FIRST_ROLE.0));
            access.apply(&AccessChange::Member { group: RoleId(group), member: RoleId(member), was: None, now });
        }
        for role in access.roles.keys().copied() {
            let reached: BTreeSet<RoleId> = access.roles.keys().copied().filter(|to| access.leads_to(role, *to, |_| true)).collect();
            assert_eq!(access.groups_of(role), reached);
        }
        assert_eq!(access.groups_of(RoleId(104)).len(), 4);
        assert_eq!(before.groups_of(RoleId(104)).len(), 1, "a clone keeps its memberships");
    }
}
