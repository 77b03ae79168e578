//! What a statement with locking clauses does before it runs and before it answers.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Statement;
use futures::{StreamExt, TryStreamExt, stream};
use quire_client::IfLocked;
use quire_kit::threads;
use quire_types::{Catalog, LockMode, RoleId, TableId, ViewDef};

use crate::SqlError;
use crate::base::result::Rows;
use crate::names::required_rights::{Want, selected};
use crate::names::resolver::{Relation, Resolver};
use crate::names::updatable_views::role_within;
use crate::planner::locking_clauses::{self, has_locks};
use crate::planner::statement_context::StatementContext;
use crate::planner::table_locks::add_relation;
use crate::syntax::identifiers::split;
use crate::syntax::parse;
use crate::syntax::tokens_locking::RowLock;
use crate::transaction::state::Transaction;
use crate::transaction::table_locks::Stage;
use crate::transaction::temporary_tables::is_temporary_relation;

/// A table or a view whose rows a statement locks.
struct LockedRelation {
    id: TableId,
    lock: RowLock,
    /// The role that needs the right to lock: the session's, or the owner of the view that names the relation.
    role: RoleId,
}

/// Finds the relations that the clauses of a statement and of its views lock.
struct Finder<'a> {
    context: &'a StatementContext,
    catalog: Arc<Catalog>,
    user: RoleId,
    /// The views that were searched, and whether a clause applied to them.
    searched: HashSet<(TableId, bool)>,
    found: Vec<LockedRelation>,
}

impl Finder<'_> {
    fn search_statement(&mut self, statement: &Statement) -> Result<(), SqlError> {
        let (catalog, path) = (self.catalog.clone(), self.context.search_path());
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        for (name, lock) in locking_clauses::rewrite(&mut statement.clone(), &|name| self.context.is_aggregate(name))? {
            let id = match resolver.find_relation(&name)? {
                Some(Relation::Table(table) | Relation::MaterializedView(table)) => table.id,
                Some(Relation::View(view)) => view.id,
                Some(Relation::Sequence(sequence)) => {
                    return Err(SqlError::new("42809", format!("cannot lock rows in sequence \"{}\"", sequence.name)));
                }
                // The planner reports it.
                Some(Relation::Index(..)) | None => continue,
            };
            self.add(LockedRelation { id, lock, role: self.user })?;
        }
        Ok(())
    }

    fn add(&mut self, relation: LockedRelation) -> Result<(), SqlError> {
        let (id, lock) = (relation.id, relation.lock);
        self.found.push(relation);
        self.search_view(id, Some(lock))
    }

    /// `lock`: of the clause that applies to the view. Does nothing for a table.
    fn search_view(&mut self, id: TableId, lock: Option<RowLock>) -> Result<(), SqlError> {
        let catalog = self.catalog.clone();
        let Some(view) = catalog.views.get(&id).filter(|_| self.searched.insert((id, lock.is_some()))) else { return Ok(()) };
        if lock.is_some() || may_have_clause(view) {
            let mut query = parse::stored(&view.sql).map_err(|error| SqlError::internal(error.to_string()))?;
            locking_clauses::push_into(&mut query, lock);
            for (name, lock) in locking_clauses::rewrite(&mut query, &|name| self.context.is_aggregate(name))? {
                let (schema, name) = split(&name)?;
                if let Some(read) = view.reads.iter().find(|read| Some(&read.schema) == schema.as_ref() && read.name == name) {
                    self.add(LockedRelation { id: read.id, lock, role: role_within(view, self.user, &catalog) })?;
                }
            }
        }
        view.reads.iter().try_for_each(|read| self.search_view(read.id, None))
    }
}

/// Spares most views the parser: their text is printed from a syntax tree.
fn may_have_clause(view: &ViewDef) -> bool {
    view.sql.contains(" FOR UPDATE") || view.sql.contains(" FOR SHARE")
}

impl StatementContext {
    fn is_aggregate(&self, name: &str) -> bool {
        self.context.state_ref().read().aggregate_functions().contains_key(name)
    }

    /// Checks that a statement may lock the rows that its locking clauses name, and takes ROW SHARE on their tables. Says whether it locks any.
    pub(crate) async fn begin_locking(
        &self,
        statement: &Statement,
        wants: &[Want],
        transaction: &mut Transaction,
    ) -> Result<bool, SqlError> {
        let locked = self.locked_relations(statement, wants)?;
        if locked.is_empty() {
            return Ok(false);
        }
        let (scope, mut tables) = (self.cell.get(), vec![]);
        for LockedRelation { id, lock, role } in locked {
            if !is_temporary_relation(id, &scope.catalog) {
                transaction.check_writable(&format!("SELECT FOR {}", lock.strength()))?;
            }
            self.require_to_lock(id, role, transaction)?;
            add_relation(&scope.catalog, (id, LockMode::RowShare), true, &mut tables);
        }
        scope.lock_tables(&tables, IfLocked::Wait, Stage::Beginning).await?;
        Ok(true)
    }

    fn locked_relations(&self, statement: &Statement, wants: &[Want]) -> Result<Vec<LockedRelation>, SqlError> {
        let runs_queries = match statement {
            Statement::Query(_) | Statement::Declare { .. } | Statement::Explain { .. } | Statement::CreateTable(_) => true,
            Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_) => true,
            Statement::CreateView(create) => create.materialized,
            _ => false,
        };
        let (catalog, has_clauses) = (self.cell.catalog(), runs_queries && has_locks(statement));
        if !has_clauses && (!runs_queries || catalog.views.is_empty()) {
            return Ok(vec![]);
        }
        let mut finder = Finder { context: self, catalog, user: self.cell.identity()?.current, searched: HashSet::new(), found: vec![] };
        if has_clauses {
            finder.search_statement(statement)?;
        }
        selected(wants).into_iter().try_for_each(|id| finder.search_view(id, None))?;
        Ok(finder.found)
    }

    /// The rows of a locking query, once all are locked: the statement may have to restart, and its transaction may end with it.
    pub(crate) async fn all_locked(&self, mut rows: Rows) -> Result<Rows, SqlError> {
        if rows.run.is_at_hand {
            return Ok(rows);
        }
        let (mut coming, mut batches) = (Box::pin(threads::stream_apart("query", rows.stream)), vec![]);
        while let Some(batch) = coming.try_next().await? {
            self.engine.held_rows.push(&mut batches, batch)?;
        }
        rows.stream = stream::iter(batches.into_iter().map(Ok)).boxed();
        Ok(rows)
    }
}
