//! `pg_locks` and `pg_blocking_pids`: the advisory locks of all compute nodes, as the leader of the log has them now.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{AsArray, ListArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;
use quire_client::{AdvisoryLock, ListedLock, StorageClient};
use quire_functions::functions::sql_error;
use quire_kit::task;

use crate::SqlError;
use crate::base::as_of::SNAPSHOT_LOCKS;
use crate::base::errors::client_error;
use crate::pg_catalog::rows::{Row, int, oid, text, truth};
use crate::postgres::oids::database_oid;

pub(super) fn register(context: &SessionContext, client: &StorageClient) {
    context.register_udf(ScalarUDF::from(BlockingPids { signature: Signature::any(1, Volatility::Volatile), client: client.clone() }));
}

pub(super) async fn rows(client: &StorageClient) -> Result<Vec<Row>, SqlError> {
    let locks = client.listed_locks(true).await.map_err(client_error)?;
    let advisory = locks.iter().filter_map(|listed| Some((listed, listed.advisory()?)));
    Ok(advisory.filter(|(_, lock)| lock.database != SNAPSHOT_LOCKS).map(row).collect())
}

fn row((ListedLock { pid, is_granted, .. }, lock): (&ListedLock, AdvisoryLock)) -> Row {
    Row::from([
        ("locktype", text("advisory")),
        ("database", oid(database_oid(lock.database))),
        ("classid", oid((lock.key >> 32) as u32)),
        ("objid", oid(lock.key as u32)),
        ("objsubid", int(if lock.is_pair { 2 } else { 1 })),
        ("virtualtransaction", text(format!("{pid}/0"))),
        ("pid", int(*pid)),
        ("mode", text(if lock.is_shared { "ShareLock" } else { "ExclusiveLock" })),
        ("granted", truth(*is_granted)),
        ("fastpath", truth(false)),
    ])
}

/// The sessions that one waits for: those that have its lock, or whose turn comes before, in a mode that excludes its own.
fn blocking(locks: &[ListedLock], pid: i32) -> Vec<Option<i32>> {
    locks.iter().filter(|listed| listed.pid == pid).flat_map(|listed| listed.blockers.iter().copied().map(Some)).collect()
}

#[derive(Debug)]
struct BlockingPids {
    signature: Signature,
    client: StorageClient,
}

/// A node has one client.
impl PartialEq for BlockingPids {
    fn eq(&self, _: &BlockingPids) -> bool {
        true
    }
}

impl Eq for BlockingPids {}

impl Hash for BlockingPids {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name().hash(state);
    }
}

impl ScalarUDFImpl for BlockingPids {
    fn name(&self) -> &str {
        "pg_blocking_pids"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(DataType::Int32, true))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let pids = cast(&args.args[0].to_array(args.number_rows)?, &DataType::Int32)?;
        let locks = task::wait(self.client.listed_locks(false)).map_err(|error| sql_error(client_error(error)))?;
        let lists = pids.as_primitive::<Int32Type>().iter().map(|pid| Some(blocking(&locks, pid?)));
        Ok(ColumnarValue::Array(Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists))))
    }
}
