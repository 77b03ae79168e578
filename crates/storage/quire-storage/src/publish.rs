//! Iceberg publishing: the leader exposes the tables of published databases to other engines, all tables of a database at one LSN.
//!
//! None of this is in the log, and a new leader starts over. `table` builds a table's snapshot from the files of each `part`, which are
//! those of a `segment` or a `delta`. `numerics` measures values to choose decimal types. `snapshots` keeps the snapshots that readers may
//! ask for, and `files` uploads the objects and removes those that none of them references.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use quire_iceberg::DataFile;
use quire_kit::Shutdown;
use quire_kit::clock::{self, Instant};
use quire_objects::{ObjectError, Objects};
use quire_types::{Catalog, DatabaseId, ICEBERG_SETTING, LogTime, Lsn, Publication, SegmentMeta, TableId, View};

use crate::KeepOptions;
use crate::jobs::JobError;
use crate::jobs::workers::Workers;
use crate::pages::PageStore;
use crate::pressure::is_backlog;
use crate::readers::{PUBLISHER, PUBLISHER_NAME};
use crate::replica::Replica;
use crate::retired::RetiredSegments;

mod delta;
mod files;
mod numerics;
mod part;
mod segment;
mod snapshots;
mod table;

use files::Files;
use snapshots::{Commit, Snapshots};
use table::Table;

/// The interval between the Iceberg publisher's checks for changes.
const TICK: Duration = Duration::from_secs(1);
/// The minimum interval between two Iceberg snapshots of a database. Including a round's work, the newest snapshot is less than 15 s old.
const INTERVAL: Duration = Duration::from_secs(7);
/// The time after which a round of Iceberg publishing starts reading no more large segments. Only the tables of those segments then lag
/// behind.
const READING_MAX: Duration = Duration::from_secs(3);
/// The size from which a segment counts as large for Iceberg publishing. Smaller segments are read however long the round has taken, so
/// that a table's new small segments do not wait for another table's load.
const LARGE_BYTES: u64 = 4 << 20;
/// The number of tables published as Iceberg concurrently.
const TABLES_AT_ONCE: usize = 16;
/// How long the files of a replaced Iceberg snapshot are kept, if the history retains its segments that long.
const KEEP: Duration = Duration::from_secs(3600);
/// How long a request to the catalog waits for its metadata file to be written. The compute node waits several times as long.
const SERVING_MAX: Duration = Duration::from_secs(3);

/// Returns the key prefix of a log's Iceberg files.
pub(crate) fn folder(log: &str) -> String {
    format!("iceberg/{log}")
}

