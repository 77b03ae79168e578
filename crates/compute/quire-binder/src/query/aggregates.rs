//! Assigns each aggregate to its query level, and checks which columns a grouped query may read.

use quire_error::sqlstate;

use super::recursion::reads;
use crate::scope::{Item, ValueKind};
use crate::tree::walk::NodeMut;
use crate::tree::{Aggregate, Expr, ExprKind, Grouping, HiddenColumn, Id, Position, Select, Step, SubqueryKind};
use crate::{Binder, Result, SqlError, Type};

/// The maximum number of arguments of `grouping`, which returns one bit for each in an `integer`.
const GROUPING_ARGUMENTS_MAX: usize = 31;

impl Binder<'_> {
    /// Registers an aggregate with the query level that computes it, and returns a column reference to its result.
    pub fn add_aggregate(&mut self, aggregate: Aggregate, at: Position) -> Result<Expr> {
        let inputs: Vec<&Expr> = aggregate.inputs().collect();
        let (direct, aggregated) = inputs.split_at(if aggregate.has_direct_arguments() { aggregate.call.args.len() } else { 0 });
        let depth = self.innermost_level(aggregated).unwrap_or(self.scope.depth());
        if self.innermost_level(direct) > Some(depth) {
            return Err(
                at.error(sqlstate::GROUPING_ERROR, "outer-level aggregate cannot contain a lower-level variable in its direct arguments")
            );
        }
        self.check_aggregated(&inputs, depth)?;
        if self.scope.levels[depth + 1..].iter().flat_map(|level| level.with.ids()).any(|cte| reads(cte, &|visit| aggregate.walk(visit))) {
            return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, "outer-level aggregate cannot use a nested CTE"));
        }
        let (level, ty) = (&self.scope.levels[depth], aggregate.ty);
        level.clause.check_aggregate("aggregate functions", at)?;
        let id = aggregate.find_among(&level.aggregates, level.clause).unwrap_or_else(|| {
            let id = self.scope.add_value(ValueKind::Aggregate, depth);
            self.scope.levels[depth].aggregates.push((id, aggregate));
            id
        });
        Ok(Expr::column(id, ty).at(at))
    }

    /// Binds a call of `grouping(arguments)`.
    pub fn grouping(&mut self, arguments: Vec<Expr>, at: Position) -> Result<Expr> {
        if arguments.len() > GROUPING_ARGUMENTS_MAX {
            return Err(at.error(sqlstate::TOO_MANY_ARGUMENTS, "GROUPING must have fewer than 32 arguments"));
        }
        if arguments.is_empty() {
            return Err(at.error(sqlstate::SYNTAX_ERROR, "syntax error at or near \")\""));
        }
        let inputs: Vec<&Expr> = arguments.iter().collect();
        let depth = self.innermost_level(&inputs).unwrap_or(self.scope.depth());
        self.check_aggregated(&inputs, depth)?;
        self.scope.levels[depth].clause.check_aggregate("grouping operations", at)?;
        let ids = arguments.into_iter().map(|argument| {
            key_of(&self.scope.levels[depth].grouping_arguments, &argument).unwrap_or_else(|| {
                let id = self.scope.add_value(ValueKind::Aggregate, depth);
                self.scope.levels[depth].grouping_arguments.push((id, argument));
                id
            })
        });
        Ok(Expr::new(ExprKind::Grouping(ids.collect()), Type::INT4).at(at))
    }

    /// Returns the innermost query level whose columns the expressions refer to, ignoring the levels of their own subqueries.
    fn innermost_level(&self, exprs: &[&Expr]) -> Option<usize> {
        let mut innermost = None;
        for expr in exprs {
            expr.any(&mut |part| {
                innermost = innermost.max(self.scope.value_of(part).map(|(_, level)| level).filter(|level| *level <= self.scope.depth()));
                innermost == Some(self.scope.depth())
            });
        }
        innermost
    }

    fn check_aggregated(&self, inputs: &[&Expr], level: usize) -> Result<()> {
        for input in inputs {
            if let Some(at) = self.find_value(input, ValueKind::WindowCall, self.scope.depth()) {
                return Err(at.error(sqlstate::GROUPING_ERROR, "aggregate function calls cannot contain window function calls"));
            }
            if let Some(at) = self.find_value(input, ValueKind::Aggregate, level) {
                return Err(at.error(sqlstate::GROUPING_ERROR, "aggregate function calls cannot be nested"));
            }
        }
        Ok(())
    }

    /// Whether an expression reads only grouping keys and aggregates, so that [`Self::check_grouping`] would accept it.
    pub(super) fn is_grouped(&mut self, expr: &Expr, grouping: Option<&Grouping>) -> bool {
        let (mut copy, mut grouping) = (expr.clone(), grouping.cloned().unwrap_or_default());
        let mut check = GroupCheck { binder: self, grouping: &mut grouping, argument_keys: vec![], subqueries: 0, error: None };
        copy.walk_mut(&mut |node| check.visit(node));
        check.error.is_none()
    }

    /// Rewrites the clauses that follow grouping to read the grouping keys. Fails with 42803 for any other column of FROM.
    pub(super) fn check_grouping(&mut self, select: &mut Select) -> Result<()> {
        let level = self.scope.level_mut();
        let (mut aggregates, arguments) = (std::mem::take(&mut level.aggregates), std::mem::take(&mut level.grouping_arguments));
        if select.grouping.is_none() && select.having.is_none() && aggregates.is_empty() && arguments.is_empty() {
            return Ok(());
        }
        let grouping = select.grouping.get_or_insert_default();
        let argument_key = |(id, argument): (Id, Expr)| match key_of(&grouping.keys, &argument) {
            Some(key) => Ok((id, key)),
            None => Err(argument
                .at
                .error(sqlstate::GROUPING_ERROR, "arguments to GROUPING must be grouping expressions of the associated query level")),
        };
        let argument_keys = arguments.into_iter().map(argument_key).collect::<Result<_>>()?;
        let mut check = GroupCheck { binder: self, grouping, argument_keys, subqueries: 0, error: None };
        let mut visit = |node: NodeMut<'_>| check.visit(node);
        select.targets.iter_mut().for_each(|target| target.walk_mut(&mut visit));
        for window in &mut select.windows {
            window.calls.iter_mut().for_each(|(_, call)| call.walk_mut(&mut visit));
            window.partition.iter_mut().chain(window.order.iter_mut().map(|order| &mut order.key)).for_each(|key| key.walk_mut(&mut visit));
        }
        let ordered_sets = aggregates.iter_mut().filter(|(_, aggregate)| aggregate.has_direct_arguments());
        ordered_sets
            .flat_map(|(_, aggregate)| &mut aggregate.call.args)
            .chain(&mut select.having)
            .for_each(|expr| expr.walk_mut(&mut visit));
        check.grouping.aggregates = aggregates;
        check.error.map_or(Ok(()), Err)
    }
}

