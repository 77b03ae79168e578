//! The files that a transaction sees of each foreign table.
//!
//! A listing takes a round trip to the bucket, which is as long as many a query. So a query without side effects may begin on the files
//! that the node has listed last. It returns no row until a new listing has found the same files, and otherwise begins again.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_error::SqlError;
use quire_kit::threads::{self, WorkerTask};
use quire_types::{Catalog, TableDef, TableId, TxnId};

use crate::Lake;
use crate::lake::location_of;
use crate::table_files::TableFiles;

/// The files that a session's transaction has listed, so that its statements agree about each foreign table.
#[derive(Default)]
pub struct ListedTables(Mutex<Option<(TxnId, HashMap<TableId, Arc<TableFiles>>)>>);

impl ListedTables {
    pub(crate) fn get(&self, transaction: TxnId, table: &TableDef) -> Option<Arc<TableFiles>> {
        let listed = self.0.lock();
        let (_, tables) = listed.as_ref().filter(|(of, _)| *of == transaction)?;
        tables.get(&table.id).filter(|files| *files.table == *table).cloned()
    }

    /// Notes a table's files, and returns those that the transaction has listed first.
    pub(crate) fn insert(&self, transaction: TxnId, files: Arc<TableFiles>) -> Arc<TableFiles> {
        let mut listed = self.0.lock();
        listed.take_if(|(of, _)| *of != transaction);
        let (_, tables) = listed.get_or_insert_with(|| (transaction, HashMap::new()));
        let first = tables.entry(files.table.id).or_insert_with(|| files.clone());
        if first.table != files.table {
            *first = files;
        }
        first.clone()
    }

    fn remove(&self, table: TableId) {
        self.0.lock().as_mut().and_then(|(_, tables)| tables.remove(&table));
    }
}

/// Files that a transaction uses before a listing has confirmed them. If this is dropped before that, the transaction forgets them.
pub struct PresumedFiles {
    listed: Arc<ListedTables>,
    transaction: TxnId,
    presumed: Vec<Arc<TableFiles>>,
    listings: Vec<WorkerTask<Result<Arc<TableFiles>, SqlError>>>,
}

impl Lake {
    /// Gives a transaction the node's last files of those tables that it has not listed, and starts to list them. Returns `None` if the node
    /// knows none of them.
    pub fn presume(
        self: &Arc<Self>,
        tables: &[Arc<TableDef>],
        catalog: &Catalog,
        listed: &Arc<ListedTables>,
        transaction: TxnId,
    ) -> Result<Option<PresumedFiles>, SqlError> {
        let mut files = PresumedFiles { listed: listed.clone(), transaction, presumed: vec![], listings: vec![] };
        for table in tables {
            let location = location_of(table, catalog)?.to_string();
            if listed.get(transaction, table).is_none()
                && let Some(last) = self.last_listed(&location, table)
            {
                files.presumed.push(listed.insert(transaction, last));
                let lake = self.clone();
                let table = table.clone();
                files.listings.push(threads::spawn_on_workers("list files", async move { lake.list(&location, &table).await }));
            }
        }
        Ok((!files.presumed.is_empty()).then_some(files))
    }
}

impl PresumedFiles {
    /// Waits for the listings, which the transaction sees from now on. Returns whether they have found the presumed files.
    pub async fn confirm(mut self) -> Result<bool, SqlError> {
        let found = try_join_all(std::mem::take(&mut self.listings)).await?;
        let mut are_same = true;
        for (presumed, found) in std::mem::take(&mut self.presumed).into_iter().zip(found) {
            if !Arc::ptr_eq(&presumed, &found) {
                are_same = false;
                self.listed.remove(found.table.id);
                self.listed.insert(self.transaction, found);
            }
        }
        Ok(are_same)
    }
}

impl Drop for PresumedFiles {
    fn drop(&mut self) {
        self.presumed.iter().for_each(|files| self.listed.remove(files.table.id));
    }
}
