//! Picks scattered rows out of segments on the storage node. Each value needs a strip of some kilobytes, which thus never crosses the
//! network.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow::datatypes::Schema;
use bytes::Bytes;
use futures::future::try_join_all;
use quire_cache::MemoryCache;
use quire_kit::task;
use quire_segment::{Directory, Footer, Pick, PickedColumn, RowDecoder, SegmentError, StripDictionary, encode_rows};
use quire_types::{ColumnId, PageError, PageId, PageRead, READ_BYTES_MAX, SegmentId, SegmentMeta, SqlType, concatenated};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::pages::{PageStore, ReadPart, SHORT_WORK_BYTES_MAX};
use crate::rpc::scans::field;

/// The maximum number of concurrent requests that fetch rows by position, each with up to [`READ_BYTES_MAX`] in memory. Further requests
/// wait.
const OPEN_MAX: usize = 16;
/// The maximum rows times columns of one request that fetches rows by position. `DECODED_VALUES_MAX` bounds the values decoded for the
/// request, which take some tens of milliseconds.
const VALUES_MAX: usize = 1 << 17;
const DECODED_VALUES_MAX: usize = 16 << 20;
/// The maximum size of a reply that is encoded inline, which is faster than handing it to another thread.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// The capacity of the cache of segment footers and directories of Parquet data pages: enough for some 300 million rows.
const OPENED_BYTES_MAX: usize = 128 << 20;
/// The capacity of the cache of Parquet dictionaries. Decompressing one dictionary can take as long as fetching a hundred values by
/// position.
const DICTIONARIES_BYTES_MAX: usize = 64 << 20;
/// The maximum number of Parquet data pages that a request for rows by position may read and still be served inline on a runtime thread.
const SHORT_WORK_STRIPS_MAX: usize = 64;
const SHORT_WORK_VALUES_MAX: usize = 128 << 10;
/// The approximate ratio of a parsed footer's memory to its encoded size.
const FOOTER_GROWTH: usize = 8;

