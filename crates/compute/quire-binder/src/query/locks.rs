//! Locking clauses. A clause reaches the tables of its query, and those of the subqueries and views in that query's FROM.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::marks;
use quire_types::{PolicyCommand, RoleId};
use sqlparser::ast::{self, NonBlock};

use super::first_present;
use crate::names::role_within;
use crate::tree::{Body, FromItem, Id, JoinKind, LockWait, Position, Query, Relation, RowLock, Source};
use crate::{Binder, LockedRelation, Result, SqlError};

/// A locking clause such as FOR UPDATE, while it is pushed down to the tables that it applies to.
#[derive(Clone, Copy)]
struct PushedLock {
    lock: RowLock,
    /// The relation that the locking clause names after OF, if any.
    of: Option<Id>,
    /// The role whose privileges apply inside the view that a locking clause has been pushed into.
    role: Option<RoleId>,
    /// Whether the locking clause has been pushed into the nullable side of an outer join.
    is_nullable: bool,
}

impl PushedLock {
    fn refusal(self, why: &str) -> SqlError {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("FOR {} {why}", self.lock.strength()))
    }
}

impl Binder<'_> {
    pub(super) fn locking_clause(&mut self, query: &mut Query, clause: &ast::LockClause) -> Result<()> {
        let (lock, name) = read_clause(clause);
        if query.with_ties && lock.wait == LockWait::SkipLocked {
            return Err(SqlError::syntax("SKIP LOCKED and WITH TIES options cannot be used together"));
        }
        let mut locking = PushedLock { lock, of: None, role: self.scope.text.role, is_nullable: false };
        match (&query.body, name.last()) {
            (Body::Values(_), _) => return Err(locking.refusal("cannot be applied to VALUES")),
            (Body::Select(_), Some(ident)) => {
                let (at, strength) = (Position::from(name[0].span), lock.strength());
                if name.len() > 1 && !self.options.is_stored {
                    return Err(at.error(sqlstate::SYNTAX_ERROR, format!("FOR {strength} must specify unqualified relation names")));
                }
                let name = fold(ident);
                let item = self.scope.level().items.iter().find(|item| item.name.as_ref() == Some(&name));
                let item = item.ok_or_else(|| {
                    at.error(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" in FOR {strength} clause not found in FROM clause"))
                })?;
                locking.of = Some(item.id().ok_or_else(|| at.locate(locking.refusal("cannot be applied to a join")))?);
            }
            _ => {}
        }
        query.locks.push((lock, locking.of.into_iter().collect()));
        self.lock_query(query, locking)
    }

    fn lock_query(&mut self, query: &mut Query, locking: PushedLock) -> Result<()> {
        let select = match &mut query.body {
            Body::Select(select) => select,
            Body::Values(_) => return Ok(()),
            Body::SetOperation(_) => return Err(locking.refusal("is not allowed with UNION/INTERSECT/EXCEPT")),
        };
        let clauses = [
            (select.distinct.is_some(), "DISTINCT clause"),
            (select.grouping.as_ref().is_some_and(|groups| !groups.keys.is_empty() || !groups.written_sets.is_empty()), "GROUP BY clause"),
            (select.having.is_some(), "HAVING clause"),
            (select.grouping.is_some(), "aggregate functions"),
            (select.windows.iter().any(|window| !window.calls.is_empty()), "window functions"),
            (select.targets.iter().any(|target| target.set_call().is_some()), "set-returning functions in the target list"),
        ];
        if let Some(clause) = first_present(&clauses) {
            return Err(locking.refusal(&format!("is not allowed with {clause}")));
        }
        select.from.iter_mut().try_for_each(|item| self.lock_item(item, locking))
    }

    #[recursive::recursive]
    fn lock_item(&mut self, item: &mut FromItem, locking: PushedLock) -> Result<()> {
        match item {
            FromItem::Relation(relation) if locking.of.is_none_or(|id| id == relation.id) => self.lock_relation(relation, locking),
            FromItem::Relation(_) => Ok(()),
            FromItem::Join(join) if join.kind == JoinKind::AsOf => Err(locking.refusal("is not allowed with ASOF JOIN")),
            FromItem::Join(join) => {
                let kind = join.kind;
                let side =
                    |nulling| PushedLock { is_nullable: locking.is_nullable || [nulling, JoinKind::Full].contains(&kind), ..locking };
                self.lock_item(&mut join.left, side(JoinKind::Right))?;
                self.lock_item(&mut join.right, side(JoinKind::Left))
            }
        }
    }

    fn lock_relation(&mut self, relation: &mut Relation, locking: PushedLock) -> Result<()> {
        let PushedLock { lock, role, .. } = locking;
        let unlockable = match &mut relation.source {
            Source::Table(_) if locking.is_nullable => {
                return Err(locking.refusal("cannot be applied to the nullable side of an outer join"));
            }
            Source::Table(table) if table.def.is_foreign() => {
                let message = format!("cannot lock rows in foreign table \"{}\"", table.def.name);
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Name the other tables after OF."));
            }
            Source::Table(table) => {
                table.lock = Some(table.lock.map_or(lock, |earlier| earlier.and(lock)));
                self.findings.locked.push(LockedRelation { id: table.def.id, lock, role });
                return self.apply_policies(relation, PolicyCommand::Update, role);
            }
            Source::View(view, query) => {
                self.findings.locked.push(LockedRelation { id: view.id, lock, role });
                let role = Some(role_within(view, self.env.role()?, self.catalog));
                return query.as_mut().map_or(Ok(()), |query| self.lock_query(query, PushedLock { of: None, role, ..locking }));
            }
            Source::Subquery(query) => return self.lock_query(query, PushedLock { of: None, ..locking }),
            Source::Sequence(sequence) => {
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot lock rows in sequence \"{}\"", sequence.name)));
            }
            Source::System(..) => "a system catalog",
            Source::Ephemeral(_) => "a named tuplestore",
            Source::Cte(_) => "a WITH query",
            Source::Functions { .. } | Source::Files(_) => "a function",
        };
        if locking.of.is_some() { Err(locking.refusal(&format!("cannot be applied to {unlockable}"))) } else { Ok(()) }
    }
}

/// Returns the row lock that a locking clause requests, and the parts of the name after its OF.
fn read_clause(clause: &ast::LockClause) -> (RowLock, Vec<&ast::Ident>) {
    let (mode, name) = marks::row_lock(clause);
    let wait = match clause.nonblock {
        None => LockWait::Wait,
        Some(NonBlock::SkipLocked) => LockWait::SkipLocked,
        Some(NonBlock::Nowait) => LockWait::NoWait,
    };
    (RowLock { mode, wait }, name)
}
