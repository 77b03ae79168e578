//! Measures the live values of numerics without a fixed scale, which decide the decimal type that readers see.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_iceberg::{NumericSize, Scales, is_measured};
use quire_kit::task;
use quire_types::{ColumnDef, ColumnId, RowId, RowSet, SegmentMeta};

use super::segment::{Reader, with_values};
use super::{PublishError, Round};

/// The digits that the values of each numeric column need.
pub(super) type Sizes = BTreeMap<ColumnId, NumericSize>;

/// Raises the digit counts of the columns in `sizes` to cover `more`.
pub(super) fn widen<'a>(sizes: &mut Sizes, more: impl Iterator<Item = (&'a ColumnId, &'a NumericSize)>) {
    for (column, size) in more {
        sizes.entry(*column).and_modify(|total| *total = total.union(*size));
    }
}

pub(super) fn choose_scales(sizes: &Sizes, earlier: &Scales) -> Scales {
    sizes.iter().filter_map(|(column, size)| Some((*column, size.scale(earlier.get(column).copied())?))).collect()
}

/// The digits needed by the live values of one segment's numeric columns.
#[derive(Default)]
pub(super) struct Measurement {
    pub(super) sizes: Sizes,
    /// The ids of the rows that raised the digit count of a numeric column. The counts stay valid while all of these rows are live.
    widest: RowSet,
}

impl Measurement {
    /// Measures the digits that the live values of a segment's numeric columns need.
    pub(super) async fn new(
        round: &Round<'_>,
        segment: &Arc<SegmentMeta>,
        columns: &[ColumnDef],
        deleted: &RowSet,
    ) -> Result<Measurement, PublishError> {
        let numerics: Vec<ColumnDef> = with_values(segment, columns).filter(|column| is_measured(column.ty)).cloned().collect();
        let mut measurement = Measurement::default();
        if numerics.is_empty() {
            return Ok(measurement);
        }
        let (_reading, reader) = (round.begin_reading(segment).await?, Reader::new(round, segment)?);
        let mut ids = reader.row_ids().await?.into_iter();
        for (row_group, meta) in segment.row_groups.iter().enumerate() {
            let ids: Vec<i64> = ids.by_ref().take(meta.rows as usize).collect();
            let (values, numerics, deleted) = (reader.read(row_group, &numerics).await?, numerics.clone(), deleted.clone());
            let measured = task::blocking(move || {
                for (column, values) in numerics.iter().zip(&values) {
                    measurement.add(column.id, NumericSize::of_rows(values), &ids, &deleted);
                }
                measurement
            });
            measurement = measured.await;
        }
        Ok(measurement)
    }

    fn add(&mut self, column: ColumnId, sizes: Vec<NumericSize>, ids: &[i64], deleted: &RowSet) {
        let total = self.sizes.entry(column).or_default();
        for (size, id) in sizes.into_iter().zip(ids) {
            let (wider, id) = (total.union(size), RowId(*id as u64));
            if wider != *total && !deleted.contains(id) {
                *total = wider;
                self.widest.insert(id);
            }
        }
    }

    /// Whether measuring a segment's numeric columns again would give the same digit counts.
    pub(super) fn is_current(&self, segment: &SegmentMeta, columns: &[ColumnDef], deleted: &RowSet) -> bool {
        with_values(segment, columns).all(|column| !is_measured(column.ty) || self.sizes.contains_key(&column.id))
            && !self.widest.iter().any(|row| deleted.contains(row))
    }
}
