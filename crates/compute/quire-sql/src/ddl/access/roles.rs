//! CREATE, ALTER and DROP ROLE, and role membership.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::TimestampMicrosecondType;
use quire_error::sqlstate;
use quire_node::cluster::ClusterRequest;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::access::{
    AccessStatement, MembershipOptions, MembershipStatement, RoleName, RoleOption, RoleSetting, Secret,
};
use quire_types::{AccessChange, Catalog, FIRST_ROLE, Membership, RightsTarget, RoleDef, RoleId, SqlType, StoredPassword};
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::base::oids;
use crate::base::password::Verifier;
use crate::ddl::access::grants::{all_rights_known, change_defaults, grant};
use crate::ddl::access::ownership::{change_owner, drop_owned, reassign_owned};
use crate::ddl::access::role_access::{denied, no_role, record_access_change, role_named};
use crate::ddl::stored_settings::{SettingTime, change_stored_settings};
use crate::dml::response::Response;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Runs a statement about roles, privileges or ownership.
pub(crate) async fn change_access(
    cx: &mut StatementContext,
    statement: &AccessStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let role = cx.cell.identity()?.current;
    transaction.set_role_and_needs(role, []);
    let tag = match statement {
        AccessStatement::CreateRole { name, options } => {
            create_role(cx, name, options, transaction)?;
            "CREATE ROLE"
        }
        AccessStatement::AlterRole { role, options } => {
            alter_role(cx, role, options, transaction)?;
            "ALTER ROLE"
        }
        AccessStatement::RenameRole { role, to } => {
            rename_role(cx, role, to, transaction)?;
            "ALTER ROLE"
        }
        AccessStatement::SetForRole { role, setting } => {
            set_for_role(cx, role, setting, transaction)?;
            "ALTER ROLE"
        }
        AccessStatement::DropRoles { roles, if_exists } => {
            Box::pin(drop_roles(cx, roles, *if_exists, transaction)).await?;
            "DROP ROLE"
        }
        AccessStatement::Membership(statement) => {
            change_members(cx, statement, transaction)?;
            if statement.revokes { "REVOKE ROLE" } else { "GRANT ROLE" }
        }
        AccessStatement::Grant(statement) => {
            let known = all_rights_known(cx, &statement.grant).await?;
            grant(cx, statement, known, transaction)?;
            if statement.grant.revokes { "REVOKE" } else { "GRANT" }
        }
        AccessStatement::Defaults { owners, schemas, kind, grant } => {
            let known = all_rights_known(cx, grant).await?;
            change_defaults(cx, owners, schemas, *kind, grant, known, transaction)?;
            "ALTER DEFAULT PRIVILEGES"
        }
        AccessStatement::Reassign { from, to } => {
            reassign_owned(cx, from, to, transaction)?;
            "REASSIGN OWNED"
        }
        AccessStatement::DropOwned { roles, cascade } => {
            Box::pin(drop_owned(cx, roles, *cascade, transaction)).await?;
            "DROP OWNED"
        }
        AccessStatement::Owner { kind, name, if_exists, owner } => {
            return Box::pin(change_owner(cx, *kind, name, *if_exists, owner, transaction)).await;
        }
        AccessStatement::SetIdentity { .. } => return Err(SqlError::internal("who a session is has nothing to do with the catalog")),
    };
    Ok(Response::Complete(tag.into()))
}

fn may_make_roles(cx: &StatementContext, transaction: &Transaction) -> Result<(RoleId, bool), SqlError> {
    let (role, access) = (cx.cell.identity()?.current, &transaction.catalog().access);
    let is_superuser = access.is_superuser(role);
    match is_superuser || access.roles.get(&role).is_some_and(|role| role.creates_roles) {
        true => Ok((role, is_superuser)),
        false => Err(denied("permission denied")),
    }
}

