//! Picks scattered rows out of segments. Each value needs a strip of some kilobytes, which thus never crosses the network.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{RecordBatch, new_empty_array, new_null_array};
use arrow::datatypes::Schema;
use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_kit::task;
use quire_segment::{Directory, Footer, Pick, SegmentError, encode_rows};
use quire_types::{ColumnId, PageError, PageRead, READ_BYTES_MAX, SegmentId, SegmentMeta, SqlType, bytes_of, concatenated};
use tokio::sync::Semaphore;

use crate::pages::PageStore;
use crate::rpc::scans::field;

/// Requests that are served at once, each with up to [`READ_BYTES_MAX`] in memory. Others wait.
const OPEN_MAX: usize = 16;
/// Rows times columns of a request; and the values that it may decode for them, which take some tens of milliseconds.
const VALUES_MAX: usize = 1 << 17;
const DECODED_VALUES_MAX: usize = 16 << 20;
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

    fn reads(&self) -> Vec<PageRead> {
        self.picks().flat_map(|pick| [Some(pick.read), pick.dictionary]).flatten().collect()
    }
}

impl Picker {
    pub(crate) fn new(store: Arc<PageStore>) -> Picker {
        Picker { store, open: Semaphore::new(OPEN_MAX), opened: Mutex::default() }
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
        let reads: Vec<Vec<PageRead>> = plans.iter().map(Plan::reads).collect();
        let decoded: usize = plans.iter().flat_map(Plan::picks).map(Pick::decoded_rows).sum();
        if decoded > DECODED_VALUES_MAX || reads.iter().flatten().map(|read| read.length as usize).sum::<usize>() > READ_BYTES_MAX {
            return Ok(None);
        }
        let parts: Vec<_> = reads.iter().map(|reads| self.store.read_parts(reads)).collect();
        let parts = try_join_all(parts).await?;
        Ok(task::blocking(move || encoded(&plans, parts, &columns)).await?)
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
        let directory = self.store.read_parts(footer.directory(segment).as_slice()).await?.pop();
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

/// `parts` has the bytes of each plan's reads. `None` if the values are too long for a reply.
fn encoded(plans: &[Plan], parts: Vec<Vec<Bytes>>, columns: &[(ColumnId, SqlType)]) -> Result<Option<Bytes>, SegmentError> {
    let mut values: Vec<_> = columns.iter().map(|(_, ty)| vec![new_empty_array(&ty.arrow())]).collect();
    let (mut parts, mut bytes) = (parts.into_iter().flatten(), 0);
    for plan in plans {
        for ((picks, (_, ty)), values) in plan.columns.iter().zip(columns).zip(&mut values) {
            values.extend(picks.is_none().then(|| new_null_array(&ty.arrow(), plan.rows)));
            for pick in picks.iter().flatten() {
                let mut next = || parts.next().expect("each read has its bytes");
                let picked = pick.values(&plan.opened.footer, &plan.segment, *ty, next(), pick.dictionary.map(|_| next()))?;
                // Views keep all that was decoded with them, and may repeat a long value.
                bytes += bytes_of(&picked).max(picked.get_buffer_memory_size() / 4);
                if bytes > READ_BYTES_MAX {
                    return Ok(None);
                }
                values.push(picked);
            }
        }
    }
    let schema = Arc::new(Schema::new(columns.iter().map(|(id, ty)| field(*id, *ty)).collect::<Vec<_>>()));
    let rows = RecordBatch::try_new(schema, values.iter().map(|parts| concatenated(parts)).collect::<Result<_, _>>()?)?;
    encode_rows(&rows).map(Some)
}
