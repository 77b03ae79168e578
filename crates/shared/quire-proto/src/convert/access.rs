//! Conversions of roles, owners and privileges.

use std::sync::Arc;

use quire_types as t;

use super::{Malformed, Result, required};
use crate::v1 as p;
use crate::v1::access_change::{Change, Defaults, Kind, Member, Membership, OfTarget, Owner, Role};
use crate::v1::rights_target::{BuiltinFunction, Column, Target};

impl From<&t::RoleDef> for p::RoleDef {
    fn from(role: &t::RoleDef) -> Self {
        let setting = |(name, value): &(String, String)| p::role_def::Setting { name: name.clone(), value: value.clone() };
        p::RoleDef {
            id: role.id.0,
            name: role.name.clone(),
            superuser: role.superuser,
            inherits: role.inherits,
            creates_roles: role.creates_roles,
            creates_databases: role.creates_databases,
            logs_in: role.logs_in,
            replicates: role.replicates,
            bypasses_row_security: role.bypasses_row_security,
            connection_limit: role.connection_limit,
            password: role.password.as_ref().map(|password| password.0.clone()),
            valid_until: role.valid_until,
            settings: role.settings.iter().map(setting).collect(),
        }
    }
}

impl From<p::RoleDef> for t::RoleDef {
    fn from(role: p::RoleDef) -> Self {
        t::RoleDef {
            id: t::RoleId(role.id),
            name: role.name,
            superuser: role.superuser,
            inherits: role.inherits,
            creates_roles: role.creates_roles,
            creates_databases: role.creates_databases,
            logs_in: role.logs_in,
            replicates: role.replicates,
            bypasses_row_security: role.bypasses_row_security,
            connection_limit: role.connection_limit,
            password: role.password.map(t::StoredPassword),
            valid_until: role.valid_until,
            settings: role.settings.into_iter().map(|setting| (setting.name, setting.value)).collect(),
        }
    }
}

impl From<t::RightsTarget> for p::RightsTarget {
    fn from(target: t::RightsTarget) -> Self {
        let target = match target {
            t::RightsTarget::Database(id) if id == t::FIRST_DATABASE.0 => Target::Database(true),
            t::RightsTarget::Database(id) => Target::OtherDatabase(id.0),
            t::RightsTarget::Schema(id) => Target::Schema(id.0),
            t::RightsTarget::Relation(id) => Target::Relation(id.0),
            t::RightsTarget::Type(id) => Target::Type(id.0),
            t::RightsTarget::Function(id) => Target::Function(id.0),
            t::RightsTarget::BuiltinFunction(database, id) => {
                Target::BuiltinFunction(BuiltinFunction { database: database.0, function: id.0 })
            }
            t::RightsTarget::Server(database, id) => Target::Server(p::ServerKey { database: database.0, id: id.0 }),
            t::RightsTarget::Column(id, column) => Target::Column(Column { relation: id.0, column: column.0 }),
        };
        p::RightsTarget { target: Some(target) }
    }
}

impl TryFrom<p::RightsTarget> for t::RightsTarget {
    type Error = Malformed;

    fn try_from(target: p::RightsTarget) -> Result<Self> {
        Ok(match required(target.target, "rights_target.target")? {
            Target::Database(_) => t::RightsTarget::Database(t::FIRST_DATABASE.0),
            Target::OtherDatabase(id) => t::RightsTarget::Database(t::DatabaseId(id)),
            Target::Schema(id) => t::RightsTarget::Schema(t::SchemaId(id)),
            Target::Relation(id) => t::RightsTarget::Relation(t::TableId(id)),
            Target::Type(id) => t::RightsTarget::Type(t::TypeId(id)),
            Target::Function(id) => t::RightsTarget::Function(t::FunctionId(id)),
            Target::BuiltinFunction(of) => t::RightsTarget::BuiltinFunction(t::DatabaseId(of.database), t::FunctionId(of.function)),
            Target::Server(key) => t::RightsTarget::Server(t::DatabaseId(key.database), t::ServerId(key.id)),
            Target::Column(column) => t::RightsTarget::Column(t::TableId(column.relation), t::ColumnId(column.column)),
        })
    }
}

fn grants_to_wire(grants: &Arc<[t::Grant]>) -> p::Grants {
    let grant = |g: t::Grant| p::Grant { to: g.to.0, by: g.by.0, rights: g.rights.0, grantable: g.grantable.0 };
    p::Grants { grants: grants.iter().copied().map(t::Grant::with_stored_bit_swapped).map(grant).collect() }
}

fn grants_from_wire(grants: p::Grants) -> Arc<[t::Grant]> {
    let grant =
        |g: p::Grant| t::Grant { to: t::RoleId(g.to), by: t::RoleId(g.by), rights: t::Rights(g.rights), grantable: t::Rights(g.grantable) };
    grants.grants.into_iter().map(grant).map(t::Grant::with_stored_bit_swapped).collect()
}

