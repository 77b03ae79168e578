//! `pg_locks`, and the functions that say who blocks whom: the locks of all compute nodes, as the leader of the log has them now.
//!
//! PostgreSQL keeps row locks in the rows. It shows a wait for a row as a `tuple` lock that the waiter holds, and a wait for the holder's
//! `transactionid`. Waits for rows and keys are shown in that form, so that the usual queries for blocked sessions work.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;
use quire_client::{ListedLock, StorageClient};
use quire_functions::functions::sql_error;
use quire_kit::task;
use quire_settings::as_of::SNAPSHOT_LOCKS;
use quire_types::{Catalog, LockMode, LockName, TableId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::rows::{Row, int, oid, text, truth};
use crate::pg_catalog::server::moment;
use crate::postgres::oids::database_oid;
use crate::postgres::relations;
use crate::transaction::scope::ScopeCell;
use crate::transaction::slots::SLOT_LOCKS;

pub(crate) fn register(context: &SessionContext, client: &StorageClient) {
    for (question, arguments) in
        [(BlockingQuestion::Blockers, 1), (BlockingQuestion::SnapshotBlockers, 1), (BlockingQuestion::IsBlockedBy, 2)]
    {
        let signature = Signature::any(arguments, Volatility::Volatile);
        context.register_udf(ScalarUDF::from(BlockingPidsFunction { question, signature, client: client.clone() }));
    }
}

/// The rows of `pg_locks`.
pub(crate) async fn rows(client: &StorageClient, cell: &ScopeCell) -> Result<Vec<Row>, SqlError> {
    let locks = client.listed_locks(true).await.map_err(client_error)?;
    let (own, committed) = (cell.catalog(), client.known_view().unwrap_or_default());
    let transactions = locks.iter().filter(|listed| listed.advisory().is_none()).map(|listed| (listed.pid, listed.transaction)).collect();
    let shown = LockRowBuilder { catalogs: [&*own, &*committed.catalog], transactions };
    let mut rows: Vec<Row> = locks.iter().flat_map(|listed| shown.rows_of(listed)).collect();
    // As in PostgreSQL, a transaction that changes or locks something holds the lock on its own id.
    let has_id = |listed: &&ListedLock| listed.is_granted && listed.advisory().is_none() && listed.mode != LockMode::AccessShare;
    let writers: BTreeSet<(i32, u32)> = locks.iter().filter(has_id).map(|listed| (listed.pid, listed.transaction)).collect();
    for (pid, transaction) in writers {
        let mut row = shown.row("transactionid", pid, LockMode::Exclusive, None);
        row.insert("transactionid", int(transaction));
        rows.push(row);
    }
    // Every transaction holds its virtual id, and this one the view that it reads, although neither lock is ever taken.
    let reader = cell.backend_pid();
    for pid in shown.transactions.keys().copied().filter(|pid| *pid != reader).chain([reader]) {
        let mut row = shown.row("virtualxid", pid, LockMode::Exclusive, None);
        row.extend(Row::from([("virtualxid", text(shown.virtual_id(pid))), ("fastpath", truth(true))]));
        rows.push(row);
    }
    let mut row = shown.row("relation", reader, LockMode::AccessShare, None);
    let view = ScalarValue::Int64(relations::find("pg_catalog", "pg_locks").map(|view| view.oid));
    row.extend(Row::from([("database", oid(database_oid(cell.database()))), ("relation", view), ("fastpath", truth(true))]));
    rows.push(row);
    Ok(rows)
}

/// The catalogs and transaction ids needed to build the rows of `pg_locks`.
struct LockRowBuilder<'a> {
    /// Two catalogs: the session's own definitions, and the committed definitions of all databases.
    catalogs: [&'a Catalog; 2],
    /// The transaction id of each session, by its pid.
    transactions: BTreeMap<i32, u32>,
}

impl LockRowBuilder<'_> {
    fn rows_of(&self, listed: &ListedLock) -> Vec<Row> {
        let ListedLock { name, mode, pid, .. } = *listed;
        let wait = Some(listed).filter(|listed| !listed.is_granted);
        match name {
            LockName::Advisory { database, .. } if database == SNAPSHOT_LOCKS || database == SLOT_LOCKS => vec![],
            LockName::Advisory { database, key, is_pair } => {
                let mut row = self.row("advisory", pid, mode, wait);
                row.extend(Row::from([
                    ("database", oid(database_oid(database))),
                    ("classid", oid((key >> 32) as u32)),
                    ("objid", oid(key as u32)),
                    ("objsubid", int(if is_pair { 2 } else { 1 })),
                ]));
                vec![row]
            }
            LockName::Table(table) => vec![self.in_relation(self.row("relation", pid, mode, wait), table)],
            LockName::Key(..) | LockName::RowSet(..) | LockName::Commits(_) if listed.is_granted => vec![],
            LockName::Key(table, number) | LockName::RowSet(table, number) => {
                // Rows have no place in a page. The waiters for one row show the same two numbers, which are parts of the key's hash.
                let mut tuple = self.in_relation(self.row("tuple", pid, mode, None), table);
                tuple.extend(Row::from([("page", int((number >> 33) as u32)), ("tuple", int(number as u16 >> 1))]));
                vec![tuple, self.wait_for_transaction(listed)]
            }
            LockName::Commits(_) => vec![self.wait_for_transaction(listed)],
        }
    }

    fn wait_for_transaction(&self, wait: &ListedLock) -> Row {
        let mut row = self.row("transactionid", wait.pid, LockMode::Share, Some(wait));
        let blocker = wait.blockers.iter().find_map(|pid| self.transactions.get(pid));
        row.insert("transactionid", ScalarValue::Int64(blocker.map(|transaction| i64::from(*transaction))));
        row
    }

    fn virtual_id(&self, pid: i32) -> String {
        format!("{pid}/{}", self.transactions.get(&pid).copied().unwrap_or_default())
    }

    /// Builds a row of `pg_locks` with the columns that all kinds of locks have. `wait` is `None` for a lock that is granted.
    fn row(&self, kind: &str, pid: i32, mode: LockMode, wait: Option<&ListedLock>) -> Row {
        Row::from([
            ("locktype", text(kind)),
            ("virtualtransaction", text(self.virtual_id(pid))),
            ("pid", int(pid)),
            ("mode", text(mode.name())),
            ("granted", truth(wait.is_none())),
            ("fastpath", truth(false)),
            ("waitstart", moment(wait.and_then(|wait| i64::try_from(wait.waits_since_us?).ok()))),
        ])
    }

    /// Adds a relation and its database to a row of `pg_locks`. The database is NULL for a relation that another transaction has not
    /// committed yet.
    fn in_relation(&self, mut row: Row, id: TableId) -> Row {
        let database = self.catalogs.iter().find_map(|catalog| {
            let schema = catalog.tables.get(&id).map(|table| table.schema).or_else(|| catalog.views.get(&id).map(|view| view.schema))?;
            Some(database_oid(catalog.schemas.get(&schema)?.database))
        });
        row.extend(Row::from([("database", ScalarValue::Int64(database)), ("relation", oid(id.0))]));
        row
    }
}

