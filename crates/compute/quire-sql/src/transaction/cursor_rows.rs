//! A session's cursors: their buffered rows, their positions, and how FETCH moves them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use arrow::compute::interleave_record_batch;
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::MemoryReservation;
use futures::stream::{self, BoxStream, StreamExt};
use quire_error::sqlstate;
use quire_kit::clock;
use quire_operators::errors::datafusion_error;
use quire_types::bytes_of_rows;
use tokio::sync::Mutex;

use crate::SqlError;
use crate::base::result::OutputColumn;
use crate::transaction::cursor_places::CursorPosition;

/// The open cursors by name. A session shares them with the functions that run in its transaction.
pub(crate) type Cursors = Arc<parking_lot::Mutex<HashMap<String, Cursor>>>;

/// An open SQL cursor. A FETCH's result shares the cursor's rows, and takes them as they are sent.
#[derive(Clone)]
pub(crate) struct Cursor {
    pub(crate) columns: Arc<Vec<OutputColumn>>,
    /// The cursor's rows. The handles of the locked table rows, if any, follow the visible columns.
    pub(crate) rows: Arc<CursorRows>,
    pub(crate) locks_rows: bool,
    pub(crate) is_binary: bool,
    /// Whether the cursor was declared WITH HOLD, and so outlives its transaction if that commits.
    pub(crate) is_held: bool,
    /// Whether the cursor was declared WITH HOLD and its transaction has committed.
    pub(crate) is_kept: bool,
}

/// A cursor's rows and position, shared by the cursor and its running FETCH.
pub(crate) type CursorRows = Mutex<ScrolledRows>;

/// The movement that a FETCH or MOVE requests from a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CursorMove {
    /// Fetch this number of following rows.
    Forward(usize),
    /// Fetch this number of preceding rows, the nearest first.
    Backward(usize),
    /// Fetch the row with this number, counted from the end if negative.
    Absolute(i64),
    /// Fetch the row at this offset from the current row. 0 fetches the current row again.
    Relative(i64),
}

/// The maximum bytes of past rows that a cursor without SCROLL or NO SCROLL retains. The cursor can move backward until it has discarded a
/// row.
const PAST_ROWS_BYTES_MAX: usize = 64 << 10;

/// Which rows before its current row a cursor retains for moving backward.
pub(crate) enum ScrollBuffer {
    /// SCROLL: the cursor retains all past rows, counted against the memory limit.
    All(MemoryReservation),
    /// Neither SCROLL nor NO SCROLL: the cursor retains past rows while they are few.
    Few,
    /// NO SCROLL: the cursor retains no past rows.
    None,
}

/// Moves a cursor and streams the fetched rows, cut to their first `columns` columns.
pub(crate) fn fetch_stream(rows: Arc<CursorRows>, wanted: CursorMove, columns: usize) -> BoxStream<'static, Result<RecordBatch, SqlError>> {
    let shown = move |batch: RecordBatch| match batch.num_columns() == columns {
        true => Ok(batch),
        false => batch.project(&(0..columns).collect::<Vec<_>>()).map_err(|error| SqlError::internal(error.to_string())),
    };
    let stream = stream::unfold((rows, Some(wanted)), move |(rows, wanted)| async move {
        let fetched = rows.lock().await.fetch(wanted?).await;
        match fetched {
            Ok(None) => None,
            Ok(Some((batch, more))) => Some((shown(batch), (rows, more))),
            Err(error) => Some((Err(error), (rows, None))),
        }
    });
    stream.boxed()
}

/// The rows of a cursor: the stream of unread rows, and a buffer of rows that may be fetched again.
pub(crate) struct ScrolledRows {
    unread_batches: BoxStream<'static, Result<RecordBatch, SqlError>>,
    /// What [`ScrolledRows::remaining`] has taken from the stream. It comes before the stream's rest.
    ahead: VecDeque<Result<RecordBatch, SqlError>>,
    /// The buffered batches: the retained past rows, the current row, and rows read ahead.
    read: VecDeque<RecordBatch>,
    /// The number of rows discarded before the first buffered batch.
    forgotten: usize,
    /// The 1-based number of the cursor's current row; 0 before the first row.
    at: usize,
    /// Whether the cursor is positioned after the last row.
    is_past_end: bool,
    /// Whether a read from the cursor's stream has failed or was cancelled, so that the stream may no longer continue at the right row.
    is_broken: bool,
    behind: ScrollBuffer,
    /// Where the cursor publishes its current row, for `WHERE CURRENT OF`.
    place: Option<Arc<CursorPosition>>,
}

