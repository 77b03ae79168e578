//! Divides the query of a change, so that each row's volatile functions run after the rows before it have been written.
//!
//! `SELECT id, next_no(kind) FROM t WHERE id > 5 AND is_free(id)` becomes the source `SELECT id, kind FROM t WHERE id > 5` and the stage
//! `SELECT $1, next_no($2) WHERE is_free($1)`. Calls that a sort, a grouping, a join or a subquery needs stay in the source.

use crate::tree::walk::{Node, NodeMut};
use crate::tree::{
    Body, CastContext, Column, Cte, Expr, ExprKind, FromItem, HiddenColumn, Id, JoinKind, Query, Relation, Select, SetOperator, Source,
    Statement, SubqueryKind, TableReaders,
};
use crate::{Binder, Type};

/// A query whose rows come from `source` and then pass the `stages` one at a time.
pub struct StagedQuery {
    pub source: Query,
    /// Queries without FROM. Each has the row so far as its parameters, and returns at most one row.
    pub stages: Vec<Query>,
}

impl StagedQuery {
    pub fn undivided(source: Query) -> StagedQuery {
        StagedQuery { source, stages: vec![] }
    }
}

impl Binder<'_> {
    /// Divides a query into queries that return its rows one after the other, and whose stages call the `readers`.
    #[recursive::recursive]
    pub fn in_stages(&mut self, query: Query, readers: &TableReaders) -> Vec<StagedQuery> {
        let divided = match &query.body {
            _ if !readers.are_called(&|visit| query.walk(visit)) => None,
            Body::Select(select) if select.distinct.is_some() => None,
            Body::Select(select) => self.after_subquery(&query, select, readers).or_else(|| self.divided_select(&query, select, readers)),
            _ if !is_streamed(&query) || query.with.iter().any(is_volatile) => None,
            Body::Values(rows) => {
                let rows = rows.iter().map(|row| self.select_of(row.clone(), None)).collect();
                Some(self.divided_branches(&query, rows, readers))
            }
            Body::SetOperation(union) if union.operator == SetOperator::Union && union.all => {
                Some(self.divided_branches(&query, union.queries.clone(), readers))
            }
            Body::SetOperation(_) => None,
        };
        divided.unwrap_or_else(|| vec![StagedQuery::undivided(query)])
    }

    /// Divides the rows of VALUES or the branches of UNION ALL, each by itself.
    fn divided_branches(&mut self, whole: &Query, branches: Vec<Query>, readers: &TableReaders) -> Vec<StagedQuery> {
        let mut all = vec![];
        for branch in branches {
            let has_other_types = branch.columns.iter().zip(&whole.columns).any(|(own, result)| !own.ty.is(result.ty));
            let cast = |(value, result): (Expr, &Column)| match value.ty.is(result.ty) {
                true => value,
                false => Expr::new(ExprKind::Cast(Box::new(value), CastContext::Implicit), result.ty),
            };
            let values = parameters(&branch.columns).into_iter().zip(&whole.columns).map(cast);
            let casts = has_other_types.then(|| self.select_of(values.collect(), None));
            let mut parts = self.in_stages(within(&whole.with, branch), readers);
            parts.iter_mut().for_each(|part| part.stages.extend(casts.clone()));
            all.append(&mut parts);
        }
        all
    }

    /// If a SELECT only filters and projects one subquery or WITH query that calls the readers, divides that query and makes the SELECT a
    /// further stage.
    fn after_subquery(&mut self, query: &Query, select: &Select, readers: &TableReaders) -> Option<Vec<StagedQuery>> {
        let [FromItem::Relation(relation)] = select.from.as_slice() else { return None };
        if !filters_last(query, select) || select.targets.iter().chain(&select.filter).any(Expr::has_subquery) {
            return None;
        }
        let inner = query_of(relation, &query.with).filter(|inner| readers.are_called(&|visit| inner.walk(visit)))?;
        let values = relation.replaced_by(parameters(&relation.columns));
        let targets = select.targets.iter().map(|target| target.with_columns(&values)).collect();
        let stage = self.select_of(targets, select.filter.as_ref().map(|filter| filter.with_columns(&values)));
        let mut parts = self.in_stages(inner, readers);
        parts.iter_mut().for_each(|part| part.stages.push(stage.clone()));
        Some(parts)
    }

    /// Moves the select list of a SELECT, and the conditions that call the readers, into a stage. The values of a last, lateral
    /// relation move into a stage before that.
    fn divided_select(&mut self, query: &Query, select: &Select, readers: &TableReaders) -> Option<Vec<StagedQuery>> {
        let mut conditions = vec![];
        select.filter.iter().for_each(|filter| push_conjuncts(filter, &mut conditions));
        let may_wait = filters_last(query, select);
        let lateral =
            without_lateral_values(select).filter(|(_, values)| may_wait && values.iter().any(|(_, one)| readers.are_called_by(one)));
        let (from, lateral_values) = lateral.unwrap_or_else(|| (select.from.clone(), vec![]));
        let reads_lateral =
            |expr: &Expr| expr.any(&mut |part| lateral_values.iter().any(|(column, _)| part.as_column() == column.as_column()));
        let is_late = |condition: &Expr| may_wait && (readers.are_called_by(condition) || reads_lateral(condition));
        let (late, early): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(is_late);
        let mut inputs: Vec<Expr> = lateral_values.iter().map(|(column, _)| column.clone()).collect();
        let filter = (!late.is_empty()).then(|| over_inputs(Expr::and(late), &mut inputs, readers));
        let mut order = query.order.clone();
        let mut targets = vec![];
        for (place, target) in select.targets.iter().enumerate() {
            if query.order.iter().all(|by| by.key != place) {
                targets.push(over_inputs(target.clone(), &mut inputs, readers));
                continue;
            }
            order.iter_mut().zip(&query.order).filter(|(_, by)| by.key == place).for_each(|(moved, _)| moved.key = inputs.len());
            targets.push(new_input(target.clone(), &mut inputs));
        }
        targets.truncate(query.columns.len());
        let stage = self.select_of(targets, filter);
        if inputs[lateral_values.len()..].iter().any(reads_lateral) {
            return None;
        }
        inputs.splice(..lateral_values.len(), lateral_values.iter().map(|(_, value)| value.clone()));
        let columns = self.columns_for(&inputs);
        let source = Select { from, filter: (!early.is_empty()).then(|| Expr::and(early)), targets: inputs, ..select.clone() };
        let source = Query { body: Body::Select(Box::new(source)), columns, order, ..query.clone() };
        if !lateral_values.is_empty() {
            let mut parts = self.in_stages(source, readers);
            parts.iter_mut().for_each(|part| part.stages.push(stage.clone()));
            return Some(parts);
        }
        readers.are_called(&|visit| stage.walk(visit)).then(|| vec![StagedQuery { source, stages: vec![stage] }])
    }

    /// Builds the query `SELECT targets WHERE filter`.
    fn select_of(&mut self, targets: Vec<Expr>, filter: Option<Expr>) -> Query {
        let columns = self.columns_for(&targets);
        Query::new(Body::Select(Box::new(Select { targets, filter, ..Select::default() })), columns)
    }

    fn columns_for(&mut self, values: &[Expr]) -> Vec<Column> {
        values.iter().map(|value| Column { id: self.new_id(), name: "value".into(), ty: value.ty, origin: None, collation: None }).collect()
    }
}

