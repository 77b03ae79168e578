//! Builds one table's Iceberg snapshots from the files of its parts: the table itself, or all its partitions.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use futures::{FutureExt, StreamExt};
use quire_iceberg::{
    Content, DataFile, FieldTypes, Manifest, NumericSize, Scales, Snapshot, as_published, iceberg_type, is_measured, manifest,
    manifest_list, table_omission,
};
use quire_kit::clock::Instant;
use quire_kit::task;
use quire_objects::ObjectError;
use quire_types::{ColumnDef, ColumnId, Lsn, Publication, TableDef, TableId, TableView};
use serde_json::Value;

use super::delta::Delta;
use super::files::Files;
use super::numerics::{Sizes, choose_scales, widen};
use super::part::{Part, Source};
use super::snapshots::Snapshots;
use super::{PublishError, Round};

/// The number of partitions whose segments are prepared concurrently.
const PARTS_AT_ONCE: usize = 4;

/// The sources of a table's parts, by the ids of the stored tables.
type Sources = BTreeMap<TableId, Source>;

#[derive(Default)]
pub(super) struct Table {
    pub(super) publication: Publication,
    pub(super) snapshots: Snapshots,
    /// What the current snapshot was made from.
    state: Option<State>,
    contents: Contents,
    parts: BTreeMap<TableId, Part>,
    scales: Scales,
    /// The fields that this and earlier leaders have published; `None` until those of earlier leaders are read.
    field_types: Option<FieldTypes>,
}

/// Everything that a table's snapshot depends on.
struct State {
    def: Arc<TableDef>,
    /// The reason if the table is left out.
    omission: Option<&'static str>,
    /// The tables that store the published rows.
    stored: Vec<(Arc<TableDef>, Arc<TableView>)>,
}

impl State {
    fn of(table: TableId, round: &Round<'_>) -> State {
        let def = round.catalog.tables[&table].clone();
        let omission = table_omission(&def, &round.catalog);
        let stored = if omission.is_none() { round.catalog.with_rows(&def) } else { vec![] };
        State { def, omission, stored: stored.iter().map(|def| (def.clone(), round.view.tables[&def.id].clone())).collect() }
    }

    fn is_same(&self, other: &State) -> bool {
        Arc::ptr_eq(&self.def, &other.def)
            && self.omission == other.omission
            && self.stored.len() == other.stored.len()
            && self.stored.iter().zip(&other.stored).all(|(a, b)| Arc::ptr_eq(&a.0, &b.0) && Arc::ptr_eq(&a.1, &b.1))
    }
}

/// The Iceberg schema and manifests of a snapshot.
#[derive(Default)]
struct Contents {
    schema: Arc<Value>,
    manifests: Vec<Manifest>,
    /// The URL of the manifest list; empty if the table is left out.
    list: String,
    omissions: Vec<String>,
}

impl Table {
    pub(super) fn new(table: TableId) -> Table {
        Table { publication: Publication { table, ..Publication::default() }, ..Table::default() }
    }

    /// Returns the URLs of the files that the current Iceberg snapshot references, and of those prepared for the next.
    pub(super) fn urls(&self) -> impl Iterator<Item = &String> {
        let ready = self.parts.values().flat_map(|part| part.files());
        let files = self.contents.manifests.iter().flat_map(|manifest| &manifest.files).chain(ready).map(|file| &file.path);
        files.chain(self.contents.manifests.iter().map(|manifest| &manifest.path)).chain([&self.contents.list, &self.publication.location])
    }

    pub(super) fn is_unchanged_in(&self, round: &Round<'_>) -> bool {
        !self.publication.is_late && self.state.as_ref().is_some_and(|old| old.is_same(&State::of(self.publication.table, round)))
    }

    /// Publishes an Iceberg snapshot of the table at the publishing round's LSN, or records why the table lags behind. An unchanged table
    /// gets no new object.
    pub(super) async fn publish(&mut self, round: &Round<'_>) {
        if self.is_unchanged_in(round) {
            if self.publication.lsn != round.view.lsn {
                (self.publication.lsn, self.publication.at) = (round.view.lsn, round.at);
            }
            return self.snapshots.confirm(round.view.lsn);
        }
        let Err(error) = self.try_to_publish(round).await else { return };
        if !matches!(error, PublishError::Unprepared) {
            tracing::warn!(table = self.publication.table.0, %error, "a table is not published as Iceberg, trying again later");
            metrics::counter!("quire_iceberg_failures_total").increment(1);
        }
        self.publication.is_late = true;
        self.publication.omissions =
            self.contents.omissions.iter().cloned().chain([format!("the newest commits, because {error}")]).collect();
    }