/// All rows that a cursor can still return, with its position, for a session that moves to another node.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct RemainingRows<Batch> {
    read: Vec<Batch>,
    unread: Vec<Batch>,
    forgotten: usize,
    at: usize,
    is_past_end: bool,
    /// Whether the cursor was declared with SCROLL or with NO SCROLL; `None` if with neither.
    scroll: Option<bool>,
}

impl<Batch> RemainingRows<Batch> {
    /// Converts each batch.
    pub(crate) fn try_map<To, E>(self, convert: impl Fn(&Batch) -> Result<To, E>) -> Result<RemainingRows<To>, E> {
        let all = |batches: &[Batch]| batches.iter().map(&convert).collect::<Result<Vec<_>, _>>();
        let RemainingRows { forgotten, at, is_past_end, scroll, .. } = self;
        Ok(RemainingRows { read: all(&self.read)?, unread: all(&self.unread)?, forgotten, at, is_past_end, scroll })
    }
}

impl ScrolledRows {
    /// Reads the cursor's query to its end without moving the cursor, and deducts the rows' size from `bytes_left`. Returns `None` if the
    /// rows are larger, or the query fails or is not done within `time`. A later FETCH gets the rows and the error in any case.
    pub(crate) async fn remaining(&mut self, bytes_left: &mut usize, time: Duration) -> Option<RemainingRows<RecordBatch>> {
        if self.is_broken || self.ahead.iter().any(Result::is_err) {
            return None;
        }
        *bytes_left = bytes_left.checked_sub(self.read.iter().chain(self.ahead.iter().flatten()).map(bytes_of_rows).sum())?;
        let reading = async {
            while let Some(rows) = self.unread_batches.next().await {
                let left = rows.as_ref().ok().and_then(|rows| bytes_left.checked_sub(bytes_of_rows(rows)));
                self.ahead.push_back(rows);
                *bytes_left = left?;
            }
            Some(())
        };
        clock::timeout(time, reading).await.ok().flatten()?;
        self.unread_batches = stream::empty().boxed();
        let unread = self.ahead.iter().flatten().cloned().collect();
        let scroll = match self.behind {
            ScrollBuffer::All(_) => Some(true),
            ScrollBuffer::Few => None,
            ScrollBuffer::None => Some(false),
        };
        let ScrolledRows { forgotten, at, is_past_end, .. } = *self;
        Some(RemainingRows { read: self.read.iter().cloned().collect(), unread, forgotten, at, is_past_end, scroll })
    }

    /// Continues a cursor from another node. `kept` accounts for the rows of a SCROLL cursor.
    pub(crate) fn resume(rows: RemainingRows<RecordBatch>, kept: MemoryReservation) -> Result<ScrolledRows, SqlError> {
        let RemainingRows { read, unread, forgotten, at, is_past_end, scroll } = rows;
        let behind = match scroll {
            Some(true) => {
                kept.try_grow(read.iter().map(bytes_of_rows).sum()).map_err(datafusion_error)?;
                ScrollBuffer::All(kept)
            }
            Some(false) => ScrollBuffer::None,
            None => ScrollBuffer::Few,
        };
        Ok(ScrolledRows {
            read: read.into(),
            forgotten,
            at,
            is_past_end,
            ..ScrolledRows::new(stream::iter(unread).map(Ok).boxed(), behind)
        })
    }

