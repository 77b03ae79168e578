//! Privileges, and grants of them.

use std::borrow::Cow;
use std::fmt;
use std::ops::{BitAnd, BitOr, Not};
use std::sync::Arc;

use crate::{Catalog, ColumnId, DatabaseId, DefaultsFor, FIRST_ROLE, FunctionId, PUBLIC, RoleId, SchemaId, TableId, TypeId};

/// A set of rights.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights(pub u32);

/// What rights are on, and what has an owner (a column has its table's).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RightsTarget {
    /// A database.
    Database(DatabaseId),
    /// A schema.
    Schema(SchemaId),
    /// A table, view or sequence.
    Relation(TableId),
    /// A column: of a table by its id, of a view by its number from 1.
    Column(TableId, ColumnId),
    /// A type.
    Type(TypeId),
    /// A function, procedure or aggregate.
    Function(FunctionId),
}

/// Kinds of what rights are on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectKind {
    /// A table or view.
    Table,
    /// A sequence.
    Sequence,
    /// A schema.
    Schema,
    /// The database.
    Database,
    /// A column.
    Column,
    /// A function, procedure or aggregate. The built-in ones everybody may call.
    Function,
    /// A type. The built-in ones are everybody's.
    Type,
}

/// Rights that a role has been given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Who has them; [`PUBLIC`] is everybody.
    pub to: RoleId,
    /// Who gave them.
    pub by: RoleId,
    /// The rights.
    pub rights: Rights,
    /// Those of them that it may give to others.
    pub grantable: Rights,
}

/// What a statement was allowed by, and what its commit needs to hold still.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need {
    /// Who needs it.
    pub role: RoleId,
    /// On what.
    pub on: RightsTarget,
    /// One of these is enough.
    pub any_of: Rights,
}

impl Grant {
    /// Adds it to a list, in which what one role has from another is one grant.
    pub fn add_to(&self, grants: &mut Vec<Grant>) {
        match grants.iter_mut().find(|other| (other.to, other.by) == (self.to, self.by)) {
            Some(other) => {
                other.rights = other.rights | self.rights;
                other.grantable = other.grantable | self.grantable;
            }
            None => grants.push(*self),
        }
    }
}

impl Rights {
    /// None.
    pub const NONE: Rights = Rights(0);
    /// INSERT
    pub const INSERT: Rights = Rights(1);
    /// SELECT
    pub const SELECT: Rights = Rights(1 << 1);
    /// UPDATE
    pub const UPDATE: Rights = Rights(1 << 2);
    /// DELETE
    pub const DELETE: Rights = Rights(1 << 3);
    /// TRUNCATE
    pub const TRUNCATE: Rights = Rights(1 << 4);
    /// REFERENCES
    pub const REFERENCES: Rights = Rights(1 << 5);
    /// TRIGGER
    pub const TRIGGER: Rights = Rights(1 << 6);
    /// EXECUTE
    pub const EXECUTE: Rights = Rights(1 << 7);
    /// USAGE
    pub const USAGE: Rights = Rights(1 << 8);
    /// CREATE
    pub const CREATE: Rights = Rights(1 << 9);
    /// TEMPORARY
    pub const TEMPORARY: Rights = Rights(1 << 10);
    /// CONNECT
    pub const CONNECT: Rights = Rights(1 << 11);
    /// To find and write rows whatever the table's policies say. No GRANT gives it.
    pub const ALL_ROWS: Rights = Rights(1 << 30);
    /// To be the owner. No GRANT gives it.
    pub const OWNERSHIP: Rights = Rights(1 << 31);

    /// Each right with PostgreSQL's letter and its name, in the order in which it lists them.
    pub const ALL: [(Rights, char, &'static str); 12] = [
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
    ];

    /// Whether there is none.
    pub fn is_empty(self) -> bool {
        self == Rights::NONE
    }

    /// Whether all of these are among them.
    pub fn contains(self, other: Rights) -> bool {
        self & other == other
    }

    /// Each by itself, with its letter and name.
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
    /// The rights that there are on it, which its owner begins with.
    pub fn rights(self) -> Rights {
        let of_columns = Rights::INSERT | Rights::SELECT | Rights::UPDATE | Rights::REFERENCES;
        match self {
            ObjectKind::Table => of_columns | Rights::DELETE | Rights::TRUNCATE | Rights::TRIGGER,
            ObjectKind::Sequence => Rights::SELECT | Rights::UPDATE | Rights::USAGE,
            ObjectKind::Schema => Rights::USAGE | Rights::CREATE,
            ObjectKind::Database => Rights::CREATE | Rights::TEMPORARY | Rights::CONNECT,
            ObjectKind::Column => of_columns,
            ObjectKind::Function => Rights::EXECUTE,
            ObjectKind::Type => Rights::USAGE,
        }
    }

    /// The rights that everybody has while no GRANT or REVOKE says otherwise.
    pub fn rights_of_all(self) -> Rights {
        match self {
            ObjectKind::Database => Rights::TEMPORARY | Rights::CONNECT,
            ObjectKind::Function => Rights::EXECUTE,
            ObjectKind::Type => Rights::USAGE,
            ObjectKind::Table | ObjectKind::Sequence | ObjectKind::Schema | ObjectKind::Column => Rights::NONE,
        }
    }

    /// What something of the kind begins with.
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
        })
    }
}

/// May read, and may write, all relations.
const READS_ALL: RoleId = RoleId(6181);
const WRITES_ALL: RoleId = RoleId(6182);

