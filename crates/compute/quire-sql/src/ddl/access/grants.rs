//! GRANT and REVOKE of privileges, and ALTER DEFAULT PRIVILEGES.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::identifiers::{fold, missing_relation, not_a};
use quire_syntax::statements::access::{GrantClause, GrantObjects, GrantStatement, RoleName};
use quire_syntax::statements::routines::{RoutineKind, RoutineName};
use quire_types::{
    AccessChange, Catalog, ColumnId, DefaultsFor, Grant, ObjectKind, PUBLIC, RequiredPrivilege, Rights, RightsTarget, RoleId, SchemaId,
    TableId,
};
use sqlparser::ast::{Ident, ObjectName};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::access::role_access::{grantee, record_access_change, role_named};
use crate::ddl::databases;
use crate::names::functions::{missing_routine, revocable_builtin};
use crate::names::resolver::{Relation, Resolver};
use crate::names::servers;
use crate::names::user_types::missing_type;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The feature level of the log from which MAINTAIN may be granted.
const MAINTAIN_LEVEL: u32 = 10;

/// One GRANT or REVOKE, as an edit of an object's list of grants.
struct GrantEdit {
    to: Vec<RoleId>,
    by: RoleId,
    rights: Rights,
    revokes: bool,
    /// Whether GRANT also gives the grant option, or REVOKE removes only the grant option.
    option: bool,
    cascade: bool,
}

impl GrantEdit {
    /// Applies the GRANT or REVOKE to a list of grants. Without CASCADE, fails with 2BP01 if a grantee has passed on a privilege whose
    /// grant option is revoked.
    fn apply(&self, grants: &mut Vec<Grant>) -> Result<(), SqlError> {
        for to in &self.to {
            if !self.revokes {
                let grantable = if self.option { self.rights } else { Rights::NONE };
                Grant { to: *to, by: self.by, rights: self.rights, grantable }.add_to(grants);
                continue;
            }
            let Some(grant) = grants.iter_mut().find(|grant| (grant.to, grant.by) == (*to, self.by)) else { continue };
            let lost = grant.grantable & self.rights;
            grant.grantable = grant.grantable & !self.rights;
            if !self.option {
                grant.rights = grant.rights & !self.rights;
            }
            // A grant option that the role also has from another grantor remains.
            let left = grants.iter().filter(|grant| grant.to == *to).fold(Rights::NONE, |left, grant| left | grant.grantable);
            self.revoke_dependent(*to, lost & !left, grants)?;
        }
        grants.retain(|grant| !grant.rights.is_empty());
        Ok(())
    }

    fn revoke_dependent(&self, by: RoleId, lost: Rights, grants: &mut Vec<Grant>) -> Result<(), SqlError> {
        let dependent: Vec<RoleId> =
            grants.iter().filter(|g| g.by == by && g.to != by && !(g.rights & lost).is_empty()).map(|g| g.to).collect();
        if dependent.is_empty() {
            return Ok(());
        }
        if !self.cascade {
            return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist")
                .with_hint("Use CASCADE to revoke them too."));
        }
        GrantEdit { to: dependent, by, rights: lost, revokes: true, option: false, cascade: true }.apply(grants)
    }
}

fn invalid(right: Rights, kind: &str) -> SqlError {
    let name = right.each().next().map_or("", |(_, _, name)| name);
    SqlError::new(sqlstate::INVALID_GRANT_OPERATION, format!("invalid privilege type {name} for {kind}"))
}

/// Returns the privileges that ALL may stand for in a statement. GRANT ALL leaves out MAINTAIN at version 15, whose catalogs would hide
/// the privilege, and while storage nodes of an earlier version keep the log from recording it.
pub(super) async fn all_rights_known(cx: &mut StatementContext, grant: &GrantClause) -> Result<Rights, SqlError> {
    let grants_all = grant.rights.is_none() && !grant.revokes;
    let is_hidden = cx.in_force().planning.postgres_version == PostgresVersion::V15;
    let omits = grants_all && (is_hidden || Box::pin(cx.engine.client.level()).await.map_err(client_error)? < MAINTAIN_LEVEL);
    Ok(if omits { !Rights::MAINTAIN } else { !Rights::NONE })
}

