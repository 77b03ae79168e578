//! CREATE DATABASE … TEMPLATE: a copy of a database's definitions under new ids, whose tables share their segments with the originals.
//!
//! A copy of an earlier point gets the current privileges. An object that has been dropped since has no current privileges, and gets those
//! that it had then.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_binder::stored::Site;
use quire_client::View;
use quire_error::sqlstate;
use quire_settings::as_of;
use quire_types::{
    AccessChange, Catalog, CatalogChange, CommentTarget, DEFAULT_SCHEMA, DatabaseId, DefaultsFor, EventKind, EventTrigger, ExtensionDef,
    FIRST_ROLE, FunctionId, Grant, PUBLIC, PolicyDef, PublicationDef, RequiredPrivilege, Rights, RightsTarget, RoleId, RowSecurity,
    SchemaDef, SchemaId, SequenceDef, TEMPLATE_DATABASE, TableDef, TextObject, ViewDef, ViewOptions, ViewRead,
};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::branching::cloned_rows::{check_partition_key, clone_rows};
use crate::ddl::branching::event_triggers;
use crate::ddl::branching::renumbering::Renumbering;
use crate::ddl::branching::unattended::{disarm_table, disarm_views, disarmed_function, is_orphan, stop_refreshes};
use crate::ddl::databases::PUBLIC_COMMENT;
use crate::ddl::{publications, text_objects};
use crate::lower::environment::SessionEnvironment;
use crate::planner::statement_context::StatementContext;
use crate::transaction::access::earlier_rights::{check_copied, history_denied, owns, querying_policy_denied, reads_history, redefined};
use crate::transaction::state::Transaction;

/// Returns two snapshots of all databases: the current one, and the one at an AS OF point. Without AS OF, both are current.
pub(super) async fn now_and_then(cx: &StatementContext, as_of: Option<&str>) -> Result<(Arc<View>, Arc<View>), SqlError> {
    let now = cx.engine.client.snapshot().await.map_err(client_error)?;
    let Some(text) = as_of else { return Ok((now.clone(), now)) };
    let point = as_of::of_clause(text, &cx.statement_time_context(), cx.cell.moments.statement())?;
    if !reads_history(&now.catalog.access, cx.cell.session_role(&now.catalog.access)?) {
        return Err(history_denied());
    }
    let then = cx.engine.client.past(point).await.map_err(client_error)?;
    if then.lsn.0 == 0 {
        return Err(SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, format!("snapshot too old: \"{text}\" is before the first commit")));
    }
    Ok((now, then))
}

/// Returns the read view of the template database to copy, after checking that the role may copy it. Returns `None` for an empty template,
/// which any role may use.
pub(crate) async fn branch_source(
    cx: &mut StatementContext,
    name: &str,
    as_of: Option<&str>,
    role: RoleId,
) -> Result<Option<View>, SqlError> {
    let (now, then) = now_and_then(cx, as_of).await?;
    let present = now.catalog.database_named(name).filter(|database| then.catalog.databases.contains_key(&database.id));
    let Some(id) = present.or_else(|| then.catalog.database_named(name)).map(|database| database.id) else {
        let when = if as_of.is_some() { format!("did not exist at LSN {}", then.lsn) } else { "does not exist".into() };
        return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("template database \"{name}\" {when}")));
    };
    // `template1` has only the tables of usage, which no copy gets.
    if id == TEMPLATE_DATABASE.0 {
        return Ok(None);
    }
    let catalog = then.catalog.of_database(id);
    let is_owner = owns(role, RightsTarget::Database(id), &catalog, &now.catalog);
    let may_copy = is_owner || as_of.is_none() && present.is_some_and(|database| database.is_template);
    let has_others = catalog.extensions_in(id).next().is_some()
        || catalog.publications_in(id).next().is_some()
        || catalog.own_servers().next().is_some()
        || catalog.builtin_grants(id).next().is_some();
    if catalog.objects().count() + catalog.own_text_objects().count() <= 1
        && !(may_copy && (has_others || catalog.own_defaults().any(|(of, _)| of.schema.is_some() || of.database.is_some())))
    {
        return Ok(None);
    }
    if !may_copy {
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied to copy database \"{name}\"")));
    }
    if as_of.is_some() {
        return earlier_source(cx, id, role, &then, &now).await.map(Some);
    }
    Ok(Some(then.with_catalog(Arc::new(catalog))))
}

