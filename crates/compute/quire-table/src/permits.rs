//! The proof that a statement may open a table.
//!
//! The check of a statement's privileges (quire-sql's `planner/rights.rs`) records here each relation on which it found a privilege. Rows
//! are read and written only with a [`Permit`], which is issued only for what was recorded. So an access that the check overlooks fails
//! with 42501.

use std::sync::Arc;

use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_types::{Catalog, ColumnId, PUBLIC, RequiredPrivilege, Rights, RightsTarget, TableDef, TableId};

/// Why a table is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The statement names the table in a query. The role itself needs SELECT: what a view's owner may read does not count.
    Select,
    /// The statement finds rows to change or lock, looks one up by key, or reads through a view or a policy.
    Find,
    /// The statement adds or removes rows.
    Write,
    /// The table is opened to check a constraint, or for its owner to change its definition. No row reaches the client, and no user's SQL
    /// can request this purpose.
    Constraint,
}

/// A privilege on a relation that a statement's privilege check has verified.
#[derive(Clone, Debug)]
pub struct CheckedRight {
    pub relation: TableId,
    pub rights: Rights,
    /// Whether the statement names the relation itself, and not a view or a policy that reads it.
    pub is_direct: bool,
    /// The columns to which an INSERT or UPDATE gives values. Errors may show these.
    pub assigned: Option<Vec<ColumnId>>,
}

/// The privileges that the check of one statement has verified. The default permits nothing.
#[derive(Clone, Debug, Default)]
pub struct CheckedPrivileges {
    /// Whether the role is a superuser, and so may open every relation.
    pub everything: bool,
    /// Whether a superuser, possibly as the owner of a view, reads a catalog with password verifiers.
    pub secrets: bool,
    pub relations: Vec<CheckedRight>,
}

/// The verified privileges of the current statement, from which permits to open tables are issued.
#[derive(Debug, Default)]
pub struct Permits(Mutex<Arc<CheckedPrivileges>>);

/// The proof that a table's rows may be opened. Only this module creates one.
#[derive(Clone, Copy)]
pub struct Permit<'a>(&'a TableDef);

impl<'a> Permit<'a> {
    /// Creates a permit for checking a constraint, which needs no privilege: see [`Purpose::Constraint`].
    pub fn for_constraint(table: &'a TableDef) -> Permit<'a> {
        Permit(table)
    }

    pub fn table(self) -> &'a TableDef {
        self.0
    }
}

impl CheckedRight {
    fn serves(&self, purpose: Purpose) -> bool {
        let changes = Rights::INSERT | Rights::UPDATE | Rights::DELETE | Rights::OWNERSHIP;
        let any_of = match purpose {
            Purpose::Select if self.is_direct => Rights::SELECT,
            Purpose::Select => Rights::NONE,
            Purpose::Find | Purpose::Constraint => changes | Rights::SELECT,
            Purpose::Write => changes | Rights::TRUNCATE,
        };
        !(self.rights & any_of).is_empty()
    }
}

impl CheckedPrivileges {
    fn has(&self, relation: TableId, purpose: Purpose) -> bool {
        self.everything || self.relations.iter().any(|right| right.relation == relation && right.serves(purpose))
    }
}

/// A copy keeps the privileges of its statement, for a cursor that opens tables while later statements run.
impl Clone for Permits {
    fn clone(&self) -> Permits {
        Permits(Mutex::new(self.0.lock().clone()))
    }
}

impl Permits {
    /// Replaces the verified privileges with those of a new statement.
    pub fn replace(&self, checked: &Arc<CheckedPrivileges>) {
        let mut own = self.0.lock();
        if !Arc::ptr_eq(&own, checked) {
            *own = checked.clone();
        }
    }

    /// Adds privileges that were verified while the statement ran.
    pub fn add(&self, more: &CheckedPrivileges) {
        let mut checked = self.0.lock();
        let checked = Arc::make_mut(&mut checked);
        checked.secrets |= more.secrets;
        checked.relations.extend_from_slice(&more.relations);
    }

    /// Lets the statement change a table with its owner's privileges: a table that it has just created or maintains, or one that a
    /// foreign key's action changes.
    pub fn add_owned(&self, relation: TableId) {
        let mut checked = self.0.lock();
        if !checked.has(relation, Purpose::Write) || !checked.has(relation, Purpose::Find) {
            Arc::make_mut(&mut checked).relations.push(CheckedRight {
                relation,
                rights: Rights::OWNERSHIP,
                is_direct: false,
                assigned: None,
            });
        }
    }

    /// Returns a permit for a table. Fails with 42501 unless a privilege for the purpose was verified on the table or on an ancestor.
    pub fn table<'a>(&self, table: &'a TableDef, purpose: Purpose, catalog: &Catalog) -> Result<Permit<'a>, SqlError> {
        let checked = self.0.lock();
        let is_permitted = purpose == Purpose::Constraint
            || checked.has(table.id, purpose)
            || catalog.ancestors(table).iter().any(|above| checked.has(above.id, purpose));
        if is_permitted { Ok(Permit(table)) } else { Err(refusal(table.id, catalog)) }
    }

    /// Fails with 42501 unless a privilege to read the sequence was verified.
    pub fn sequence(&self, id: TableId, catalog: &Catalog) -> Result<(), SqlError> {
        if self.0.lock().has(id, Purpose::Find) { Ok(()) } else { Err(refusal(id, catalog)) }
    }

    /// Whether the statement may read password verifiers.
    pub fn has_secrets(&self) -> bool {
        let checked = self.0.lock();
        checked.everything || checked.secrets
    }

    /// The columns to which every INSERT and UPDATE of the statement gives values; `None` if the statement has neither on the table.
    pub fn assigned(&self, table: TableId) -> Option<Vec<ColumnId>> {
        let checked = self.0.lock();
        let lists = checked.relations.iter().filter(|right| right.relation == table).filter_map(|right| right.assigned.clone());
        lists.reduce(|common, list| common.into_iter().filter(|column| list.contains(column)).collect())
    }
}

fn refusal(relation: TableId, catalog: &Catalog) -> SqlError {
    SqlError::new(
        sqlstate::INSUFFICIENT_PRIVILEGE,
        catalog.denial(&RequiredPrivilege { role: PUBLIC, on: RightsTarget::Relation(relation), any_of: Rights::SELECT }),
    )
}
