//! Passes collations through queries, and applies them to ORDER BY, DISTINCT and set operations.

use super::derivation::{Derivation, needs_deterministic};
use super::keys::{Purpose, cast, is_repeatable};
use crate::tree::{
    Body, Change, Column, Cte, Distinct, Expr, ExprKind, FromItem, HiddenColumn, Position, Query, Relation, Select, SetOperation,
    SetOperator, Source, Statement, SubqueryKind,
};
use crate::{Binder, Result, Type};

impl Binder<'_> {
    /// Applies collations to a statement, and returns the collation derivations of its result columns.
    pub(super) fn collate_statement(&mut self, statement: &mut Statement) -> Result<Vec<Derivation>> {
        match statement {
            Statement::Query(query) => self.collate_query(query),
            Statement::Change(change) => self.collate_change(change),
        }
    }

    fn collate_change(&mut self, change: &mut Change) -> Result<Vec<Derivation>> {
        let (mut with, mut returning) = (std::mem::take(&mut change.with), change.returning.take());
        with.iter_mut().try_for_each(|cte| self.collate_cte(cte))?;
        let of_target = self.collate_each(&mut change.target.columns.iter().map(Column::expr).collect::<Vec<_>>())?;
        if let Some(update) = change.conflict_update() {
            self.export(&update.excluded.columns, &of_target);
        }
        self.collate_nodes(&mut |visit| change.walk_mut(visit))?;
        if let Some(returning) = &mut returning {
            returning.versions.iter().for_each(|version| self.export(&version.relation.columns, &of_target));
            for (id, value) in &mut returning.found {
                let derivation = self.collate_expr(value)?.exported();
                self.collations.columns.insert(*id, derivation);
            }
        }
        let result = returning.as_mut().map_or(Ok(vec![]), |returning| self.collate_each(&mut returning.values))?;
        (change.with, change.returning, change.next_id) = (with, returning, self.new_id());
        Ok(result)
    }

    fn collate_cte(&mut self, cte: &mut Cte) -> Result<()> {
        if let (true, Statement::Query(query)) = (cte.is_recursive, &mut cte.statement)
            && let Body::SetOperation(union) = &mut query.body
        {
            query.with.iter_mut().try_for_each(|cte| self.collate_cte(cte))?;
            let first = self.collate_query(&mut union.queries[0])?;
            if !union.all && first.iter().any(Derivation::forbids_bytewise_matching) {
                return Err(needs_deterministic("a recursive UNION").with_hint("Use UNION ALL, or COLLATE \"C\"."));
            }
            self.collations.results.insert(cte.id, first);
            return self.collate_query(&mut union.queries[1]).map(drop);
        }
        let result = self.collate_statement(&mut cte.statement)?;
        self.collations.results.insert(cte.id, result);
        Ok(())
    }

    pub(super) fn collate_relation(&mut self, relation: &mut Relation) -> Result<()> {
        let derivations = match &mut relation.source {
            Source::View(_, Some(query)) | Source::Subquery(query) => self.collate_query(query)?,
            Source::Cte(id) => self.collations.results.get(id).cloned().unwrap_or_default(),
            Source::Functions { functions, .. } => {
                let mut all = vec![];
                for function in functions {
                    let own = self.collate_expr(&mut function.expr)?;
                    let Some(count) = function.fields else {
                        all.push(own);
                        continue;
                    };
                    for (place, column) in relation.columns.iter().skip(all.len()).take(count).enumerate() {
                        all.push(self.derivation_of_field((function.expr.ty, &own), place, column.ty));
                    }
                }
                all
            }
            _ => {
                let mut is_root = true;
                return self
                    .collate_nodes(&mut |visit| relation.walk_mut(&mut |node| std::mem::take(&mut is_root) || visit(node)))
                    .map(drop);
            }
        };
        self.export(&relation.columns, &derivations);
        self.collations.columns.insert(HiddenColumn::WholeRow.id(relation.id), Derivation::of_fields(&derivations));
        Ok(())
    }

    fn export(&mut self, columns: &[Column], derivations: &[Derivation]) {
        self.collations.columns.extend(columns.iter().zip(derivations).map(|(column, own)| (column.id, own.clone().exported())));
    }

    fn collate_each(&mut self, values: &mut [Expr]) -> Result<Vec<Derivation>> {
        values.iter_mut().map(|value| self.collate_expr(value)).collect()
    }

    /// Applies collations to a query, and returns the collation derivations of its result columns.
    #[recursive::recursive]
    pub(super) fn collate_query(&mut self, query: &mut Query) -> Result<Vec<Derivation>> {
        query.with.iter_mut().try_for_each(|cte| self.collate_cte(cte))?;
        self.collate_all(&mut query.offset.iter_mut().chain(&mut query.limit))?;
        let mut derivations = match &mut query.body {
            Body::Select(select) => self.collate_select(select)?,
            Body::Values(rows) => {
                let column = |place: usize| self.collate_all(&mut rows.iter_mut().map(|row| &mut row[place])).map(Derivation::exported);
                (0..query.columns.len()).map(column).collect::<Result<_>>()?
            }
            Body::SetOperation(operation) => {
                let derivations = self.collate_operands(operation, query.columns.len())?;
                let needs_keys = match operation.all {
                    true => derivations.iter().any(Derivation::forbids_bytewise_matching),
                    false => {
                        query.columns.iter().zip(&derivations).any(|(column, own)| self.has_nondeterministic_collation(column.ty, own))
                    }
                };
                if compares_rows(operation) && needs_keys {
                    query.body = Body::Select(Box::new(self.set_operation_by_keys(operation, &query.columns, &derivations)?));
                }
                derivations
            }
        };
        self.collate_order(query, &derivations)?;
        derivations.truncate(query.columns.len());
        self.export(&query.columns, &derivations);
        Ok(derivations)
    }

    fn collate_select(&mut self, select: &mut Select) -> Result<Vec<Derivation>> {
        self.collate_nodes(&mut |visit| select.from.iter_mut().for_each(|item| item.walk_mut(visit)))?;
        self.collate_grouping(select)?;
        self.collate_all(&mut select.filter.iter_mut().chain(&mut select.having))?;
        select.windows.iter_mut().try_for_each(|window| self.collate_window(window))?;
        self.collate_each(&mut select.targets)
    }

    fn collate_operands(&mut self, operation: &mut SetOperation, width: usize) -> Result<Vec<Derivation>> {
        let mut common = vec![Derivation::Default; width];
        for query in &mut operation.queries {
            for (common, own) in common.iter_mut().zip(self.collate_query(query)?) {
                *common = self.merge_derivations(std::mem::take(common), own, Position::default())?;
            }
        }
        common.iter().filter(|_| compares_rows(operation)).try_for_each(|own| self.rules_for_key(own, Position::default()).map(drop))?;
        Ok(common.into_iter().map(Derivation::exported).collect())
    }

    /// Rewrites a set operation as a SELECT DISTINCT, which can compare collation keys and still return the original values.
    fn set_operation_by_keys(&mut self, operation: &mut SetOperation, columns: &[Column], derivations: &[Derivation]) -> Result<Select> {
        if operation.all {
            return Err(needs_deterministic("INTERSECT ALL and EXCEPT ALL"));
        }
        let (operator, types) = (operation.operator, columns.iter().map(|column| column.ty).collect::<Vec<_>>());
        let mut queries = std::mem::take(&mut operation.queries);
        let first = match operator {
            SetOperator::Union => {
                self.query_of_body(Body::SetOperation(SetOperation { operator, all: true, queries: std::mem::take(&mut queries) }), &types)
            }
            _ => queries.remove(0),
        };
        let (own, mut conditions) = (self.select_as(first, &types), vec![]);
        for query in queries {
            let (other, mut same) = (self.select_as(query, &types), vec![]);
            for ((left, right), derivation) in own.targets.iter().zip(&other.targets).zip(derivations) {
                let mut pair = [left.clone(), right.clone()];
                let (mut equals, _) = self.resolve_operator("=", &mut pair, Position::default())?;
                self.collate_operator(&mut equals, &mut pair, derivation)?;
                same.push(not(Expr::new(ExprKind::Distinct(equals, Box::new(pair)), Type::BOOL)));
            }
            let matches = self.query_of_body(Body::Select(Box::new(Select { filter: Some(Expr::and(same)), ..other })), &types);
            let exists = Expr::new(ExprKind::Subquery(Box::new(matches), SubqueryKind::Exists), Type::BOOL);
            conditions.push(if operator == SetOperator::Except { not(exists) } else { exists });
        }
        Ok(Select { filter: Some(Expr::and(conditions)), distinct: Some(Distinct::Rows), ..own })
    }

    /// Adds the collation keys that ORDER BY and DISTINCT compare to a query's target list.
    fn collate_order(&mut self, query: &mut Query, derivations: &[Derivation]) -> Result<()> {
        let (compared, mut keys, mut is_nondeterministic) = (compared_places(query), vec![], false);
        for &(place, purpose) in &compared {
            let target = if let Body::Select(select) = &query.body { select.targets[place].clone() } else { query.columns[place].expr() };
            is_nondeterministic |= self.has_nondeterministic_collation(target.ty, &derivations[place]);
            keys.extend(self.compared_key(&target, &derivations[place], purpose)?.map(|key| (place, key)));
        }
        let width = query.columns.len();
        let select = match &mut query.body {
            _ if keys.is_empty() => return Ok(()),
            Body::Select(select) if keys.iter().all(|(place, key)| *place >= width || is_repeatable(key)) => select,
            _ => {
                self.move_body_into_subquery(query);
                return self.collate_order(query, derivations);
            }
        };
        if select.distinct == Some(Distinct::Rows) && is_nondeterministic {
            select.distinct = Some(Distinct::On(compared.iter().map(|(place, _)| *place).collect()));
        }
        for (place, key) in keys {
            if place >= width {
                select.targets[place] = key;
                continue;
            }
            let distinct = if let Some(Distinct::On(places)) = &mut select.distinct { &mut places[..] } else { &mut [] };
            query
                .order
                .iter_mut()
                .map(|order| &mut order.key)
                .chain(distinct)
                .filter(|known| **known == place)
                .for_each(|known| *known = select.targets.len());
            select.targets.push(key);
        }
        Ok(())
    }

    /// Moves a query's body into a subquery, so that each target of the query is a plain column.
    fn move_body_into_subquery(&mut self, query: &mut Query) {
        let mut body = std::mem::replace(&mut query.body, Body::Values(vec![]));
        let (types, distinct): (Vec<Type>, _) = match &mut body {
            Body::Select(select) => (select.targets.iter().map(|target| target.ty).collect(), select.distinct.take()),
            _ => (query.columns.iter().map(|column| column.ty).collect(), None),
        };
        let inner = self.query_of_body(body, &types);
        query.body = Body::Select(Box::new(Select { distinct, ..self.select_as(inner, &types) }));
    }

    fn query_of_body(&mut self, body: Body, types: &[Type]) -> Query {
        let column = |(number, ty): (usize, &Type)| Column {
            id: self.new_id(),
            name: format!("column{number}"),
            ty: *ty,
            origin: None,
            collation: None,
        };
        Query::new(body, (1..).zip(types).map(column).collect())
    }

    /// Builds a SELECT of all columns of a subquery, cast to the given types.
    fn select_as(&mut self, query: Query, types: &[Type]) -> Select {
        let rows = self.subquery_relation(query);
        let targets = rows.columns.iter().zip(types).map(|(column, ty)| cast(column.expr(), *ty)).collect();
        Select { from: vec![FromItem::Relation(Box::new(rows))], targets, ..Select::default() }
    }
}

/// Returns the indexes of the targets that ORDER BY compares, followed by those that only DISTINCT compares.
fn compared_places(query: &Query) -> Vec<(usize, Purpose)> {
    let distinct = match &query.body {
        Body::Select(select) if let Some(Distinct::On(places)) = &select.distinct => places.clone(),
        Body::Select(select) if select.distinct.is_some() => (0..select.targets.len()).collect(),
        _ => vec![],
    };
    let unordered = distinct.into_iter().filter(|place| query.order.iter().all(|order| order.key != *place));
    query.order.iter().map(|order| (order.key, Purpose::Order)).chain(unordered.map(|place| (place, Purpose::Equality))).collect()
}

fn compares_rows(operation: &SetOperation) -> bool {
    operation.operator != SetOperator::Union || !operation.all
}

fn not(condition: Expr) -> Expr {
    Expr::new(ExprKind::Not(Box::new(condition)), Type::BOOL)
}