/// The sessions that each waiting session waits for, by their pids.
fn blockers(locks: &[ListedLock]) -> BTreeMap<i32, Vec<i32>> {
    let of_wait = |place: usize, wait: &ListedLock| {
        if !wait.blockers.is_empty() || wait.advisory().is_none() {
            return wait.blockers.clone();
        }
        // A leader that has only advisory locks names no blockers. It lists the holders of a lock, and then the waiters in their order.
        let ahead = locks[..place].iter().rev().take_while(|other| other.name == wait.name);
        let pids = ahead.filter(|other| other.pid != wait.pid && wait.mode.waits_for(other.mode)).map(|other| other.pid);
        pids.collect::<BTreeSet<i32>>().into_iter().collect()
    };
    locks.iter().enumerate().filter(|(_, listed)| !listed.is_granted).map(|(place, wait)| (wait.pid, of_wait(place, wait))).collect()
}

/// Which of the SQL functions that report blocked sessions is called, such as `pg_blocking_pids`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum BlockingQuestion {
    /// `pg_blocking_pids`: which sessions keep a session from getting a lock.
    Blockers,
    /// `pg_safe_snapshot_blocking_pids`: which sessions keep a session from getting a safe snapshot. None ever do, since every snapshot is
    /// safe for a read-only transaction.
    SnapshotBlockers,
    /// `pg_isolation_test_session_is_blocked`: whether any of the given sessions blocks a session.
    IsBlockedBy,
}

