//! Checks that the session's role has the privileges that a statement needs, before any part of it runs. The checked privileges become the
//! statement's [permits](quire_table::permits), without which no table is opened.

use std::sync::Arc;

use quire_binder::{Columns, Findings, Privilege};
use quire_error::sqlstate;
use quire_table::permits::{CheckedPrivileges, CheckedRight};
use quire_types::{Catalog, FIRST_ROLE, FunctionDef, Isolation, RequiredPrivilege, Rights, RightsTarget, RoleId, TableId};
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::client_error;
use crate::names::required_rights::{self, secrets_refusal};
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::transaction::access::earlier_rights;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;
use crate::transaction::temporary_tables::is_temporary_object;

/// The privileges that allow changes. They are checked again at commit; read privileges are not, since the read has already happened.
const TO_CHANGE: Rights = Rights(
    Rights::INSERT.0
        | Rights::UPDATE.0
        | Rights::DELETE.0
        | Rights::TRUNCATE.0
        | Rights::CREATE.0
        | Rights::REFERENCES.0
        | Rights::ALL_ROWS.0
        | Rights::OWNERSHIP.0,
);

/// A role whose privileges are checked, at a version of the catalog.
#[derive(Clone, Copy)]
struct Checker<'a> {
    role: RoleId,
    catalog: &'a Catalog,
    /// The newest catalog, if the transaction's snapshot may be older. Privileges must also hold in the newest catalog.
    latest: Option<&'a Catalog>,
    /// The catalog of the earlier point that the session reads, without the transaction's own changes. Of its objects, the session may use
    /// only those that `latest` still has.
    earlier: Option<&'a Catalog>,
}

/// The privileges that a statement needs and that the session's role has been verified to hold.
#[derive(Default)]
struct ConfirmedPrivileges {
    /// The privileges that must still hold when the transaction commits.
    needs: Vec<RequiredPrivilege>,
    /// The confirmed privileges that permit the statement to access its tables.
    checked: CheckedPrivileges,
}

/// The result of a statement's privilege check. It stays valid as long as the role, settings and catalog under which the statement was
/// bound.
#[derive(Clone)]
pub(crate) struct Authorization {
    role: RoleId,
    /// The privileges that must still hold when the transaction commits.
    needs: Vec<RequiredPrivilege>,
    checked: Arc<CheckedPrivileges>,
}

fn checker<'a>(role: RoleId, catalog: &'a Catalog, latest: Option<&'a Catalog>) -> Checker<'a> {
    Checker { role, catalog, latest, earlier: None }
}

/// Returns the committed catalog of the earlier point that the session reads, unless the session's role is a superuser.
fn earlier_catalog(cell: &ScopeCell) -> Result<Option<Arc<Catalog>>, SqlError> {
    Ok(cell.restricted_point()?.map(|_| cell.with(|scope| scope.view.catalog.clone())))
}

/// Fails with 42501 if the session reads an earlier point in history and a row-security policy of the statement has a subquery or calls a
/// user-defined function.
fn check_policies(cell: &ScopeCell, findings: &Findings) -> Result<(), SqlError> {
    match findings.querying_policies.first() {
        Some(table) if cell.restricted_point()?.is_some_and(|point| !cell.is_imported(point)) => {
            Err(earlier_rights::querying_policy_denied(table))
        }
        _ => Ok(()),
    }
}

impl StatementContext {
    /// Whether privilege checks can be skipped, which holds only for the bootstrap superuser. Within that role's SECURITY DEFINER function,
    /// checks still run if the caller may have chosen a past snapshot or put its own view in a table's place.
    fn is_unchecked(&self, role: RoleId, catalog: &Catalog) -> Result<bool, SqlError> {
        if role != FIRST_ROLE.0 || self.cell.acting.lock().is_none() {
            return Ok(role == FIRST_ROLE.0);
        }
        let owns_all_views = catalog.views.keys().all(|id| catalog.owner_of(RightsTarget::Relation(*id)) == role);
        Ok(owns_all_views && self.cell.restricted_point()?.is_none())
    }

    /// Fetches the current privileges and policies if the transaction's snapshot may be old. Call it before binding a statement.
    pub(crate) async fn fetch_rights(&self, transaction: &Transaction) -> Result<(), SqlError> {
        self.cell.set_newest_catalog(None);
        let is_current = transaction.isolation == Isolation::ReadCommitted && transaction.as_of.is_none();
        if is_current || self.is_unchecked(self.cell.identity()?.current, transaction.catalog())? {
            return Ok(());
        }
        // The statement that calls a function has just taken a snapshot.
        let now = match self.engine.client.known_view().filter(|_| transaction.is_within_statement && transaction.as_of.is_none()) {
            Some(known) => known,
            None => Box::pin(self.engine.client.snapshot()).await.map_err(client_error)?,
        };
        let latest = self.of_database(&now)?.catalog.clone();
        self.cell.set_newest_catalog(Some(latest.clone()));
        transaction.as_of.map_or(Ok(()), |point| self.cell.check_point(point, &latest.access))
    }