/// Adds MAINTAIN to a REVOKE that lists all other privileges on a table. A client at version 15 undoes another session's GRANT ALL in this
/// way, and would not see what remains.
fn with_implied(rights: Rights, grant: &GrantClause) -> Rights {
    if grant.revokes && rights.contains(Rights::TABLE_WITHOUT_MAINTAIN) { rights | Rights::MAINTAIN } else { rights }
}

/// Runs GRANT or REVOKE of privileges on objects. ALL stands only for privileges among `known`.
pub(crate) fn grant(
    cx: &mut StatementContext,
    statement: &GrantStatement,
    known: Rights,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let targets = granted_on(cx, &statement.on, transaction)?;
    let grant = &statement.grant;
    let to = grantees(cx, grant, transaction.catalog())?;
    for target in targets {
        let kind = transaction.catalog().kind_of(target);
        let all = (grant.rights.is_none() && grant.columns_of_all.is_empty()).then_some(kind.rights() & known);
        let mut whole = all.unwrap_or_default();
        let mut of_columns: Vec<(ColumnId, Rights)> = vec![];
        let listed = grant.rights.iter().flatten().map(|(right, columns)| (*right, columns));
        let columns_of_all = (!grant.columns_of_all.is_empty()).then_some((ObjectKind::Column.rights(), &grant.columns_of_all));
        for (right, columns) in listed.chain(columns_of_all) {
            let allowed = if columns.is_empty() { kind } else { ObjectKind::Column };
            // GRANT … ON t may name a sequence.
            if !allowed.rights().contains(right) {
                return Err(invalid(
                    right,
                    &if kind == ObjectKind::Table && columns.is_empty() { "relation".into() } else { allowed.to_string() },
                ));
            }
            if columns.is_empty() {
                whole = whole | right;
            }
            for column in columns {
                of_columns.push((column_of(target, column, transaction.catalog())?, right));
            }
        }
        if !whole.is_empty() {
            regrant(cx, target, whole, grant, &to, transaction)?;
            if let (true, RightsTarget::Relation(id)) = (grant.revokes, target) {
                revoke_of_columns(cx, id, whole, grant, &to, transaction)?;
            }
        }
        if let RightsTarget::Relation(id) = target {
            for (column, rights) in of_columns {
                regrant(cx, RightsTarget::Column(id, column), rights, grant, &to, transaction)?;
            }
        }
    }
    Ok(())
}

/// Revokes privileges on all columns of a table, as a REVOKE on the table implies.
fn revoke_of_columns(
    cx: &mut StatementContext,
    id: TableId,
    rights: Rights,
    grant: &GrantClause,
    to: &[RoleId],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let rights = rights & ObjectKind::Column.rights();
    let targets = transaction.catalog().access.grants.of(RightsTarget::Relation(id)).map(|(on, _)| *on);
    let columns: Vec<RightsTarget> = targets.filter(|on| matches!(on, RightsTarget::Column(..))).collect();
    for column in columns {
        regrant(cx, column, rights, grant, to, transaction)?;
    }
    Ok(())
}

fn grantees(cx: &StatementContext, grant: &GrantClause, catalog: &Catalog) -> Result<Vec<RoleId>, SqlError> {
    let to = grant.roles.iter().map(|role| grantee(cx, role, catalog)).collect::<Result<Vec<_>, _>>()?;
    if grant.option && !grant.revokes && to.contains(&PUBLIC) {
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, "grant options can only be granted to roles"));
    }
    Ok(to)
}

