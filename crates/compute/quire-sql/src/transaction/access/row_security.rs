//! Finds the row security policies of a table that apply to a role. The binder turns them into conditions. A statement that runs without a
//! plan calls [`ScopeCell::is_restricted`] first.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{Catalog, PUBLIC, PolicyDef, RequiredPrivilege, Rights, RightsTarget, RoleId, TableDef, TableId};

use crate::SqlError;
use crate::transaction::scope::ScopeCell;

impl ScopeCell {
    /// Returns the catalog with a table's current policies. A transaction may see an old version of a table, but old policies must not
    /// decide which rows it sees.
    fn catalog_of_policies(&self, id: TableId) -> Arc<Catalog> {
        let scope = self.get();
        // What the transaction itself has defined is in its own catalog only.
        let versions = scope.view.catalog.tables.get(&id).zip(scope.catalog.tables.get(&id));
        let is_committed = versions.is_some_and(|(committed, own)| Arc::ptr_eq(committed, own));
        self.newest_catalog().filter(|newest| is_committed && newest.tables.contains_key(&id)).unwrap_or_else(|| scope.catalog.clone())
    }

    /// Returns a table's policies for a role, or `None` if row security does not apply to the role. Fails with 42501 if it applies and
    /// `row_security` is off.
    pub(crate) fn policies(&self, table: &TableDef, role: RoleId) -> Result<Option<Vec<PolicyDef>>, SqlError> {
        if !self.may_have_policies(table) {
            return Ok(None);
        }
        let (catalog, on) = (self.catalog_of_policies(table.id), RightsTarget::Relation(table.id));
        let table = catalog.tables.get(&table.id).map_or(table, Arc::as_ref);
        if !table.row_security.enabled || catalog.allows(&RequiredPrivilege { role, on, any_of: Rights::ALL_ROWS }) {
            return Ok(None);
        }
        if !self.settings().lock().in_force().row_security {
            let error = SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("query would be affected by row-level security policy for table \"{}\"", table.name),
            );
            return Err(match catalog.access.has_rights_of(role, catalog.owner_of(on)) {
                true => error.with_hint("To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY."),
                false => error,
            });
        }
        let is_member = |group: &RoleId| *group == PUBLIC || catalog.access.has_rights_of(role, *group);
        Ok(Some(table.row_security.policies.iter().filter(|policy| policy.roles.iter().any(is_member)).cloned().collect()))
    }

    /// Whether row security on this table applies to the current role.
    pub(crate) fn is_restricted(&self, table: &TableDef) -> bool {
        self.may_have_policies(table) && !matches!(self.identity().and_then(|identity| self.policies(table, identity.current)), Ok(None))
    }

    fn may_have_policies(&self, table: &TableDef) -> bool {
        table.row_security.enabled || self.newest_catalog().is_some()
    }
}
