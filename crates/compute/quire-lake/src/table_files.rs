//! A foreign table with one listing of its files: prunes the files, describes the rest as segments, and samples columns.
//!
//! A table whose files are all described is planned like one of Quire's own, and its plans are cached. A table with partitions is described
//! only for each scan, after the scan's conditions have excluded files.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::Array;
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use datafusion::physical_expr::PhysicalExpr;
use futures::future::try_join_all;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_operators::errors::datafusion_error;
use quire_scan::{NULLS_UNKNOWN, unpruned_row_groups};
use quire_segment::{distinct_estimate, sketch, unpack};
use quire_table::foreign::{ForeignRows, ForeignView};
use quire_types::{
    ColumnDef, ConstraintDef, ConstraintKind, PageMeta, RowGroupMeta, RowId, RowIds, RowSet, ScanExtent, SegmentMeta, SqlType, TableDef,
    TableView,
};

use crate::Lake;
use crate::errors::{FILES_MAX, damaged, too_many_files};
use crate::estimates::{self, ColumnSample};
use crate::file_pages::FilePages;
use crate::key_columns::{Order, SliceBounds, order_of};
use crate::listing::{ColumnMatch, DataFile, Listing};
use crate::slices::{ScannedFile, SlicedFile, constant_page, nulls_of_part, segment_of, slices_of};

/// The most files of a table without partitions that are described before planning, although a manifest might exclude some.
const FEW_FILES: usize = 16;
/// The number of footers or deletes that one scan waits for at a time.
const READS_AT_ONCE: usize = 64;
/// The most pages that one scan describes, at about 100 bytes each: 30 billion rows of 20 columns.
const PAGES_MAX: u64 = 5_000_000;
/// The stored size of a value, for files whose rows nobody has counted.
const GUESSED_VALUE_BYTES: u64 = 4;

/// Some files of a table, described as segments.
#[derive(Clone)]
pub(crate) struct Described {
    view: Arc<TableView>,
    pages: Arc<FilePages>,
    /// The positions of the columns that are known to be unique and without NULLs.
    unique: Vec<usize>,
}

impl From<Described> for ForeignView {
    fn from(Described { view, pages, unique }: Described) -> ForeignView {
        ForeignView { table: pages.table.clone(), view, pages, unique }
    }
}

impl Described {
    /// Reads the footers of some files. The files get consecutive row ids, unless they are `numbered` already.
    pub(crate) async fn new(
        lake: &Arc<Lake>,
        location: &str,
        table: &Arc<TableDef>,
        matches: &[ColumnMatch],
        files: Vec<ScannedFile>,
        numbered: bool,
    ) -> Result<Described, SqlError> {
        let reads: Vec<_> = files.iter().map(|scanned| lake.footer(location, &scanned.file).boxed()).collect();
        let footers: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
        let slices = footers.iter().map(|footer| slices_of(footer)).fold(0, u64::saturating_add);
        if slices.saturating_mul(table.columns.len().max(1) as u64) > PAGES_MAX {
            let message = format!("the files of \"{}\" have more than {PAGES_MAX} column pages", table.name);
            let hint = "Give a narrower path, fewer columns, or a condition on a partition's column.";
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_hint(hint));
        }
        let mut sliced = HashMap::new();
        let mut segments = vec![];
        let mut next_row = 0;
        for (mut scanned, footer) in files.into_iter().zip(footers) {
            quire_kit::cancel::check()?;
            if !numbered {
                scanned.first_row = next_row;
            }
            let file = SlicedFile::new(location, table, matches, scanned, footer)?;
            next_row = file.scanned.first_row + file.segment.rows;
            segments.push(file.segment.clone());
            if let Some(twice) = sliced.insert(file.segment.id, Arc::new(file)) {
                return Err(damaged(&twice.scanned.file.path, "the table lists it twice"));
            }
        }
        let view = TableView { next_row_id: RowId(next_row), segments: Arc::new(segments), ..TableView::default() };
        let pages = FilePages {
            lake: lake.clone(),
            location: location.into(),
            table: table.clone(),
            matches: matches.to_vec(),
            files: sliced,
            slices,
        };
        Ok(Described { view: Arc::new(view), pages: Arc::new(pages), unique: vec![] })
    }

    /// Returns the same files under a definition that knows more about them. `bounds` are those of a new clustering column in each file.
    fn redefined(&self, table: TableDef, bounds: Option<Vec<SliceBounds>>, unique: Vec<usize>) -> Result<Described, SqlError> {
        let FilePages { lake, location, matches, files, slices, .. } = self.pages.as_ref();
        let table = Arc::new(table);
        let mut bounds = bounds.into_iter().flatten();
        let mut sliced = HashMap::new();
        let mut segments = vec![];
        for segment in self.view.segments.iter() {
            let SlicedFile { scanned, footer, .. } = files[&segment.id].as_ref();
            let key_bounds = bounds.next().unwrap_or_else(|| scanned.key_bounds.clone());
            let file = SlicedFile::new(location, &table, matches, ScannedFile { key_bounds, ..scanned.clone() }, footer.clone())?;
            segments.push(file.segment.clone());
            sliced.insert(file.segment.id, Arc::new(file));
        }
        let view = TableView { segments: Arc::new(segments), ..TableView::clone(&self.view) };
        let pages =
            FilePages { lake: lake.clone(), location: location.clone(), table, matches: matches.clone(), files: sliced, slices: *slices };
        Ok(Described { view: Arc::new(view), pages: Arc::new(pages), unique })
    }

    /// Returns the file with the most rows, which is the one that is sampled.
    fn largest(&self) -> Option<&Arc<SlicedFile>> {
        let segment = self.view.segments.iter().rev().filter(|segment| segment.rows > 0).max_by_key(|segment| segment.rows)?;
        self.pages.files.get(&segment.id)
    }
}