/// The reason that a table's Iceberg snapshot could not be updated.
#[derive(Debug, thiserror::Error)]
enum PublishError {
    #[error("its segments are being checked or converted")]
    Unprepared,
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Iceberg(#[from] quire_iceberg::IcebergError),
    #[error(transparent)]
    Job(#[from] JobError),
    #[error("its rows cannot be read: {0}")]
    Rows(String),
}

fn unreadable(error: impl ToString) -> PublishError {
    PublishError::Rows(error.to_string())
}

/// The current Iceberg publication status and snapshots of each table, by database.
#[derive(Default)]
pub(crate) struct Publications(Mutex<BTreeMap<DatabaseId, BTreeMap<TableId, Listed>>>);

/// What the catalog knows of one table.
#[derive(Clone)]
struct Listed {
    publication: Publication,
    files: Arc<Files>,
    snapshots: Snapshots,
    /// The recent publications of the table's database.
    commits: Arc<[Commit]>,
}

impl Publications {
    /// Returns the publication status of a database's tables, without their metadata JSON.
    pub(crate) fn of_database(&self, database: DatabaseId) -> Vec<Publication> {
        self.0.lock().get(&database).into_iter().flatten().map(|(_, listed)| listed.publication.clone()).collect()
    }

    /// Returns a table's publication with the metadata that the catalog serves, and with the location of a file that has exactly that
    /// metadata. While no file can be written, this is the table's own metadata file, which lists fewer snapshots.
    pub(crate) async fn of_table(&self, table: TableId) -> Option<Publication> {
        let Listed { publication, files, snapshots, commits } = self.0.lock().values().find_map(|tables| tables.get(&table)).cloned()?;
        let folder = files.location(table);
        let own = Publication { metadata: snapshots.file(&folder).unwrap_or_default(), ..publication };
        let Some(metadata) = snapshots.for_catalog(&folder, &commits).filter(|metadata| *metadata != own.metadata) else {
            return Some(own);
        };
        let written = clock::timeout(SERVING_MAX, Box::pin(files.serve_metadata(table, own.lsn, &metadata))).await;
        let error = match written {
            Ok(Ok(location)) => return Some(Publication { location, metadata, ..own }),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the object store does not answer".to_string(),
        };
        tracing::warn!(table = table.0, %error, "cannot write an Iceberg metadata file, so the catalog lists fewer snapshots");
        Some(own)
    }

    fn replace(&self, id: DatabaseId, database: &Database, files: &Arc<Files>) {
        let commits: Arc<[Commit]> = database.commits.iter().map(|(commit, _)| *commit).collect();
        let listed = |(id, table): (&TableId, &Table)| {
            let (publication, snapshots) = (table.publication.clone(), table.snapshots.clone());
            (*id, Listed { publication, files: files.clone(), snapshots, commits: commits.clone() })
        };
        let tables = database.tables.iter().map(listed).collect();
        self.0.lock().insert(id, tables);
    }
}

/// Publishes databases as Iceberg tables while its node is the leader.
pub(crate) struct Publisher {
    replica: Arc<Replica>,
    objects: Objects,
    pages: Arc<PageStore>,
    workers: Arc<Workers>,
    retired: Arc<RetiredSegments>,
    keep: Duration,
    pub(crate) publications: Arc<Publications>,
    /// The oldest LSN whose segments the listed Iceberg snapshots still need.
    held: Mutex<Option<Lsn>>,
}

/// One round of publishing one database as Iceberg tables.
struct Round<'a> {
    publisher: &'a Publisher,
    files: &'a Arc<Files>,
    view: &'a View,
    catalog: Catalog,
    at: LogTime,
    began: Instant,
    /// A lock that the Iceberg publisher holds while it has a segment or a table's delta rows in memory.
    reading: tokio::sync::Mutex<()>,
    /// The delta files of this round by stored table and checksum, so that a partition shares its file with the tables above it.
    deltas: Mutex<HashMap<(TableId, u64), Arc<DataFile>>>,
}

impl Round<'_> {
    /// Waits until the Iceberg publisher has no other segment or delta in memory. Fails for a large segment once the publishing round has
    /// taken too long.
    async fn begin_reading(&self, segment: &SegmentMeta) -> Result<tokio::sync::MutexGuard<'_, ()>, PublishError> {
        let reading = self.reading.lock().await;
        self.check_time_for(segment).map(|()| reading)
    }

    /// Fails for a large segment once the publishing round has taken too long.
    fn check_time_for(&self, segment: &SegmentMeta) -> Result<(), PublishError> {
        if segment.bytes >= LARGE_BYTES && clock::since(self.began) > READING_MAX { Err(PublishError::Unprepared) } else { Ok(()) }
    }
}

#[derive(Default)]
struct Database {
    tables: BTreeMap<TableId, Table>,
    published: Option<Instant>,
    /// The publications whose ids readers may ask for, oldest first, with the times at which their rounds began.
    commits: VecDeque<(Commit, Instant)>,
}

impl Database {
    /// Notes a finished round, and forgets the publications that were replaced longer ago than snapshots are kept.
    fn record(&mut self, round: &Round<'_>) {
        self.published = Some(round.began);
        if self.commits.back().is_none_or(|((lsn, _), _)| *lsn < round.view.lsn) {
            self.commits.push_back(((round.view.lsn, round.at), round.began));
        }
        while self.commits.get(1).is_some_and(|(_, began)| round.began - *began >= round.files.keep) {
            self.commits.pop_front();
        }
    }
}

impl Publisher {
    pub(crate) fn new(
        replica: Arc<Replica>,
        objects: Objects,
        (pages, workers): (Arc<PageStore>, Arc<Workers>),
        retired: Arc<RetiredSegments>,
        keep: &KeepOptions,
    ) -> Publisher {
        Publisher {
            replica,
            objects,
            pages,
            workers,
            retired,
            keep: keep.objects().min(KEEP),
            publications: Arc::default(),
            held: Mutex::default(),
        }
    }

    /// Publishes databases as Iceberg tables until `shutdown`. Runs on every node, acts on the leader.
    pub(crate) async fn run(self, shutdown: Shutdown) {
        let terms = async {
            loop {
                clock::sleep(TICK).await;
                if let Some(log) = self.replica.published().log_name().filter(|_| self.replica.is_leader()) {
                    self.lead(Arc::new(Files::new(self.objects.clone(), folder(&log), self.keep))).await;
                }
            }
        };
        tokio::select! {
            biased;
            () = shutdown.triggered() => {}
            _ = Box::pin(terms) => {}
        }
    }

