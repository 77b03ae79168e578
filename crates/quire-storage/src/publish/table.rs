//! Builds one table's Iceberg snapshots from its segments, their position deletes, and its delta as one more data file.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryStreamExt};
use quire_iceberg::{
    Content, DataFile, DataWriter, Manifest, NumericSize, Scales, Snapshot, as_published, iceberg_type, is_measured, manifest,
    manifest_list, misread_rows, table_metadata, table_omission,
};
use quire_kit::task;
use quire_types::{ColumnDef, ColumnId, Lsn, Publication, RowSet, SegmentId, TableDef, TableId, TableView};
use serde_json::Value;

use super::numerics::Measurement;
use super::segment::PublishedSegment;
use super::{PublishError, Round, unreadable};
use crate::seal;

/// The maximum number of earlier snapshots in an Iceberg metadata file. They let a reader get several tables at one LSN although it loads
/// them one by one.
const EARLIER_MAX: usize = 16;
/// The number of segments whose position deletes are written concurrently. Each holds 8 MiB of row ids.
const DELETES_AT_ONCE: usize = 4;

#[derive(Default)]
pub(super) struct Table {
    pub(super) publication: Publication,
    pub(super) metadata: Arc<str>,
    /// The newest LSN at which the published snapshot was known to match the table.
    pub(super) right_at: Option<Lsn>,
    /// The table definition and rows that were published as Iceberg, and the reason if the table is omitted.
    source: Option<(Arc<TableDef>, Arc<TableView>, Option<&'static str>)>,
    contents: Arc<Contents>,
    snapshots: Vec<Snapshot>,
    /// The segments already prepared for the next Iceberg snapshot.
    segments: HashMap<SegmentId, PublishedSegment>,
    measurements: HashMap<SegmentId, Measurement>,
    scales: Scales,
    /// The deleted rows that the prepared Iceberg position delete files already cover.
    deleted: RowSet,
}

/// The Iceberg schema and manifests, which successive snapshots of an unchanged table share.
#[derive(Default)]
struct Contents {
    schema: Arc<Value>,
    /// The Iceberg schema before decimal types were chosen for numeric columns.
    stored_schema: Value,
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
        let ready = self.segments.values().flat_map(|segment| segment.deletes.iter().chain([&segment.data]));
        let files = self.contents.manifests.iter().flat_map(|manifest| &manifest.files).chain(ready).map(|file| &file.path);
        files.chain(self.contents.manifests.iter().map(|manifest| &manifest.path)).chain([&self.contents.list, &self.publication.location])
    }

    fn source_in(&self, round: &Round<'_>) -> (Arc<TableDef>, Arc<TableView>, Option<&'static str>) {
        let def = &round.catalog.tables[&self.publication.table];
        (def.clone(), round.view.tables[&def.id].clone(), table_omission(def, &round.catalog))
    }

    pub(super) fn is_unchanged_in(&self, round: &Round<'_>) -> bool {
        let (def, rows, omission) = self.source_in(round);
        let is_same = |old: &(_, _, _)| Arc::ptr_eq(&old.0, &def) && Arc::ptr_eq(&old.1, &rows) && old.2 == omission;
        !self.publication.is_late && self.source.as_ref().is_some_and(is_same)
    }

    /// Publishes an Iceberg snapshot of the table at the publishing round's LSN, or records why the table lags behind.
    pub(super) async fn publish(&mut self, round: &Round<'_>) {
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
        let ((def, rows, omission), lsn, files) = (self.source_in(round), round.view.lsn, round.files);
        let contents = match omission {
            _ if self.is_unchanged_in(round) && self.publication.lsn == lsn => return Ok(()),
            _ if self.is_unchanged_in(round) => self.contents.clone(),
            None => Arc::new(self.contents(round, &def, &rows).await?),
            Some(why) => {
                self.segments.clear();
                Arc::new(Contents { omissions: vec![why.into()], ..Contents::default() })
            }
        };
        let copied_bytes = self.segments.values().filter(|segment| segment.is_copy).map(|segment| segment.data.bytes).sum();
        let mut publication =
            Publication { table: def.id, lsn, at: round.at, copied_bytes, omissions: contents.omissions.clone(), ..Publication::default() };
        // A snapshot's files stay for a time after the next snapshot has come.
        let are_gone = self
            .snapshots
            .iter()
            .skip(1)
            .take_while(|next| u128::from(round.at.0.saturating_sub(next.at.0)) > files.keep.as_micros() / 2)
            .count();
        self.snapshots.drain(..are_gone.max(self.snapshots.len().saturating_sub(EARLIER_MAX)));
        // A commit of rows may change the type of a decimal, and the earlier snapshots then stay with their own schemas.
        self.snapshots.retain(|_| contents.stored_schema == self.contents.stored_schema);
        if !contents.list.is_empty() {
            let snapshot = Snapshot::new(lsn, round.at, contents.list.clone(), contents.schema.clone(), &contents.manifests);
            let metadata = table_metadata(&files.location(def.id), &self.snapshots, &snapshot);
            publication.location = files.new_url(def.id, lsn, ("metadata", "metadata.json"));
            files.put(&publication.location, metadata.clone().into()).await?;
            self.metadata = metadata.into();
            self.snapshots.push(snapshot);
        }
        (self.publication, self.contents, self.right_at, self.source) = (publication, contents, Some(lsn), Some((def, rows, omission)));
        Ok(())
    }