    pub(crate) fn new(unread_batches: BoxStream<'static, Result<RecordBatch, SqlError>>, behind: ScrollBuffer) -> ScrolledRows {
        ScrolledRows {
            unread_batches,
            ahead: VecDeque::new(),
            read: VecDeque::new(),
            forgotten: 0,
            at: 0,
            is_past_end: false,
            is_broken: false,
            behind,
            place: None,
        }
    }

    pub(crate) fn with_position(self, place: Option<Arc<CursorPosition>>) -> ScrolledRows {
        ScrolledRows { place, ..self }
    }

    /// Moves the cursor, and returns the next batch of fetched rows with the movement that remains. Returns `None` when there are no more
    /// rows.
    pub(crate) async fn fetch(&mut self, wanted: CursorMove) -> Result<Option<(RecordBatch, Option<CursorMove>)>, SqlError> {
        let fetched = self.apply_move(wanted).await;
        if let Some(place) = &self.place {
            place.set_current_row(self.current().as_ref());
        }
        fetched
    }

    async fn apply_move(&mut self, wanted: CursorMove) -> Result<Option<(RecordBatch, Option<CursorMove>)>, SqlError> {
        let one = |rows: Option<RecordBatch>| Ok(rows.map(|rows| (rows, None)));
        match wanted {
            CursorMove::Forward(0) | CursorMove::Backward(0) | CursorMove::Relative(0) => one(self.current()),
            CursorMove::Forward(count) => {
                let rows = self.next(count).await?;
                Ok(rows.map(|rows| {
                    let left = count - rows.num_rows();
                    (rows, (left > 0).then_some(CursorMove::Forward(left)))
                }))
            }
            CursorMove::Backward(count) => one(self.previous(count)?),
            CursorMove::Absolute(number @ 1..) => {
                self.go_to(number as usize - 1).await?;
                one(self.next(1).await?)
            }
            CursorMove::Absolute(number) => {
                let before = match number {
                    0 => 0,
                    from_end => {
                        self.check_scroll()?;
                        while self.read_batch().await? {}
                        (self.known() as i64 + from_end).max(-1)
                    }
                };
                self.go_to(before.max(0) as usize).await?;
                if number == 0 || before < 0 { Ok(None) } else { one(self.next(1).await?) }
            }
            CursorMove::Relative(steps @ 1..) => {
                self.go_to(self.at.saturating_add(steps as usize - 1)).await?;
                one(self.next(1).await?)
            }
            CursorMove::Relative(steps) => {
                let rows = self.previous(steps.unsigned_abs() as usize)?;
                // Only the last of these rows is fetched. If the cursor has moved before the first row, there is none.
                one(rows.filter(|_| self.at > 0).map(|rows| rows.slice(rows.num_rows() - 1, 1)))
            }
        }
    }

    /// Returns the number of rows that a cursor has read from its stream so far, including discarded rows.
    fn known(&self) -> usize {
        self.forgotten + self.read.iter().map(RecordBatch::num_rows).sum::<usize>()
    }

    async fn next_unread(&mut self) -> Option<Result<RecordBatch, SqlError>> {
        if self.ahead.is_empty() { self.unread_batches.next().await } else { self.ahead.pop_front() }
    }

    /// Reads the next batch from a cursor's stream into its buffer. Returns false at the end.
    async fn read_batch(&mut self) -> Result<bool, SqlError> {
        if std::mem::replace(&mut self.is_broken, true) {
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor cannot be run again after it has failed"));
        }
        while let Some(rows) = self.next_unread().await {
            let rows = rows?;
            if rows.num_rows() == 0 {
                continue;
            }
            if let ScrollBuffer::All(kept) = &self.behind {
                kept.try_grow(bytes_of_rows(&rows)).map_err(datafusion_error)?;
            }
            self.read.push_back(rows);
            self.is_broken = false;
            return Ok(true);
        }
        self.is_broken = false;
        Ok(false)
    }

    /// Advances the cursor and returns up to `limit` rows, all from one batch.
    async fn next(&mut self, limit: usize) -> Result<Option<RecordBatch>, SqlError> {
        if self.is_past_end {
            return Ok(None);
        }
        if self.at == self.known() && !self.read_batch().await? {
            self.is_past_end = true;
            return Ok(None);
        }
        let Some((batch, row)) = self.place_of(self.at) else { return Ok(None) };
        let rows = &self.read[batch];
        let rows = rows.slice(row, limit.min(rows.num_rows() - row));
        self.at += rows.num_rows();
        self.forget();
        Ok(Some(rows))
    }