/// Whether a query returns the rows of its body as they come.
fn is_streamed(query: &Query) -> bool {
    query.order.is_empty() && query.offset.is_none() && query.limit.is_none()
}

/// Whether each row that passes the WHERE of a SELECT becomes exactly one row of the result.
fn filters_last(query: &Query, select: &Select) -> bool {
    is_streamed(query)
        && select.grouping.is_none()
        && select.having.is_none()
        && select.windows.is_empty()
        && select.targets.iter().all(|target| target.set_call().is_none())
}

/// If the last relation of a FROM list only adds values to each row, as `LATERAL f(t.id)` does, returns the list without the relation, and
/// the relation's columns with their values.
fn without_lateral_values(select: &Select) -> Option<(Vec<FromItem>, Vec<(Expr, Expr)>)> {
    let mut from = select.from.clone();
    let last = match from.pop()? {
        FromItem::Join(join) => {
            let keeps_all = join.condition.as_ref().is_none_or(|condition| *condition == Expr::boolean(true));
            if !keeps_all || !matches!(join.kind, JoinKind::Inner | JoinKind::Left) {
                return None;
            }
            from.push(join.left);
            join.right
        }
        relation => relation,
    };
    let FromItem::Relation(relation) = last else { return None };
    let values = match &relation.source {
        _ if !relation.is_lateral => return None,
        Source::Functions { functions, with_ordinality: false } if functions.iter().all(|function| function.fields.is_none()) => {
            functions.iter().map(|function| function.expr.clone()).collect()
        }
        Source::Subquery(query) => plain_values(query)?.to_vec(),
        _ => return None,
    };
    let whole_row = relation.hidden(HiddenColumn::WholeRow).as_column();
    let reads_row = select.targets.iter().chain(&select.filter).any(|expr| expr.any(&mut |part| part.as_column() == whole_row));
    let is_one_row = values.iter().all(|value| value.set_call().is_none());
    (is_one_row && !reads_row).then(|| (from, relation.columns.iter().map(Column::expr).zip(values).collect()))
}