/// Grants or revokes privileges on one object, as far as the current role may. Warns about the privileges that it may not grant.
fn regrant(
    cx: &mut StatementContext,
    on: RightsTarget,
    rights: Rights,
    grant: &GrantClause,
    to: &[RoleId],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    let current = cx.cell.identity()?.current;
    let by = grantor(cx, grant.by.as_ref(), current, on, rights, &catalog)?;
    let given = catalog.grantable_by(by, on, with_implied(rights, grant));
    if given.is_empty() {
        let any = RequiredPrivilege { role: current, on, any_of: catalog.kind_of(on).rights() };
        if !catalog.allows(&any) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, catalog.denial(&any)));
        }
    }
    // ALL asks for whatever the role may grant.
    if !given.contains(rights) && (given.is_empty() || grant.rights.is_some()) {
        let (how_many, verb) =
            (if given.is_empty() { "no" } else { "not all" }, if grant.revokes { "could be revoked" } else { "were granted" });
        let (code, name) =
            (if grant.revokes { sqlstate::PRIVILEGE_NOT_REVOKED } else { sqlstate::PRIVILEGE_NOT_GRANTED }, catalog.called(on).1);
        cx.notice("WARNING", code, format!("{how_many} privileges {verb} for \"{name}\""));
    }
    if given.is_empty() {
        return Ok(());
    }
    let step = GrantEdit { to: to.to_vec(), by, rights: given, revokes: grant.revokes, option: grant.option, cascade: grant.cascade };
    let was = catalog.access.grants.get(&on).cloned();
    let mut grants = catalog.grants_on(on).into_owned();
    step.apply(&mut grants)?;
    let now: Arc<[Grant]> = grants.into();
    let now = Some(now).filter(|now| !(now.is_empty() && matches!(on, RightsTarget::Column(..))));
    match was == now || was.is_none() && now.as_deref() == Some(&*catalog.grants_on(on)) {
        true => Ok(()),
        false => record_access_change(transaction, if grant.revokes { "REVOKE" } else { "GRANT" }, AccessChange::Grants { on, was, now }),
    }
}

/// Chooses the role that is recorded as grantor: the owner if the current role has the owner's privileges, otherwise the inherited role
/// with the most matching grant options.
fn grantor(
    cx: &StatementContext,
    named: Option<&RoleName>,
    current: RoleId,
    on: RightsTarget,
    rights: Rights,
    catalog: &Catalog,
) -> Result<RoleId, SqlError> {
    if let Some(named) = named
        && role_named(cx, named, catalog)? != current
    {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
    }
    let owner = catalog.owner_of(on);
    if catalog.access.has_rights_of(current, owner) {
        return Ok(owner);
    }
    let roles = catalog.access.roles.keys().filter(|role| catalog.access.has_rights_of(current, **role));
    let may = |role: &RoleId| {
        let own = catalog.grants_on(on).iter().filter(|grant| grant.to == *role).fold(Rights::NONE, |all, grant| all | grant.grantable);
        (own & rights).0.count_ones()
    };
    Ok(roles.copied().max_by_key(|role| (may(role), *role == current)).unwrap_or(current))
}

fn granted_on(cx: &StatementContext, on: &GrantObjects, transaction: &Transaction) -> Result<Vec<RightsTarget>, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let catalog = transaction.catalog();
    match on {
        GrantObjects::Relations(names) => names.iter().map(|name| relation(name, false, &resolver)).collect(),
        GrantObjects::Sequences(names) => names.iter().map(|name| relation(name, true, &resolver)).collect(),
        GrantObjects::Schemas(names) => names.iter().map(|name| schema(name, catalog).map(RightsTarget::Schema)).collect(),
        GrantObjects::Databases(names) => {
            names.iter().map(|name| databases::named(name, catalog).map(|database| RightsTarget::Database(database.id))).collect()
        }
        GrantObjects::Servers(names) => {
            names.iter().map(|name| servers::named(&fold(name), catalog).map(|server| server.rights_target())).collect()
        }
        GrantObjects::Types(names) => {
            let ty = |name: &ObjectName| resolver.find_type(name)?.map(|ty| RightsTarget::Type(ty.id)).ok_or_else(|| missing_type(name));
            names.iter().map(ty).collect()
        }
        GrantObjects::Routines(names) => {
            let routine = |name: &RoutineName| {
                let found = resolver.find_routine(name)?.map(|function| RightsTarget::Function(function.id));
                let builtin = revocable_builtin(&resolver, name)?.map(|id| RightsTarget::BuiltinFunction(catalog.database, id));
                builtin.or(found).ok_or_else(|| missing_routine(&resolver, name))
            };
            names.iter().map(routine).collect()
        }
        GrantObjects::AllRoutines(kind, schemas) => {
            let schemas = schemas.iter().map(|name| schema(name, catalog)).collect::<Result<BTreeSet<_>, _>>()?;
            let functions = catalog.functions.0.values().filter(|function| schemas.contains(&function.schema));
            let functions =
                functions.filter(|function| *kind == RoutineKind::Routine || function.is_procedure() == (*kind == RoutineKind::Procedure));
            Ok(functions.map(|function| RightsTarget::Function(function.id)).collect())
        }
        GrantObjects::All(kind, schemas) => {
            let schemas = schemas.iter().map(|name| schema(name, catalog)).collect::<Result<BTreeSet<_>, _>>()?;
            let tables = catalog.tables.values().map(|table| (table.schema, table.id));
            let views = catalog.views.values().map(|view| (view.schema, view.id));
            let sequences = catalog.sequences.values().map(|sequence| (sequence.schema, sequence.id));
            let all: Vec<(SchemaId, TableId)> = match kind {
                ObjectKind::Table => tables.chain(views).collect(),
                ObjectKind::Sequence => sequences.collect(),
                // No objects of the other kinds can exist.
                _ => vec![],
            };
            Ok(all.into_iter().filter(|(schema, _)| schemas.contains(schema)).map(|(_, id)| RightsTarget::Relation(id)).collect())
        }
        GrantObjects::Others("foreign-data wrapper", name) if name == quire_lake::options::WRAPPER => {
            Err(SqlError::unsupported("a privilege on the wrapper lake")
                .with_hint("Only superusers create servers. Grant USAGE on a server."))
        }
        GrantObjects::Others(kind, name) => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} {name} does not exist"))),
    }
}

