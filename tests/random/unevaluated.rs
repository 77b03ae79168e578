//! Differences that come from what is evaluated at all, and in which order: SQL leaves that to a server.
//!
//! PostgreSQL computes all constants when it plans, and begins a subquery or the side of a join only when a row asks for it. Quire computes a
//! constant when a row needs it, and begins all parts of a plan together. So one of them may meet an error, or a long computation, that the other
//! is spared. That is no news if the other meets it too when it is given that part of the statement alone.

use anyhow::Result;

use crate::case::{Case, Judgement};
use crate::sending::Sent;
use crate::servers::{Outcome, Servers};
use crate::statements::Statement;
use crate::tree::{Body, Expr, From, Query, Select, Type, Visitor};

/// The markers of expression templates that guard against errors: all but their first argument must be evaluated lazily.
const GUARDS: [&str; 4] = ["CASE", "coalesce(", "{bool} AND ", "{bool} OR "];

/// Whether a difference is explained by evaluation order: each server's error, or Quire's timeout, also occurs on the other server for some
/// part of the query.
pub(crate) async fn explains(servers: &mut Servers, case: &Case, found: &Judgement) -> Result<bool> {
    let statement = &case.statements[found.statement];
    let Statement::Query(query) = statement else { return is_of_constant(servers, case.way.of(statement), found).await };
    let (theirs, ours) = (failure(&found.theirs), failure(&found.ours));
    let is_of_values = |outcome: &Outcome| matches!(outcome, Outcome::Answer(_)) || failure(outcome).is_some();
    if theirs == ours || !is_of_values(&found.theirs) || !is_of_values(&found.ours) {
        return Ok(false);
    }
    let (mut we_meet_theirs, mut they_meet_ours) = (theirs.is_none(), ours.is_none());
    for part in parts(query, theirs.is_some()) {
        let sent = case.way.of(&Statement::Query(part));
        let their_part = servers.theirs(&sent).await;
        they_meet_ours |= failure(&their_part) == ours;
        if !we_meet_theirs && failure(&their_part) == theirs {
            we_meet_theirs = failure(&servers.ours(&sent).await?) == theirs;
        }
        if we_meet_theirs && they_meet_ours {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether PostgreSQL failed already while planning a statement that changes no rows on Quire.
async fn is_of_constant(servers: &mut Servers, sent: Sent, found: &Judgement) -> Result<bool> {
    let has_no_rows = matches!(&found.ours, Outcome::Answer(answer) if answer.tag.ends_with(" 0"));
    if !has_no_rows || failure(&found.theirs).is_none() {
        return Ok(false);
    }
    let planned = Sent { sql: format!("EXPLAIN {}", sent.sql), ..sent };
    // In the session whose transaction has not failed.
    servers.load_otherwise().await?;
    Ok(failure(&servers.otherwise(&planned).await) == failure(&found.theirs))
}

/// Returns the SQLSTATE of a data exception or a timeout; `None` for any other outcome.
fn failure(outcome: &Outcome) -> Option<&str> {
    match outcome {
        Outcome::Refused(report) if report.code.starts_with("22") => Some(&report.code),
        Outcome::Late => Some("57014"),
        _ => None,
    }
}

/// Returns a query's subqueries, joins and select-list expressions, each as a separate query.
fn parts(query: &Query, with_guarded: bool) -> Vec<Query> {
    let mut within = Within::default();
    query.clone().walk(&mut within);
    let mut parts = within.queries.split_off(1);
    let selects =
        within.queries.iter().chain(&parts).filter_map(|query| if let Body::Select(select) = &query.body { Some(select) } else { None });
    let joins: Vec<Query> = selects.flat_map(|select| without_one(&select.from)).collect();
    parts.extend(joins);
    // They may name any of them.
    let withs: Vec<_> = within.queries.iter().chain(&parts).flat_map(|query| query.with.clone()).collect();
    for part in &mut parts {
        let text = part.to_string();
        let has = |name: &str| part.with.iter().any(|own| own.name == name);
        let around: Vec<_> = withs.iter().filter(|with| text.contains(&with.name) && !has(&with.name)).cloned().collect();
        part.with.splice(0..0, around);
    }
    let Body::Select(select) = &query.body else { return parts };
    let mut open: Vec<&Expr> = select.items.iter().map(|item| &item.expr).collect();
    while let Some(expr) = open.pop() {
        let mut within = Within::default();
        expr.clone().walk(&mut within);
        let from = if within.has_column { select.from.clone() } else { vec![] };
        parts.push(Query { with: query.with.clone(), ..Query::new(Body::Select(Box::new(Select::new([expr.clone()], from)))) });
        if let Expr::Call(call) = expr {
            let holds_back = !with_guarded && GUARDS.iter().any(|guard| call.form.contains(guard));
            open.extend(call.args.iter().take(if holds_back { 1 } else { usize::MAX }));
        }
    }
    parts
}

/// Returns a query for each item of a FROM list that counts the rows without that item, since the item may have no rows.
fn without_one(from: &[From]) -> impl Iterator<Item = Query> {
    (0..from.len()).filter(|_| from.len() > 2).map(|at| {
        let others = from[..at].iter().chain(&from[at + 1..]).cloned();
        Query::new(Body::Select(Box::new(Select::new([Expr::call("count(*)", Type::BigInt, vec![])], others))))
    })
}

#[derive(Default)]
struct Within {
    /// The collected queries, the outer before the inner.
    queries: Vec<Query>,
    has_column: bool,
}

impl Visitor for Within {
    fn query(&mut self, query: &mut Query) {
        self.queries.push(query.clone());
    }

    fn expr(&mut self, expr: &mut Expr) {
        self.has_column |= matches!(expr, Expr::Column { .. });
    }
}
