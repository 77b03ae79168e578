//! Statements about roles and rights, which the parser knows in part or not at all: what they say.

use quire_types::{ObjectKind, Rights};
use sqlparser::ast::{Ident, ObjectName};

use crate::statements::routines::{RoutineKind, RoutineName};

/// One of them.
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
    /// GRANT and REVOKE of roles.
    Membership(MembershipStatement),
    /// GRANT and REVOKE of rights.
    Grant(GrantStatement),
    /// ALTER DEFAULT PRIVILEGES.
    Defaults { owners: Vec<RoleName>, schemas: Vec<Ident>, kind: ObjectKind, grant: Granted },
    /// REASSIGN OWNED.
    Reassign { from: Vec<RoleName>, to: RoleName },
    /// DROP OWNED.
    DropOwned { roles: Vec<RoleName>, cascade: bool },
    /// ALTER … OWNER TO.
    Owner { kind: Owned, name: ObjectName, if_exists: bool, owner: RoleName },
    /// SET ROLE, SET SESSION AUTHORIZATION, and what takes them back.
    Become { what: Identity, local: bool, role: Option<Ident>, resets: bool },
}

/// A role, as a statement names it.
#[derive(Clone, Debug)]
pub enum RoleName {
    Named(Ident),
    /// CURRENT_ROLE, CURRENT_USER.
    Current,
    /// SESSION_USER.
    Session,
    /// PUBLIC, where rights are given.
    Public,
}

/// What CREATE and ALTER ROLE say of a role.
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
    /// IN ROLE, IN GROUP.
    In(Vec<String>),
    /// ROLE, USER.
    Members(Vec<String>),
    /// ADMIN.
    Admins(Vec<String>),
}

/// A password, or its verifier, which nobody prints.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

/// A parameter that a role's sessions begin with.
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
    /// WITH ADMIN OPTION, ADMIN OPTION FOR.
    pub admin: bool,
    pub by: Option<RoleName>,
}

#[derive(Clone, Debug)]
pub struct GrantStatement {
    pub on: GrantedOn,
    pub grant: Granted,
}

/// What is given to whom, or taken away.
#[derive(Clone, Debug)]
pub struct Granted {
    /// `None` is ALL; each with its columns, if it has any.
    pub rights: Option<Vec<(Rights, Vec<Ident>)>>,
    /// ALL (columns).
    pub columns_of_all: Vec<Ident>,
    pub roles: Vec<RoleName>,
    pub revokes: bool,
    /// WITH GRANT OPTION, GRANT OPTION FOR.
    pub option: bool,
    pub by: Option<RoleName>,
    pub cascade: bool,
}

/// What rights are given on.
#[derive(Clone, Debug)]
pub enum GrantedOn {
    /// Tables, views, and sequences too.
    Relations(Vec<ObjectName>),
    Sequences(Vec<ObjectName>),
    Schemas(Vec<Ident>),
    Databases(Vec<Ident>),
    Types(Vec<ObjectName>),
    Routines(Vec<RoutineName>),
    /// ALL TABLES and ALL SEQUENCES IN SCHEMA.
    All(ObjectKind, Vec<Ident>),
    /// ALL FUNCTIONS, ALL PROCEDURES and ALL ROUTINES IN SCHEMA. Aggregates count as functions.
    AllRoutines(RoutineKind, Vec<Ident>),
    /// Things of a kind that nobody can make here: what they are called, and the first name.
    Others(&'static str, String),
}

/// What has an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owned {
    Table,
    View,
    MaterializedView,
    Sequence,
    Schema,
    Database,
    Type,
    /// Of a kind that nobody can make here.
    Other(&'static str),
}

/// What of a session's identity changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    Role,
    SessionAuthorization,
}

impl Identity {
    /// The parameter that has it.
    pub fn parameter(self) -> &'static str {
        match self {
            Identity::Role => "role",
            Identity::SessionAuthorization => "session_authorization",
        }
    }
}