    /// Moves the cursor backward and returns up to `count` preceding rows, the nearest first.
    fn previous(&mut self, count: usize) -> Result<Option<RecordBatch>, SqlError> {
        self.check_scroll()?;
        let before = if self.is_past_end { self.at } else { self.at.saturating_sub(1) };
        let taken = count.min(before);
        let places: Vec<(usize, usize)> = (before - taken..before).rev().filter_map(|row| self.place_of(row)).collect();
        self.is_past_end = false;
        self.at = if taken < count { 0 } else { before - taken + 1 };
        if places.is_empty() {
            return Ok(None);
        }
        let read: Vec<&RecordBatch> = self.read.iter().collect();
        interleave_record_batch(&read, &places).map(Some).map_err(|error| SqlError::internal(error.to_string()))
    }

    /// Returns the cursor's current row; `None` before the first row and after the last.
    fn current(&self) -> Option<RecordBatch> {
        let (batch, row) = self.place_of(self.at.checked_sub(1).filter(|_| !self.is_past_end)?)?;
        Some(self.read[batch].slice(row, 1))
    }

    /// Positions the cursor on row number `rows`, or past the end if there are fewer rows.
    async fn go_to(&mut self, rows: usize) -> Result<(), SqlError> {
        if self.is_past_end && rows >= self.at {
            return Ok(());
        }
        if rows < self.at {
            self.check_scroll()?;
        }
        while self.known() < rows {
            if !self.read_batch().await? {
                (self.at, self.is_past_end) = (self.known(), true);
                return Ok(());
            }
            self.at = self.known().min(rows);
            self.forget();
        }
        (self.at, self.is_past_end) = (rows, false);
        Ok(())
    }

    /// Returns the index of the buffered batch that contains a row, and the row's offset in that batch.
    fn place_of(&self, row: usize) -> Option<(usize, usize)> {
        let mut row = row.checked_sub(self.forgotten)?;
        for (i, rows) in self.read.iter().enumerate() {
            if row < rows.num_rows() {
                return Some((i, row));
            }
            row -= rows.num_rows();
        }
        None
    }

    /// Discards the buffered batches before the current row, unless the cursor may scroll back to them.
    fn forget(&mut self) {
        let kept_max = match self.behind {
            ScrollBuffer::All(_) => return,
            ScrollBuffer::Few if self.forgotten == 0 => PAST_ROWS_BYTES_MAX,
            ScrollBuffer::Few | ScrollBuffer::None => 0,
        };
        if kept_max > 0 && self.read.iter().map(bytes_of_rows).sum::<usize>() <= kept_max {
            return;
        }
        while let Some(first) = self.read.front()
            && self.forgotten + first.num_rows() < self.at
        {
            self.forgotten += first.num_rows();
            self.read.pop_front();
        }
    }

    fn check_scroll(&self) -> Result<(), SqlError> {
        match &self.behind {
            ScrollBuffer::All(_) => Ok(()),
            ScrollBuffer::Few if self.forgotten == 0 => Ok(()),
            ScrollBuffer::Few | ScrollBuffer::None => {
                Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
                    .with_hint("Declare it with SCROLL option to enable backward scan."))
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{ArrayRef, AsArray, Int32Array};
    use arrow::datatypes::Int32Type;
    use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, UnboundedMemoryPool};
    use futures::stream;

    use super::*;

    /// Creates cursor rows with the values 1 to 5, in batches of two.
    fn rows(behind: ScrollBuffer) -> ScrolledRows {
        let batch = |values: Vec<i32>| RecordBatch::try_from_iter([("n", Arc::new(Int32Array::from(values)) as ArrayRef)]).unwrap();
        let batches = [vec![1, 2], vec![], vec![3, 4], vec![5]].map(|values| Ok(batch(values)));
        ScrolledRows::new(stream::iter(batches).boxed(), behind)
    }

    async fn fetch(rows: &mut ScrolledRows, wanted: CursorMove) -> Result<Vec<i32>, &'static str> {
        let (mut found, mut next) = (vec![], Some(wanted));
        while let Some(wanted) = next {
            let Some((batch, more)) = rows.fetch(wanted).await.map_err(|error| error.code)? else { break };
            found.extend(batch.column(0).as_primitive::<Int32Type>().values());
            next = more;
        }
        Ok(found)
    }

