//! Prepares the data and delete files for the rows of one stored table: the published table itself, or one of its partitions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryStreamExt};
use quire_iceberg::{DataFile, Scales, is_measured};
use quire_types::{ColumnDef, ColumnId, RowSet, SegmentId, TableDef, TableView};

use super::delta::Delta;
use super::numerics::{Measurement, Sizes, widen};
use super::segment::PublishedSegment;
use super::{PublishError, Round, unreadable};

/// The number of segments of one stored table whose position deletes are written concurrently. Each holds 8 MiB of row ids.
const DELETES_AT_ONCE: usize = 4;

/// A stored table, and how its columns become the fields of a published table.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) def: Arc<TableDef>,
    pub(super) rows: Arc<TableView>,
    /// The stored table's definitions of the published columns, in the published order.
    pub(super) columns: Vec<ColumnDef>,
    /// The field id of each of `columns`, which is that of the published table's column of the same name.
    pub(super) field_ids: BTreeMap<ColumnId, ColumnId>,
    /// The segments that another partition already gives to the published table. Position deletes name their file by its path, so these
    /// need a copy.
    pub(super) repeated: HashSet<SegmentId>,
}

impl Source {
    /// Finds the published `fields` among a stored table's columns. `seen` collects the segments of the published table's sources.
    pub(super) fn new(
        (def, rows): (Arc<TableDef>, Arc<TableView>),
        fields: &[ColumnDef],
        seen: &mut HashSet<SegmentId>,
    ) -> Result<Source, PublishError> {
        let by_name: HashMap<&str, &ColumnDef> = def.columns.iter().map(|column| (column.name.as_str(), column)).collect();
        let (mut columns, mut field_ids) = (vec![], BTreeMap::new());
        for field in fields {
            let lacking = || unreadable(format!("partition \"{}\" has no column \"{}\" of the parent's type", def.name, field.name));
            let column = by_name.get(field.name.as_str()).copied().filter(|column| column.ty == field.ty).ok_or_else(lacking)?;
            field_ids.insert(column.id, field.id);
            columns.push(column.clone());
        }
        let repeated = rows.segments.iter().map(|segment| segment.id).filter(|id| !seen.insert(*id)).collect();
        Ok(Source { def, rows, columns, field_ids, repeated })
    }

    /// Converts decimal scales by field id into scales by the stored table's column ids.
    pub(super) fn own_scales(&self, scales: &Scales) -> Scales {
        self.field_ids.iter().filter_map(|(column, field)| Some((*column, *scales.get(field)?))).collect()
    }
}

/// The files that are ready for one stored table's share of the next snapshot. Finished work is kept on failure.
#[derive(Default)]
pub(super) struct Part {
    pub(super) segments: HashMap<SegmentId, PublishedSegment>,
    measurements: HashMap<SegmentId, Measurement>,
    /// The deleted rows that the prepared position delete files already cover.
    deleted: RowSet,
    pub(super) delta: Option<Delta>,
}

impl Part {
    pub(super) fn files(&self) -> impl Iterator<Item = &Arc<DataFile>> {
        let of_segments = self.segments.values().flat_map(|segment| segment.deletes.iter().chain([&segment.data]));
        of_segments.chain(self.delta.iter().flat_map(|delta| &delta.file))
    }

    /// Returns the fields in which a reader would misread a live row.
    pub(super) fn misread(&self, source: &Source) -> BTreeSet<ColumnId> {
        let of_segments = self.segments.values().flat_map(|segment| &segment.misread);
        let live = of_segments.filter(|(_, ids)| !source.rows.deleted.is_superset(ids));
        let fields = live.filter_map(|(column, _)| source.field_ids.get(column));
        fields.chain(self.delta.iter().flat_map(|delta| &delta.misread)).copied().collect()
    }

    /// Widens `sizes` by the digits that the live rows of all segments need, and by those of the delta if it has not changed.
    pub(super) async fn measure(&mut self, round: &Round<'_>, source: &Source, sizes: &mut Sizes) -> Result<(), PublishError> {
        let Source { rows, columns, field_ids, .. } = source;
        let ids: HashSet<SegmentId> = rows.segments.iter().map(|segment| segment.id).collect();
        self.measurements.retain(|id, _| ids.contains(id));
        self.delta = self.delta.take().filter(|delta| delta.is_of(source));
        if !columns.iter().any(|column| is_measured(column.ty)) {
            return Ok(());
        }
        for segment in rows.segments.iter() {
            if !self.measurements.get(&segment.id).is_some_and(|known| known.is_current(segment, columns, &rows.deleted)) {
                self.measurements.insert(segment.id, Measurement::new(round, segment, columns, &rows.deleted).await?);
            }
            let measured = self.measurements[&segment.id].sizes.iter();
            widen(sizes, measured.filter_map(|(column, size)| Some((field_ids.get(column)?, size))));
        }
        widen(sizes, self.delta.iter().flat_map(|delta| &delta.sizes));
        Ok(())
    }

    /// Prepares the data and delete files of the current segments. `scales` are by field id.
    pub(super) async fn prepare_segments(&mut self, round: &Round<'_>, source: &Source, scales: &Scales) -> Result<(), PublishError> {
        let (table, rows, scales) = (source.def.id, &source.rows, &source.own_scales(scales));
        let mut newly_deleted = rows.deleted.clone();
        newly_deleted.remove(&std::mem::replace(&mut self.deleted, rows.deleted.clone()));
        let metas: HashMap<SegmentId, _> = rows.segments.iter().map(|segment| (segment.id, segment)).collect();
        self.segments.retain(|id, known| metas.get(id).is_some_and(|segment| known.fits(segment, source, scales)));
        self.segments
            .iter_mut()
            .for_each(|(id, known)| known.may_have_new_deletes |= newly_deleted.any_in(metas[id].row_id_min..=metas[id].row_id_max));
        let new = rows.segments.iter().filter(|segment| !self.segments.contains_key(&segment.id));
        let prepare = |segment| PublishedSegment::new(round, segment, source, scales).map(move |made| Ok((segment.id, made?))).boxed();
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
}
