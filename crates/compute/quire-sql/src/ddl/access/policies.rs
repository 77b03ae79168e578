//! CREATE, ALTER and DROP POLICY, and what policies depend on.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_binder::stored::Site;
use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::access::RoleName;
use quire_types::{Catalog, PUBLIC, PolicyCommand, PolicyDef, PolicyExpr, RoleId, TableDef, TableId};
use sqlparser::ast::{
    AlterPolicy, AlterPolicyOperation, AlterTableOperation, CreatePolicy, CreatePolicyCommand, CreatePolicyType, DropPolicy, Expr, Ident,
    ObjectName, Owner, Statement,
};

use crate::SqlError;
use crate::base::oids;
use crate::ddl::access::role_access::grantee;
use crate::dml::response::Response;
use crate::lower::environment::SessionEnvironment;
use crate::names::dependencies;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// Whether a statement creates, alters or drops a policy, or switches row-level security on or off.
pub(crate) fn changes_policies(statement: &Statement) -> bool {
    let is_switch = |operation: &AlterTableOperation| {
        matches!(
            operation,
            AlterTableOperation::EnableRowLevelSecurity
                | AlterTableOperation::DisableRowLevelSecurity
                | AlterTableOperation::ForceRowLevelSecurity
                | AlterTableOperation::NoForceRowLevelSecurity
        )
    };
    match statement {
        Statement::CreatePolicy(_) | Statement::AlterPolicy(_) | Statement::DropPolicy(_) => true,
        Statement::AlterTable(alter) => alter.operations.iter().any(is_switch),
        _ => false,
    }
}

/// A policy, identified by its table and its name.
pub(crate) type PolicyOf = (TableId, String);

pub(crate) fn create_policy(cx: &mut StatementContext, create: CreatePolicy, transaction: &mut Transaction) -> Result<Response, SqlError> {
    const WHAT: &str = "CREATE POLICY";
    let CreatePolicy { name, table_name, policy_type, command, to, using, with_check } = create;
    let table = table_with_policies(cx, &table_name, transaction)?;
    let name = free_name(&name, &table)?;
    let command = match command {
        None | Some(CreatePolicyCommand::All) => PolicyCommand::All,
        Some(CreatePolicyCommand::Select) => PolicyCommand::Select,
        Some(CreatePolicyCommand::Insert) => PolicyCommand::Insert,
        Some(CreatePolicyCommand::Update) => PolicyCommand::Update,
        Some(CreatePolicyCommand::Delete) => PolicyCommand::Delete,
    };
    if matches!(command, PolicyCommand::Select | PolicyCommand::Delete) && with_check.is_some() {
        return Err(SqlError::syntax("WITH CHECK cannot be applied to SELECT or DELETE"));
    }
    if command == PolicyCommand::Insert && using.is_some() {
        return Err(SqlError::syntax("only WITH CHECK expression allowed for INSERT"));
    }
    let policy = PolicyDef {
        id: oids::new_oid(),
        name,
        command,
        restrictive: policy_type == Some(CreatePolicyType::Restrictive),
        roles: policy_roles(cx, to, transaction)?,
        using: condition(using, &table, &cx.cell)?,
        check: condition(with_check, &table, &cx.cell)?,
    };
    replace_policy(WHAT, &table, None, Some(policy), transaction)?;

    Ok(Response::Complete(WHAT.into()))
}

pub(crate) fn alter_policy(cx: &mut StatementContext, alter: AlterPolicy, transaction: &mut Transaction) -> Result<Response, SqlError> {
    const WHAT: &str = "ALTER POLICY";
    let table = table_with_policies(cx, &alter.table_name, transaction)?;
    let name = fold(&alter.name);
    let old = table.row_security.policies.iter().find(|policy| policy.name == name).cloned();
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("policy \"{name}\" for table \"{}\" does not exist", table.name));
    let mut policy = old.ok_or_else(missing)?;
    match alter.operation {
        AlterPolicyOperation::Rename { new_name } => policy.name = free_name(&new_name, &table)?,
        AlterPolicyOperation::Apply { to, using, with_check } => {
            if matches!(policy.command, PolicyCommand::Select | PolicyCommand::Delete) && with_check.is_some() {
                return Err(SqlError::syntax("only USING expression allowed for SELECT, DELETE"));
            }
            if policy.command == PolicyCommand::Insert && using.is_some() {
                return Err(SqlError::syntax("only WITH CHECK expression allowed for INSERT"));
            }
            if to.is_some() {
                policy.roles = policy_roles(cx, to, transaction)?;
            }
            policy.using = condition(using, &table, &cx.cell)?.or(policy.using);
            policy.check = condition(with_check, &table, &cx.cell)?.or(policy.check);
        }
    }
    replace_policy(WHAT, &table, Some(&name), Some(policy), transaction)?;

    Ok(Response::Complete(WHAT.into()))
}

pub(crate) fn drop_policy(cx: &mut StatementContext, drop: &DropPolicy, transaction: &mut Transaction) -> Result<Response, SqlError> {
    const WHAT: &str = "DROP POLICY";
    let name = fold(&drop.name);
    let path = cx.search_path();
    if drop.if_exists && cx.resolver(transaction, &path).find_relation(&drop.table_name)?.is_none() {
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("relation \"{}\" does not exist, skipping", shown(&drop.table_name)));
        return Ok(Response::Complete(WHAT.into()));
    }
    let table = table_with_policies(cx, &drop.table_name, transaction)?;
    match table.row_security.policies.iter().any(|policy| policy.name == name) {
        true => replace_policy(WHAT, &table, Some(&name), None, transaction)?,
        false if drop.if_exists => {
            cx.notice(
                "NOTICE",
                sqlstate::SUCCESSFUL_COMPLETION,
                format!("policy \"{name}\" for relation \"{}\" does not exist, skipping", shown(&drop.table_name)),
            );
        }
        false => {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("policy \"{name}\" for table \"{}\" does not exist", table.name),
            ));
        }
    }
    Ok(Response::Complete(WHAT.into()))
}

