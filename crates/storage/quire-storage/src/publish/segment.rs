//! Publishes a segment as an Iceberg data file, with its position deletes. The file is the segment itself, or a converted copy if readers
//! would misread the segment.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::Int64Type;
use quire_iceberg::{DataFile, Scales, as_published, is_converted, is_measured, may_be_misread, misread_rows, position_deletes};
use quire_kit::task;
use quire_objects::ObjectError;
use quire_segment::Footer;
use quire_types::{ColumnDef, ColumnId, ROW_ID_COLUMN, RowId, RowIds, RowSet, SegmentMeta, SqlType, TableId, page_checksum};

use super::part::Source;
use super::{PublishError, Round, unreadable};
use crate::jobs::budget::JobSize;
use crate::jobs::{ConvertJob, Work};

/// The Iceberg data file and position delete file of one segment.
pub(super) struct PublishedSegment {
    /// What the data file has in each field for which the segment has values.
    fields: BTreeMap<ColumnId, Values>,
    pub(super) data: Arc<DataFile>,
    pub(super) is_copy: bool,
    /// The rows whose values an Iceberg reader would misread, by column.
    pub(super) misread: BTreeMap<ColumnId, RowSet>,
    pub(super) deletes: Option<Arc<DataFile>>,
    pub(super) may_have_new_deletes: bool,
}

/// A stored column's id and type, and the decimal scale with which it is published.
type Values = (ColumnId, SqlType, Option<i8>);

/// Reads a segment through the node's cache.
pub(super) struct Reader<'a> {
    round: &'a Round<'a>,
    segment: &'a Arc<SegmentMeta>,
    footer: Arc<Footer>,
}

/// Returns those of `columns` that have values for a segment's rows: the columns that it stores, and those added later with a default.
pub(super) fn with_values<'a>(segment: &'a SegmentMeta, columns: &'a [ColumnDef]) -> impl Iterator<Item = &'a ColumnDef> {
    columns.iter().filter(|column| has_values(segment, column))
}

fn has_values(segment: &SegmentMeta, column: &ColumnDef) -> bool {
    column.missing.is_some() || segment.column_ordinal(column.id).is_some()
}

fn values(column: &ColumnDef, scales: &Scales) -> Values {
    (column.id, column.ty, scales.get(&column.id).copied())
}

/// Whether a segment cannot itself be a file of the published table: readers would find a column under the wrong field id, or another
/// partition has the same file.
fn is_misplaced(segment: &SegmentMeta, source: &Source) -> bool {
    let is_stored = |column: &ColumnId| segment.column_ordinal(*column).is_some();
    source.repeated.contains(&segment.id)
        || source.field_ids.iter().any(|(column, field)| column != field && (is_stored(column) || is_stored(field)))
}

impl PublishedSegment {
    /// Whether the data file has what readers must find in each field. `scales` are by the source's column ids.
    pub(super) fn fits(&self, segment: &SegmentMeta, source: &Source, scales: &Scales) -> bool {
        let is_right = |column: &ColumnDef| {
            self.fields.get(&source.field_ids[&column.id]).copied() == has_values(segment, column).then(|| values(column, scales))
        };
        source.columns.iter().all(is_right) && (self.is_copy || !is_misplaced(segment, source))
    }

    /// Prepares a segment's Iceberg data file: checks the values, and writes a converted copy if needed.
    pub(super) async fn new(
        round: &Round<'_>,
        segment: &Arc<SegmentMeta>,
        source: &Source,
        scales: &Scales,
    ) -> Result<PublishedSegment, PublishError> {
        let (reader, columns) = (Reader::new(round, segment)?, with_values(segment, &source.columns).cloned().collect::<Vec<_>>());
        let suspects: Vec<ColumnDef> = columns.iter().filter(|column| may_be_misread(segment, column)).cloned().collect();
        let is_copy = !reader.footer.has_field_ids()
            || is_misplaced(segment, source)
            || columns.iter().any(|column| is_converted(column.ty) || segment.column_ordinal(column.id).is_none());
        let reading = if suspects.is_empty() { None } else { Some(round.begin_reading(segment).await?) };
        let misread = reader.misread(&suspects).await?;
        drop(reading);
        let data = match is_copy {
            true => reader.copy(source, &columns, scales).await?,
            false => DataFile::new(
                round.files.url(&SegmentMeta::object_key(segment.table, segment.id, segment.term)),
                segment.rows,
                segment.bytes,
            ),
        };
        let field_ids = columns.iter().map(|column| (column.id, as_published(column, source.field_ids[&column.id], scales).id));
        let data = Arc::new(data.with_statistics(segment, &columns, &field_ids.collect()));
        Ok(PublishedSegment {
            fields: columns.iter().map(|column| (source.field_ids[&column.id], values(column, scales))).collect(),
            data,
            is_copy,
            misread,
            deletes: None,
            may_have_new_deletes: true,
        })
    }