/// A foreign table with the files that one listing has found.
pub(crate) struct TableFiles {
    lake: Arc<Lake>,
    location: String,
    pub(crate) table: Arc<TableDef>,
    pub(crate) listing: Arc<Listing>,
    /// What paths and manifests say about the files, as a segment with a row group for each.
    outline: SegmentMeta,
    /// All files, once their footers have been read.
    whole: Mutex<Option<Described>>,
    /// The positions of the columns whose order has not been examined.
    unexamined: Mutex<Vec<usize>>,
    estimates: Mutex<Estimates>,
}

#[derive(Default)]
struct Estimates {
    sampled: Option<Arc<SlicedFile>>,
    /// The samples by the position of the column; `None` for a column that has no sketch.
    samples: HashMap<usize, Option<ColumnSample>>,
    statistics: Option<Arc<Statistics>>,
}

fn outline(table: &TableDef, listing: &Listing) -> SegmentMeta {
    let mut is_known = vec![false; table.columns.len()];
    for data in &listing.files {
        let known = data.constants.iter().map(|(column, _)| *column).chain(data.bounds.iter().map(|bounds| bounds.column));
        known.for_each(|column| is_known[column] = true);
    }
    let columns: Vec<(usize, &ColumnDef)> = table.columns.iter().enumerate().filter(|(position, _)| is_known[*position]).collect();
    let page = |data: &DataFile, position: usize, column: &ColumnDef| {
        if let Some((_, value)) = data.constants.iter().find(|(constant, _)| *constant == position) {
            return constant_page(column, value, 1);
        }
        let unknown = PageMeta { offset: 0, length: 0, checksum: 0, nulls: NULLS_UNKNOWN, min: None, max: None };
        let Some(bounds) = data.bounds.iter().find(|bounds| bounds.column == position) else { return unknown };
        PageMeta { nulls: nulls_of_part(bounds.nulls, data.rows, 1), min: bounds.min.clone(), max: bounds.max.clone(), ..unknown }
    };
    let file =
        |data: &DataFile| RowGroupMeta { rows: 1, pages: columns.iter().map(|(position, column)| page(data, *position, column)).collect() };
    let segment = segment_of(table, columns.iter().map(|(_, column)| *column), listing.files.iter().map(file).collect(), 0);
    SegmentMeta { row_ids: RowIds::Column, ..segment }
}

impl TableFiles {
    pub(crate) fn new(lake: Arc<Lake>, location: String, table: Arc<TableDef>, listing: Arc<Listing>) -> TableFiles {
        TableFiles {
            outline: outline(&table, &listing),
            unexamined: Mutex::new((0..table.columns.len()).collect()),
            lake,
            location,
            table,
            listing,
            whole: Mutex::default(),
            estimates: Mutex::default(),
        }
    }

