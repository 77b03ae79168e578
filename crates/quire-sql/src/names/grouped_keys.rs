//! `GROUP BY t.id` lets a query show all columns of `t`. The planner forgets a primary key in a FULL JOIN, or behind two outer joins; there
//! the columns that it determines are written into GROUP BY.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Join, JoinOperator, Query, Select, SetExpr, Statement, TableFactor, TableWithJoins, VisitorMut,
};
use quire_walk::{VisitMut, visit_expressions};

use crate::names::resolver::Resolver;
use crate::names::whole_rows::{gather, name_of};
use crate::syntax::column_names::{may_be_one, parts};
use crate::syntax::expressions::{column_of, quoted};
use crate::syntax::grouping::meant;

/// Does so in all queries of a statement whose relations have their schemas.
pub(super) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    let _: ControlFlow<()> = statement.visit(&mut Grouped(resolver));
}

struct Grouped<'a>(&'a Resolver<'a>);

impl VisitorMut for Grouped<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if matches!(query.body.as_ref(), SetExpr::Select(select) if loses_keys(select)) {
            let named = columns_named(query);
            if let SetExpr::Select(select) = query.body.as_mut() {
                self.complete(select, &named);
            }
        }
        ControlFlow::Continue(())
    }

    /// Those of set operations.
    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if loses_keys(select) {
            let named = columns_named(&*select);
            self.complete(select, &named);
        }
        ControlFlow::Continue(())
    }
}

fn loses_keys(select: &Select) -> bool {
    let loses = |table: &TableWithJoins| {
        let weight = |join: &Join| match join.join_operator {
            JoinOperator::FullOuter(_) => 3,
            _ if matches!(join.relation, TableFactor::NestedJoin { .. }) => 3,
            JoinOperator::Right(_) | JoinOperator::RightOuter(_) => 2,
            _ => 0,
        };
        let weight: usize = table.joins.iter().map(weight).sum();
        weight > 2 || weight > 0 && (table.joins.len() > 1 || matches!(table.relation, TableFactor::NestedJoin { .. }))
    };
    matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if !keys.is_empty()) && select.from.iter().any(loses)
}

fn columns_named(within: &impl quire_walk::Visit) -> HashSet<Vec<String>> {
    let mut named = HashSet::new();
    let _: ControlFlow<()> = visit_expressions(within, |expr| {
        named.extend(Some(parts(expr)).filter(|parts| !parts.is_empty()));
        ControlFlow::Continue(())
    });
    named
}

impl Grouped<'_> {
    fn complete(&self, select: &mut Select, named: &HashSet<Vec<String>>) {
        let Select { group_by: GroupByExpr::Expressions(keys, _), from, projection, .. } = select else { return };
        let grouped: Vec<Vec<String>> = keys.iter().map(|key| parts(meant(key, projection))).filter(|parts| !parts.is_empty()).collect();
        if keys.iter().any(|key| matches!(key, Expr::GroupingSets(_) | Expr::Rollup(_) | Expr::Cube(_))) {
            return;
        }
        let mut factors = vec![];
        from.iter().for_each(|table| gather(table, false, &mut |factor, _| factors.push(factor)));
        for factor in factors {
            let TableFactor::Table { name, alias, args: None, .. } = factor else { continue };
            let is_renamed = alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
            let (Ok(Some(table)), Some(relation), false) = (self.0.find_table(name), name_of(factor), is_renamed || name.0.len() == 1)
            else {
                continue;
            };
            let full = |column: &String| [relation.clone(), column.clone()];
            let is_grouped = |column: &String| grouped.iter().any(|key| may_be_one(key, &full(column)));
            let has_key = |key: &[_]| key.iter().all(|id| table.column(*id).is_some_and(|column| is_grouped(&column.name)));
            if table.primary_key().is_some_and(has_key) {
                let columns = table.columns.iter().map(|column| &column.name);
                let others = columns.filter(|column| !is_grouped(column) && named.iter().any(|name| may_be_one(name, &full(column))));
                keys.extend(others.map(|column| column_of(&quoted(&relation), column)));
            }
        }
    }
}