fn create_role(cx: &mut StatementContext, name: &Ident, options: &[RoleOption], transaction: &mut Transaction) -> Result<(), SqlError> {
    let (maker, is_superuser) = may_make_roles(cx, transaction).map_err(|_| denied("permission denied to create role"))?;
    let name = free_name(name, transaction.catalog())?;
    let mut role = RoleDef::new(RoleId(oids::new_oid()), name);
    apply_options(cx, &mut role, options)?;
    let reserved =
        [(role.superuser, "superusers"), (role.replicates, "replication users"), (role.bypasses_row_security, "bypassrls users")];
    if let Some((_, kind)) = reserved.into_iter().find(|(has_attribute, _)| *has_attribute && !is_superuser) {
        return Err(denied(format!("must be superuser to create {kind}")));
    }
    let id = role.id;
    record_access_change(transaction, "CREATE ROLE", AccessChange::Role { was: None, now: Some(Arc::new(role)) })?;
    add_option_memberships(cx, id, options, maker, transaction)
}

/// Adds the memberships that a role's IN ROLE, ROLE and ADMIN options ask for.
fn add_option_memberships(
    cx: &mut StatementContext,
    role: RoleId,
    options: &[RoleOption],
    by: RoleId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let named = |name: &String| RoleName::Named(Ident::with_quote('"', name));
    for option in options {
        let (names, admin) = match option {
            RoleOption::In(names) | RoleOption::Members(names) => (names, false),
            RoleOption::Admins(names) => (names, true),
            _ => continue,
        };
        for name in names {
            let other = role_named(cx, &named(name), transaction.catalog())?;
            let (group, member) = if matches!(option, RoleOption::In(_)) { (other, role) } else { (role, other) };
            check_admin(group, by, transaction.catalog())?;
            let options = MembershipOptions { admin: admin.then_some(true), ..MembershipOptions::default() };
            add_member(cx, group, member, by, options, transaction)?;
        }
    }
    Ok(())
}

/// Fails with 42501 if only a superuser may give these options to an existing role. A role with REPLICATION reads all changes of a
/// database, so its password and its other attributes are protected too.
fn check_open_to_others(role: &RoleDef, options: &[RoleOption]) -> Result<(), SqlError> {
    let has = |wanted: fn(&RoleOption) -> bool| options.iter().any(wanted);
    if has(|option| matches!(option, RoleOption::Superuser(_))) {
        return Err(denied("must be superuser to alter superuser roles or change superuser attribute"));
    }
    if role.replicates || has(|option| matches!(option, RoleOption::Replication(_))) {
        return Err(denied("must be superuser to alter replication roles or change replication attribute"));
    }
    if has(|option| matches!(option, RoleOption::BypassRls(_))) {
        return Err(denied("must be superuser to change bypassrls attribute"));
    }
    Ok(())
}

fn apply_options(cx: &mut StatementContext, role: &mut RoleDef, options: &[RoleOption]) -> Result<(), SqlError> {
    for option in options {
        match option {
            RoleOption::Superuser(false) if role.id == FIRST_ROLE.0 => {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "permission denied to alter role")
                    .with_detail("The bootstrap user must have the SUPERUSER attribute."));
            }
            RoleOption::Superuser(on) => role.superuser = *on,
            RoleOption::Inherit(on) => role.inherits = *on,
            RoleOption::CreateRole(on) => role.creates_roles = *on,
            RoleOption::CreateDb(on) => role.creates_databases = *on,
            RoleOption::Login(on) => role.logs_in = *on,
            RoleOption::Replication(on) => role.replicates = *on,
            RoleOption::BypassRls(on) => role.bypasses_row_security = *on,
            RoleOption::ConnectionLimit(limit) => {
                let invalid = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {limit}"));
                role.connection_limit = if *limit == -1 { None } else { Some(u32::try_from(*limit).map_err(|_| invalid())?) };
            }
            RoleOption::Password(password) => role.password = password_verifier(cx, password.as_ref())?,
            RoleOption::ValidUntil(text) => role.valid_until = Some(moment(cx, text)?),
            RoleOption::In(_) | RoleOption::Members(_) | RoleOption::Admins(_) => {}
        }
    }
    Ok(())
}