    #[tokio::test]
    async fn a_scroll_cursor_goes_wherever_postgres_goes() {
        let pool: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        let mut rows = rows(ScrollBuffer::All(MemoryConsumer::new("cursor").register(&pool)));
        let steps: &[(CursorMove, &[i32])] = &[
            (CursorMove::Relative(0), &[]),
            (CursorMove::Forward(3), &[1, 2, 3]),
            (CursorMove::Relative(0), &[3]),
            (CursorMove::Backward(1), &[2]),
            (CursorMove::Forward(usize::MAX), &[3, 4, 5]),
            (CursorMove::Forward(1), &[]),
            (CursorMove::Relative(0), &[]),
            (CursorMove::Backward(2), &[5, 4]),
            (CursorMove::Backward(usize::MAX), &[3, 2, 1]),
            (CursorMove::Forward(1), &[1]),
            (CursorMove::Absolute(4), &[4]),
            (CursorMove::Absolute(-1), &[5]),
            (CursorMove::Absolute(-5), &[1]),
            (CursorMove::Absolute(-6), &[]),
            (CursorMove::Relative(2), &[2]),
            (CursorMove::Relative(-1), &[1]),
            (CursorMove::Relative(-1), &[]),
            (CursorMove::Absolute(9), &[]),
            (CursorMove::Relative(-1), &[5]),
            (CursorMove::Absolute(0), &[]),
            (CursorMove::Forward(2), &[1, 2]),
        ];
        for (i, (wanted, expected)) in steps.iter().enumerate() {
            assert_eq!(fetch(&mut rows, *wanted).await.unwrap(), *expected, "step {i}: {wanted:?}");
        }
    }

    #[tokio::test]
    async fn failed_handovers_leave_a_cursor_as_it_was_however_many_they_are() {
        let mut rows = rows(ScrollBuffer::None);
        assert_eq!(fetch(&mut rows, CursorMove::Forward(1)).await, Ok(vec![1]));
        for _ in 0..100_000 {
            assert!(rows.remaining(&mut 12, Duration::from_secs(60)).await.is_none());
        }
        assert_eq!(fetch(&mut rows, CursorMove::Forward(9)).await, Ok(vec![2, 3, 4, 5]));
    }

    #[tokio::test]
    async fn one_that_says_nothing_goes_back_over_few_rows() {
        let mut rows = rows(ScrollBuffer::Few);
        assert_eq!(fetch(&mut rows, CursorMove::Forward(4)).await, Ok(vec![1, 2, 3, 4]));
        assert_eq!(fetch(&mut rows, CursorMove::Backward(2)).await, Ok(vec![3, 2]));
    }

    #[tokio::test]
    async fn others_go_forward_and_keep_no_more_than_they_must() {
        let mut rows = rows(ScrollBuffer::None);
        assert_eq!(fetch(&mut rows, CursorMove::Forward(3)).await, Ok(vec![1, 2, 3]));
        assert_eq!(rows.read.len(), 1);
        assert_eq!(fetch(&mut rows, CursorMove::Relative(0)).await, Ok(vec![3]));
        assert_eq!(fetch(&mut rows, CursorMove::Backward(1)).await, Err(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE));
        assert_eq!(fetch(&mut rows, CursorMove::Absolute(1)).await, Err(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE));
        assert_eq!(fetch(&mut rows, CursorMove::Absolute(5)).await, Ok(vec![5]));
        assert_eq!(fetch(&mut rows, CursorMove::Forward(1)).await, Ok(vec![]));
    }
}