impl From<&t::RequiredPrivilege> for p::Need {
    fn from(need: &t::RequiredPrivilege) -> Self {
        p::Need { role: need.role.0, on: Some(need.on.into()), any_of: need.any_of.0 }
    }
}

impl TryFrom<p::Need> for t::RequiredPrivilege {
    type Error = Malformed;

    fn try_from(need: p::Need) -> Result<Self> {
        Ok(t::RequiredPrivilege {
            role: t::RoleId(need.role),
            on: required(need.on, "need.on")?.try_into()?,
            any_of: t::Rights(need.any_of),
        })
    }
}

fn kind_to_wire(kind: t::ObjectKind) -> i32 {
    match kind {
        t::ObjectKind::Sequence => Kind::Sequence,
        t::ObjectKind::Schema => Kind::Schema,
        t::ObjectKind::Function => Kind::Function,
        t::ObjectKind::Type => Kind::Type,
        // Databases, columns and servers have no default privileges.
        t::ObjectKind::Table | t::ObjectKind::Database | t::ObjectKind::Column | t::ObjectKind::Server => Kind::Table,
    }
    .into()
}

fn kind_from_wire(kind: i32) -> Result<t::ObjectKind> {
    Ok(match Kind::try_from(kind).map_err(|_| Malformed("defaults.kind"))? {
        Kind::Table => t::ObjectKind::Table,
        Kind::Sequence => t::ObjectKind::Sequence,
        Kind::Schema => t::ObjectKind::Schema,
        Kind::Function => t::ObjectKind::Function,
        Kind::Type => t::ObjectKind::Type,
    })
}

impl From<&t::AccessChange> for p::AccessChange {
    fn from(change: &t::AccessChange) -> Self {
        let membership = |m: &t::Membership| Membership { admin: m.admin, grantor: m.grantor.0, inherit: m.inherit, cannot_set: !m.set };
        let change = match change {
            t::AccessChange::Role { was, now } => {
                Change::Role(Role { was: was.as_deref().map(Into::into), now: now.as_deref().map(Into::into) })
            }
            t::AccessChange::Member { group, member, was, now } => Change::Member(Member {
                group: group.0,
                member: member.0,
                was: was.as_ref().map(membership),
                now: now.as_ref().map(membership),
            }),
            t::AccessChange::Owner { of, was, now } => Change::Owner(Owner { of: Some((*of).into()), was: was.0, now: now.0 }),
            t::AccessChange::Grants { on, was, now } => Change::Grants(OfTarget {
                on: Some((*on).into()),
                was: was.as_ref().map(grants_to_wire),
                now: now.as_ref().map(grants_to_wire),
            }),
            t::AccessChange::Defaults { of, was, now } => Change::Defaults(Defaults {
                owner: of.owner.0,
                schema: of.schema.map(|schema| schema.0),
                database: of.database.map(|database| database.0),
                kind: kind_to_wire(of.kind),
                was: was.as_ref().map(grants_to_wire),
                now: now.as_ref().map(grants_to_wire),
            }),
        };
        p::AccessChange { change: Some(change) }
    }
}

impl TryFrom<p::AccessChange> for t::AccessChange {
    type Error = Malformed;

    fn try_from(change: p::AccessChange) -> Result<Self> {
        let membership =
            |m: Membership| t::Membership { admin: m.admin, grantor: t::RoleId(m.grantor), inherit: m.inherit, set: !m.cannot_set };
        let role = |role: p::RoleDef| Arc::new(t::RoleDef::from(role));
        Ok(match required(change.change, "access_change.change")? {
            Change::Role(Role { was: None, now: None }) => return Err(Malformed("access_change.role")),
            Change::Role(changed) => t::AccessChange::Role { was: changed.was.map(role), now: changed.now.map(role) },
            Change::Member(changed) => t::AccessChange::Member {
                group: t::RoleId(changed.group),
                member: t::RoleId(changed.member),
                was: changed.was.map(membership),
                now: changed.now.map(membership),
            },
            Change::Owner(changed) => t::AccessChange::Owner {
                of: required(changed.of, "access_change.owner.of")?.try_into()?,
                was: t::RoleId(changed.was),
                now: t::RoleId(changed.now),
            },
            Change::Grants(changed) => t::AccessChange::Grants {
                on: required(changed.on, "access_change.grants.on")?.try_into()?,
                was: changed.was.map(grants_from_wire),
                now: changed.now.map(grants_from_wire),
            },
            Change::Defaults(changed) => t::AccessChange::Defaults {
                of: t::DefaultsFor {
                    owner: t::RoleId(changed.owner),
                    schema: changed.schema.map(t::SchemaId),
                    database: changed.database.map(t::DatabaseId),
                    kind: kind_from_wire(changed.kind)?,
                },
                was: changed.was.map(grants_from_wire),
                now: changed.now.map(grants_from_wire),
            },
        })
    }
}
