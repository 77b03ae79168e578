//! `Lake`: what the sessions of a compute node share of the lake, and the opening of a foreign table.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use quire_cache::{Flights, MemoryCache};
use quire_client::StorageClient;
use quire_error::SqlError;
use quire_operators::phases::{self, Phase};
use quire_table::foreign::{ForeignRows, ForeignView};
use quire_table::page_reader::PageColumns;
use quire_table::provider::QuireTable;
use quire_types::{Catalog, ColumnDef, ColumnId, ForeignSource, ForeignTable, LocationInfo, SchemaId, ServerId, TableDef, TableId, TxnId};

use crate::Address;
use crate::errors::{file_error, no_match};
use crate::file_pages::{DecodedRun, SharedFiles};
use crate::folders::folder_listing;
use crate::listed_tables::ListedTables;
use crate::table_files::{Described, TableFiles};
use crate::{iceberg, parquet_files, readers};

/// The capacity of the cache of listed and described tables.
const TABLES_BYTES_MAX: usize = 64 << 20;

/// A compute node's access to the lake, with its caches and the processes that decode.
pub struct Lake {
    pub(crate) client: StorageClient,
    /// The node's source of Quire's own pages, whose cache foreign pages share.
    pub(crate) pages: Arc<PageColumns>,
    pub(crate) readers: readers::Readers,
    pub(crate) footers: parquet_files::Footers,
    pub(crate) iceberg: iceberg::Caches,
    /// The runs that are being decoded.
    pub(crate) runs: Flights<DecodedRun>,
    /// The latest files of each table, by location, source and table id. An entry serves for as long as listings find the same files.
    tables: MemoryCache<(String, ForeignSource, TableId), TableFiles>,
}

impl Lake {
    pub fn new(pages: Arc<PageColumns>) -> Arc<Lake> {
        Arc::new(Lake {
            client: pages.client.clone(),
            readers: readers::Readers::new(pages.cache().capacity_bytes()),
            pages,
            footers: Default::default(),
            iceberg: Default::default(),
            runs: Flights::default(),
            tables: MemoryCache::new(TABLES_BYTES_MAX, TableFiles::bytes),
        })
    }

    /// Returns the locations that the operator has named.
    pub async fn locations(&self) -> Result<Arc<[LocationInfo]>, SqlError> {
        self.client.lake_locations().await.map_err(file_error)
    }

    /// Opens a foreign table for a statement that has a permit for it. The files are listed once in a transaction.
    pub async fn table(
        self: &Arc<Self>,
        table: Arc<TableDef>,
        catalog: &Catalog,
        listed: &ListedTables,
        transaction: TxnId,
    ) -> Result<QuireTable, SqlError> {
        let files = match listed.get(transaction, &table) {
            Some(files) => files,
            None => listed.insert(transaction, self.list(location_of(&table, catalog)?, &table).await?),
        };
        Ok(QuireTable::foreign(table, files, self.pages.clone()))
    }

    /// Opens the files of a `read_parquet`, whose columns are matched by name.
    pub async fn parquet_provider(
        self: &Arc<Self>,
        address: &Address,
        columns: Vec<ColumnDef>,
    ) -> Result<Arc<dyn TableProvider>, SqlError> {
        let source = ForeignSource::Parquet { path: address.path.clone() };
        let table = Arc::new(TableDef {
            id: TableId(0),
            schema: SchemaId(0),
            name: "read_parquet".into(),
            version: 1,
            earlier: Default::default(),
            next_column_id: ColumnId(columns.len() as u32 + 1),
            columns,
            constraints: vec![],
            clustering: vec![],
            row_security: Default::default(),
            inheritance: Default::default(),
            replica_identity: Default::default(),
            foreign: Some(Arc::new(ForeignTable { server: ServerId(0), source, columns: Default::default() })),
            arrow: Default::default(),
        });
        let files = self.list(&address.location, &table).await?;
        if files.listing.files.is_empty() {
            return Err(no_match(&address.location, &address.path));
        }
        Ok(Arc::new(QuireTable::foreign(table, files as Arc<dyn ForeignRows>, self.pages.clone())))
    }

    /// Returns the files that this node has listed last for a table.
    pub(crate) fn last_listed(&self, location: &str, table: &Arc<TableDef>) -> Option<Arc<TableFiles>> {
        let key = (location.to_string(), table.foreign.as_ref()?.source.clone(), table.id);
        self.tables.get(&key).filter(|known| known.table == *table)
    }

    /// Lists a table's files. Returns the same value as before if they have not changed.
    pub(crate) async fn list(self: &Arc<Self>, location: &str, table: &Arc<TableDef>) -> Result<Arc<TableFiles>, SqlError> {
        let _reading = phases::enter(Phase::PageReads);
        let foreign = table.foreign.as_ref().ok_or_else(|| SqlError::internal(format!("table \"{}\" is not foreign", table.name)))?;
        let known = self.last_listed(location, table);
        let listing = match &foreign.source {
            ForeignSource::Parquet { path } => {
                let files = self.data_files(location, path).await?;
                match known.as_ref().filter(|known| known.listing.files.iter().map(|data| &data.file).eq(&files)) {
                    Some(known) => known.listing.clone(),
                    None => Arc::new(folder_listing(files, foreign, &table.columns)?),
                }
            }
            _ => Box::pin(self.iceberg_listing(location, foreign, &table.columns)).await?,
        };
        let files = match known.filter(|known| Arc::ptr_eq(&known.listing, &listing) || known.listing == listing) {
            Some(known) => known,
            None => {
                self.pages.sweep_if_due();
                let key = (location.to_string(), foreign.source.clone(), table.id);
                self.tables.insert(key, TableFiles::new(self.clone(), location.into(), table.clone(), listing))
            }
        };
        Box::pin(files.describe_if_due()).await?;
        Ok(files)
    }

    /// Describes the files that the coordinator of a distributed query has given to this node.
    pub async fn shared_files(self: &Arc<Self>, table: &Arc<TableDef>, encoded: &[u8]) -> Result<ForeignView, SqlError> {
        let SharedFiles { location, matches, files } =
            rmp_serde::from_slice(encoded).map_err(|error| SqlError::internal(format!("a malformed list of files: {error}")))?;
        if matches.len() != table.columns.len() {
            return Err(SqlError::internal("a list of files is for other columns"));
        }
        Ok(Box::pin(Described::new(self, &location, table, &matches, files, true)).await?.into())
    }
}

/// Returns the name of a foreign table's location.
pub(crate) fn location_of<'a>(table: &TableDef, catalog: &'a Catalog) -> Result<&'a str, SqlError> {
    let server = table.foreign.as_ref().and_then(|foreign| catalog.server(foreign.server));
    Ok(&server.ok_or_else(|| SqlError::internal(format!("table \"{}\" has no server", table.name)))?.location)
}
