//! Picks scattered rows out of segments. Each value needs a strip of some kilobytes, which thus never crosses the network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow::datatypes::Schema;
use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_kit::task;
use quire_segment::{Directory, Footer, Pick, SegmentError, encode_rows};
use quire_types::{ColumnId, PageError, PageRead, READ_BYTES_MAX, SegmentId, SegmentMeta, SqlType, bytes_of, concatenated};
use tokio::sync::Semaphore;

use crate::pages::{PageStore, ReadPart};
use crate::rpc::scans::field;

/// Requests that are served at once, each with up to [`READ_BYTES_MAX`] in memory. Others wait.
const OPEN_MAX: usize = 16;
/// Rows times columns of a request; and the values that it may decode for them, which take some tens of milliseconds.
const VALUES_MAX: usize = 1 << 17;
const DECODED_VALUES_MAX: usize = 16 << 20;
/// A reply of so many bytes is encoded sooner than another thread could begin.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// Footers and directories in memory: enough for some 300 million rows.
const OPENED_BYTES_MAX: usize = 128 << 20;
/// A parsed footer takes about so many times its bytes.
const FOOTER_GROWTH: usize = 8;

/// Why rows were not picked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PickError {
    /// Bytes cannot be read.
    #[error(transparent)]
    Page(#[from] PageError),
    /// The request does not fit the segment.
    #[error(transparent)]
    Segment(#[from] SegmentError),
}

pub(crate) struct Picker {
    store: Arc<PageStore>,
    open: Semaphore,
    /// Bounds the threads that decode strips from the cache.
    decoders: Semaphore,
    opened: Mutex<OpenedSegments>,
}

#[derive(Default)]
struct OpenedSegments {
    segments: BTreeMap<SegmentId, Arc<Opened>>,
    bytes: usize,
}

struct Opened {
    footer: Footer,
    directory: Option<Directory>,
    bytes: usize,
}

/// What is read of one segment.
struct Plan {
    segment: Arc<SegmentMeta>,
    opened: Arc<Opened>,
    rows: usize,
    /// For each column; `None` if the segment lacks it.
    columns: Vec<Option<Vec<Pick>>>,
}

impl Plan {
    fn picks(&self) -> impl Iterator<Item = &Pick> {
        self.columns.iter().flatten().flatten()
    }

    fn reads(&self) -> impl Iterator<Item = PageRead> {
        self.picks().flat_map(|pick| [Some(pick.read), pick.dictionary]).flatten()
    }

    /// The values of each column. `None` if the reply gets too long.
    fn values(&self, reply: &Reply, read: ReadPart<'_>) -> Result<Option<Vec<ArrayRef>>, PickError> {
        let mut columns = Vec::with_capacity(self.columns.len());
        for (picks, (_, ty)) in self.columns.iter().zip(&reply.columns) {
            let mut values = vec![];
            for pick in picks.iter().flatten() {
                let (strip, dictionary) = (read(&pick.read)?, pick.dictionary.as_ref().map(&mut *read).transpose()?);
                let picked = pick.values(&self.opened.footer, &self.segment, *ty, strip, dictionary)?;
                // Views keep all that was decoded with them, and may repeat a long value.
                let bytes = bytes_of(&picked).max(picked.get_buffer_memory_size() / 4);
                if reply.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > READ_BYTES_MAX {
                    return Ok(None);
                }
                values.push(picked);
            }
            columns.push(if values.is_empty() {
                new_null_array(&ty.arrow(), self.rows)
            } else {
                concatenated(&values).map_err(SegmentError::from)?
            });
        }
        Ok(Some(columns))
    }
}

/// What the segments of one request share.
struct Reply {
    columns: Vec<(ColumnId, SqlType)>,
    /// The size of the values so far.
    bytes: AtomicUsize,
}

impl Reply {
    fn encode(&self, segments: &[Vec<ArrayRef>]) -> Result<Bytes, SegmentError> {
        let schema = Arc::new(Schema::new(self.columns.iter().map(|(id, ty)| field(*id, *ty)).collect::<Vec<_>>()));
        let column = |at: usize| concatenated(&segments.iter().map(|columns| columns[at].clone()).collect::<Vec<_>>());
        encode_rows(&RecordBatch::try_new(schema, (0..self.columns.len()).map(column).collect::<Result<_, _>>()?)?)
    }
}

impl Picker {
    pub(crate) fn new(store: Arc<PageStore>) -> Picker {
        Picker { store, open: Semaphore::new(OPEN_MAX), decoders: Semaphore::new(OPEN_MAX), opened: Mutex::default() }
    }

    /// The rows at ascending positions of segments, encoded like delta rows; `None` if that is too much work.
    pub(crate) async fn pick(
        &self,
        rows: Vec<(Arc<SegmentMeta>, Vec<u32>)>,
        columns: Vec<(ColumnId, SqlType)>,
    ) -> Result<Option<Bytes>, PickError> {
        if !(1..=VALUES_MAX).contains(&(columns.len() * rows.iter().map(|(_, positions)| positions.len().max(1)).sum::<usize>())) {
            return Ok(None);
        }
        let _turn = self.open.acquire().await.expect("the semaphore is never closed");
        let plans: Vec<_> = rows.into_iter().map(|(segment, positions)| self.plan(segment, positions, &columns)).collect();
        let plans = try_join_all(plans).await?;
        let decoded: usize = plans.iter().flat_map(Plan::picks).map(Pick::decoded_rows).sum();
        if decoded > DECODED_VALUES_MAX
            || plans.iter().flat_map(Plan::reads).map(|read| read.length as usize).sum::<usize>() > READ_BYTES_MAX
        {
            return Ok(None);
        }
        let reply = Arc::new(Reply { columns, bytes: AtomicUsize::new(0) });
        let segments: Vec<_> = plans.into_iter().map(|plan| self.values(Arc::new(plan), reply.clone())).collect();
        let segments: Option<Vec<_>> = try_join_all(segments).await?.into_iter().collect();
        let Some(segments) = segments else { return Ok(None) };
        let is_small = reply.bytes.load(Ordering::Relaxed) <= INLINE_BYTES_MAX;
        let encode = move || reply.encode(&segments);
        Ok(Some(if is_small { encode()? } else { task::blocking(encode).await? }))
    }

    /// From a directory, each strip is decoded as soon as it is read, while the processor's cache has it.
    async fn values(&self, plan: Arc<Plan>, reply: Arc<Reply>) -> Result<Option<Vec<ArrayRef>>, PickError> {
        let (first, shared) = (plan.reads().next(), (plan.clone(), reply.clone()));
        if let Some(first) = first
            && let Some(values) = self.store.read_directly(&first, move |read| shared.0.values(&shared.1, read).ok()).await
        {
            return Ok(values);
        }
        let parts: Vec<_> = plan.reads().map(|read| self.store.read(read)).collect();
        let mut parts = try_join_all(parts).await?.into_iter();
        let _turn = self.decoders.acquire().await.expect("the semaphore is never closed");
        task::blocking(move || plan.values(&reply, &mut |_| Ok(parts.next().expect("each read has its bytes").0))).await
    }

    async fn plan(&self, segment: Arc<SegmentMeta>, positions: Vec<u32>, columns: &[(ColumnId, SqlType)]) -> Result<Plan, PickError> {
        let known = self.opened.lock().segments.get(&segment.id).cloned();
        let opened = match known {
            Some(opened) => opened,
            None => Box::pin(self.open(&segment)).await?,
        };
        let picks = |id: ColumnId| segment.column_ordinal(id).map(|_| Pick::plan(&segment, opened.directory.as_ref(), id, &positions));
        let columns = columns.iter().map(|(id, _)| picks(*id).transpose()).collect::<Result<_, _>>()?;
        Ok(Plan { segment, opened, rows: positions.len(), columns })
    }

    async fn open(&self, segment: &SegmentMeta) -> Result<Arc<Opened>, PickError> {
        let footer = Footer::parse(segment)?;
        let directory = match footer.directory(segment) {
            Some(read) => Some(self.store.read_part(read).await?.0),
            None => None,
        };
        let bytes = FOOTER_GROWTH * segment.footer.len() + directory.as_ref().map_or(0, Bytes::len);
        let opened = Arc::new(Opened { footer, directory: directory.map(Directory::new).transpose()?, bytes });
        self.opened.lock().insert(segment.id, opened.clone());
        Ok(opened)
    }
}

impl OpenedSegments {
    /// Ids are random, so the neighbours that make room are a random choice.
    fn insert(&mut self, id: SegmentId, opened: Arc<Opened>) {
        self.bytes += opened.bytes;
        while self.bytes > OPENED_BYTES_MAX
            && let Some(next) = self.segments.range(id..).next().or(self.segments.first_key_value()).map(|(next, _)| *next)
        {
            self.bytes -= self.segments.remove(&next).map_or(0, |old| old.bytes);
        }
        self.bytes -= self.segments.insert(id, opened).map_or(0, |old| old.bytes);
    }
}
