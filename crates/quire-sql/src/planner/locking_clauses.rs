//! Locking clauses in a syntax tree, in a form that survives DataFusion's planner, which ignores them.
//!
//! Each table or view that a clause applies to is named by a [`PlannerSchema::Locked`], and the query gets a [mark](MARK) in its OFFSET. A
//! subquery or a view in FROM inherits the clause. Its rows are locked by the query around it, unless it has a limit or a clause of its own.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, Join, JoinOperator, LimitClause, ObjectName, Offset, OffsetRows, Query, Select, SetExpr, Statement,
    TableAlias, TableFactor, TableWithJoins, Value, Visitor, VisitorMut,
};
use quire_walk::{Visit, VisitMut, visit_relations};

use crate::SqlError;
use crate::names::planner_schema::PlannerSchema;
use crate::planner::lock_rows::MARK;
use crate::planner::system_columns::called;
use crate::syntax::ast::{call, number};
use crate::syntax::identifiers::{fold, split};
use crate::syntax::tokens_locking::{Clause, LockWait, RowLock};

/// The statement without its locking clauses, for learning its shape.
pub(crate) fn without_locks(statement: &mut Statement) {
    struct Remover;
    impl VisitorMut for Remover {
        type Break = ();

        fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
            query.locks.clear();
            ControlFlow::Continue(())
        }
    }
    let _: ControlFlow<()> = statement.visit(&mut Remover);
}

pub(crate) fn has_locks(tree: &impl Visit) -> bool {
    struct Finder;
    impl Visitor for Finder {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            if query.locks.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        }
    }
    tree.visit(&mut Finder).is_break()
}

/// Has the query of a view inherit a clause.
pub(crate) fn push_into(statement: &mut Statement, lock: Option<RowLock>) {
    if let Statement::Query(query) = statement {
        query.locks.extend(lock.map(RowLock::inherited));
    }
}

/// Gives a locking query without a limit one, for a caller that reads no more rows.
pub(crate) fn limit_locked_rows(statement: &mut Statement, rows: usize) {
    if let Statement::Query(query) = statement
        && !query.locks.is_empty()
        && query.fetch.is_none()
        && let LimitClause::LimitOffset { limit, .. } = query.limit_clause.get_or_insert_with(no_limit)
    {
        limit.get_or_insert_with(|| number(i64::try_from(rows).unwrap_or(i64::MAX)));
    }
}

fn no_limit() -> LimitClause {
    LimitClause::LimitOffset { limit: None, offset: None, limit_by: vec![] }
}

/// Has a cursor's query give the handles of the rows that it locks, as its last columns.
pub(crate) fn keep_handles(query: &mut Query) {
    if !query.locks.is_empty() && query.body.as_select().is_some() {
        mark(query, true);
    }
}

/// Replaces the locking clauses of a statement whose names are resolved. Gives the relations that they apply to, by their former names.
pub(crate) fn rewrite(statement: &mut Statement, is_aggregate: &dyn Fn(&str) -> bool) -> Result<Vec<(ObjectName, RowLock)>, SqlError> {
    let mut rewriter = Rewriter { is_aggregate, locked: vec![] };
    match statement.visit(&mut rewriter) {
        ControlFlow::Continue(()) => Ok(rewriter.locked),
        ControlFlow::Break(error) => Err(error),
    }
}

fn mark(query: &mut Query, keeps_handles: bool) {
    let LimitClause::LimitOffset { offset, .. } = query.limit_clause.get_or_insert_with(no_limit) else { return };
    if !matches!(offset, Some(Offset { value: Expr::Function(call), .. }) if call.name.to_string() == MARK) {
        let arguments = std::iter::once(Expr::Value(Value::Boolean(keeps_handles).into())).chain(offset.take().map(|offset| offset.value));
        *offset = Some(Offset { value: call(MARK, arguments.collect()), rows: OffsetRows::None });
    }
}

struct Rewriter<'a> {
    is_aggregate: &'a dyn Fn(&str) -> bool,
    locked: Vec<(ObjectName, RowLock)>,
}

impl VisitorMut for Rewriter<'_> {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        self.query(query).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

/// An item of a query's FROM.
struct FromItem<'a> {
    factor: &'a mut TableFactor,
    /// On a side of an outer join that may have no row.
    nullable: bool,
}

