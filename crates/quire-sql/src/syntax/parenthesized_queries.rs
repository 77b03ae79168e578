//! `(SELECT … LIMIT 3) ORDER BY a`: to PostgreSQL what stands behind the parentheses of a query is a part of it, so its rows are sorted first.
//! To the parser it is another query around it.
//!
//! Where both have the same clause, which PostgreSQL refuses, they stay two.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{LimitClause, Query, SetExpr, Statement, VisitorMut};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quire_walk::VisitMut;

use crate::syntax::queries;
use crate::syntax::words::keyword;

/// Whether a text may have such a query.
pub(crate) fn may_have(tokens: &[TokenWithSpan]) -> bool {
    let said = || tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_)));
    let is_clause = |token| matches!(keyword(Some(token)), Keyword::ORDER | Keyword::LIMIT | Keyword::OFFSET | Keyword::FETCH);
    said().zip(said().skip(1)).any(|(before, token)| before.token == Token::RParen && is_clause(token))
}

/// Gives queries in parentheses the clauses behind them.
pub(crate) fn join(statement: &mut Statement) {
    let _: ControlFlow<()> = statement.visit(&mut Joiner);
}

struct Joiner;

impl VisitorMut for Joiner {
    type Break = ();

    fn pre_visit_query(&mut self, outer: &mut Query) -> ControlFlow<()> {
        while let SetExpr::Query(inner) = outer.body.as_ref()
            && complete_each_other(outer, inner)
        {
            let Query { with, body, order_by, limit_clause, fetch, locks, .. } = *queries::take(outer);
            if let SetExpr::Query(inner) = *body {
                *outer = *inner;
            }
            outer.with = outer.with.take().or(with);
            outer.order_by = outer.order_by.take().or(order_by);
            outer.fetch = outer.fetch.take().or(fetch);
            outer.limit_clause = match (outer.limit_clause.take(), limit_clause) {
                (
                    Some(LimitClause::LimitOffset { limit, offset, limit_by }),
                    Some(LimitClause::LimitOffset { limit: l, offset: o, .. }),
                ) => Some(LimitClause::LimitOffset { limit: limit.or(l), offset: offset.or(o), limit_by }),
                (own, other) => own.or(other),
            };
            outer.locks.extend(locks);
        }
        ControlFlow::Continue(())
    }
}

/// Whether the outer one sorts or counts rows, and no clause is in both.
fn complete_each_other(outer: &Query, inner: &Query) -> bool {
    let (Some(outer @ [_, sorts, limits, skips]), Some(inner)) = (clauses(outer), clauses(inner)) else { return false };
    (sorts || limits || skips) && !outer.into_iter().zip(inner).any(|(outer, inner)| outer && inner)
}

/// Whether it has WITH, ORDER BY, LIMIT and OFFSET; `None` if it has what is not PostgreSQL's.
fn clauses(query: &Query) -> Option<[bool; 4]> {
    let Query { with, order_by, limit_clause, fetch, for_clause: None, settings: None, format_clause: None, .. } = query else {
        return None;
    };
    let (limits, skips) = match limit_clause {
        None => (false, false),
        Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => (limit.is_some(), offset.is_some()),
        Some(_) => return None,
    };
    Some([with.is_some(), order_by.is_some(), limits || fetch.is_some(), skips])
}
