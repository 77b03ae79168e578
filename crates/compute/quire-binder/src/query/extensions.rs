//! Forms that PostgreSQL does not have, in terms of those that it has: QUALIFY, UNION BY NAME, and semi and anti joins.

use sqlparser::ast::{self, JoinOperator};

use super::joins::Sides;
use super::named_values;
use crate::scope::Visibility;
use crate::tree::{Body, Column, Expr, ExprKind, FromItem, Join, JoinKind, Query, Select, SubqueryKind};
use crate::{Binder, Clause, Result, Type};

impl Binder<'_> {
    /// Binds QUALIFY by making its condition one more target of a subquery, on which an outer SELECT filters.
    pub(super) fn qualified_select(&mut self, mut select: Select, condition: &ast::Expr) -> Result<Body> {
        select.targets.push(self.condition(condition, Clause::Select, "QUALIFY")?);
        let distinct = select.distinct.take();
        let columns =
            select.targets.iter().enumerate().map(|(place, target)| self.result_column(format!("column{place}"), target)).collect();
        let inner = Query::new(self.finish_select(select)?, columns);
        let rows = self.resolve_columns(inner).map(|inner| self.subquery_relation(inner))?;
        let mut targets: Vec<Expr> = rows.columns.iter().map(Column::expr).collect();
        let (filter, from) = (targets.pop(), vec![FromItem::Relation(Box::new(rows))]);
        Ok(Body::Select(Box::new(Select { from, filter, targets, distinct, ..Select::default() })))
    }

    /// Aligns the operands of UNION BY NAME: both queries get the columns of either, with NULL for those that one lacks.
    pub(super) fn align_by_name(&mut self, [left, right]: [Query; 2]) -> Result<[Query; 2]> {
        let only_right = right.columns.iter().filter(|column| left.columns.iter().all(|other| other.name != column.name));
        let names: Vec<String> = left.columns.iter().chain(only_right).map(|column| column.name.clone()).collect();
        let mut aligned = |query: Query| -> Result<Query> {
            let rows = self.resolve_columns(query).map(|query| self.subquery_relation(query))?;
            let own = named_values(&rows.columns);
            let value = |name: &String| {
                own.iter().find(|(own, _)| own == name).cloned().unwrap_or_else(|| (name.clone(), Expr::null(Type::UNKNOWN)))
            };
            Ok(self.select_from(names.iter().map(value).collect(), rows, None))
        };
        Ok([aligned(left)?, aligned(right)?])
    }

    /// Binds a semi or anti join. `a LEFT SEMI JOIN b ON c` becomes `a JOIN (SELECT) ON EXISTS (SELECT FROM b WHERE c)`.
    pub(super) fn semi_join(
        &mut self,
        mut join: Join,
        written: &ast::Join,
        constraint: &ast::JoinConstraint,
        sides: Sides,
    ) -> Result<Join> {
        let before: Vec<Visibility> = self.scope.level().items.iter().map(|item| item.visibility).collect();
        self.constrain_join(&mut join, constraint, sides.clone())?;
        let (left, tested, hidden) =
            if join.kind == JoinKind::Left { (join.left, join.right, &sides[1]) } else { (join.right, join.left, &sides[0]) };
        for (place, item) in self.scope.level_mut().items.iter_mut().enumerate() {
            item.visibility = before.get(place).copied().filter(|_| !hidden.contains(&place)).unwrap_or(Visibility::Hidden);
        }
        let query = |select: Select| Query::new(Body::Select(Box::new(select)), vec![]);
        let matches = query(Select { from: vec![tested], filter: join.condition, ..Select::default() });
        let mut condition = Expr::new(ExprKind::Subquery(Box::new(matches), SubqueryKind::Exists), Type::BOOL);
        if matches!(written.join_operator, JoinOperator::LeftAnti(_) | JoinOperator::RightAnti(_)) {
            condition = Expr::new(ExprKind::Not(Box::new(condition)), Type::BOOL);
        }
        let right = FromItem::Relation(Box::new(self.subquery_relation(query(Select::default()))));
        Ok(Join { kind: JoinKind::Inner, left, right, condition: Some(condition), using: vec![] })
    }
}
