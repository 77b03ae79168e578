//! The service for the history of tables and their Iceberg publication status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quire_kit::task;
use quire_objects::Objects;
use quire_proto::v1::{self, publications_request::Of};
use quire_types::{DatabaseId, Event, EventKind, Lsn, TableId};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::propose_status;
use super::store_outage::unless_down;
use crate::archive::history::{EVENTS_MAX, HistorySearch};
use crate::persist::losses;
use crate::publish::Publications;
use crate::replica::Replica;

pub(crate) struct TablesService {
    replica: Arc<Replica>,
    objects: Objects,
    publications: Arc<Publications>,
    /// Allows one archive search at a time, so that commits keep a processor.
    searching: Semaphore,
}

impl TablesService {
    pub(crate) fn new(replica: Arc<Replica>, objects: Objects, publications: Arc<Publications>) -> TablesService {
        TablesService { replica, objects, publications, searching: Semaphore::new(1) }
    }
}

fn unavailable(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

#[tonic::async_trait]
impl v1::tables_server::Tables for TablesService {
    async fn history(&self, request: Request<v1::TableHistoryRequest>) -> Result<Response<v1::TableHistoryReply>, Status> {
        self.replica.linearize().await.map_err(propose_status)?;
        let (request, view, store) = (request.into_inner(), self.replica.view(), self.replica.store.clone());
        let (database, through) = (DatabaseId(request.database), view.lsn.min(Lsn(request.through_lsn)));
        let mut losses = task::blocking(move || losses::load(store.as_ref())).await.map_err(unavailable)?;
        let dropped = losses.iter().filter(|loss| loss.dropped.as_ref().is_some_and(|dropped| dropped.database == database));
        let tables: BTreeSet<TableId> =
            view.catalog.of_database(database).tables.keys().copied().chain(dropped.map(|loss| loss.table)).collect();
        let is_wanted = |loss: &Event| match &request.dropped_name {
            Some(name) => loss.dropped.as_ref().is_some_and(|dropped| dropped.name == *name) && tables.contains(&loss.table),
            None => loss.kind == EventKind::DropDatabase || tables.contains(&loss.table),
        };
        losses.retain(|loss| loss.lsn <= through && is_wanted(loss));
        losses.drain(..losses.len().saturating_sub(EVENTS_MAX));
        if request.dropped_name.is_some() {
            return Ok(Response::new(v1::TableHistoryReply {
                events: losses.into_iter().map(Into::into).collect(),
                thinned_through_lsn: None,
            }));
        }
        let _one = self.searching.acquire().await.map_err(unavailable)?;
        let published = self.replica.published();
        let (log, horizon) = (published.log_name().unwrap_or_default(), published.agreed().terms().horizon.lsn);
        let search = HistorySearch { tables, horizon, next: through, events: vec![] };
        let search = Box::pin(search.run(self.replica.store.clone(), &self.objects, &log));
        let search = unless_down(&self.objects, search).await?.map_err(unavailable)?;
        // A loss record has more detail than the archive's version of the same event, so it wins.
        let mut events = BTreeMap::new();
        events.extend(search.events.into_iter().chain(losses).map(|event| ((event.lsn, event.table), event.into())));
        Ok(Response::new(v1::TableHistoryReply {
            events: events.into_values().collect(),
            thinned_through_lsn: Some(search.next.0).filter(|lsn| *lsn > 0),
        }))
    }

    async fn publications(&self, request: Request<v1::PublicationsRequest>) -> Result<Response<v1::PublicationsReply>, Status> {
        self.replica.linearize().await.map_err(propose_status)?;
        let found = match request.into_inner().of.ok_or_else(|| Status::invalid_argument("neither a database nor a table"))? {
            Of::Database(database) => self.publications.of_database(DatabaseId(database)),
            Of::Table(table) => self.publications.of_table(TableId(table)).await.into_iter().collect(),
        };
        Ok(Response::new(v1::PublicationsReply { publications: found.into_iter().map(Into::into).collect() }))
    }
}
