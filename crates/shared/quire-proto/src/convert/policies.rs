//! Conversions of row-level security policies.

use quire_types as t;

use super::{Malformed, Result, required, view_read, view_read_to_wire};
use crate::v1 as p;
use crate::v1::policy_def::{Command, Expr};

pub(super) fn to_wire(security: &t::RowSecurity) -> Option<p::RowSecurity> {
    let policies = security.policies.iter().map(policy_to_wire).collect();
    let is_there = *security != t::RowSecurity::default();
    is_there.then_some(p::RowSecurity { enabled: security.enabled, forced: security.forced, policies })
}

pub(super) fn from_wire(security: Option<p::RowSecurity>) -> Result<t::RowSecurity> {
    let Some(security) = security else { return Ok(t::RowSecurity::default()) };
    let policies = security.policies.into_iter().map(policy_from_wire).collect::<Result<_>>()?;
    Ok(t::RowSecurity { enabled: security.enabled, forced: security.forced, policies })
}

fn policy_to_wire(policy: &t::PolicyDef) -> p::PolicyDef {
    let command = match policy.command {
        t::PolicyCommand::All => Command::All,
        t::PolicyCommand::Select => Command::Select,
        t::PolicyCommand::Insert => Command::Insert,
        t::PolicyCommand::Update => Command::Update,
        t::PolicyCommand::Delete => Command::Delete,
    };
    let expr = |expr: &t::PolicyExpr| Expr { sql: expr.sql.clone(), reads: expr.reads.iter().map(view_read_to_wire).collect() };
    p::PolicyDef {
        id: policy.id,
        name: policy.name.clone(),
        command: command.into(),
        restrictive: policy.restrictive,
        roles: policy.roles.iter().map(|role| role.0).collect(),
        using: policy.using.as_ref().map(expr),
        check: policy.check.as_ref().map(expr),
    }
}

fn policy_from_wire(policy: p::PolicyDef) -> Result<t::PolicyDef> {
    let command = match Command::try_from(policy.command).map_err(|_| Malformed("policy.command"))? {
        Command::All => t::PolicyCommand::All,
        Command::Select => t::PolicyCommand::Select,
        Command::Insert => t::PolicyCommand::Insert,
        Command::Update => t::PolicyCommand::Update,
        Command::Delete => t::PolicyCommand::Delete,
    };
    let expr = |expr: Expr| {
        let reads: Vec<t::ViewRead> = expr.reads.into_iter().map(view_read).collect();
        required(reads.first(), "policy.reads")?;
        Ok(t::PolicyExpr { sql: expr.sql, reads })
    };
    Ok(t::PolicyDef {
        id: policy.id,
        name: policy.name,
        command,
        restrictive: policy.restrictive,
        roles: policy.roles.into_iter().map(t::RoleId).collect(),
        using: policy.using.map(expr).transpose()?,
        check: policy.check.map(expr).transpose()?,
    })
}