fn table_with_policies(cx: &StatementContext, name: &ObjectName, transaction: &Transaction) -> Result<Arc<TableDef>, SqlError> {
    let path = cx.search_path();
    cx.resolver(transaction, &path).table(name)
}

/// Resolves the TO list of a policy. An empty list means PUBLIC.
fn policy_roles(cx: &mut StatementContext, to: Option<Vec<Owner>>, transaction: &Transaction) -> Result<Vec<RoleId>, SqlError> {
    let mut roles = vec![];
    for role in to.into_iter().flatten() {
        let name = match role {
            Owner::Ident(ident) if ident.quote_style.is_none() && fold(&ident) == "public" => RoleName::Public,
            Owner::Ident(ident) => RoleName::Named(ident),
            Owner::CurrentRole | Owner::CurrentUser => RoleName::Current,
            Owner::SessionUser => RoleName::Session,
        };
        roles.push(grantee(cx, &name, transaction.catalog())?);
    }
    if roles.len() > 1 && roles.contains(&PUBLIC) {
        cx.notice("WARNING", sqlstate::INVALID_PARAMETER_VALUE, "ignoring specified roles other than PUBLIC");
    }
    if roles.is_empty() || roles.contains(&PUBLIC) {
        return Ok(vec![PUBLIC]);
    }
    Ok(roles)
}

/// Removes the policy named `old` from a table and adds `new`. Either may be absent.
fn replace_policy(
    what: &str,
    table: &TableDef,
    old: Option<&str>,
    new: Option<PolicyDef>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let mut def = table.clone();
    let policies = &mut def.row_security.policies;
    policies.retain(|policy| Some(policy.name.as_str()) != old);
    policies.extend(new);
    policies.sort_by(|a, b| a.name.cmp(&b.name));
    record_table_version(what, def, transaction)
}

/// Drops policies, and returns their descriptions for a notice.
pub(crate) fn drop_policies(
    transaction: &mut Transaction,
    what: &str,
    path: &[String],
    policies: &[PolicyOf],
) -> Result<Vec<String>, SqlError> {
    let described = policies.iter().map(|policy| described(transaction.catalog(), path, policy)).collect();
    for (table, name) in policies {
        let Some(table) = transaction.catalog().tables.get(table).cloned() else { continue };
        let mut def = table.as_ref().clone();
        def.row_security.policies.retain(|policy| policy.name != *name);
        record_table_version(what, def, transaction)?;
    }
    Ok(described)
}

/// Removes a role from all policies, and drops the policies that applied to no other role.
pub(crate) fn remove_role_from_policies(transaction: &mut Transaction, what: &str, role: RoleId) -> Result<(), SqlError> {
    let named: Vec<Arc<TableDef>> = transaction.catalog().tables.values().filter(|table| table.row_security.names(role)).cloned().collect();
    for table in named {
        let mut def = table.as_ref().clone();
        def.row_security.policies.iter_mut().for_each(|policy| policy.roles.retain(|named| *named != role));
        def.row_security.policies.retain(|policy| !policy.roles.is_empty());
        record_table_version(what, def, transaction)?;
    }
    Ok(())
}

/// Describes a policy for messages, as in `policy p on table t`.
pub(crate) fn described(catalog: &Catalog, path: &[String], (table, policy): &PolicyOf) -> String {
    format!("policy {policy} on {}", dependencies::described(catalog, path, *table))
}

/// Returns the policies of other tables that read one of the relations.
pub(crate) fn policies_reading(catalog: &Catalog, relations: &BTreeSet<TableId>) -> Vec<PolicyOf> {
    let mut found = vec![];
    for table in catalog.tables_using(relations.iter().copied()).into_iter().filter(|table| !relations.contains(&table.id)) {
        let reads = |policy: &&PolicyDef| policy.exprs().flat_map(|expr| &expr.reads).any(|read| relations.contains(&read.id));
        found.extend(table.row_security.policies.iter().filter(reads).map(|policy| (table.id, policy.name.clone())));
    }
    found
}

/// Formats a possibly qualified name as the statement wrote it, with case folded.
fn shown(name: &ObjectName) -> String {
    name.0.iter().filter_map(|part| part.as_ident()).map(fold).collect::<Vec<_>>().join(".")
}

/// Records a new version of a table's definition whose constraints keep their ordinals.
pub(crate) fn record_table_version(what: &str, mut def: TableDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    def.version += 1;
    let ordinals: Vec<Option<u32>> = (0..def.constraints.len() as u32).map(Some).collect();
    transaction.redefine(what, def, &ordinals)
}

/// Returns the folded name for a new policy. Fails with 42710 if the table has a policy of that name.
fn free_name(name: &Ident, table: &TableDef) -> Result<String, SqlError> {
    let name = fold(name);
    match table.row_security.policies.iter().any(|policy| policy.name == name) {
        true => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("policy \"{name}\" for table \"{}\" already exists", table.name))),
        false => Ok(name),
    }
}

/// Binds a policy's condition. Returns its stored text and the relations that it reads, the policy's own table first.
fn condition(expr: Option<Expr>, table: &TableDef, cell: &ScopeCell) -> Result<Option<PolicyExpr>, SqlError> {
    let Some(expr) = expr else { return Ok(None) };
    let env = SessionEnvironment::new(cell);
    let (sql, reads) = Site::Policy(table, &[]).bind(&env, &expr)?.stored_with_reads(&env)?;
    Ok(Some(PolicyExpr { sql, reads }))
}