/// Converts a password to the verifier that is stored. An empty or MD5-hashed password gives `None`, with a message to the client.
fn password_verifier(cx: &mut StatementContext, password: Option<&Secret>) -> Result<Option<StoredPassword>, SqlError> {
    let Some(Secret(password)) = password else { return Ok(None) };
    if password.is_empty() {
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, "empty string is not a valid password, clearing password");
        return Ok(None);
    }
    if password.len() == 35 && password.starts_with("md5") && password[3..].bytes().all(|b| b.is_ascii_hexdigit()) {
        cx.notice("WARNING", sqlstate::WARNING, "passwords stored as MD5 are not supported: the role has no password");
        return Ok(None);
    }
    let verifier = Verifier::of(password.as_bytes()).map_err(|why| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, why))?;
    Ok(Some(StoredPassword(verifier.text())))
}

fn moment(cx: &StatementContext, text: &str) -> Result<i64, SqlError> {
    let value = quire_values::parse_text(SqlType::Timestamptz, text, &cx.statement_time_context())?;
    let value = value.as_primitive_opt::<TimestampMicrosecondType>().map(|moments| moments.value(0));
    value.ok_or_else(|| SqlError::internal("a moment is no timestamp"))
}

/// Resolves a role to alter and checks that the current role may alter it. Also returns whether the current role is a superuser, or `None`
/// if it lacks CREATEROLE and is only altering itself.
fn role_to_alter(cx: &StatementContext, name: &RoleName, transaction: &Transaction) -> Result<(Arc<RoleDef>, Option<bool>), SqlError> {
    let catalog = transaction.catalog();
    let id = role_named(cx, name, catalog)?;
    let role = catalog.access.roles.get(&id).cloned().ok_or_else(|| no_role(&id.to_string()))?;
    let current = cx.cell.identity()?.current;
    let is_superuser = catalog.access.is_superuser(current);
    if role.superuser && !is_superuser {
        return Err(denied("must be superuser to alter superuser roles or change superuser attribute"));
    }
    match may_make_roles(cx, transaction) {
        Ok(_) => Ok((role, Some(is_superuser))),
        Err(_) if current == id => Ok((role, None)),
        Err(error) => Err(error),
    }
}

fn alter_role(cx: &mut StatementContext, name: &RoleName, options: &[RoleOption], transaction: &mut Transaction) -> Result<(), SqlError> {
    let (role, allowed) = role_to_alter(cx, name, transaction)?;
    let by = cx.cell.identity()?.current;
    let sets_own_password = role.id == by && options.iter().all(|option| matches!(option, RoleOption::Password(_)));
    match allowed {
        _ if sets_own_password => {}
        None => return Err(denied("permission denied")),
        Some(false) => check_open_to_others(&role, options)?,
        Some(true) => {}
    }
    let mut new = role.as_ref().clone();
    apply_options(cx, &mut new, options)?;
    record_access_change(transaction, "ALTER ROLE", AccessChange::Role { was: Some(role.clone()), now: Some(Arc::new(new)) })?;
    // ALTER GROUP … USER
    add_option_memberships(cx, role.id, options, by, transaction)
}

fn rename_role(cx: &mut StatementContext, name: &RoleName, to: &Ident, transaction: &mut Transaction) -> Result<(), SqlError> {
    let (role, allowed) = role_to_alter(cx, name, transaction)?;
    if allowed.is_none() {
        return Err(denied("permission denied to rename role"));
    }
    if role.id == FIRST_ROLE.0 {
        return Err(SqlError::unsupported("renaming the first role"));
    }
    if role.id == cx.cell.identity()?.session {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "session user cannot be renamed"));
    }
    let new = RoleDef { name: free_name(to, transaction.catalog())?, ..role.as_ref().clone() };
    record_access_change(transaction, "ALTER ROLE", AccessChange::Role { was: Some(role), now: Some(Arc::new(new)) })
}

fn set_for_role(cx: &mut StatementContext, name: &RoleName, setting: &RoleSetting, transaction: &mut Transaction) -> Result<(), SqlError> {
    let (role, _) = role_to_alter(cx, name, transaction)?;
    let mut new = role.as_ref().clone();
    change_stored_settings(cx, &mut new.settings, setting, SettingTime::AtLogin, &transaction.catalog().access)?;
    record_access_change(transaction, "ALTER ROLE", AccessChange::Role { was: Some(role), now: Some(Arc::new(new)) })
}

