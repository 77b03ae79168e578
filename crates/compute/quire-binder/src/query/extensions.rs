//! Forms that PostgreSQL does not have, in terms of those that it has: QUALIFY, UNION BY NAME, and semi and anti joins.

use std::collections::{HashMap, HashSet};

use sqlparser::ast::{self, JoinOperator};

use super::joins::Sides;
use super::named_values;
use crate::scope::{Item, Visibility};
use crate::tree::walk::replacing;
use crate::tree::{Body, CastContext, Column, Expr, ExprKind, FromItem, Id, Join, JoinKind, Query, Select, SubqueryKind};
use crate::{Binder, Clause, Result, Type};

/// Copies a result for a condition that names it. A volatile result is put into a cast to its own type, so that it keeps its position when the
/// copy gets that of the name.
pub(super) fn traceable_copy(result: &Expr) -> Expr {
    if !result.is_volatile() {
        return result.clone();
    }
    Expr::new(ExprKind::Cast(Box::new(result.clone()), CastContext::Implicit), result.ty)
}

impl Binder<'_> {
    /// Binds QUALIFY as a subquery that computes the groups and windows, and an outer SELECT that filters its rows. The outer SELECT also
    /// computes the targets, so that they are evaluated only for the rows that pass.
    pub(super) fn qualified_select(&mut self, mut select: Select, condition: &ast::Expr) -> Result<Body> {
        select.targets.push(self.condition(condition, Clause::Select, "QUALIFY")?);
        self.complete_select(&mut select)?;
        let distinct = select.distinct.take();
        let mut targets = std::mem::take(&mut select.targets);
        let defined = self.defined_ids(&select);
        let mut columns: Vec<Column> = vec![];
        self.draw_once(&mut targets, &mut select, &mut columns);
        for target in &mut targets {
            target.walk_mut(&mut replacing(|part| {
                self.is_defined(part, &defined).then(|| self.passed_column(part, &mut select, &mut columns))
            }));
        }
        let ids: Vec<Id> = columns.iter().map(|column| column.id).collect();
        let rows = self.subquery_relation(Query::new(Body::Select(Box::new(select)), columns));
        let values: HashMap<Id, Expr> = ids.into_iter().zip(rows.columns.iter().map(Column::expr)).collect();
        let mut targets: Vec<Expr> = targets.iter().map(|target| target.with_columns(&values)).collect();
        let filter = targets.pop();
        let from = vec![FromItem::Relation(Box::new(rows))];
        Ok(Body::Select(Box::new(Select { from, filter, targets, distinct, ..Select::default() })))
    }

    /// Has the subquery compute each volatile result that the condition names, so that the condition tests the value that the result shows.
    /// The condition is the last of `targets`.
    fn draw_once(&mut self, targets: &mut [Expr], select: &mut Select, columns: &mut Vec<Column>) {
        let Some((condition, results)) = targets.split_last_mut() else { return };
        for result in results.iter_mut().filter(|result| result.is_volatile() && result.set_call().is_none()) {
            let drawn = result.clone();
            // Two calls of `random()` are equal expressions, so only its position shows that a part is a copy of the result.
            let is_copy = |part: &Expr| *part == drawn && part.at.line == drawn.at.line && part.at.column == drawn.at.column;
            if condition.any(&mut |part| is_copy(part)) {
                *result = self.passed_column(&drawn, select, columns);
                condition.walk_mut(&mut replacing(|part| is_copy(part).then(|| result.clone())));
            }
        }
    }

    /// Returns the ids of the current SELECT's relations, grouping keys, aggregates and window calls.
    fn defined_ids(&self, select: &Select) -> HashSet<Id> {
        let mut ids: HashSet<Id> = self.scope.level().items.iter().filter_map(Item::id).collect();
        if let Some(grouping) = &select.grouping {
            ids.extend(grouping.keys.iter().chain(&grouping.determined).map(|(id, _)| *id));
            ids.extend(grouping.aggregates.iter().map(|(id, _)| *id));
        }
        ids.extend(select.windows.iter().flat_map(|window| &window.calls).map(|(id, _)| *id));
        ids
    }

    /// Whether this node itself, not a child, reads one of the `defined` ids or a column of such a relation.
    fn is_defined(&self, part: &Expr, defined: &HashSet<Id>) -> bool {
        match &part.kind {
            ExprKind::Column(id) => defined.contains(&self.scope.info(*id).relation.unwrap_or(*id)),
            ExprKind::Grouping(keys) => keys.iter().any(|key| defined.contains(key)),
            _ => false,
        }
    }

    /// Returns the result column through which a SELECT passes a value on, and adds the column if it is missing.
    fn passed_column(&mut self, value: &Expr, select: &mut Select, columns: &mut Vec<Column>) -> Expr {
        let is_same = |target: &Expr| target.as_column().is_some() && target.as_column() == value.as_column() && target.ty == value.ty;
        if let Some(place) = select.targets.iter().position(is_same) {
            return columns[place].expr();
        }
        let column = self.result_column(format!("column{}", columns.len()), value);
        let passed = column.expr();
        select.targets.push(value.clone());
        columns.push(column);
        passed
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