pub(crate) fn change_defaults(
    cx: &mut StatementContext,
    owners: &[RoleName],
    schemas: &[Ident],
    kind: ObjectKind,
    grant: &GrantClause,
    known: Rights,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    let current = cx.cell.identity()?.current;
    let owners = match owners {
        [] => vec![current],
        owners => owners.iter().map(|role| role_named(cx, role, &catalog)).collect::<Result<_, _>>()?,
    };
    if let Some(other) = owners.iter().find(|owner| !catalog.access.has_rights_of(current, **owner)) {
        return Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            format!("must be member of role \"{}\"", catalog.access.name_of(*other)),
        ));
    }
    let to = grantees(cx, grant, &catalog)?;
    let listed = grant.rights.as_ref().map(|rights| rights.iter().fold(Rights::NONE, |all, (right, _)| all | *right));
    let rights = with_implied(listed.unwrap_or(kind.rights() & known), grant);
    if !kind.rights().contains(rights) {
        return Err(invalid(rights & !kind.rights(), &kind.to_string()));
    }
    if kind == ObjectKind::Schema && !schemas.is_empty() {
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS"));
    }
    let schemas: Vec<Option<SchemaId>> = match schemas {
        [] => vec![None],
        schemas => schemas.iter().map(|name| schema(name, &catalog).map(Some)).collect::<Result<_, _>>()?,
    };
    for owner in owners {
        for schema in &schemas {
            let of = catalog.defaults_for(owner, *schema, kind);
            let first = match catalog.access.defaults.get(&DefaultsFor { database: None, ..of }) {
                _ if schema.is_some() => vec![],
                Some(of_all_databases) => of_all_databases.to_vec(),
                None => kind.first_grants(owner),
            };
            let was = catalog.access.defaults.get(&of).cloned();
            let mut grants = was.as_deref().map_or_else(|| first.clone(), <[Grant]>::to_vec);
            let step =
                GrantEdit { to: to.clone(), by: owner, rights, revokes: grant.revokes, option: grant.option, cascade: grant.cascade };
            step.apply(&mut grants)?;
            // Default privileges that equal the initial ones are not stored.
            let now = (grants != first).then(|| Arc::from(grants));
            if was != now {
                record_access_change(transaction, "ALTER DEFAULT PRIVILEGES", AccessChange::Defaults { of, was, now })?;
            }
        }
    }
    Ok(())
}

