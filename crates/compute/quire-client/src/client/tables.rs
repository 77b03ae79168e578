//! Table metadata from the leader: the history of tables, and their publications for Iceberg readers.

use std::sync::Arc;
use std::time::Duration;

use quire_proto::v1::{self, publications_request::Of};
use quire_types::{DatabaseId, Event, Lsn, Publication, TableId};
use tonic::Status;

use crate::client::StorageClient;
use crate::error::{ClientError, ending_at_outage};
use crate::group::leader::LeaderCallError;
use crate::group::node::Node;

/// The timeout for a history request. The leader lists the archive and reads part of it, after other callers' searches.
const HISTORY_DEADLINE: Duration = Duration::from_secs(60);

/// The history of what commits did to the tables of a database.
#[derive(Debug)]
pub struct History {
    /// The history's events, oldest first.
    pub events: Vec<Event>,
    /// The LSN up to which the history of table events has been thinned, so that it keeps only drops, truncations and large deletes.
    pub thinned_through: Option<Lsn>,
}

impl StorageClient {
    /// Fetches the history of a database's tables up to an LSN. With `dropped_name`, returns only the drops of tables of that name.
    pub async fn history(&self, database: DatabaseId, through: Lsn, dropped_name: Option<&str>) -> Result<History, ClientError> {
        let attempt = |node: Arc<Node>| {
            let request =
                v1::TableHistoryRequest { database: database.0, through_lsn: through.0, dropped_name: dropped_name.map(String::from) };
            async move {
                let reply = match ending_at_outage(node.tables()?.history(request).await)? {
                    Ok(reply) => reply.into_inner(),
                    Err(outage) => return Ok(Err(outage)),
                };
                let events = reply.events.into_iter().map(Event::try_from).collect::<Result<_, _>>();
                let events = events.map_err(|error| Status::data_loss(format!("malformed history: {error}")))?;
                Ok(Ok(History { events, thinned_through: reply.thinned_through_lsn.map(Lsn) }))
            }
        };
        self.inner.leader.call(HISTORY_DEADLINE, attempt).await.map_err(error)?
    }

    /// Fetches the latest Iceberg publication of each table in a database, without the metadata.
    pub async fn publications(&self, database: DatabaseId) -> Result<Vec<Publication>, ClientError> {
        self.published(Of::Database(database.0)).await
    }

    /// Fetches one table's latest Iceberg publication, with its metadata.
    pub async fn publication(&self, table: TableId) -> Result<Option<Publication>, ClientError> {
        Ok(self.published(Of::Table(table.0)).await?.pop())
    }

    async fn published(&self, of: Of) -> Result<Vec<Publication>, ClientError> {
        let attempt =
            |node: Arc<Node>| async move { Ok(node.tables()?.publications(v1::PublicationsRequest { of: Some(of) }).await?.into_inner()) };
        let reply = self.inner.leader.call(self.inner.deadlines.snapshot, attempt).await.map_err(error)?;
        Ok(reply.publications.into_iter().map(Into::into).collect())
    }
}

pub(crate) fn error(failed: LeaderCallError) -> ClientError {
    if failed.not_yet { ClientError::NotYet { reason: failed.reason } } else { ClientError::Unavailable { reason: failed.reason } }
}
