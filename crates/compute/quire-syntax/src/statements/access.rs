//! Syntax trees of the statements about roles and privileges, which sqlparser lacks or parses only in part.

use quire_types::{ObjectKind, Rights};
use sqlparser::ast::{Ident, ObjectName};

use crate::statements::routines::{RoutineKind, RoutineName};

/// A parsed statement about roles, privileges or ownership.
#[derive(Clone, Debug)]
pub enum AccessStatement {
    /// CREATE ROLE, USER and GROUP.
    CreateRole { name: Ident, options: Vec<RoleOption> },
    /// ALTER ROLE … WITH options.
    AlterRole { role: RoleName, options: Vec<RoleOption> },
    /// ALTER ROLE … RENAME TO.
    RenameRole { role: RoleName, to: Ident },
    /// ALTER ROLE … SET and RESET.
    SetForRole { role: RoleName, setting: RoleSetting },
    /// DROP ROLE.
    DropRoles { roles: Vec<RoleName>, if_exists: bool },
    /// GRANT or REVOKE of role membership.
    Membership(MembershipStatement),
    /// GRANT or REVOKE of privileges on objects.
    Grant(GrantStatement),
    /// ALTER DEFAULT PRIVILEGES.
    Defaults { owners: Vec<RoleName>, schemas: Vec<Ident>, kind: ObjectKind, grant: GrantClause },
    /// REASSIGN OWNED.
    Reassign { from: Vec<RoleName>, to: RoleName },
    /// DROP OWNED.
    DropOwned { roles: Vec<RoleName>, cascade: bool },
    /// ALTER … OWNER TO.
    Owner { kind: OwnedObjectKind, name: ObjectName, if_exists: bool, owner: RoleName },
    /// SET ROLE or SET SESSION AUTHORIZATION, or the RESET of either.
    SetIdentity { what: Identity, local: bool, role: Option<Ident>, resets: bool },
}

/// A reference to a role in a statement: a name, or a keyword such as CURRENT_USER.
#[derive(Clone, Debug)]
pub enum RoleName {
    Named(Ident),
    /// CURRENT_ROLE or CURRENT_USER.
    Current,
    /// The keyword SESSION_USER.
    Session,
    /// The pseudo-role PUBLIC, as a grantee.
    Public,
}

/// One option of CREATE ROLE or ALTER ROLE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleOption {
    Superuser(bool),
    Inherit(bool),
    CreateRole(bool),
    CreateDb(bool),
    Login(bool),
    Replication(bool),
    BypassRls(bool),
    ConnectionLimit(i64),
    Password(Option<Secret>),
    ValidUntil(String),
    /// IN ROLE or IN GROUP: the roles that the new role becomes a member of.
    In(Vec<String>),
    /// ROLE or USER: the roles that become members of the new role.
    Members(Vec<String>),
    /// ADMIN: the roles that become members of the new role with the admin option.
    Admins(Vec<String>),
}

/// A password or password verifier, which `Debug` output hides.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

/// A SET or RESET of a configuration parameter's default, for a role, a database or a function.
#[derive(Clone, Debug)]
pub enum RoleSetting {
    Set(String, String),
    Reset(String),
    ResetAll,
}

#[derive(Clone, Debug)]
pub struct MembershipStatement {
    pub groups: Vec<Ident>,
    pub members: Vec<RoleName>,
    pub revokes: bool,
    /// The options that a GRANT gives, or the one that REVOKE … OPTION FOR turns off.
    pub options: MembershipOptions,
    pub by: Option<RoleName>,
}

/// The options of a membership that a statement names. The others are `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MembershipOptions {
    pub admin: Option<bool>,
    pub inherit: Option<bool>,
    pub set: Option<bool>,
}

#[derive(Clone, Debug)]
pub struct GrantStatement {
    pub on: GrantObjects,
    pub grant: GrantClause,
}

/// The privileges, grantees and options of a GRANT or REVOKE.
#[derive(Clone, Debug)]
pub struct GrantClause {
    /// The listed privileges, each with its column list. `None` means ALL PRIVILEGES.
    pub rights: Option<Vec<(Rights, Vec<Ident>)>>,
    /// The column list of `ALL (columns)` in a GRANT or REVOKE.
    pub columns_of_all: Vec<Ident>,
    pub roles: Vec<RoleName>,
    pub revokes: bool,
    /// Whether the statement has WITH GRANT OPTION, or GRANT OPTION FOR.
    pub option: bool,
    pub by: Option<RoleName>,
    pub cascade: bool,
}

/// The objects that a GRANT or REVOKE applies to.
#[derive(Clone, Debug)]
pub enum GrantObjects {
    /// Tables, views or sequences, named with or without the keyword TABLE.
    Relations(Vec<ObjectName>),
    Sequences(Vec<ObjectName>),
    Schemas(Vec<Ident>),
    Databases(Vec<Ident>),
    Servers(Vec<Ident>),
    Types(Vec<ObjectName>),
    Routines(Vec<RoutineName>),
    /// ALL TABLES and ALL SEQUENCES IN SCHEMA.
    All(ObjectKind, Vec<Ident>),
    /// ALL FUNCTIONS, ALL PROCEDURES and ALL ROUTINES IN SCHEMA. Aggregates count as functions.
    AllRoutines(RoutineKind, Vec<Ident>),
    /// Objects of a kind that users cannot create in Quire: the name of the kind, and the names as written.
    Others(&'static str, String),
}

/// The kind of object in ALTER … OWNER TO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnedObjectKind {
    Table,
    ForeignTable,
    View,
    MaterializedView,
    Sequence,
    Schema,
    Database,
    Type,
    Server,
    /// A kind of object that users cannot create in Quire, by its name in messages.
    Other(&'static str),
}

/// The part of a session's identity that a SET changes: the current role or the session user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    Role,
    SessionAuthorization,
}

impl Identity {
    /// Returns the name of the configuration parameter that holds the session's current role or its session user.
    pub fn parameter(self) -> &'static str {
        match self {
            Identity::Role => "role",
            Identity::SessionAuthorization => "session_authorization",
        }
    }
}