/// Returns the read view of a database at an earlier point, with the current privileges. Fails with 42501 unless its owner `role` may copy
/// all its objects.
pub(super) async fn earlier_source(
    cx: &mut StatementContext,
    id: DatabaseId,
    role: RoleId,
    then: &View,
    now: &View,
) -> Result<View, SqlError> {
    let mut catalog = then.catalog.of_database(id);
    let servers = catalog.own_servers().map(|server| server.rights_target());
    let objects: Vec<_> = servers.chain(catalog.objects()).chain([RightsTarget::Database(id)]).collect();
    event_triggers::check_kept(role, id, &then.catalog, &now.catalog, &now.catalog)?;
    check_earlier_copy(cx, &objects, &catalog, now).await?;
    apply_current_privileges(cx, &mut catalog, &then.catalog, &now.catalog);
    event_triggers::follow_owners(cx, &mut catalog, &then.catalog, &now.catalog);
    check_copied_policies(cx, role, &catalog)?;
    Ok(then.with_catalog(Arc::new(catalog)))
}

/// Fails with 42501 unless the current role may copy these objects of one database from an earlier point.
pub(super) async fn check_earlier_copy(
    cx: &StatementContext,
    objects: &[RightsTarget],
    then: &Catalog,
    now: &View,
) -> Result<(), SqlError> {
    let (role, access) = (cx.cell.identity()?.current, &now.catalog.access);
    objects.iter().try_for_each(|object| check_copied(role, *object, then, &now.catalog))?;
    let gone: BTreeSet<RightsTarget> = objects.iter().copied().filter(|object| !now.catalog.has_target(*object)).collect();
    if gone.is_empty() || access.is_superuser(role) {
        return Ok(());
    }
    // A table or a database may have passed to another role between the point and its drop.
    for event in cx.engine.client.history(then.database, now.lsn, None).await.map_err(client_error)?.events {
        let Some(dropped) = event.dropped.filter(|dropped| !access.has_rights_of(role, dropped.owner)) else { continue };
        let is_database = event.kind == EventKind::DropDatabase;
        let object = if is_database { RightsTarget::Database(dropped.database) } else { RightsTarget::Relation(event.table) };
        if gone.contains(&object) {
            return Err(redefined(object, then));
        }
    }
    Ok(())
}

/// Fails with 42501 if a policy on another role's table has a subquery or calls a user-defined function. In a branch, it would decide by
/// the rows of an earlier point, while the privileges are current.
fn check_copied_policies(cx: &StatementContext, role: RoleId, branch: &Catalog) -> Result<(), SqlError> {
    let env = SessionEnvironment::new(&cx.cell).with_catalog(Arc::new(branch.clone()));
    let is_exempt = |table: &TableDef| {
        branch.allows(&RequiredPrivilege { role, on: RightsTarget::Relation(table.id), any_of: Rights::OWNERSHIP | Rights::ALL_ROWS })
    };
    for table in branch.tables.values().filter(|table| table.row_security.enabled && !is_exempt(table)) {
        for condition in table.row_security.policies.iter().flat_map(PolicyDef::exprs) {
            let bound = Site::Policy(table, &condition.reads).read(&env, &condition.sql)?.expr;
            if bound.has_subquery() || bound.calls_user_function() {
                return Err(querying_policy_denied(&table.name));
            }
        }
    }
    Ok(())
}