    /// Checks the privileges of a DDL statement, apart from its queries, and returns them. Fails with 42501 if the session's role lacks
    /// one.
    pub(crate) async fn authorize(&self, statement: &Statement, transaction: &mut Transaction) -> Result<Vec<Privilege>, SqlError> {
        let (path, catalog) = (self.search_path(), self.cell.catalog());
        let privileges = match required_rights::of_statement(statement, &Resolver { catalog: &catalog, search_path: &path }) {
            // The bootstrap role gets the statement's error when the statement runs.
            Err(_) if self.is_unchecked(self.cell.identity()?.current, transaction.catalog())? => vec![],
            privileges => privileges?,
        };
        self.allow(&privileges, transaction).await?;
        Ok(privileges)
    }

    /// Checks that the session's role has these privileges, and makes them the statement's permits. Fails with 42501 otherwise.
    pub(crate) async fn allow(&self, privileges: &[Privilege], transaction: &mut Transaction) -> Result<(), SqlError> {
        self.fetch_rights(transaction).await?;
        self.check_statement(transaction.catalog(), &|checker| checker.check_all(privileges))
            .map(|found| self.grant_permits(&found, transaction))
    }

    /// Checks the privileges of a statement that was bound after [`Self::fetch_rights`], and allows the statement to open its tables. Fails
    /// with 42501 if a privilege is missing.
    pub(crate) fn authorize_bound(&self, findings: &Findings, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.check_bound(findings, transaction.catalog()).map(|found| self.grant_permits(&found, transaction))
    }

    /// Checks the privileges of a nested query, and adds them to the permits of the enclosing statement. Fails with 42501 if one is
    /// missing.
    pub(crate) fn authorize_nested(&self, findings: &Findings, transaction: &mut Transaction) -> Result<(), SqlError> {
        let Authorization { role, needs, checked } = self.check_bound(findings, transaction.catalog())?;
        transaction.set_role_and_needs(role, needs);
        self.cell.permits.add(&checked);
        Ok(())
    }

    /// Permits a statement the table accesses that were authorized, and records in the transaction the role and the privileges that the
    /// commit needs.
    pub(crate) fn grant_permits(&self, authorization: &Authorization, transaction: &mut Transaction) {
        transaction.set_role_and_needs(authorization.role, authorization.needs.iter().copied());
        self.cell.permits.replace(&authorization.checked);
    }

    /// Checks that the session's role may run a bound statement, but does not yet permit the statement to open its tables. Fails with 42501
    /// otherwise.
    pub(crate) fn check_bound(&self, findings: &Findings, catalog: &Catalog) -> Result<Authorization, SqlError> {
        let found = self.check_statement(catalog, &|checker| checker.check_findings(findings))?;
        check_policies(&self.cell, findings).map(|()| found)
    }