async fn drop_roles(cx: &mut StatementContext, names: &[RoleName], if_exists: bool, transaction: &mut Transaction) -> Result<(), SqlError> {
    let (_, is_superuser) = may_make_roles(cx, transaction).map_err(|_| denied("permission denied to drop role"))?;
    let mut others = cx.cell.ask_all(ClusterRequest::Sessions(None)).await.sessions;
    others.retain(|session| session.pid != cx.cell.backend_pid());
    for name in names {
        let id = match (role_named(cx, name, transaction.catalog()), name) {
            (Ok(id), _) => id,
            (Err(_), RoleName::Named(name)) if if_exists => {
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("role \"{}\" does not exist, skipping", fold(name)));
                continue;
            }
            (Err(error), _) => return Err(error),
        };
        let identity = cx.cell.identity()?;
        if [identity.current, identity.session].contains(&id) {
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, "current user cannot be dropped"));
        }
        let catalog = transaction.catalog().clone();
        let Some(role) = catalog.access.roles.get(&id) else { continue };
        if role.superuser && !is_superuser {
            return Err(denied("must be superuser to drop superusers"));
        }
        let mut lines = dependents(&catalog, id);
        let holders = others.iter().filter(|session| session.temporary_roles.contains(&id));
        lines.extend(holders.map(|session| format!("temporary objects of the session with process ID {}", session.pid)));
        if id == FIRST_ROLE.0 || !lines.is_empty() {
            let message = format!("role \"{}\" cannot be dropped because some objects depend on it", role.name);
            return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(lines.join("\n")));
        }
        for (group, member) in catalog.access.uses(id).memberships() {
            let was = catalog.access.members.get(&(group, member)).copied();
            record_access_change(transaction, "DROP ROLE", AccessChange::Member { group, member, was, now: None })?;
        }
        record_access_change(transaction, "DROP ROLE", AccessChange::Role { was: Some(role.clone()), now: None })?;
    }
    Ok(())
}

// --- members ------------------------------------------------------------------------------

/// Checks that the role `by` may grant and revoke membership in `group`.
fn check_admin(group: RoleId, by: RoleId, catalog: &Catalog) -> Result<(), SqlError> {
    let access = &catalog.access;
    let is_maker = access.roles.get(&by).is_some_and(|role| role.creates_roles) && !access.is_superuser(group);
    let mut admins = access.members.iter().filter(|((of, _), membership)| *of == group && membership.admin);
    // The attribute NOINHERIT does not withhold the admin option, as in PostgreSQL 15, but a membership WITH INHERIT FALSE does.
    let acts_for = |admin: RoleId| access.leads_to(by, admin, |(_, membership)| membership.inherit != Some(false));
    if access.is_superuser(by) || is_maker || admins.any(|((_, member), _)| acts_for(*member)) {
        return Ok(());
    }
    if access.is_superuser(group) {
        return Err(denied("must be superuser to alter superusers"));
    }
    Err(denied(format!("must have admin option on role \"{}\"", access.name_of(group))))
}

/// Returns a membership with the options that a statement names changed.
fn with_options(membership: Membership, MembershipOptions { admin, inherit, set }: MembershipOptions) -> Membership {
    Membership {
        admin: admin.unwrap_or(membership.admin),
        grantor: membership.grantor,
        inherit: inherit.or(membership.inherit),
        set: set.unwrap_or(membership.set),
    }
}

/// Makes a role a member of a group, or changes the options of its membership.
fn add_member(
    cx: &mut StatementContext,
    group: RoleId,
    member: RoleId,
    grantor: RoleId,
    options: MembershipOptions,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    let access = &catalog.access;
    if access.leads_to(group, member, |_| true) {
        let message = format!("role \"{}\" is a member of role \"{}\"", access.name_of(group), access.name_of(member));
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
    }
    let was = access.members.get(&(group, member)).copied();
    let now = with_options(was.unwrap_or(Membership::granted_by(grantor)), options);
    if was == Some(now) {
        let message = format!("role \"{}\" is already a member of role \"{}\"", access.name_of(member), access.name_of(group));
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
        return Ok(());
    }
    record_access_change(transaction, "GRANT ROLE", AccessChange::Member { group, member, was, now: Some(Membership { grantor, ..now }) })
}