/// Removes all grants and default privileges to or from a role in the current database.
pub(crate) fn revoke_all_of_role(role: RoleId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let access = transaction.catalog().access.clone();
    let without =
        |grants: &Arc<[Grant]>| grants.iter().filter(|grant| grant.to != role && grant.by != role).copied().collect::<Arc<[Grant]>>();
    // Objects in other databases are not affected.
    let catalog = transaction.catalog().clone();
    let is_elsewhere = |on: &RightsTarget| match on {
        RightsTarget::BuiltinFunction(database, _) | RightsTarget::Server(database, _) => *database != catalog.database,
        _ => false,
    };
    for on in access.uses(role).granted().filter(|on| catalog.has_target(*on) && !is_elsewhere(on)) {
        let was = access.grants.get(&on).cloned();
        let now = was.as_ref().map(without).filter(|now| !(now.is_empty() && matches!(on, RightsTarget::Column(..))));
        record_access_change(transaction, "DROP OWNED", AccessChange::Grants { on, was, now })?;
    }
    let is_here = |of: &DefaultsFor| {
        of.schema.is_none_or(|schema| catalog.schemas.contains_key(&schema)) && of.database.is_none_or(|id| id == catalog.database)
    };
    for of in access.uses(role).defaults().filter(is_here) {
        let was = access.defaults.get(&of).cloned();
        let now = was.as_ref().map(without).filter(|_| of.owner != role);
        record_access_change(transaction, "DROP OWNED", AccessChange::Defaults { of, was, now })?;
    }
    Ok(())
}

fn schema(name: &Ident, catalog: &Catalog) -> Result<SchemaId, SqlError> {
    let name = fold(name);
    let found = catalog.schema_by_name(&name).map(|schema| schema.id);
    found.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
}

fn relation(name: &ObjectName, is_sequence: bool, resolver: &Resolver<'_>) -> Result<RightsTarget, SqlError> {
    match resolver.find_relation(name)? {
        Some(Relation::Sequence(sequence)) => Ok(RightsTarget::Relation(sequence.id)),
        Some(_) if is_sequence => Err(not_a("a sequence", name)),
        Some(Relation::Table(table) | Relation::ForeignTable(table) | Relation::MaterializedView(table)) => {
            Ok(RightsTarget::Relation(table.id))
        }
        Some(Relation::View(view)) => Ok(RightsTarget::Relation(view.id)),
        Some(Relation::Index(..)) => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is an index", quire_syntax::identifiers::split(name)?.1)))
        }
        None => Err(missing_relation(name)),
    }
}

/// Resolves a column name of a table or view. Fails with 42703 if there is no such column.
fn column_of(target: RightsTarget, name: &Ident, catalog: &Catalog) -> Result<ColumnId, SqlError> {
    let RightsTarget::Relation(id) = target else {
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, "column privileges are only valid for relations"));
    };
    let name = fold(name);
    let of_table =
        catalog.tables.get(&id).and_then(|table| table.columns.iter().find(|column| column.name == name)).map(|column| column.id);
    let of_view = || {
        let position = catalog.views.get(&id)?.columns.iter().position(|(column, _)| *column == name)?;
        Some(ColumnId(position as u32 + 1))
    };
    of_table.or_else(of_view).ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{}\" does not exist", catalog.called(target).1))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(to: u32, by: u32, revokes: bool, option: bool, cascade: bool) -> GrantEdit {
        GrantEdit { to: vec![RoleId(to)], by: RoleId(by), rights: Rights::SELECT, revokes, option, cascade }
    }

    #[test]
    fn what_was_given_on_goes_with_the_right_to_give_it() {
        let mut grants = vec![];
        step(2, 1, false, true, false).apply(&mut grants).expect("nothing depends on a grant");
        step(3, 2, false, true, false).apply(&mut grants).expect("nothing depends on a grant");
        step(4, 3, false, false, false).apply(&mut grants).expect("nothing depends on a grant");
        let error = step(2, 1, true, true, false).apply(&mut grants.clone()).expect_err("role 3 has it from role 2");
        assert_eq!(error.code, "2BP01");
        // Only the grant option is revoked, and with it the dependent grants.
        step(2, 1, true, true, true).apply(&mut grants).expect("others lose it, too");
        assert_eq!(grants, [Grant { to: RoleId(2), by: RoleId(1), rights: Rights::SELECT, grantable: Rights::NONE }]);
        step(2, 1, true, false, false).apply(&mut grants).expect("nobody else has it");
        assert!(grants.is_empty());
    }
}