impl Catalog {
    /// What kind of thing it is.
    pub fn kind_of(&self, target: RightsTarget) -> ObjectKind {
        match target {
            RightsTarget::Database(_) => ObjectKind::Database,
            RightsTarget::Schema(_) => ObjectKind::Schema,
            RightsTarget::Relation(id) if self.sequences.contains_key(&id) => ObjectKind::Sequence,
            RightsTarget::Relation(_) => ObjectKind::Table,
            RightsTarget::Column(..) => ObjectKind::Column,
            RightsTarget::Type(_) => ObjectKind::Type,
            RightsTarget::Function(_) => ObjectKind::Function,
        }
    }

    /// Whether it is there.
    pub fn has_target(&self, target: RightsTarget) -> bool {
        match target {
            RightsTarget::Database(id) => self.databases.contains_key(&id),
            RightsTarget::Schema(id) => self.schemas.contains_key(&id),
            RightsTarget::Relation(id) => self.id_taken(id),
            RightsTarget::Type(id) => self.types.get(id).is_some(),
            RightsTarget::Function(id) => self.functions.get(id).is_some(),
            RightsTarget::Column(id, column) => match (self.tables.get(&id), self.views.get(&id)) {
                (Some(table), _) => table.column(column).is_some(),
                (None, Some(view)) => (1..=view.columns.len()).contains(&(column.0 as usize)),
                (None, None) => false,
            },
        }
    }

    /// Whose it is.
    pub fn owner_of(&self, target: RightsTarget) -> RoleId {
        let target = match target {
            RightsTarget::Column(id, _) => RightsTarget::Relation(id),
            target => target,
        };
        self.access.owners.get(&target).copied().unwrap_or(FIRST_ROLE.0)
    }

    /// Who may do what with it.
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

    /// What ALTER DEFAULT PRIVILEGES is about when it is said in this database.
    pub fn defaults_for(&self, owner: RoleId, schema: Option<SchemaId>, kind: ObjectKind) -> DefaultsFor {
        DefaultsFor { owner, schema, database: schema.is_none().then_some(self.database), kind }
    }

    /// The default privileges that count in this database.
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

    /// What something that a role makes begins with; `None` when that is as for everybody.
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

    /// Those of the rights that a role has on something, by itself or by what it is a member of.
    pub fn rights_of(&self, role: RoleId, on: RightsTarget, wanted: Rights) -> Rights {
        self.held(role, on, wanted, |grant| grant.rights)
    }

    /// Those that it may give to others. The owner may give all.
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
                held = held | of(grant) & wanted;
            }
        }
        let all = match self.kind_of(on) {
            ObjectKind::Table => [Rights::SELECT, Rights::INSERT | Rights::UPDATE | Rights::DELETE],
            ObjectKind::Sequence => [Rights::SELECT, Rights::UPDATE],
            ObjectKind::Schema => [Rights::USAGE; 2],
            _ => return held,
        };
        for (rights, of_role) in all.into_iter().zip([READS_ALL, WRITES_ALL]) {
            if !(rights & wanted & !held).is_empty() && access.has_rights_of(role, of_role) {
                held = held | rights & wanted;
            }
        }
        held
    }

    /// Whether the policies of a table, if there are any, do not count for a role.
    fn is_exempt(&self, role: RoleId, on: RightsTarget) -> bool {
        let RightsTarget::Relation(id) = on else { return false };
        let Some(security) = self.tables.get(&id).map(|table| &table.row_security).filter(|security| security.enabled) else { return true };
        self.access.roles.get(&role).is_some_and(|role| role.bypasses_row_security)
            || !security.forced && self.access.has_rights_of(role, self.owner_of(on))
    }

    /// Whether somebody has what is needed.
    pub fn allows(&self, need: &Need) -> bool {
        !self.rights_of(need.role, need.on, need.any_of).is_empty()
    }

    /// What is said when it is not so, in PostgreSQL's words.
    pub fn denial(&self, need: &Need) -> String {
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

    /// What something is, and its name.
    pub fn called(&self, target: RightsTarget) -> (&'static str, String) {
        match target {
            RightsTarget::Database(id) => ("database", self.database_name(id)),
            RightsTarget::Schema(id) => ("schema", self.schemas.get(&id).map_or_else(|| id.to_string(), |schema| schema.name.clone())),
            RightsTarget::Type(id) => ("type", self.types.get(id).map_or_else(|| id.to_string(), |ty| ty.name.clone())),
            RightsTarget::Function(id) => match self.functions.get(id) {
                Some(function) => (function.kind_name(), function.name.clone()),
                None => ("function", id.to_string()),
            },
            RightsTarget::Relation(id) => {
                let is_view = || self.views.values().any(|view| view.rows_in() == Some(id));
                let table = self.tables.get(&id).map(|table| (if is_view() { "materialized view" } else { "table" }, table.name.clone()));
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

    /// Drops owners, grants and default privileges of what is gone of an object.
    pub(crate) fn forget_rights(&mut self, object: RightsTarget) {
        let targets = self.access.owners.of(object).map(|(of, _)| *of).chain(self.access.grants.of(object).map(|(on, _)| *on));
        for gone in targets.filter(|target| !self.has_target(*target)).collect::<Vec<_>>() {
            self.access.owners.remove(&gone);
            self.access.grants.remove(&gone);
        }
        if !self.has_target(object) {
            self.access
                .defaults
                .retain(|of, _| ![of.schema.map(RightsTarget::Schema), of.database.map(RightsTarget::Database)].contains(&Some(object)));
        }
    }
}
