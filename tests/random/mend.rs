//! Brings a statement in order again after a part of it was taken away.

use std::collections::BTreeMap;

use crate::shrink::plain;
use crate::statements::Statement;
use crate::tree::{Body, By, Expr, From, Query, Sets, Visitor};

/// Repairs a shrunk statement by replacing references to columns of removed tables with literals.
pub(crate) fn mend(statement: &mut Statement) {
    let mut there = There(BTreeMap::from([("excluded".to_string(), None)]));
    statement.walk(&mut there);
    statement.walk(&mut Mender(there.0));
    statement.walk(&mut LiteralKeys);
}

/// The columns of each FROM item by alias; `None` for tables, whose columns never change.
struct There(BTreeMap<String, Option<Vec<String>>>);

impl Visitor for There {
    fn from(&mut self, from: &mut From) {
        let (alias, columns) = match from {
            From::Table { alias, .. } => (alias, None),
            From::Query { query, alias, columns, .. } => (alias, if columns.is_empty() { query.names() } else { Some(columns.clone()) }),
            From::Join { .. } => return,
        };
        self.0.insert(alias.clone(), columns);
    }
}

struct Mender(BTreeMap<String, Option<Vec<String>>>);

impl Mender {
    fn is_there(&self, of: &str, name: &String) -> bool {
        of.is_empty() || self.0.get(of).is_some_and(|columns| columns.as_ref().is_none_or(|columns| columns.contains(name)))
    }
}

impl Visitor for Mender {
    fn expr(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Column { of, name, ty } if !self.is_there(of, name) => *expr = plain(*ty),
            Expr::Call(call) => {
                let gone = |tie: &Expr| matches!(tie, Expr::Column { of, name, .. } if !self.is_there(of, name));
                call.over.iter_mut().for_each(|over| over.ties.retain(|tie| !gone(tie)));
            }
            _ => {}
        }
    }
}

/// A visitor that repairs literals in GROUP BY and ORDER BY: `1` there means a result column, not the literal that replaced a column.
struct LiteralKeys;

impl Visitor for LiteralKeys {
    fn query(&mut self, query: &mut Query) {
        let literal = |expr: &Expr| matches!(expr, Expr::Literal { .. });
        if let Some(order) = &mut query.order {
            order.keys.retain(|(by, _)| !matches!(by, By::Expression(expr) if literal(expr)));
        }
        let Body::Select(select) = &mut query.body else { return };
        if select.group.iter().any(literal) {
            select.group.retain(|key| !literal(key));
            select.sets = Sets::Plain;
        }
    }
}