impl Rewriter<'_> {
    fn query(&mut self, query: &mut Query) -> Result<(), SqlError> {
        let written = std::mem::take(&mut query.locks);
        let clauses: Vec<Clause> = written.iter().map(Clause::read).collect();
        let Some(first) = clauses.first() else { return Ok(()) };
        let refuse = |what: &str| Err(SqlError::new("0A000", format!("FOR {} {what}", first.lock.strength())));
        if query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties)
            && clauses.iter().any(|clause| clause.lock.wait == LockWait::SkipLocked)
        {
            return Err(SqlError::syntax("SKIP LOCKED and WITH TIES options cannot be used together"));
        }
        let are_inherited = clauses.iter().all(|clause| clause.is_inherited);
        let select = match query.body.as_mut() {
            SetExpr::Select(select) => select,
            SetExpr::Query(inner) => {
                inner.locks.extend(written);
                return Ok(());
            }
            SetExpr::Values(_) if are_inherited => return Ok(()),
            SetExpr::Values(_) => return refuse("cannot be applied to VALUES"),
            _ => return refuse("is not allowed with UNION/INTERSECT/EXCEPT"),
        };
        if let Some(what) = self.many_rows_in_one(select) {
            return refuse(&format!("is not allowed with {what}"));
        }
        let (mut items, mut names) = (vec![], Vec::<String>::new());
        select.from.iter_mut().for_each(|from| add_items(from, false, &mut items));
        for item in items {
            let name = called(item.factor).map(fold);
            let own = || clauses.iter().filter(|clause| clause.applies_to(name.as_deref()));
            if let Some(lock) = own().map(|clause| clause.lock).reduce(RowLock::and) {
                self.item(item, lock, own().any(|clause| clause.of.is_some()))?;
            }
            names.extend(name);
        }
        for Clause { lock, of, .. } in &clauses {
            if let Some(name) = of.as_ref().filter(|name| !names.contains(*name)) {
                let message = format!("relation \"{name}\" in FOR {} clause not found in FROM clause", lock.strength());
                return Err(SqlError::new("42P01", message));
            }
        }
        if !are_inherited || query.limit_clause.is_some() || query.fetch.is_some() {
            mark(query, false);
        }
        Ok(())
    }

    /// What a query has that makes one row of several.
    fn many_rows_in_one(&self, select: &Select) -> Option<&'static str> {
        let grouped = match &select.group_by {
            GroupByExpr::Expressions(expressions, modifiers) => !expressions.is_empty() || !modifiers.is_empty(),
            GroupByExpr::All(_) => true,
        };
        let mut calls = Calls { is_aggregate: self.is_aggregate, depth: 0, aggregate: false, window: false };
        for item in &select.projection {
            let _: ControlFlow<()> = item.visit(&mut calls);
        }
        [
            (select.distinct.is_some(), "DISTINCT clause"),
            (grouped, "GROUP BY clause"),
            (select.having.is_some(), "HAVING clause"),
            (calls.aggregate, "aggregate functions"),
            (calls.window, "window functions"),
        ]
        .into_iter()
        .find_map(|(has, what)| has.then_some(what))
    }

    /// Applies a clause to an item of FROM. `is_named`: OF names the item, so it is an error if the item has no rows to lock.
    fn item(&mut self, FromItem { factor, nullable }: FromItem<'_>, lock: RowLock, is_named: bool) -> Result<(), SqlError> {
        let refuse = |what: &str| Err(SqlError::new("0A000", format!("FOR {} cannot be applied to {what}", lock.strength())));
        let pass_over = |what: &str| if is_named { refuse(what) } else { Ok(()) };
        let (name, alias) = match factor {
            TableFactor::Derived { subquery, .. } if nullable => {
                let reads_tables = visit_relations(&*subquery, |_| ControlFlow::Break(())).is_break();
                return if reads_tables { refuse("the nullable side of an outer join") } else { Ok(()) };
            }
            TableFactor::Derived { subquery, .. } => {
                subquery.locks.push(lock.inherited());
                return Ok(());
            }
            TableFactor::Table { name, alias, args: None, .. } => (name, alias),
            _ => return pass_over("a function"),
        };
        // Only the names of WITH queries have no schema by now.
        let (Some(schema), relation) = split(name)? else { return pass_over("a WITH query") };
        if ["pg_catalog", "information_schema"].contains(&schema.as_str()) {
            return pass_over("a system catalog");
        }
        if nullable {
            return refuse("the nullable side of an outer join");
        }
        alias.get_or_insert_with(|| TableAlias { explicit: true, name: Ident::with_quote('"', &relation), columns: vec![], at: None });
        self.locked.push((std::mem::replace(name, PlannerSchema::Locked { schema, lock }.relation(&relation)), lock));
        Ok(())
    }
}

/// Functions that are called in a select list itself, not in its subqueries.
struct Calls<'a> {
    is_aggregate: &'a dyn Fn(&str) -> bool,
    depth: usize,
    aggregate: bool,
    window: bool,
}

impl Visitor for Calls<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let (Expr::Function(call), 0) = (expr, self.depth) {
            let name = call.name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
            self.window |= call.over.is_some();
            self.aggregate |= call.over.is_none() && (self.is_aggregate)(&name);
        }
        ControlFlow::Continue(())
    }
}

/// Adds the relations of a join, left to right.
fn add_items<'a>(from: &'a mut TableWithJoins, nullable: bool, out: &mut Vec<FromItem<'a>>) {
    let first = out.len();
    add_item(&mut from.relation, nullable, out);
    for Join { relation, join_operator, .. } in &mut from.joins {
        let left = matches!(join_operator, JoinOperator::Left(_) | JoinOperator::LeftOuter(_));
        let right = matches!(join_operator, JoinOperator::Right(_) | JoinOperator::RightOuter(_));
        let full = matches!(join_operator, JoinOperator::FullOuter(_));
        if right || full {
            out[first..].iter_mut().for_each(|item| item.nullable = true);
        }
        add_item(relation, nullable || left || full, out);
    }
}

fn add_item<'a>(factor: &'a mut TableFactor, nullable: bool, out: &mut Vec<FromItem<'a>>) {
    match factor {
        TableFactor::NestedJoin { table_with_joins, .. } => add_items(table_with_joins, nullable, out),
        factor => out.push(FromItem { factor, nullable }),
    }
}