    /// Publishes Iceberg snapshots until this node's term as leader ends.
    async fn lead(&self, files: Arc<Files>) {
        let term = self.replica.term();
        let leading = async {
            while self.replica.is_leader() && self.replica.term() == term {
                self.hold();
                clock::sleep(TICK).await;
            }
        };
        let publishing = async {
            let mut databases = BTreeMap::new();
            loop {
                // A round reads all delta rows of the published tables.
                if self.objects.outage().is_none() && !has_published_backlog(&self.replica.view()) {
                    self.run_round(&mut databases, &files).await;
                }
                clock::sleep(TICK).await;
            }
        };
        tokio::select! {
            biased;
            () = leading => {}
            _ = Box::pin(publishing) => {}
        }
        self.publications.0.lock().clear();
        *self.held.lock() = None;
    }

    fn hold(&self) {
        self.held.lock().iter().for_each(|lsn| self.retired.readers.hold(PUBLISHER, PUBLISHER_NAME, *lsn));
    }

    async fn run_round(&self, databases: &mut BTreeMap<DatabaseId, Database>, files: &Arc<Files>) {
        let (view, began) = (self.replica.view(), clock::now());
        let published = published_databases(&view);
        databases.retain(|id, _| published.contains(id));
        self.publications.0.lock().retain(|id, _| published.contains(id));
        let needed = databases.values().flat_map(|database| database.tables.values()).filter_map(|table| table.snapshots.needed_from());
        *self.held.lock() = needed.chain(published.first().map(|_| view.lsn)).min();
        self.hold();
        for id in published {
            let database = databases.entry(id).or_default();
            if database.published.is_none_or(|last| clock::since(last) >= INTERVAL) {
                let (catalog, at) = (view.catalog.of_database(id), LogTime(clock::wall().as_micros() as u64));
                let (reading, deltas) = (tokio::sync::Mutex::default(), Mutex::default());
                self.publish(database, &Round { publisher: self, files, view: &view, catalog, at, began, reading, deltas }).await;
            }
        }
        if let Err(error) = self.remove_expired(databases, files).await {
            tracing::info!(%error, "cannot remove old Iceberg files yet");
        }
    }

    /// Takes the expired snapshots out of the catalog and the metadata files, and only then removes their files.
    async fn remove_expired(&self, databases: &mut BTreeMap<DatabaseId, Database>, files: &Arc<Files>) -> Result<(), ObjectError> {
        let now = clock::now();
        for (id, database) in databases.iter_mut() {
            let work: Vec<_> = database.tables.values_mut().map(|table| table.expire(files, now).boxed()).collect();
            let results: Vec<Result<bool, ObjectError>> = futures::stream::iter(work).buffer_unordered(TABLES_AT_ONCE).collect().await;
            if results.iter().any(|result| matches!(result, Ok(true))) {
                self.publications.replace(*id, database, files);
            }
            results.into_iter().try_for_each(|result| result.map(drop))?;
        }
        files.collect(databases.values().flat_map(|database| database.tables.values()).collect(), &self.replica, now).await
    }

    async fn publish(&self, database: &mut Database, round: &Round<'_>) {
        let count = database.tables.len();
        database.tables.retain(|id, _| round.catalog.tables.contains_key(id));
        let has_lost_table = database.tables.len() < count;
        for def in round.catalog.tables.values().filter(|def| !def.is_foreign()) {
            database.tables.entry(def.id).or_insert_with(|| Table::new(def.id));
        }
        if !has_lost_table && database.tables.values().all(|table| table.is_unchanged_in(round)) {
            return database.tables.values_mut().for_each(|table| table.snapshots.confirm(round.view.lsn));
        }
        // A partitioned table comes after its partitions, whose copies and delta files it then finds.
        let mut stages: BTreeMap<Option<Reverse<usize>>, Vec<_>> = BTreeMap::new();
        for (id, table) in &mut database.tables {
            let def = &round.catalog.tables[id];
            let stage = def.is_partitioned().then(|| Reverse(round.catalog.ancestors(def).len()));
            stages.entry(stage).or_default().push(table.publish(round).boxed());
        }
        for work in stages.into_values() {
            futures::stream::iter(work).buffer_unordered(TABLES_AT_ONCE).count().await;
        }
        database.record(round);
        self.publications.replace(round.catalog.database, database, round.files);
        metrics::histogram!("quire_iceberg_publish_seconds").record(clock::since(round.began).as_secs_f64());
    }
}

/// Returns the databases that are published, ordered by id.
fn published_databases(view: &View) -> Vec<DatabaseId> {
    let with_setting = view.catalog.databases_with(ICEBERG_SETTING).into_iter();
    with_setting.filter(|database| database.is_published()).map(|database| database.id).collect()
}

/// Whether the delta of a published table is a backlog.
fn has_published_backlog(view: &View) -> bool {
    let mut tables = published_databases(view).into_iter().flat_map(|database| view.catalog.tables_in(database));
    tables.any(|table| view.tables.get(&table).is_some_and(|rows| is_backlog(rows)))
}