/// Fills an empty database with copies of the definitions and rows in `source`.
pub(crate) async fn branch(
    cx: &mut StatementContext,
    source: &View,
    database: DatabaseId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let mut objects = source.catalog.as_ref().clone();
    settle_public(&mut objects, transaction.catalog().owner_of(RightsTarget::Database(database)));
    settle_sequences(cx, &mut objects);
    stop_refreshes(cx, &mut objects);
    objects.tables.values().try_for_each(|table| check_partition_key(table))?;
    let ids = Renumbering::of(&objects);
    let schema = |id: SchemaId| SchemaId(ids.get(id.0));
    let mut changes: Vec<_> = objects
        .schemas
        .values()
        .map(|old| CatalogChange::CreateSchema(SchemaDef { id: schema(old.id), name: old.name.clone(), database }))
        .collect();
    for (name, old) in objects.extensions_in(objects.database) {
        let now = Some(ExtensionDef { schema: schema(old.schema), ..old });
        changes.push(CatalogChange::Extension { database, name: name.to_string(), was: None, now });
    }
    for old in objects.own_text_objects() {
        let owner = if objects.access.roles.contains_key(&old.owner) { old.owner } else { FIRST_ROLE.0 };
        changes.push(text_objects::change(None, Some(TextObject { database, schema: schema(old.schema), owner, ..old.as_ref().clone() })));
    }
    changes.extend(objects.server_copies(database));
    changes.extend(ids.definitions(&objects));
    for old in objects.publications_in(objects.database) {
        let mut copy = PublicationDef { database, ..ids.publication(old, &objects) };
        if !objects.access.roles.contains_key(&copy.owner) {
            copy.owner = FIRST_ROLE.0;
        }
        changes.push(publications::dependents::change(None, Some(copy)));
    }
    for old in objects.event_triggers_of(objects.database) {
        changes.push(EventTrigger { database, function: FunctionId(ids.get(old.function.0)), ..old.clone() }.creation());
    }
    changes.extend(ids.rights(&objects));
    // A rewound database still has its own grants.
    if database != objects.database {
        for (function, grants) in objects.builtin_grants(objects.database) {
            let on = RightsTarget::BuiltinFunction(database, function);
            changes.push(CatalogChange::Access(AccessChange::Grants { on, was: None, now: Some(grants.clone()) }));
        }
    }
    for (old, grants) in objects.own_defaults().filter(|(of, _)| of.schema.is_some() || of.database.is_some()) {
        let of = DefaultsFor { schema: old.schema.map(schema), database: old.database.map(|_| database), ..*old };
        // A rewound database still has its own default privileges.
        if of != *old {
            changes.push(CatalogChange::Access(AccessChange::Defaults { of, was: None, now: Some(grants.clone()) }));
        }
    }
    transaction.copy("CREATE DATABASE", changes)?;
    clone_rows(cx, source, &ids, transaction).await
}

/// Moves each sequence's position back over the values that this node has reserved but not handed out, as `last_value` does.
fn settle_sequences(cx: &StatementContext, objects: &mut Catalog) {
    for (id, sequence) in objects.sequences.clone().iter() {
        objects.sequences.insert(*id, Arc::new(SequenceDef { position: cx.cell.sequence_position(sequence), ..sequence.as_ref().clone() }));
    }
}