    async fn contents(&mut self, round: &Round<'_>, def: &Arc<TableDef>, rows: &Arc<TableView>) -> Result<Contents, PublishError> {
        let (columns, others): (Vec<_>, Vec<_>) = def.columns.iter().cloned().partition(|column| iceberg_type(column).is_some());
        let mut omissions: Vec<String> =
            others.iter().map(|column| format!("column \"{}\", because Iceberg has no such type", column.name)).collect();
        if columns.is_empty() {
            omissions.push("the table, because it has no other column".into());
            return Ok(Contents { omissions, ..Contents::default() });
        }
        let sizes = self.measure_segments(round, rows, &columns).await?;
        let Delta { file: delta, mut misread, scales } = delta(round, def, rows, sizes, self.scales.clone()).await?;
        self.scales = scales;
        self.prepare_segments(round, rows, &columns).await?;
        let segments: Vec<&PublishedSegment> = rows.segments.iter().map(|segment| &self.segments[&segment.id]).collect();
        misread.extend(
            segments
                .iter()
                .flat_map(|segment| &segment.misread)
                .filter(|(_, ids)| !rows.deleted.is_superset(ids))
                .map(|(column, _)| column),
        );
        let (others, columns): (Vec<_>, Vec<_>) = columns.iter().partition(|column| misread.contains(&column.id));
        let why = "a row has an infinite date or time, 24:00, or an array with several dimensions or other bounds";
        omissions.extend(others.iter().map(|column| format!("column \"{}\", because {why}", column.name)));
        if columns.is_empty() {
            return Ok(Contents { omissions, ..Contents::default() });
        }
        let strings = columns.iter().filter(|column| is_measured(column.ty) && !self.scales.contains_key(&column.id));
        let why = "a value is NaN or infinite, or the values need more than 38 digits: readers get strings";
        omissions.extend(strings.map(|column| format!("the decimal type of column \"{}\", because {why}", column.name)));
        let published: Vec<ColumnDef> = columns.iter().map(|column| as_published(column, &self.scales)).collect();
        let (schema, stored_schema) = (Arc::new(quire_iceberg::schema(published.iter())), quire_iceberg::schema(columns.into_iter()));
        let mut manifests = vec![];
        let data = segments.iter().map(|segment| segment.data.clone()).collect();
        let deletes = segments.iter().filter_map(|segment| segment.deletes.clone()).collect();
        for (content, files) in [(Content::Data, data), (Content::Data, Vec::from_iter(delta)), (Content::Deletes, deletes)] {
            manifests.extend(self.manifest(round, content, files, &schema).await?);
        }
        let list = round.files.new_url(def.id, round.view.lsn, ("metadata", "list.avro"));
        round.files.put(&list, manifest_list(&manifests)?).await?;
        Ok(Contents { schema, stored_schema, manifests, list, omissions })
    }

    /// Measures the digits that each numeric column needs over the live rows of all segments. Finished measurements are kept on failure.
    async fn measure_segments(&mut self, round: &Round<'_>, rows: &TableView, columns: &[ColumnDef]) -> Result<Sizes, PublishError> {
        let mut sizes: Sizes =
            columns.iter().filter(|column| is_measured(column.ty)).map(|column| (column.id, NumericSize::default())).collect();
        let ids: HashSet<SegmentId> = rows.segments.iter().map(|segment| segment.id).collect();
        self.measurements.retain(|id, _| ids.contains(id));
        for segment in rows.segments.iter() {
            if !self.measurements.get(&segment.id).is_some_and(|known| known.is_current(segment, columns, &rows.deleted)) {
                self.measurements.insert(segment.id, Measurement::new(round, segment, columns, &rows.deleted).await?);
            }
            for (column, size) in &self.measurements[&segment.id].sizes {
                sizes.entry(*column).and_modify(|total| *total = total.union(*size));
            }
        }
        Ok(sizes)
    }

