//! Writes the rows of a stored table that are in no segment yet as one Iceberg data file.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quire_iceberg::{DataFile, DataWriter, NumericSize, Scales, as_published, is_measured, misread_rows};
use quire_kit::task;
use quire_types::{ColumnDef, ColumnId, page_checksum};

use super::numerics::{Sizes, choose_scales, widen};
use super::part::Source;
use super::{PublishError, Round, unreadable};
use crate::replica::Replica;
use crate::seal;

/// The Iceberg data file for a stored table's delta rows. All its column ids are field ids.
pub(super) struct Delta {
    source: Source,
    /// The file; `None` if no delta row is live.
    pub(super) file: Option<Arc<DataFile>>,
    /// The fields in which a reader would misread a row.
    pub(super) misread: BTreeSet<ColumnId>,
    /// The digits that the rows need.
    pub(super) sizes: Sizes,
    /// The decimal scales with which the file is written.
    scales: Scales,
}

impl Delta {
    /// Writes the file. `others` are the digit counts of the published table's other rows. The decimal scales are chosen here, so that the
    /// delta is seldom read twice.
    pub(super) async fn new(round: &Round<'_>, source: &Source, others: &Sizes, earlier: &Scales) -> Result<Delta, PublishError> {
        let (table, source) = (source.def.id, source.clone());
        let mut delta = Delta { source, file: None, misread: BTreeSet::new(), sizes: Sizes::new(), scales: Scales::new() };
        if delta.source.rows.delta.is_empty() {
            return Ok(delta);
        }
        let (replica, others, earlier) = (round.publisher.replica.clone(), others.clone(), earlier.clone());
        let reading = round.reading.lock().await;
        let made = task::blocking(move || delta.encode(&replica, others, &earlier).map(|encoded| (delta, encoded)));
        let (mut delta, (bytes, count)) = made.await?;
        drop(reading);
        if count == 0 {
            return Ok(delta);
        }
        let contents = (table, page_checksum(&bytes));
        delta.file = round.deltas.lock().get(&contents).cloned();
        if delta.file.is_none() {
            let url = round.files.new_url(table, round.view.lsn, ("data", "delta.parquet"));
            let file = Arc::new(DataFile::new(url, count, bytes.len() as u64));
            round.files.put(&file.path, bytes).await?;
            round.deltas.lock().insert(contents, file.clone());
            delta.file = Some(file);
        }
        Ok(delta)
    }

    /// Checks and measures the live rows. Returns them as Parquet, and their number.
    fn encode(&mut self, replica: &Replica, mut sizes: Sizes, earlier: &Scales) -> Result<(Bytes, u64), PublishError> {
        let Source { def, rows, columns, field_ids, .. } = &self.source;
        let mut batches = vec![];
        for batch in rows.delta.iter() {
            let bytes = replica.delta(def.id, batch.first).map_err(unreadable)?.ok_or_else(|| unreadable("a delta batch is gone"))?;
            batches.push((*batch, bytes));
        }
        let (live, _) = seal::rows::live(def, &batches, &rows.deleted).map_err(unreadable)?;
        let (mut fields, mut published) = (vec![], vec![]);
        for column in columns {
            let values = live.column(def.column_index(&column.name).expect("a source has only columns of its table"));
            let id = field_ids[&column.id];
            self.misread.extend(misread_rows(values, column.ty)?.first().map(|_| id));
            if is_measured(column.ty) {
                self.sizes.insert(id, NumericSize::of_rows(values).into_iter().fold(NumericSize::default(), NumericSize::union));
            }
            fields.push(ColumnDef { id, ..column.clone() });
            published.push(values.clone());
        }
        widen(&mut sizes, self.sizes.iter());
        self.scales = choose_scales(&sizes, earlier);
        let mut writer = DataWriter::new(&fields.iter().map(|field| as_published(field, field.id, &self.scales)).collect::<Vec<_>>())?;
        writer.write(&published)?;
        Ok((writer.finish()?, live.num_rows() as u64))
    }

    /// Whether the file has these rows and columns.
    pub(super) fn is_of(&self, source: &Source) -> bool {
        Arc::ptr_eq(&self.source.rows, &source.rows) && self.source.columns == source.columns && self.source.field_ids == source.field_ids
    }

    /// Whether the file can be read with these decimal scales.
    pub(super) fn fits(&self, scales: &Scales) -> bool {
        self.file.is_none() || self.scales == *scales
    }
}