/// Returns the select list of a query that has no other clause and returns one row.
fn plain_values(query: &Query) -> Option<&[Expr]> {
    let Body::Select(select) = &query.body else { return None };
    let is_plain = query.with.is_empty() && select.from.is_empty() && select.filter.is_none() && filters_last(query, select);
    is_plain.then_some(select.targets.as_slice())
}

/// Whether a WITH query could return other rows if each branch of a query ran it again.
fn is_volatile(cte: &Cte) -> bool {
    let mut is_volatile = false;
    cte.walk(&mut |node| match node {
        Node::Expr(expr) => {
            is_volatile |= expr.is_volatile();
            false
        }
        _ => true,
    });
    is_volatile
}

/// Returns the subquery or WITH query that a relation reads, with the WITH queries that are in its scope.
fn query_of(relation: &Relation, with: &[Cte]) -> Option<Query> {
    match &relation.source {
        Source::Subquery(query) => Some(within(with, query.as_ref().clone())),
        Source::Cte(id) => {
            let place = with.iter().position(|cte| cte.id == *id && !cte.is_recursive)?;
            let Statement::Query(query) = &with[place].statement else { return None };
            Some(within(&with[..place], query.as_ref().clone()))
        }
        _ => None,
    }
}

fn within(with: &[Cte], mut query: Query) -> Query {
    query.with.splice(..0, with.iter().cloned());
    query
}

fn parameter(place: usize, ty: Type) -> Expr {
    Expr::new(ExprKind::Parameter(place), ty)
}

fn parameters(columns: &[Column]) -> Vec<Expr> {
    columns.iter().enumerate().map(|(place, column)| parameter(place, column.ty)).collect()
}

#[recursive::recursive]
fn push_conjuncts(condition: &Expr, all: &mut Vec<Expr>) {
    match &condition.kind {
        ExprKind::And(parts) => parts.iter().for_each(|part| push_conjuncts(part, all)),
        _ => all.push(condition.clone()),
    }
}

/// Adds a value to those that the source computes, and returns the parameter by which the stage reads the value.
fn new_input(value: Expr, inputs: &mut Vec<Expr>) -> Expr {
    let read = parameter(inputs.len(), value.ty);
    inputs.push(value);
    read
}

/// Rewrites an expression for a stage. The parts that only the source can compute move to `inputs`.
fn over_inputs(mut expr: Expr, inputs: &mut Vec<Expr>, readers: &TableReaders) -> Expr {
    // The operands of the simple CASE expressions that stay in the stage.
    let mut operands: Vec<Id> = vec![];
    expr.walk_mut(&mut |node| {
        let NodeMut::Expr(part) = node else { return true };
        // Only a correlated subquery runs for each row.
        if let ExprKind::Subquery(query, SubqueryKind::Scalar) = &part.kind
            && let Some([value]) = plain_values(query)
            && !value.has_subquery()
            && value.any(&mut |inner| inner.as_column().is_some())
            && readers.are_called_by(value)
        {
            *part = value.clone();
        }
        let is_input = match &part.kind {
            ExprKind::Column(_) | ExprKind::Grouping(_) | ExprKind::Subquery(..) => true,
            ExprKind::Call(call) if call.function.returns_set() => true,
            // The fields of an anonymous row have no types as a parameter.
            ExprKind::Part(..) => !readers.are_called_by(part),
            // A subquery moves together with the CASE that guards it.
            _ => part.has_subquery() && !readers.are_called_by(part),
        };
        if is_input && !part.any(&mut |inner| inner.as_column().is_some_and(|id| operands.contains(&id))) {
            let known = inputs.iter().position(|input| input.as_column().is_some() && input.as_column() == part.as_column());
            *part = match known {
                Some(place) => parameter(place, part.ty),
                None => new_input(part.take(), inputs),
            };
            return false;
        }
        if let ExprKind::Case(case) = &part.kind {
            operands.extend(case.operand.as_ref().map(|(id, _)| *id));
        }
        true
    });
    expr
}