/// The reason that a request for rows by position failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PickError {
    /// A part of the segment could not be read.
    #[error(transparent)]
    Page(#[from] PageError),
    /// The request for rows by position does not fit the segment.
    #[error(transparent)]
    Segment(#[from] SegmentError),
}

pub(crate) struct Picker {
    pub(crate) store: Arc<PageStore>,
    open: Semaphore,
    /// Bounds the threads that decode Parquet data pages from the cache.
    decoders: Semaphore,
    opened: MemoryCache<SegmentId, OpenSegment>,
    dictionaries: Dictionaries,
}

type Dictionaries = Arc<MemoryCache<PageId, StripDictionary>>;

/// A segment's parsed footer and its directory of Parquet data pages.
pub(crate) struct OpenSegment {
    /// The metadata against which the footer was validated.
    segment: Arc<SegmentMeta>,
    pub(crate) footer: Footer,
    directory: Option<Directory>,
    marks: OnceLock<Option<RecordBatch>>,
    bytes: usize,
}

impl OpenSegment {
    /// Returns the sampled values of the leading columns that the segment is sorted by, if the segment has any.
    pub(crate) fn marks(&self) -> Result<Option<&RecordBatch>, SegmentError> {
        if let (None, Some(directory)) = (self.marks.get(), &self.directory) {
            let marks = directory.marks(&RowDecoder::default())?;
            self.marks.get_or_init(|| marks);
        }
        Ok(self.marks.get().and_then(Option::as_ref))
    }
}

/// The Parquet data pages and dictionaries that a request for rows by position reads from one segment.
struct Plan {
    segment: Arc<SegmentMeta>,
    opened: Arc<OpenSegment>,
    rows: usize,
    /// The reads of Parquet data pages for each requested column; `None` if the segment lacks the column.
    columns: Vec<Option<Vec<Pick>>>,
    /// The Parquet dictionaries that were already cached when the reads of a segment were planned.
    dictionaries: HashMap<PageId, Arc<StripDictionary>>,
}

impl Plan {
    fn picks(&self) -> impl Iterator<Item = &Pick> {
        self.columns.iter().flatten().flatten()
    }

    /// Returns the reads needed to fetch rows from one segment: every Parquet data page, and each uncached dictionary once.
    fn reads(&self) -> impl Iterator<Item = PageRead> {
        let lacking = self.picks().filter_map(|pick| pick.dictionary).filter(|read| !self.dictionaries.contains_key(&read.page));
        let lacking: BTreeMap<_, _> = lacking.map(|read| (read.offset, read)).collect();
        self.picks().map(|pick| pick.read).chain(lacking.into_values())
    }

    fn dictionary(&self, pick: &Pick, kept: &Dictionaries, read: ReadPart<'_>) -> Result<Option<Arc<StripDictionary>>, PickError> {
        let Some(stored) = &pick.dictionary else { return Ok(None) };
        Ok(Some(match self.dictionaries.get(&stored.page).cloned().or_else(|| kept.get(&stored.page)) {
            Some(dictionary) => dictionary,
            None => kept.insert(stored.page, pick.open_dictionary(&self.opened.footer, read(stored)?)?),
        }))
    }

    /// Reads and decodes the requested values of one segment. Returns `None` if the reply would exceed its size limit.
    fn values(&self, reply: &Reply, read: ReadPart<'_>) -> Result<Option<Values>, PickError> {
        let reserved = Cell::new(0);
        let values = self.gather(reply, read, &|bytes| {
            reserved.set(reserved.get() + bytes);
            reply.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= READ_BYTES_MAX
        });
        if values.is_err() {
            // The next attempt reserves them again.
            reply.bytes.fetch_sub(reserved.get(), Ordering::Relaxed);
        }
        values
    }

    fn gather(&self, reply: &Reply, read: ReadPart<'_>, reserve: &dyn Fn(usize) -> bool) -> Result<Option<Values>, PickError> {
        let mut columns = Vec::with_capacity(self.columns.len());
        for (picks, (_, ty)) in self.columns.iter().zip(&reply.columns) {
            let mut column = PickedColumn::new(&self.opened.footer, &self.segment, *ty);
            for pick in picks.iter().flatten() {
                let dictionary = self.dictionary(pick, &reply.dictionaries, read)?;
                if !column.append(pick, read(&pick.read)?, dictionary.as_deref(), reserve)? {
                    return Ok(None);
                }
            }
            let arrays = column.finish()?;
            columns.push(if arrays.is_empty() { vec![new_null_array(&ty.arrow(), self.rows)] } else { arrays });
        }
        Ok(Some(columns))
    }
}

/// The values picked from one segment, as a list of arrays for each column.
type Values = Vec<Vec<ArrayRef>>;

/// The state shared by all segments of one request for rows by position.
struct Reply {
    columns: Vec<(ColumnId, SqlType)>,
    /// The size of the values collected for the reply so far.
    bytes: AtomicUsize,
    is_short_work: bool,
    dictionaries: Dictionaries,
}

impl Reply {
    fn encode(&self, segments: &[Values]) -> Result<Bytes, SegmentError> {
        let schema = Arc::new(Schema::new(self.columns.iter().map(|(id, ty)| field(*id, *ty)).collect::<Vec<_>>()));
        let column = |at: usize| concatenated(&segments.iter().flat_map(|columns| &columns[at]).cloned().collect::<Vec<_>>());
        encode_rows(&RecordBatch::try_new(schema, (0..self.columns.len()).map(column).collect::<Result<_, _>>()?)?)
    }
}

impl Picker {
    pub(crate) fn new(store: Arc<PageStore>) -> Picker {
        Picker {
            store,
            open: Semaphore::new(OPEN_MAX),
            decoders: Semaphore::new(OPEN_MAX),
            opened: MemoryCache::new(OPENED_BYTES_MAX, |opened: &OpenSegment| opened.bytes),
            dictionaries: Arc::new(MemoryCache::new(DICTIONARIES_BYTES_MAX, StripDictionary::bytes)),
        }
    }

    /// Fetches the rows at ascending positions of segments, encoded like delta rows. Returns `None` if the request exceeds the work limits.
    pub(crate) async fn pick(
        &self,
        rows: Vec<(Arc<SegmentMeta>, Vec<u32>)>,
        columns: Vec<(ColumnId, SqlType)>,
    ) -> Result<Option<Bytes>, PickError> {
        let _turn = self.turn().await;
        let Some((reply, segments)) = self.picked(rows, columns).await? else { return Ok(None) };
        let is_small = reply.bytes.load(Ordering::Relaxed) <= INLINE_BYTES_MAX;
        let encode = move || reply.encode(&segments);
        Ok(Some(if is_small { encode()? } else { task::blocking(encode).await? }))
    }

    /// Fetches columns of a segment's rows at ascending positions. Returns `None` if the request exceeds the work limits.
    pub(crate) async fn columns(
        &self,
        segment: &Arc<SegmentMeta>,
        positions: Vec<u32>,
        columns: &[(ColumnId, SqlType)],
    ) -> Result<Option<Vec<ArrayRef>>, PickError> {
        let _turn = self.turn().await;
        let Some((_, segments)) = self.picked(vec![(segment.clone(), positions)], columns.to_vec()).await? else { return Ok(None) };
        let columns: Result<_, _> = segments.iter().flatten().map(|arrays| concatenated(arrays)).collect();
        Ok(Some(columns.map_err(SegmentError::from)?))
    }

    async fn turn(&self) -> SemaphorePermit<'_> {
        self.open.acquire().await.expect("the semaphore is never closed")
    }

    async fn picked(
        &self,
        rows: Vec<(Arc<SegmentMeta>, Vec<u32>)>,
        columns: Vec<(ColumnId, SqlType)>,
    ) -> Result<Option<(Arc<Reply>, Vec<Values>)>, PickError> {
        if !(1..=VALUES_MAX).contains(&(columns.len() * rows.iter().map(|(_, positions)| positions.len().max(1)).sum::<usize>())) {
            return Ok(None);
        }
        let plans: Vec<_> = rows.into_iter().map(|(segment, positions)| self.plan(segment, positions, &columns)).collect();
        let plans = try_join_all(plans).await?;
        let decoded: usize = plans.iter().flat_map(Plan::picks).map(Pick::decoded_rows).sum();
        let (strips, bytes) =
            plans.iter().flat_map(Plan::reads).fold((0, 0), |(count, bytes), read| (count + 1, bytes + read.length as usize));
        if decoded > DECODED_VALUES_MAX || bytes > READ_BYTES_MAX {
            return Ok(None);
        }
        let is_short_work = strips <= SHORT_WORK_STRIPS_MAX && decoded <= SHORT_WORK_VALUES_MAX && bytes <= SHORT_WORK_BYTES_MAX;
        let reply = Arc::new(Reply { columns, bytes: AtomicUsize::new(0), is_short_work, dictionaries: self.dictionaries.clone() });
        let segments: Vec<_> = plans.into_iter().map(|plan| self.values(Arc::new(plan), reply.clone())).collect();
        let segments: Option<Vec<_>> = try_join_all(segments).await?.into_iter().collect();
        Ok(segments.map(|segments| (reply, segments)))
    }

    /// Reads and decodes one segment's requested values. From a local directory, each Parquet data page is decoded as soon as it is read,
    /// while it is in the CPU cache.
    async fn values(&self, plan: Arc<Plan>, reply: Arc<Reply>) -> Result<Option<Values>, PickError> {
        let (reads, shared) = (plan.reads().collect::<Vec<_>>(), (plan.clone(), reply.clone()));
        if let Some(values) = self.store.read_directly(&reads, reply.is_short_work, move |read| shared.0.values(&shared.1, read).ok()).await
        {
            return Ok(values);
        }
        let parts: Vec<_> = reads.iter().map(|read| self.store.read(*read)).collect();
        let parts = try_join_all(parts).await?;
        let parts: HashMap<PageId, _> = reads.iter().map(|read| read.page).zip(parts).collect();
        let _turn = self.decoders.acquire().await.expect("the semaphore is never closed");
        task::blocking(move || plan.values(&reply, &mut |read| Ok(parts[&read.page].0.clone()))).await
    }

    async fn plan(&self, segment: Arc<SegmentMeta>, positions: Vec<u32>, columns: &[(ColumnId, SqlType)]) -> Result<Plan, PickError> {
        let opened = self.opened(&segment).await?;
        let picks = |id: ColumnId| segment.column_ordinal(id).map(|_| Pick::plan(&segment, opened.directory.as_ref(), id, &positions));
        let columns = columns.iter().map(|(id, _)| picks(*id).transpose()).collect::<Result<_, _>>()?;
        let mut plan = Plan { segment, opened, rows: positions.len(), columns, dictionaries: HashMap::new() };
        let known = |read: PageRead| Some((read.page, self.dictionaries.get(&read.page)?));
        plan.dictionaries = plan.picks().filter_map(|pick| known(pick.dictionary?)).collect();
        Ok(plan)
    }

    /// Returns a segment's footer and directory, from the cache if it has them.
    pub(crate) async fn opened(&self, segment: &Arc<SegmentMeta>) -> Result<Arc<OpenSegment>, PickError> {
        // Callers may describe one segment in different ways.
        match self.opened.get(&segment.id).filter(|opened| Arc::ptr_eq(&opened.segment, segment) || opened.segment == *segment) {
            Some(opened) => Ok(opened),
            None => Box::pin(self.open(segment)).await,
        }
    }

    async fn open(&self, segment: &Arc<SegmentMeta>) -> Result<Arc<OpenSegment>, PickError> {
        let footer = Footer::parse(segment)?;
        let directory = match footer.directory(segment) {
            Some(read) => Some(self.store.read_part(read).await?.0),
            None => None,
        };
        let bytes = FOOTER_GROWTH * segment.footer.len() + directory.as_ref().map_or(0, Bytes::len);
        let directory = directory.map(Directory::new).transpose()?;
        Ok(self.opened.insert(segment.id, OpenSegment { segment: segment.clone(), footer, directory, marks: OnceLock::new(), bytes }))
    }
}
