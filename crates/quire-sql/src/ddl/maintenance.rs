//! Small statements: LOCK TABLE, VACUUM, ANALYZE, REINDEX, CLUSTER.

use datafusion::sql::sqlparser::ast::{Lock, LockTableMode};
use quire_types::{Rights, RightsTarget};

use crate::SqlError;
use crate::dml::response::Response;
use crate::names::resolver::Relation;
use crate::planner::statement_context::StatementContext;
use crate::syntax::identifiers::{fold, missing_relation, split};
use crate::syntax::maintenance::{Cluster, Reindex, Reindexed, Vacuum};
use crate::transaction::state::Transaction;

impl StatementContext {
    /// LOCK TABLE. A snapshot keeps a reader's rows as they are, so the readers' locks hold by themselves; the writers' would promise
    /// that others wait, and here the first to commit wins.
    pub(crate) fn lock_tables(&mut self, lock: &Lock, transaction: &Transaction) -> Result<Response, SqlError> {
        let path = self.search_path();
        let resolver = self.resolver(transaction, &path);
        for target in &lock.tables {
            if resolver.find_table(&target.name)?.is_none() && resolver.find_view(&target.name)?.is_none() {
                return Err(missing_relation(&target.name));
            }
        }
        match lock.lock_mode {
            Some(LockTableMode::AccessShare | LockTableMode::RowShare) => Ok(Response::Complete("LOCK TABLE".into())),
            _ => Err(SqlError::unsupported("LOCK TABLE in a mode other than ACCESS SHARE and ROW SHARE")
                .with_hint("Transactions that write the same rows or keys conflict at COMMIT; retry the one that fails.")),
        }
    }

    /// REINDEX. Indexes are in memory, and made of the rows when they are first used: names and their owner are checked.
    pub(crate) fn reindex(&self, reindex: &Reindex, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let owned = self.reindexed(reindex, transaction)?;
        self.require(owned, Rights::OWNERSHIP, transaction)?;
        Ok(Response::Complete("REINDEX".into()))
    }

    fn reindexed(&self, reindex: &Reindex, transaction: &Transaction) -> Result<RightsTarget, SqlError> {
        let path = self.search_path();
        let resolver = self.resolver(transaction, &path);
        let shown = split(&reindex.name)?.1;
        let found = |what: Reindexed| match (what, resolver.find_relation(&reindex.name)?) {
            (Reindexed::Index, Some(Relation::Index(table, _))) => Ok(RightsTarget::Relation(table.id)),
            (Reindexed::Table, Some(Relation::Table(table) | Relation::MaterializedView(table))) => Ok(RightsTarget::Relation(table.id)),
            (Reindexed::Index, Some(_)) => Err(SqlError::new("42809", format!("\"{shown}\" is not an index"))),
            (_, Some(_)) => Err(SqlError::new("42809", format!("\"{shown}\" is not a table or materialized view"))),
            (_, None) => Err(missing_relation(&reindex.name)),
        };
        match reindex.what {
            Reindexed::Index | Reindexed::Table => found(reindex.what),
            Reindexed::Schema => resolver.target_schema(Some(&shown)).map(|schema| RightsTarget::Schema(schema.id)),
            Reindexed::Database if transaction.catalog().own_name() == shown => Ok(RightsTarget::Database(transaction.catalog().database)),
            Reindexed::Database => Err(SqlError::new("0A000", "can only reindex the currently open database")),
        }
    }

    /// CLUSTER: rows are sorted by the primary key anyway, and only by it. Names and their owner are checked.
    pub(crate) fn cluster(&self, Cluster { table, index }: &Cluster, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let path = self.search_path();
        if let Some(name) = table {
            let table = self.resolver(transaction, &path).table(name)?;
            self.require(RightsTarget::Relation(table.id), Rights::OWNERSHIP, transaction)?;
            let index = index.as_ref().map(fold);
            if let Some(index) = index.filter(|index| !table.indexes().any(|(_, name, _)| name == index)) {
                return Err(SqlError::new("42704", format!("index \"{index}\" for table \"{}\" does not exist", table.name)));
            }
        }
        Ok(Response::Complete("CLUSTER".into()))
    }

    /// Storage compacts by itself, and the writers of segments keep statistics: names are checked.
    pub(crate) fn vacuum(&self, vacuum: &Vacuum, transaction: &Transaction) -> Result<Response, SqlError> {
        let path = self.search_path();
        let resolver = self.resolver(transaction, &path);
        for (name, columns) in &vacuum.tables {
            let table = resolver.find_table(name)?.ok_or_else(|| missing_relation(name))?;
            if let Some(column) = columns.iter().map(fold).find(|column| table.column_index(column).is_none()) {
                return Err(SqlError::new("42703", format!("column \"{column}\" of relation \"{}\" does not exist", table.name)));
            }
        }
        Ok(Response::Complete(vacuum.tag.into()))
    }
}