pub(super) fn key_of(keys: &[(Id, Expr)], expr: &Expr) -> Option<Id> {
    keys.iter().find(|(_, key)| key.is_same(expr)).map(|(id, _)| *id)
}

struct GroupCheck<'c, 'a> {
    binder: &'c mut Binder<'a>,
    grouping: &'c mut Grouping,
    /// For each argument of `grouping(…)`, its placeholder id and the id of the GROUP BY key that it stands for.
    argument_keys: Vec<(Id, Id)>,
    /// The number of subqueries around the visited node.
    subqueries: usize,
    error: Option<SqlError>,
}

impl GroupCheck<'_, '_> {
    fn visit(&mut self, node: NodeMut<'_>) -> bool {
        let NodeMut::Expr(expr) = node else { return true };
        if self.error.is_some() || matches!(expr.kind, ExprKind::Constant(_) | ExprKind::Parameter(_)) {
            return false;
        }
        if let ExprKind::Part(row, Step::Field(place, _)) = &expr.kind
            && key_of(&self.grouping.keys, expr).or_else(|| key_of(&self.grouping.keys, row)).is_none()
            && let Some(column) = self.binder.scope.column_of_row(row, *place)
        {
            expr.kind = ExprKind::Column(column);
        }
        // As in PostgreSQL, a subquery sees only the keys that are plain columns.
        let may_be_key = self.subqueries == 0 || expr.as_column().is_some();
        if may_be_key && let Some(key) = key_of(&self.grouping.keys, expr).or_else(|| self.determined(expr)) {
            expr.kind = ExprKind::Column(key);
            return false;
        }
        match &mut expr.kind {
            ExprKind::Grouping(arguments) => {
                for id in arguments {
                    *id = self.argument_keys.iter().find(|(argument, _)| *argument == *id).map_or(*id, |(_, key)| *key);
                }
            }
            ExprKind::Subquery(query, kind) => {
                if let SubqueryKind::Compared(_, comparison) = kind {
                    comparison.walk_mut(&mut |node| self.visit(node));
                }
                self.subqueries += 1;
                query.walk_mut(&mut |node| self.visit(node));
                self.subqueries -= 1;
            }
            _ => return true,
        }
        false
    }

    /// Returns a key id for an ungrouped column of FROM that is functionally dependent on the grouping keys. Records an error for any other
    /// ungrouped column.
    fn determined(&mut self, column: &Expr) -> Option<Id> {
        let (scope, id) = (&self.binder.scope, column.as_column()?);
        let relation = scope.info(id).relation?;
        let item = scope.level().items.iter().find(|item| item.id() == Some(relation))?;
        if let Some(known) = key_of(&self.grouping.determined, column) {
            return Some(known);
        }
        // Earlier releases also knew the keys of subqueries, and they have checked a stored text.
        let was_checked = self.binder.options.is_stored && item.table.is_none();
        if !was_checked && !self.has_grouped_key(item) {
            self.error = Some(self.ungrouped(item, relation, column));
            return None;
        }
        let key = self.binder.new_id();
        self.grouping.determined.push((key, column.clone()));
        Some(key)
    }

    /// Whether every grouping set contains all columns of a table's primary key, or of a unique key that is NOT NULL.
    fn has_grouped_key(&self, item: &Item) -> bool {
        let Some(table) = &item.table else { return false };
        let common = self.grouping.keys.iter().filter(|(id, _)| self.grouping.sets.iter().all(|set| set.contains(id)));
        let columns = common.filter_map(|(_, key)| key.as_column()).map(|id| self.binder.scope.info(id));
        let grouped: Vec<_> =
            columns.filter(|info| info.relation == item.id()).filter_map(|info| table.column(info.stored_column()?)).collect();
        table.certain_keys().any(|(_, _, key)| key.iter().all(|id| grouped.iter().any(|column| column.id == *id && !column.nullable)))
    }

    fn ungrouped(&self, item: &Item, relation: Id, column: &Expr) -> SqlError {
        let own = item.columns.iter().find(|(_, own)| own.as_column() == column.as_column()).map(|(name, _)| name.as_str());
        let system = || HiddenColumn::ALL.into_iter().find(|hidden| Some(hidden.id(relation)) == column.as_column())?.name();
        let name = format!("{}.{}", item.name.as_deref().unwrap_or(super::UNNAMED), own.or_else(system).unwrap_or("*"));
        let message = match self.subqueries {
            0 => format!("column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"),
            _ => format!("subquery uses ungrouped column \"{name}\" from outer query"),
        };
        column.at.error(sqlstate::GROUPING_ERROR, message)
    }
}