/// Gives objects that were copied from the earlier catalog `then` their current owners, grants and policies.
pub(super) fn apply_current_privileges(cx: &mut StatementContext, objects: &mut Catalog, then: &Catalog, now: &Catalog) {
    let is_role = |role: RoleId| role == PUBLIC || now.access.roles.contains_key(&role);
    let mut access = now.access.clone();
    let servers = objects.own_servers().map(|server| server.rights_target());
    for gone in objects.objects().chain(servers).filter(|object| !now.has_target(*object)) {
        if !is_role(then.owner_of(gone)) {
            // The object passes to a superuser, whose privileges it would lend to the roles that may use it.
            access
                .grants
                .insert(gone, then.kind_of(gone).first_grants(FIRST_ROLE.0).into_iter().filter(|grant| grant.to != PUBLIC).collect());
            continue;
        }
        access.owners.extend(then.access.owners.of(gone));
        for (on, grants) in then.access.grants.of(gone) {
            access.grants.insert(*on, grants.iter().filter(|grant| is_role(grant.to) && is_role(grant.by)).copied().collect());
        }
    }
    for (of, grants) in objects.own_defaults().filter(|(of, _)| is_role(of.owner)) {
        if of.schema.map(RightsTarget::Schema).or(of.database.map(RightsTarget::Database)).is_some_and(|place| !now.has_target(place)) {
            Arc::make_mut(&mut access.defaults).insert(*of, grants.iter().filter(|grant| is_role(grant.to)).copied().collect());
        }
    }
    if !now.databases.contains_key(&objects.database) {
        for (function, grants) in then.builtin_grants(objects.database) {
            let left = grants.iter().filter(|grant| is_role(grant.to) && is_role(grant.by)).copied();
            access.grants.insert(RightsTarget::BuiltinFunction(objects.database, function), left.collect());
        }
    }
    objects.access = access;
    objects.follow_extension_owners(now);
    objects.follow_server_locations(now);
    for (id, function) in objects.functions.0.clone().iter() {
        let on = RightsTarget::Function(*id);
        if !now.has_target(on) && !is_role(then.owner_of(on)) {
            let copy = disarmed_function(cx, function, objects);
            Arc::make_mut(&mut objects.functions).0.insert(*id, Arc::new(copy));
        }
    }
    for table in objects.tables.clone().values() {
        let mut row_security = now.tables.get(&table.id).unwrap_or(table).row_security.clone();
        row_security.policies.iter_mut().for_each(|policy| policy.roles.retain(|role| is_role(*role)));
        row_security.policies.retain(|policy| !policy.roles.is_empty());
        if !row_security.policies.iter().all(|policy| policy_objects_existed(policy, then, now)) {
            cx.notice(
                "WARNING",
                sqlstate::WARNING,
                format!("table \"{}\" gets no policies, because they need objects that did not exist then", table.name),
            );
            row_security = RowSecurity { policies: vec![], ..row_security };
        }
        let mut copy = TableDef { row_security, ..table.as_ref().clone() };
        if is_orphan(table.id, then, now) {
            disarm_table(cx, &mut copy);
        }
        objects.tables.insert(table.id, Arc::new(copy));
    }
    disarm_views(cx, objects, then, now);
    for view in objects.views.clone().values() {
        let options = ViewOptions { unpopulated: view.options.unpopulated, ..now.views.get(&view.id).unwrap_or(view).options };
        objects.views.insert(view.id, Arc::new(ViewDef { options, ..view.as_ref().clone() }));
    }
}

/// Whether every object and column that a current policy names also existed in the catalog `then`.
fn policy_objects_existed(policy: &PolicyDef, then: &Catalog, now: &Catalog) -> bool {
    let has_columns = |read: &ViewRead| {
        let has = |catalog: &Catalog, column| catalog.has_target(RightsTarget::Column(read.id, column));
        read.columns.iter().all(|(column, _)| has(then, *column) || !has(now, *column))
    };
    let ids = Renumbering::default();
    ids.policy(&mut policy.clone());
    ids.take_missing(now, then).is_none() && policy.exprs().flat_map(|expr| &expr.reads).all(has_columns)
}

/// Makes the implicit owner, grants and comment of the initial schemas explicit, so that they can be copied. As in PostgreSQL, `public`
/// passes from the template's owner to the new database's owner.
fn settle_public(objects: &mut Catalog, owner: RoleId) {
    for schema in objects.schemas.clone().values().filter(|schema| schema.id.is_initial() || schema.name == DEFAULT_SCHEMA.1) {
        let (on, comment) = (RightsTarget::Schema(schema.id), CommentTarget::Schema(schema.id));
        if schema.id == DEFAULT_SCHEMA.0 && !objects.comments.contains_key(&comment) {
            objects.comments.insert(comment, PUBLIC_COMMENT.into());
        }
        let was = objects.owner_of(on);
        let passes = was == objects.owner_of(RightsTarget::Database(objects.database)) && !objects.access.is_superuser(owner);
        let role = |role| if passes && role == was { owner } else { role };
        if schema.id.is_initial() || objects.access.grants.contains_key(&on) {
            let mut grants = vec![];
            objects.grants_on(on).iter().for_each(|grant| Grant { to: role(grant.to), by: role(grant.by), ..*grant }.add_to(&mut grants));
            objects.access.grants.insert(on, grants.into());
        }
        objects.access.owners.set(on, Some(role(was)).filter(|owner| *owner != FIRST_ROLE.0));
    }
}
