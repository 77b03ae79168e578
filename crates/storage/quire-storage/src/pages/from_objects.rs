//! Reads pages from the object store. Pages that are wanted at the same time and lie next to each other share a request.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quire_kit::task;
use quire_objects::{ObjectError, Objects};
use quire_types::{PageError, PageRead, PageSource, PendingPage};
use tokio::sync::oneshot;

use super::{is_intact, key, range, unavailable};

/// The most bytes of pages in one request. One connection to an object store takes about twice its latency for them.
const PIECE_BYTES_MAX: u64 = 4 << 20;

/// A page source that reads from the object store.
pub(super) struct ObjectPages {
    objects: Objects,
    /// The reads for which no request has been made yet. A task is about to take them, unless there are none.
    gathered: Arc<Mutex<Vec<PendingRead>>>,
}

struct PendingRead {
    read: PageRead,
    answer: oneshot::Sender<Result<Bytes, PageError>>,
}

#[async_trait]
impl PageSource for ObjectPages {
    async fn page(&self, read: PageRead) -> Result<Bytes, PageError> {
        self.gather(&[read]).swap_remove(0).await
    }

    fn pages(self: Arc<Self>, reads: &[PageRead]) -> Vec<PendingPage> {
        self.gather(reads)
    }
}

impl ObjectPages {
    pub(super) fn new(objects: Objects) -> ObjectPages {
        ObjectPages { objects, gathered: Arc::default() }
    }

    fn gather(&self, reads: &[PageRead]) -> Vec<PendingPage> {
        let mut gathered = self.gathered.lock();
        let is_first = gathered.is_empty() && !reads.is_empty();
        let mut pending: Vec<PendingPage> = vec![];
        for &read in reads {
            let (answer, receiver) = oneshot::channel();
            gathered.push(PendingRead { read, answer });
            pending
                .push(Box::pin(async move { receiver.await.unwrap_or_else(|_| Err(unavailable(&read, "the read was abandoned".into()))) }));
        }
        drop(gathered);
        if is_first {
            task::spawn("object pages", request_gathered(self.objects.clone(), self.gathered.clone()));
        }
        pending
    }
}

/// Starts the requests for all gathered reads.
async fn request_gathered(objects: Objects, gathered: Arc<Mutex<Vec<PendingRead>>>) {
    // Let tasks that are about to request a neighbouring page join these reads.
    tokio::task::yield_now().await;
    let mut wanted = std::mem::take(&mut *gathered.lock());
    wanted.retain(|wanted| !wanted.answer.is_closed());
    for piece in pieces(wanted, objects.gap_bytes_max()) {
        let objects = objects.clone();
        task::spawn("read an object", async move { read_piece(&objects, piece).await });
    }
}

/// Divides reads into the groups that share a request: pages of one object that are at most `gap_bytes_max` apart. The groups are in the
/// order of their first reads, in which a scan needs them.
fn pieces(wanted: Vec<PendingRead>, gap_bytes_max: u64) -> Vec<Vec<PendingRead>> {
    let object = |read: &PageRead| (read.table, read.page.segment, read.term);
    let mut wanted: Vec<(usize, PendingRead)> = wanted.into_iter().enumerate().collect();
    wanted.sort_by_key(|(_, wanted)| (object(&wanted.read), wanted.read.offset));
    let mut pieces: Vec<(usize, Vec<PendingRead>)> = Vec::new();
    let mut bytes = 0;
    for (place, next) in wanted {
        bytes += u64::from(next.read.length);
        let follows = |last: &PendingRead| {
            object(&last.read) == object(&next.read) && next.read.offset <= range(&last.read).end.saturating_add(gap_bytes_max)
        };
        match pieces.last_mut() {
            Some((first, piece)) if bytes <= PIECE_BYTES_MAX && piece.last().is_some_and(follows) => {
                *first = place.min(*first);
                piece.push(next);
            }
            _ => {
                bytes = u64::from(next.read.length);
                pieces.push((place, vec![next]));
            }
        }
    }
    pieces.sort_by_key(|(first, _)| *first);
    pieces.into_iter().map(|(_, piece)| piece).collect()
}