    async fn try_to_publish(&mut self, round: &Round<'_>) -> Result<(), PublishError> {
        let (table, lsn, files) = (self.publication.table, round.view.lsn, round.files);
        let state = State::of(table, round);
        let stored: HashSet<TableId> = state.stored.iter().map(|(def, _)| def.id).collect();
        self.parts.retain(|id, _| stored.contains(id));
        let mut field_types = match &self.field_types {
            Some(known) => known.clone(),
            None => Box::pin(earlier_field_types(files, table)).await?,
        };
        let contents = match state.omission {
            None => Box::pin(self.contents(round, &state, &mut field_types)).await?,
            Some(why) => Contents { omissions: vec![why.into()], ..Contents::default() },
        };
        let mut snapshots = Snapshots::default();
        if !contents.list.is_empty() {
            snapshots = self.snapshots.clone();
            let snapshot = Snapshot::new(lsn, round.at, contents.list.clone(), contents.schema.clone(), &contents.manifests);
            snapshots.push(snapshot.remembering(&field_types), round.began);
            snapshots = snapshots.without_expired(round.began, files.keep).unwrap_or(snapshots);
        }
        let location = write_metadata(files, (table, lsn), &snapshots).await?;
        let segments = self.parts.values().flat_map(|part| part.segments.values());
        let copied_bytes = segments.filter(|segment| segment.is_copy).map(|segment| segment.data.bytes).sum();
        let omissions = contents.omissions.clone();
        self.publication = Publication { table, location, lsn, at: round.at, copied_bytes, omissions, ..Publication::default() };
        (self.snapshots, self.contents, self.state) = (snapshots, contents, Some(state));
        self.field_types = Some(field_types);
        Ok(())
    }

    /// Forgets the snapshots whose files may be removed from `now` on, and replaces a metadata file that lists one. Returns whether there
    /// were any.
    pub(super) async fn expire(&mut self, files: &Files, now: Instant) -> Result<bool, ObjectError> {
        let Some(remaining) = self.snapshots.without_expired(now, files.keep) else { return Ok(false) };
        if remaining.count_in_file() < self.snapshots.count_in_file() {
            self.publication.location = write_metadata(files, (self.publication.table, self.publication.lsn), &remaining).await?;
        }
        self.snapshots = remaining;
        Ok(true)
    }

    async fn contents(&mut self, round: &Round<'_>, state: &State, field_types: &mut FieldTypes) -> Result<Contents, PublishError> {
        let mut columns = vec![];
        let mut omissions = vec![];
        for column in &state.def.columns {
            if let Some(id) = field_types.assign(column) {
                columns.push(ColumnDef { id, ..column.clone() });
            } else {
                let why = if iceberg_type(column).is_none() { "Iceberg has no such type" } else { "it has had too many types" };
                omissions.push(format!("column \"{}\", because {why}", column.name));
            }
        }
        if columns.is_empty() {
            omissions.push("the table, because it has no other column".into());
            return Ok(Contents { omissions, ..Contents::default() });
        }
        let (mut sources, mut seen) = (BTreeMap::new(), HashSet::new());
        for stored in &state.stored {
            sources.insert(stored.0.id, Source::new(stored.clone(), &columns, &mut seen)?);
            self.parts.entry(stored.0.id).or_default();
        }
        self.write_deltas(round, &sources, &columns).await?;
        self.prepare_segments(round, &sources).await?;
        let misread: BTreeSet<ColumnId> = self.parts.iter().flat_map(|(id, part)| part.misread(&sources[id])).collect();
        let (others, columns): (Vec<_>, Vec<_>) = columns.iter().partition(|column| misread.contains(&column.id));
        let why = "a row has an infinite date or time, 24:00, or an array with several dimensions or other bounds";
        omissions.extend(others.iter().map(|column| format!("column \"{}\", because {why}", column.name)));
        if columns.is_empty() {
            return Ok(Contents { omissions, ..Contents::default() });
        }
        let strings = columns.iter().filter(|column| is_measured(column.ty) && !self.scales.contains_key(&column.id));
        let why = "a value is NaN or infinite, or the values need more than 38 digits: readers get strings";
        omissions.extend(strings.map(|column| format!("the decimal type of column \"{}\", because {why}", column.name)));
        let published: Vec<ColumnDef> = columns.iter().map(|column| as_published(column, column.id, &self.scales)).collect();
        let (schema, mut manifests) = (Arc::new(quire_iceberg::schema(published.iter())), vec![]);
        for (content, files) in self.files_by_manifest(&sources) {
            manifests.extend(self.manifest(round, content, files, &schema).await?);
        }
        let list = round.files.new_url(state.def.id, round.view.lsn, ("metadata", "list.avro"));
        round.files.put(&list, manifest_list(&manifests)?).await?;
        Ok(Contents { schema, manifests, list, omissions })
    }