    /// Writes a new position delete file for the segment if more of its rows have been deleted.
    pub(super) async fn delete(
        &mut self,
        round: &Round<'_>,
        table: TableId,
        segment: &Arc<SegmentMeta>,
        deleted: &RowSet,
    ) -> Result<(), PublishError> {
        if self.may_have_new_deletes && deleted.any_in(segment.row_id_min..=segment.row_id_max) {
            let (ids, deleted) = (Reader::new(round, segment)?.row_ids().await?, deleted.clone());
            let (url, data) = (round.files.new_url(table, round.view.lsn, ("data", "deletes.parquet")), self.data.clone());
            let known = self.deletes.as_ref().map_or(0, |file| file.rows);
            let made = task::blocking(move || {
                let positions: Vec<i64> =
                    (0..).zip(deleted.absent_of(&ids)).filter(|(_, is_live)| !is_live).map(|(position, _)| position).collect();
                (positions.len() as u64 > known).then(|| position_deletes(url, &data, &positions)).transpose()
            });
            if let Some((file, bytes)) = made.await? {
                round.files.put(&file.path, bytes).await?;
                self.deletes = Some(Arc::new(file));
            }
        }
        self.may_have_new_deletes = false;
        Ok(())
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(round: &'a Round<'a>, segment: &'a Arc<SegmentMeta>) -> Result<Reader<'a>, PublishError> {
        Ok(Reader { round, segment, footer: Arc::new(Footer::parse(segment).map_err(unreadable)?) })
    }

    /// Writes a converted copy of the segment with the same rows in the same order. The name is derived from the content, so the next
    /// leader reuses the copy, and a partition shares it with its parent.
    async fn copy(&self, source: &Source, columns: &[ColumnDef], scales: &Scales) -> Result<DataFile, PublishError> {
        // A Parquet file without columns has no rows.
        let nulls = [ColumnDef::new(ColumnId(quire_segment::field_ids::LAST), "_quire_nothing", SqlType::Bool)];
        let (files, columns) = (self.round.files, if columns.is_empty() { &nulls } else { columns });
        let (table, mut contents, mut renumbered) = (source.def.id, vec![], BTreeMap::new());
        for column in columns {
            contents.extend(column.id.0.to_be_bytes());
            // No column's id begins with 0xfd, 0xfe or 0xff. The first mark sets a copy apart from that of a release before 0.5, in which a
            // measured numeric has the column's own id.
            contents.extend(is_measured(column.ty).then_some(0xfd));
            contents.extend(scales.get(&column.id).into_iter().flat_map(|scale| [0xff, *scale as u8]));
            if let Some(field) = source.field_ids.get(&column.id).filter(|field| **field != column.id) {
                contents.push(0xfe);
                contents.extend(field.0.to_be_bytes());
                renumbered.insert(column.id, *field);
            }
        }
        let url = format!("{}/data/{:016x}-{:016x}.parquet", files.location(table), self.segment.id.0, page_checksum(&contents));
        let bytes = match files.length(&url).await {
            Err(ObjectError::NotFound { .. }) => {
                let (segment, key) = (self.segment.clone(), files.begin(&url));
                self.convert(ConvertJob { segment, columns: columns.to_vec(), scales: scales.clone(), renumbered, key }).await?;
                files.length(&url).await?
            }
            found => found?,
        };
        Ok(DataFile::new(url, self.segment.rows, bytes))
    }

    async fn convert(&self, job: ConvertJob) -> Result<(), PublishError> {
        let mut attempts = self.round.publisher.workers.attempts(JobSize::of_conversion(self.segment));
        loop {
            let worker = if job.renumbered.is_empty() { attempts.next_worker().await } else { attempts.own_worker().await };
            self.round.check_time_for(self.segment)?;
            if attempts.run(worker, Work::Convert(job.clone())).await?.is_some() {
                return Ok(());
            }
        }
    }

    async fn misread(&self, columns: &[ColumnDef]) -> Result<BTreeMap<ColumnId, RowSet>, PublishError> {
        let (mut positions, mut first) = (vec![], 0);
        for (row_group, meta) in self.segment.row_groups.iter().enumerate() {
            for (column, values) in columns.iter().zip(self.read(row_group, columns).await?) {
                positions.extend(misread_rows(&values, column.ty)?.into_iter().map(|row| (column.id, first + row)));
            }
            first += meta.rows as usize;
        }
        let ids = if positions.is_empty() { vec![] } else { self.row_ids().await? };
        let mut misread: BTreeMap<ColumnId, RowSet> = BTreeMap::new();
        for (column, position) in positions {
            misread.entry(column).or_default().insert(RowId(ids[position] as u64));
        }
        Ok(misread)
    }

    pub(super) async fn row_ids(&self) -> Result<Vec<i64>, PublishError> {
        if let RowIds::Base(base) = self.segment.row_ids {
            return Ok((base.0 as i64..).take(self.segment.rows as usize).collect());
        }
        let (column, mut ids) = ([ColumnDef::new(ROW_ID_COLUMN, "", SqlType::Int8)], vec![]);
        for row_group in 0..self.segment.row_groups.len() {
            ids.extend_from_slice(self.read(row_group, &column).await?[0].as_primitive::<Int64Type>().values());
        }
        Ok(ids)
    }

    pub(super) async fn read(&self, row_group: usize, columns: &[ColumnDef]) -> Result<Vec<ArrayRef>, PublishError> {
        self.round.publisher.pages.decoded((self.segment, &self.footer), row_group, columns).await.map_err(unreadable)
    }
}