    /// Runs the privilege check `check` for the session's role, unless that role is exempt.
    fn check_statement(
        &self,
        catalog: &Catalog,
        check: &dyn Fn(&Checker<'_>) -> Result<ConfirmedPrivileges, SqlError>,
    ) -> Result<Authorization, SqlError> {
        let role = self.cell.identity()?.current;
        if self.is_unchecked(role, catalog)? {
            return Ok(Authorization {
                role,
                needs: vec![],
                checked: Arc::new(CheckedPrivileges { everything: true, ..CheckedPrivileges::default() }),
            });
        }
        let latest = self.cell.newest_catalog();
        let earlier = earlier_catalog(&self.cell)?;
        let checker = Checker { earlier: earlier.as_deref(), ..checker(role, catalog, latest.as_deref()) };
        let (ConfirmedPrivileges { mut needs, checked }, everything) = (check(&checker)?, checker.is_superuser() && earlier.is_none());
        needs.retain(|need| !(need.any_of & TO_CHANGE).is_empty());
        Ok(Authorization { role, needs, checked: Arc::new(CheckedPrivileges { everything, ..checked }) })
    }

    /// Whether the session's role may lock rows of a table by a locking clause.
    pub(crate) fn may_lock(&self, id: TableId) -> bool {
        self.allows(&[Privilege { columns: Columns::Any, ..Privilege::whole(RightsTarget::Relation(id), Rights::UPDATE) }]).is_ok()
    }

    /// Checks privileges for a statement that is only described, and grants no permits. Fails with 42501 if the session's role lacks one.
    pub(crate) fn allows(&self, privileges: &[Privilege]) -> Result<(), SqlError> {
        let role = self.cell.identity()?.current;
        if role != FIRST_ROLE.0 {
            checker(role, &self.cell.catalog(), None).check_all(privileges)?;
        }
        Ok(())
    }

    /// Checks the privileges of a bound statement that is only described, and grants no permits. Fails with 42501 if one is missing.
    pub(crate) fn allows_bound(&self, findings: &Findings) -> Result<(), SqlError> {
        let role = self.cell.identity()?.current;
        if role != FIRST_ROLE.0 {
            checker(role, &self.cell.catalog(), None).check_findings(findings)?;
        }
        Ok(())
    }

    /// Fails with 42501 unless the session's role owns the object or has one of the privileges `any_of` on it.
    pub(crate) fn require(&self, on: RightsTarget, any_of: Rights, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.require_also(Privilege::whole(on, any_of), transaction)
    }

    /// Fails with 42501 unless the role may lock rows of a table or view. A locking clause needs UPDATE on at least one column.
    pub(crate) fn require_to_lock(&self, relation: TableId, role: RoleId, transaction: &mut Transaction) -> Result<(), SqlError> {
        let (mut needs, latest) = (vec![], self.cell.newest_catalog());
        if role != FIRST_ROLE.0 {
            let need = RequiredPrivilege { role, on: RightsTarget::Relation(relation), any_of: Rights::UPDATE };
            checker(role, transaction.catalog(), latest.as_deref()).check_right(need, &Columns::Any, &mut needs)?;
        }
        // The log knows no temporary relation.
        let is_stored = transaction.catalog().schema_of(relation) != Some(TEMP_SCHEMA);
        transaction.set_role_and_needs(self.cell.identity()?.current, needs.into_iter().filter(|_| is_stored));
        Ok(())
    }

    /// Checks a privilege that a statement turns out to need while it runs, and adds it to the statement's confirmed privileges.
    fn require_also(&self, privilege: Privilege, transaction: &mut Transaction) -> Result<(), SqlError> {
        let role = self.cell.identity()?.current;
        let mut found = ConfirmedPrivileges::default();
        if role != FIRST_ROLE.0 {
            found = checker(role, transaction.catalog(), None).check_all(&[privilege])?;
        }
        self.cell.permits.add(&found.checked);
        transaction.set_role_and_needs(role, found.needs);
        Ok(())
    }

    /// Fails with 42501 if a function from an earlier point in history has since been dropped or redefined, unless the session's role is a
    /// superuser.
    pub(crate) fn check_still_defined(&self, function: &FunctionDef) -> Result<(), SqlError> {
        let Some(then) = earlier_catalog(&self.cell)? else { return Ok(()) };
        if then.functions.get(function.id) != self.cell.catalog().functions.get(function.id) {
            // The transaction has defined the function itself.
            return Ok(());
        }
        // The transaction took a snapshot of the present together with the earlier point.
        let now = self.engine.client.known_view().unwrap_or_default();
        earlier_rights::check_function(function, &then, &now.catalog)
    }
}

fn denied(message: String) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
}