#[derive(Debug)]
struct BlockingPidsFunction {
    question: BlockingQuestion,
    signature: Signature,
    client: StorageClient,
}

/// Ignores the storage client, since a node has only one.
impl PartialEq for BlockingPidsFunction {
    fn eq(&self, other: &BlockingPidsFunction) -> bool {
        self.question == other.question
    }
}

impl Eq for BlockingPidsFunction {}

impl Hash for BlockingPidsFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.question.hash(state);
    }
}

impl ScalarUDFImpl for BlockingPidsFunction {
    fn name(&self) -> &str {
        match self.question {
            BlockingQuestion::Blockers => "pg_blocking_pids",
            BlockingQuestion::SnapshotBlockers => "pg_safe_snapshot_blocking_pids",
            BlockingQuestion::IsBlockedBy => "pg_isolation_test_session_is_blocked",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(if self.question == BlockingQuestion::IsBlockedBy { DataType::Boolean } else { DataType::new_list(DataType::Int32, true) })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let pids = cast(&args.args[0].to_array(args.number_rows)?, &DataType::Int32)?;
        let waits = match self.question {
            BlockingQuestion::SnapshotBlockers => BTreeMap::new(),
            _ => blockers(&task::wait(self.client.listed_locks(false)).map_err(|error| sql_error(client_error(error)))?),
        };
        let blockers = pids.as_primitive::<Int32Type>().iter().map(|pid| Some(waits.get(&pid?).map_or(&[][..], Vec::as_slice)));
        let answers: ArrayRef = match args.args.get(1) {
            Some(among) => Arc::new(is_any_among(blockers, &among.to_array(args.number_rows)?)?),
            None => {
                let lists = blockers.map(|pids| pids.map(|pids| pids.iter().copied().map(Some)));
                Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists))
            }
        };
        Ok(ColumnarValue::Array(answers))
    }
}

/// Returns for each row whether any of its process ids in `pids` occurs in that row's array in `arrays`.
fn is_any_among<'a>(pids: impl Iterator<Item = Option<&'a [i32]>>, arrays: &ArrayRef) -> Result<BooleanArray> {
    let arrays = arrays.as_list::<i32>();
    let mut answers = vec![];
    for (row, pids) in pids.enumerate() {
        let Some(pids) = pids.filter(|_| arrays.is_valid(row)) else {
            answers.push(None);
            continue;
        };
        let among = cast(&arrays.value(row), &DataType::Int32)?;
        answers.push(Some(among.as_primitive::<Int32Type>().iter().flatten().any(|pid| pids.contains(&pid))));
    }
    Ok(BooleanArray::from(answers))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blockers_follow_from_the_order_where_the_leader_names_none() {
        let listed = |key, mode, pid, is_granted| {
            let name = LockName::Advisory { database: quire_types::FIRST_DATABASE.0, key, is_pair: false };
            ListedLock { name, mode, pid, transaction: 0, is_granted, blockers: vec![], waits_since_us: None }
        };
        let locks = [
            listed(1, LockMode::Exclusive, 9, true),
            listed(2, LockMode::Share, 1, true),
            listed(2, LockMode::Share, 2, true),
            listed(2, LockMode::Exclusive, 2, false),
            listed(2, LockMode::Share, 3, false),
        ];
        assert_eq!(blockers(&locks), BTreeMap::from([(2, vec![1]), (3, vec![2])]));
    }
}