    /// Prepares the data and delete files of the table's current segments. Finished work is kept on failure.
    async fn prepare_segments(&mut self, round: &Round<'_>, rows: &TableView, columns: &[ColumnDef]) -> Result<(), PublishError> {
        let (table, mut newly_deleted) = (self.publication.table, rows.deleted.clone());
        newly_deleted.remove(&std::mem::replace(&mut self.deleted, rows.deleted.clone()));
        let metas: HashMap<SegmentId, _> = rows.segments.iter().map(|segment| (segment.id, segment)).collect();
        self.segments.retain(|id, known| metas.get(id).is_some_and(|segment| known.fits(segment, columns, &self.scales)));
        self.segments
            .iter_mut()
            .for_each(|(id, known)| known.may_have_new_deletes |= newly_deleted.any_in(metas[id].row_id_min..=metas[id].row_id_max));
        let (new, scales) = (rows.segments.iter().filter(|segment| !self.segments.contains_key(&segment.id)), &self.scales);
        let prepare =
            |segment| PublishedSegment::new(round, table, segment, columns, scales).map(move |made| Ok((segment.id, made?))).boxed();
        let (mut new, at_once) = (new.map(prepare).collect::<Vec<_>>().into_iter(), round.publisher.workers.capacity().0);
        let (mut running, mut result): (FuturesUnordered<_>, Result<(), PublishError>) = (new.by_ref().take(at_once).collect(), Ok(()));
        // After a failure the conversions under way are finished, and none is begun.
        while let Some(made) = running.next().await {
            result = made.map(|(id, segment)| drop(self.segments.insert(id, segment))).and(result);
            running.extend(result.as_ref().ok().and_then(|()| new.next()));
        }
        result?;
        let deletes: Vec<_> =
            self.segments.iter_mut().map(|(id, known)| known.delete(round, table, metas[id], &rows.deleted).boxed()).collect();
        futures::stream::iter(deletes).buffer_unordered(DELETES_AT_ONCE).try_collect().await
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

type Sizes = BTreeMap<ColumnId, NumericSize>;

/// The Iceberg data file for a table's delta rows.
struct Delta {
    file: Option<Arc<DataFile>>,
    /// The columns in which an Iceberg reader would misread a delta row.
    misread: BTreeSet<ColumnId>,
    /// The decimal scales that fit both the delta's rows and the segments' rows.
    scales: Scales,
}

fn choose_scales(sizes: &Sizes, earlier: &Scales) -> Scales {
    sizes.iter().filter_map(|(column, size)| Some((*column, size.scale(earlier.get(column).copied())?))).collect()
}

/// Writes a table's delta rows as an Iceberg data file. `sizes` are the digit counts of the segments' numerics. The decimal scales are
/// chosen here, so that the delta is read only once.
async fn delta(
    round: &Round<'_>,
    def: &Arc<TableDef>,
    rows: &Arc<TableView>,
    mut sizes: Sizes,
    earlier: Scales,
) -> Result<Delta, PublishError> {
    if rows.delta.is_empty() {
        return Ok(Delta { file: None, misread: BTreeSet::new(), scales: choose_scales(&sizes, &earlier) });
    }
    let url = round.files.new_url(def.id, round.view.lsn, ("data", "delta.parquet"));
    let (replica, def, rows) = (round.publisher.replica.clone(), def.clone(), rows.clone());
    let reading = round.reading.lock().await;
    let made = task::blocking(move || {
        let mut batches = vec![];
        for batch in rows.delta.iter() {
            batches.push((
                *batch,
                replica.delta(def.id, batch.first).map_err(unreadable)?.ok_or_else(|| unreadable("a delta batch is gone"))?,
            ));
        }
        let (live, _) = seal::rows::live(&def, &batches, &rows.deleted).map_err(unreadable)?;
        let (mut columns, mut published, mut misread) = (vec![], vec![], BTreeSet::new());
        for (column, values) in def.columns.iter().zip(live.columns()).filter(|(column, _)| iceberg_type(column).is_some()) {
            misread.extend(misread_rows(values, column.ty)?.first().map(|_| column.id));
            sizes.entry(column.id).and_modify(|total| *total = NumericSize::of_rows(values).into_iter().fold(*total, NumericSize::union));
            columns.push(column);
            published.push(values.clone());
        }
        let scales = choose_scales(&sizes, &earlier);
        let mut writer = DataWriter::new(&columns.into_iter().map(|column| as_published(column, &scales)).collect::<Vec<_>>())?;
        writer.write(&published)?;
        Ok::<_, PublishError>((writer.finish()?, live.num_rows() as u64, misread, scales))
    });
    let (bytes, count, misread, scales) = made.await?;
    drop(reading);
    if count == 0 {
        return Ok(Delta { file: None, misread, scales });
    }
    let file = DataFile::new(url, count, bytes.len() as u64);
    round.files.put(&file.path, bytes).await?;
    Ok(Delta { file: Some(Arc::new(file)), misread, scales })
}