impl Checker<'_> {
    fn allows(&self, need: &RequiredPrivilege) -> bool {
        // What the transaction itself has made or granted is in its own catalog only.
        let of_others = self.latest.filter(|latest| latest.has_target(need.on) && latest.access.roles.contains_key(&need.role));
        self.catalog.allows(need) && of_others.is_none_or(|latest| latest.allows(need))
    }

    fn is_superuser(&self) -> bool {
        self.catalog.access.is_superuser(self.role) && self.latest.is_none_or(|latest| latest.access.is_superuser(self.role))
    }

    fn check_all(&self, privileges: &[Privilege]) -> Result<ConfirmedPrivileges, SqlError> {
        let mut found = ConfirmedPrivileges::default();
        privileges.iter().try_for_each(|privilege| self.check(privilege, &mut found))?;
        Ok(found)
    }

    fn check_findings(&self, findings: &Findings) -> Result<ConfirmedPrivileges, SqlError> {
        let mut found = self.check_all(&findings.privileges)?;
        for (role, refusal) in findings.system_catalogs.iter().filter_map(|(role, name)| Some((*role, secrets_refusal(name)?))) {
            if !self.acting_as(role).is_superuser() {
                return Err(refusal);
            }
            found.checked.secrets = true;
        }
        Ok(found)
    }

    fn acting_as(&self, role: Option<RoleId>) -> Self {
        Checker { role: role.unwrap_or(self.role), ..*self }
    }

    fn check(&self, privilege: &Privilege, found: &mut ConfirmedPrivileges) -> Result<(), SqlError> {
        let checker = self.acting_as(privilege.role);
        let need = RequiredPrivilege { role: checker.role, on: privilege.on, any_of: privilege.any_of };
        match (privilege.on, privilege.role) {
            (RightsTarget::Relation(id), _) => checker.check_relation(id, privilege, found),
            // A view only uses the schema, so the commit has no need of it.
            (RightsTarget::Schema(_), Some(_)) => checker.check_right(need, &privilege.columns, &mut vec![]),
            // The log knows no function of the session.
            (RightsTarget::Function(_), _) if is_temporary_object(privilege.on, self.catalog) => {
                checker.check_right(need, &privilege.columns, &mut vec![])
            }
            _ => checker.check_right(need, &privilege.columns, &mut found.needs),
        }
    }

    fn check_relation(&self, id: TableId, privilege: &Privilege, found: &mut ConfirmedPrivileges) -> Result<(), SqlError> {
        let (any_of, columns, is_direct) = (privilege.any_of, &privilege.columns, privilege.role.is_none());
        // A dropped relation is reported when the statement runs.
        let Some(schema) = self.catalog.schema_of(id) else { return Ok(()) };
        let whole = RequiredPrivilege { role: self.role, on: RightsTarget::Relation(id), any_of };
        let listed = if let Columns::Each(listed) = columns { Some(listed) } else { None };
        if schema == TEMP_SCHEMA {
            // The log knows no temporary relation, so the commit has no need of it.
            self.check_right(whole, columns, &mut vec![])?;
        } else {
            let usage = RequiredPrivilege { role: self.role, on: RightsTarget::Schema(schema), any_of: Rights::USAGE | Rights::CREATE };
            if is_direct && !self.allows(&usage) {
                return Err(denied(self.catalog.denial(&usage)));
            }
            if let (Some(then), Some(now)) = (self.earlier, self.latest)
                && then.has_target(whole.on)
            {
                earlier_rights::check_relation(id, listed.map_or(&[], Vec::as_slice), then, now)?;
            }
            self.check_right(whole, columns, &mut found.needs)?;
            if !(any_of & (Rights::INSERT | Rights::UPDATE | Rights::DELETE)).is_empty()
                && self.catalog.tables.get(&id).is_some_and(|table| table.row_security.enabled)
            {
                // A role that bypasses the policies must still be allowed to do so when it commits.
                let all_rows = RequiredPrivilege { any_of: Rights::ALL_ROWS, ..whole };
                found.needs.extend(self.allows(&all_rows).then_some(all_rows));
            }
        }
        let assigned = listed.filter(|_| matches!(any_of, Rights::INSERT | Rights::UPDATE)).cloned();
        found.checked.relations.push(CheckedRight { relation: id, rights: any_of, is_direct, assigned });
        Ok(())
    }

    /// Checks that the role has a privilege on the whole object, or else on the required columns.
    fn check_right(&self, whole: RequiredPrivilege, columns: &Columns, needs: &mut Vec<RequiredPrivilege>) -> Result<(), SqlError> {
        if !self.allows(&whole) {
            return self.check_columns(&whole, columns, needs);
        }
        needs.push(whole);
        Ok(())
    }

    /// Checks column privileges, for a role that lacks the privilege on the whole relation.
    fn check_columns(&self, whole: &RequiredPrivilege, columns: &Columns, needs: &mut Vec<RequiredPrivilege>) -> Result<(), SqlError> {
        let refused = || {
            let database = self.catalog.called(RightsTarget::Database(self.catalog.database)).1;
            Err(denied(match whole.any_of {
                Rights::TEMPORARY => format!("permission denied to create temporary tables in database \"{database}\""),
                _ => self.catalog.denial(whole),
            }))
        };
        let RightsTarget::Relation(id) = whole.on else { return refused() };
        let of = |column| RequiredPrivilege { on: RightsTarget::Column(id, column), ..*whole };
        match columns {
            Columns::Each(columns) if !columns.is_empty() => {
                let each: Vec<RequiredPrivilege> = columns.iter().copied().map(of).collect();
                if !each.iter().all(|need| self.allows(need)) {
                    return refused();
                }
                needs.extend(each);
            }
            Columns::Any => {
                let granted = self.catalog.access.grants.of(whole.on).filter_map(|(on, _)| match on {
                    RightsTarget::Column(of_table, column) if *of_table == id => Some(of(*column)),
                    _ => None,
                });
                match granted.into_iter().find(|need| self.allows(need)) {
                    Some(need) => needs.push(need),
                    None => return refused(),
                }
            }
            Columns::Whole | Columns::Each(_) => return refused(),
        }
        Ok(())
    }
}