    /// Chooses the decimal scales that fit the live rows of all parts, and writes each part's delta with them.
    async fn write_deltas(&mut self, round: &Round<'_>, sources: &Sources, columns: &[ColumnDef]) -> Result<(), PublishError> {
        let mut sizes: Sizes =
            columns.iter().filter(|column| is_measured(column.ty)).map(|column| (column.id, NumericSize::default())).collect();
        for (id, part) in &mut self.parts {
            part.measure(round, &sources[id], &mut sizes).await?;
        }
        for (id, part) in &mut self.parts {
            if part.delta.is_none() {
                let delta = Delta::new(round, &sources[id], &sizes, &self.scales).await?;
                widen(&mut sizes, delta.sizes.iter());
                part.delta = Some(delta);
            }
        }
        self.scales = choose_scales(&sizes, &self.scales);
        for (id, part) in &mut self.parts {
            if part.delta.as_ref().is_some_and(|delta| !delta.fits(&self.scales)) {
                part.delta = Some(Delta::new(round, &sources[id], &sizes, &self.scales).await?);
            }
        }
        Ok(())
    }

    /// Prepares the segments of all parts. A part's failure does not interrupt the conversions of the others.
    async fn prepare_segments(&mut self, round: &Round<'_>, sources: &Sources) -> Result<(), PublishError> {
        let scales = &self.scales;
        let work: Vec<_> = self.parts.iter_mut().map(|(id, part)| part.prepare_segments(round, &sources[id], scales).boxed()).collect();
        let results: Vec<Result<(), PublishError>> = futures::stream::iter(work).buffer_unordered(PARTS_AT_ONCE).collect().await;
        results.into_iter().collect()
    }

    /// Returns the prepared segments, deltas and position deletes. Each kind has its own manifest, which is reused while it is unchanged.
    fn files_by_manifest(&self, sources: &Sources) -> [(Content, Vec<Arc<DataFile>>); 3] {
        let (mut segments, mut deltas, mut deletes) = (vec![], vec![], vec![]);
        for (id, part) in &self.parts {
            for segment in sources[id].rows.segments.iter().map(|segment| &part.segments[&segment.id]) {
                segments.push(segment.data.clone());
                deletes.extend(segment.deletes.clone());
            }
            deltas.extend(part.delta.as_ref().and_then(|delta| delta.file.clone()));
        }
        [(Content::Data, segments), (Content::Data, deltas), (Content::Deletes, deletes)]
    }

    /// Writes an Iceberg manifest for these files, or reuses the last snapshot's if it lists the same files.
    async fn manifest(
        &self,
        round: &Round<'_>,
        content: Content,
        files: Vec<Arc<DataFile>>,
        schema: &Value,
    ) -> Result<Option<Manifest>, PublishError> {
        let is_same = |old: &&Manifest| {
            *schema == *self.contents.schema && old.files.iter().map(|file| &file.path).eq(files.iter().map(|file| &file.path))
        };
        let old = self.contents.manifests.iter().find(is_same);
        if old.is_some() || files.is_empty() {
            return Ok(old.cloned());
        }
        let (lsn, schema) = (round.view.lsn, schema.clone());
        let url = round.files.new_url(self.publication.table, lsn, ("metadata", "manifest.avro"));
        let (manifest, bytes) = task::blocking(move || manifest(url, content, files, &schema, lsn)).await?;
        round.files.put(&manifest.path, bytes).await?;
        Ok(Some(manifest))
    }
}

/// Reads the fields of the newest metadata file that the bucket has for a table.
async fn earlier_field_types(files: &Files, table: TableId) -> Result<FieldTypes, ObjectError> {
    let Some(file) = files.newest_metadata(table).await? else { return Ok(FieldTypes::default()) };
    Ok(FieldTypes::of_metadata(&file).unwrap_or_else(|| {
        tracing::warn!(table = table.0, "an Iceberg metadata file is damaged, so the table's fields get their ids anew");
        FieldTypes::default()
    }))
}

/// Writes the metadata file that lists these snapshots. Returns its URL, which is empty if there is no snapshot.
async fn write_metadata(files: &Files, (table, lsn): (TableId, Lsn), snapshots: &Snapshots) -> Result<String, ObjectError> {
    let Some(metadata) = snapshots.file(&files.location(table)) else { return Ok(String::new()) };
    files.put_metadata(table, lsn, metadata.into()).await
}