    /// Estimates the size in memory, with the descriptions that the table may get.
    pub(crate) fn bytes(&self) -> usize {
        let stored: u64 = self.listing.files.iter().map(|data| data.file.bytes).fold(0, u64::saturating_add);
        let slices = (stored >> 22).saturating_add(self.listing.files.len() as u64);
        let pages = slices.saturating_mul(self.table.columns.len() as u64).min(PAGES_MAX);
        2 * self.listing.bytes() + 2 * pages as usize * size_of::<PageMeta>()
    }

    /// Describes all files, unless conditions may still spare the reading of footers, and examines the columns that queries have read.
    pub(crate) async fn describe_if_due(&self) -> Result<(), SqlError> {
        let files = &self.listing.files;
        let is_small = || files.len() <= FEW_FILES && files.iter().all(|data| data.constants.is_empty());
        let are_cached = || files.iter().all(|data| self.lake.cached_footer(&self.location, &data.file).is_some());
        if self.described().is_none() && files.len() <= FILES_MAX && (self.outline.columns.is_empty() || is_small() || are_cached()) {
            let described = self.describe(files.iter().collect()).await?;
            self.whole.lock().get_or_insert(described);
            self.estimates.lock().statistics = None;
        }
        self.examine_columns()
    }

    fn described(&self) -> Option<Described> {
        self.whole.lock().clone()
    }

    /// Notes what the columns have shown whose pages have all arrived in memory. The first sorted column becomes the table's clustering.
    fn examine_columns(&self) -> Result<(), SqlError> {
        let Some(mut unexamined) = self.unexamined.try_lock() else { return Ok(()) };
        let Some(whole) = self.described().filter(|whole| !whole.view.segments.is_empty()) else { return Ok(()) };
        let segments: Vec<&SegmentMeta> = whole.view.segments.iter().map(Arc::as_ref).collect();
        let mut table = Cow::Borrowed(whole.pages.table.as_ref());
        let mut key_bounds = None;
        let mut unique = whole.unique.clone();
        for position in std::mem::take(&mut *unexamined) {
            let column = &self.table.columns[position];
            match order_of(column, &segments, self.lake.pages.cache()) {
                Order::Unknown => unexamined.push(position),
                Order::None => {}
                Order::Unsorted => table.to_mut().columns[position].nullable = false,
                Order::Ascending { bounds, is_unique } => {
                    let table = table.to_mut();
                    table.columns[position].nullable = false;
                    unique.extend(is_unique.then_some(position));
                    if table.clustering.is_empty() {
                        table.clustering.push(column.id);
                        // A scan searches the sorted pages of an indexed column, and needs nothing else of the index.
                        let index = ConstraintKind::Index { columns: vec![column.id], unique: false, form: None };
                        table.constraints.push(ConstraintDef::new(format!("{}_order", column.name), index));
                        key_bounds = Some(bounds);
                    }
                }
            }
        }
        if let Cow::Owned(table) = table {
            let redefined = whole.redefined(table, key_bounds, unique)?;
            *self.whole.lock() = Some(redefined);
        }
        Ok(())
    }

    async fn describe(&self, files: Vec<&DataFile>) -> Result<Described, SqlError> {
        if files.len() > FILES_MAX {
            return Err(too_many_files());
        }
        let scanned = files.iter().map(|data| ScannedFile {
            file: data.file.clone(),
            constants: data.constants.clone(),
            first_row: 0,
            key_bounds: vec![],
            segment: None,
        });
        let mut described =
            Described::new(&self.lake, &self.location, &self.table, &self.listing.columns, scanned.collect(), false).await?;
        let mut reads = vec![];
        for (data, segment) in files.into_iter().zip(described.view.segments.iter().cloned()) {
            if !data.deletes.is_empty() {
                reads.push(self.lake.deleted_positions(&self.location, data).map(move |positions| (segment, positions)).boxed());
            }
        }
        let mut deleted = RowSet::default();
        let mut reads = stream::iter(reads).buffered(READS_AT_ONCE);
        while let Some((segment, positions)) = reads.next().await {
            deleted.extend(positions?.iter().take_while(|row| *row < segment.rows).map(|row| RowId(segment.row_id_min.0 + row)));
        }
        Arc::make_mut(&mut described.view).deleted = deleted;
        Ok(described)
    }