/// Reads pages of one object with one request. Fails at once while the store is known to be down.
async fn read_piece(objects: &Objects, piece: Vec<PendingRead>) {
    let ranges: Vec<_> = piece.iter().map(|w| range(&w.read)).collect();
    let Some(first) = piece.first() else { return };
    let key = key(&first.read);
    let read = tokio::select! {
        biased;
        outage = objects.down() => Err(ObjectError::Unavailable { reason: outage.reason }),
        read = objects.get_ranges(&key, &ranges) => read,
    };
    match read {
        Ok(pages) => {
            for (wanted, bytes) in piece.into_iter().zip(pages) {
                let answer = if is_intact(&wanted.read, &bytes) { Ok(bytes) } else { read_again(objects, &wanted.read).await };
                let _gone = wanted.answer.send(answer);
            }
        }
        Err(error) if piece.len() == 1 || !matches!(error, ObjectError::TooShort { .. }) => {
            for wanted in piece {
                let _gone = wanted.answer.send(Err(page_error(&wanted.read, &error)));
            }
        }
        // one bad range must not spoil the others
        Err(_) => {
            for wanted in piece {
                let result = objects.get_range(&key, range(&wanted.read)).await;
                let answer = match result {
                    Ok(bytes) if is_intact(&wanted.read, &bytes) => Ok(bytes),
                    Ok(_) => read_again(objects, &wanted.read).await,
                    Err(error) => Err(page_error(&wanted.read, &error)),
                };
                let _gone = wanted.answer.send(answer);
            }
        }
    }
}

/// Reads a page from the object store again after a checksum mismatch, in case it was damaged in transit.
async fn read_again(objects: &Objects, read: &PageRead) -> Result<Bytes, PageError> {
    metrics::counter!("quire_storage_page_checksum_failures_total").increment(1);
    tracing::warn!(page = %read.page, table = read.table.0, "page checksum mismatch, reading the object again");
    match objects.get_range(&key(read), range(read)).await {
        Ok(bytes) if is_intact(read, &bytes) => Ok(bytes),
        Ok(_) => {
            tracing::error!(page = "docs/operating/page-corrupt.md", damaged = %read.page, object = key(read), "page is corrupt in the object store");
            Err(PageError::Corrupt { page: read.page, table: read.table })
        }
        Err(error) => Err(page_error(read, &error)),
    }
}

fn page_error(read: &PageRead, error: &ObjectError) -> PageError {
    match error {
        ObjectError::NotFound { key } => PageError::Missing { object: key.clone() },
        ObjectError::TooShort { .. } => {
            tracing::error!(page = "docs/operating/page-corrupt.md", damaged = %read.page, %error, "page is corrupt in the object store");
            PageError::Corrupt { page: read.page, table: read.table }
        }
        ObjectError::Unavailable { reason } => PageError::StoreDown { page: read.page, reason: reason.clone() },
        ObjectError::Denied { .. } => PageError::StoreDown { page: read.page, reason: error.to_string() },
        other => unavailable(read, other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use quire_types::{ColumnId, PageId, SegmentId, TableId, Term};

    use super::*;

    #[test]
    fn near_pages_of_one_object_share_a_request_of_bounded_size() {
        let wanted = |segment, offset_mib: u64, length_mib: u32| {
            let page = PageId { segment: SegmentId(segment), row_group: 0, column: ColumnId(0) };
            let read = PageRead { page, table: TableId(1), term: Term(1), offset: offset_mib << 20, length: length_mib << 20, checksum: 0 };
            PendingRead { read, answer: oneshot::channel().0 }
        };
        let all = vec![wanted(1, 10, 1), wanted(1, 0, 2), wanted(2, 13, 1), wanted(1, 12, 1), wanted(1, 2, 1), wanted(1, 3, 5)];
        let offsets = |piece: &Vec<PendingRead>| piece.iter().map(|wanted| wanted.read.offset >> 20).collect::<Vec<_>>();
        assert_eq!(pieces(all, 1000).iter().map(offsets).collect::<Vec<_>>(), [vec![10], vec![0, 2], vec![13], vec![12], vec![3]]);
    }
}