fn change_members(cx: &mut StatementContext, statement: &MembershipStatement, transaction: &mut Transaction) -> Result<(), SqlError> {
    let current = cx.cell.identity()?.current;
    let by = match &statement.by {
        Some(name) => role_named(cx, name, transaction.catalog())?,
        None => current,
    };
    for group in &statement.groups {
        let group = role_named(cx, &RoleName::Named(group.clone()), transaction.catalog())?;
        check_admin(group, current, transaction.catalog())?;
        for member in &statement.members {
            let member = role_named(cx, member, transaction.catalog())?;
            if !statement.revokes {
                add_member(cx, group, member, by, statement.options, transaction)?;
                continue;
            }
            let access = transaction.catalog().access.clone();
            let Some(was) = access.members.get(&(group, member)).copied() else {
                let message = format!("role \"{}\" is not a member of role \"{}\"", access.name_of(member), access.name_of(group));
                cx.notice("WARNING", sqlstate::WARNING, message);
                continue;
            };
            let now = (statement.options != MembershipOptions::default()).then(|| with_options(was, statement.options));
            record_access_change(transaction, "REVOKE ROLE", AccessChange::Member { group, member, was: Some(was), now })?;
        }
    }
    Ok(())
}

/// Returns the folded name for a new role. Fails with 42710 if the name is taken, and with 42939 if it is reserved.
fn free_name(name: &Ident, catalog: &Catalog) -> Result<String, SqlError> {
    let name = fold(name);
    if name.starts_with("pg_") || ["public", "none"].contains(&name.as_str()) {
        let error = SqlError::new(sqlstate::RESERVED_NAME, format!("role name \"{name}\" is reserved"));
        return Err(if name.starts_with("pg_") { error.with_detail("Role names starting with \"pg_\" are reserved.") } else { error });
    }
    match catalog.access.role_named(&name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))),
        None => Ok(name),
    }
}

/// Describes the owned objects, privileges and policies that prevent a role from being dropped.
fn dependents(catalog: &Catalog, role: RoleId) -> Vec<String> {
    let uses = catalog.access.uses(role);
    let described = |target: RightsTarget| {
        let (kind, name) = catalog.called(target);
        match target {
            RightsTarget::Column(id, _) => format!("{kind} {name} of table {}", catalog.called(RightsTarget::Relation(id)).1),
            _ => format!("{kind} {name}"),
        }
    };
    let owned = uses.owned().map(|target| format!("owner of {}", described(target)));
    let granted = uses.granted().map(|target| format!("privileges for {}", described(target)));
    let defaults = uses.defaults().map(|of| {
        let owner = catalog.access.name_of(of.owner);
        format!("privileges for default privileges on new {}s belonging to role {owner}", of.kind)
    });
    let tables = catalog.tables.values().flat_map(|table| table.row_security.policies.iter().map(move |policy| (table, policy)));
    let policies = tables.filter(|(_, policy)| policy.roles.contains(&role));
    let policies = policies.map(|(table, policy)| format!("target of policy {} on table {}", policy.name, table.name));
    let text_objects = catalog.text_objects.values().filter(|object| object.owner == role);
    let owned = owned.chain(text_objects.map(|object| format!("owner of {} {}", object.kind().name(), object.name)));
    let publications = catalog.publications.values().filter(|publication| publication.owner == role);
    let owned = owned.chain(publications.map(|publication| format!("owner of publication {}", publication.name)));
    let event_triggers = catalog.event_triggers.values().filter(|trigger| trigger.owner == role);
    let owned = owned.chain(event_triggers.map(|trigger| format!("owner of event trigger {}", trigger.name)));
    let extensions = catalog.extensions.iter().filter(|(_, extension)| extension.owner == Some(role));
    let owned = owned.chain(extensions.map(|((_, name), _)| format!("owner of extension {name}")));
    owned.chain(granted).chain(defaults).chain(policies).collect()
}