    /// Estimates the number of rows without the footers of all files.
    fn guessed_rows(&self, sampled: Option<&SlicedFile>) -> usize {
        let unsampled = (GUESSED_VALUE_BYTES * self.table.columns.len().max(1) as u64) as f64;
        let row_bytes = sampled.map_or(unsampled, |file| file.segment.bytes as f64 / file.segment.rows as f64);
        self.listing.files.iter().map(|data| data.rows.map_or(data.file.bytes as f64 / row_bytes, |rows| rows as f64)).sum::<f64>() as usize
    }
}

/// Whether the values of a type may be keys of joins or groups. Others are not worth a wait for their sample.
fn is_sampled(ty: SqlType) -> bool {
    ty.has_bounds() && !matches!(ty, SqlType::Bool | SqlType::Float4 | SqlType::Float8)
}

async fn sample_of(pages: &FilePages, file: &SlicedFile, column: &ColumnDef) -> Result<Option<ColumnSample>, SqlError> {
    let (page, ..) = pages.page(&file.segment, 0, column, ScanExtent::default()).await?;
    let values = unpack(&page, &column.ty.arrow()).map_err(|error| SqlError::internal(error.to_string()))?;
    let (min, max) = quire_segment::bounds(&values, column.ty);
    let span = estimates::span(min.as_ref(), max.as_ref());
    let count = (values.len() - values.null_count()) as f64;
    Ok(distinct_estimate([sketch(&values).as_ref()].into_iter()).map(|distinct| ColumnSample { values: count, distinct, span }))
}

#[async_trait]
impl ForeignRows for TableFiles {
    fn whole(&self) -> Option<ForeignView> {
        self.described().map(ForeignView::from)
    }

    async fn matching(&self, schema: &SchemaRef, filters: &[Arc<dyn PhysicalExpr>]) -> Result<ForeignView, SqlError> {
        let are_wanted = unpruned_row_groups(&self.table, schema, &self.outline, filters).map_err(datafusion_error)?;
        let files = self.listing.files.iter().zip(are_wanted).filter_map(|(data, is_wanted)| is_wanted.then_some(data)).collect();
        Ok(self.describe(files).await?.into())
    }

    async fn sample(&self, columns: &[usize]) -> Result<(), SqlError> {
        let is_due =
            |position: &usize| is_sampled(self.table.columns[*position].ty) && !self.estimates.lock().samples.contains_key(position);
        let due: Vec<usize> = columns.iter().copied().filter(is_due).collect();
        if due.is_empty() {
            return Ok(());
        }
        let described = match self.described() {
            Some(whole) => whole,
            None => self.describe(self.listing.files.iter().max_by_key(|data| data.file.bytes).into_iter().collect()).await?,
        };
        let Some(file) = described.largest() else { return Ok(()) };
        let reads: Vec<_> = due.iter().map(|position| sample_of(&described.pages, file, &self.table.columns[*position]).boxed()).collect();
        let samples = try_join_all(reads).await?;
        let mut estimates = self.estimates.lock();
        estimates.samples.extend(due.into_iter().zip(samples));
        estimates.sampled = Some(file.clone());
        estimates.statistics = None;
        Ok(())
    }

    fn statistics(&self) -> Arc<Statistics> {
        let mut estimates = self.estimates.lock();
        if let Some(statistics) = &estimates.statistics {
            return statistics.clone();
        }
        let whole = self.described();
        let sampled = estimates.sampled.as_ref().or_else(|| whole.as_ref()?.largest()).map(Arc::as_ref);
        // The count is inexact even for a described table, which may have been undescribed when a statement began.
        let (rows, segments) = match &whole {
            Some(whole) => (whole.view.row_count() as usize, whole.view.segments.iter().map(Arc::as_ref).collect()),
            None => (self.guessed_rows(sampled), vec![&self.outline]),
        };
        let samples: Vec<_> = (0..self.table.columns.len()).map(|column| estimates.samples.get(&column).copied().flatten()).collect();
        let statistics = Arc::new(estimates::statistics(&self.table, Precision::Inexact(rows), &segments, sampled, &samples));
        estimates.statistics.insert(statistics).clone()
    }
}
