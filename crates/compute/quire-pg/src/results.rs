//! Result streams. Rows are encoded as DataRow messages on the statement threads, and the connection only sends them.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use pgwire::messages::data::MESSAGE_TYPE_BYTE_DATA_ROW;
use quire_error::sqlstate;
use quire_kit::cancel;
use quire_sql::{OutputColumn, Rows, Session, SqlError, ValueResult};
use quire_values::{Output, Style};

use crate::encoding::ClientEncoding;
use crate::rows::{DataRows, Formats, check};

/// A guess at the size of a row, for the first allocation.
const ROW_BYTES: usize = 128;

/// A stream of encoded result rows, of which some may have been sent.
pub(crate) struct Results {
    /// The first word of the command tag, and whether a row count follows it.
    pub(crate) tag: (&'static str, bool),
    pub(crate) pieces: BoxStream<'static, Result<RowChunk, SqlError>>,
    /// The unsent rows of the chunk in which a portal's row limit was reached.
    pub(crate) left: Option<RowChunk>,
    /// Whether the result stream has no further chunks of rows after the pending one.
    pub(crate) is_complete: bool,
}

impl Results {
    pub(crate) fn new(rows: Rows, formats: Formats, encoding: ClientEncoding) -> Results {
        let rows = rows.in_formats(formats.are_binary());
        let (tag, columns, style) = ((rows.tag, rows.counted), rows.columns.clone(), rows.style);
        let pieces =
            rows.made_into(move |batches| written(Writer { batches, columns, formats, style, encoding, begun: None, failed: None }));
        Results { tag, pieces, left: None, is_complete: false }
    }

    /// Encodes a small materialized result at once, as a single chunk.
    pub(crate) fn of_values(values: &ValueResult, formats: &Formats, session: &Session) -> Result<Results, SqlError> {
        let (printer, rows) = (session.printer(&values.columns, formats.are_binary()), values.iter());
        let (mut bytes, mut ends) = (Vec::with_capacity(rows.len() * ROW_BYTES), Vec::with_capacity(rows.len()));
        for row in rows {
            let start = bytes.len();
            bytes.extend_from_slice(&[MESSAGE_TYPE_BYTE_DATA_ROW, 0, 0, 0, 0]);
            bytes.extend_from_slice(&(formats.len() as i16).to_be_bytes());
            printer.write(row, &mut bytes)?;
            let length = i32::try_from(bytes.len() - start - 1)
                .map_err(|_| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "a row is larger than a message may be"))?;
            bytes[start + 1..start + Output::HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
            ends.push(bytes.len());
        }
        let left = Some(RowChunk { bytes, ends, taken: 0 });
        Ok(Results { tag: (values.tag, true), pieces: stream::empty().boxed(), left, is_complete: true })
    }
}

/// A chunk of rows encoded as DataRow messages.
pub(crate) struct RowChunk {
    bytes: Vec<u8>,
    /// The end offset of each row's message. Bytes after the last offset belong to a row that failed, and are never sent.
    ends: Vec<usize>,
    /// The number of the chunk's encoded rows that were already taken for sending.
    taken: usize,
}

impl RowChunk {
    /// Consumes up to `limit` rows, and returns their messages and their count.
    pub(crate) fn take(&mut self, limit: usize) -> (&[u8], usize) {
        let start = self.taken.checked_sub(1).map_or(0, |last| self.ends[last]);
        let rows = limit.min(self.ends.len() - self.taken);
        self.taken += rows;
        let end = self.taken.checked_sub(1).map_or(0, |last| self.ends[last]);
        (&self.bytes[start..end], rows)
    }

    pub(crate) fn is_taken(&self) -> bool {
        self.taken == self.ends.len()
    }
}

struct Writer {
    batches: BoxStream<'static, Result<RecordBatch, SqlError>>,
    columns: Arc<Vec<OutputColumn>>,
    formats: Formats,
    style: Style,
    encoding: ClientEncoding,
    /// The batch being encoded, and how many of its rows are done.
    begun: Option<(RecordBatch, usize)>,
    /// The error from encoding the row after the last chunk, to be returned next.
    failed: Option<SqlError>,
}

fn written(writer: Writer) -> BoxStream<'static, Result<RowChunk, SqlError>> {
    stream::unfold(writer, |mut writer| async move { writer.next().await.map(|piece| (piece, writer)) }).boxed()
}

impl Writer {
    async fn next(&mut self) -> Option<Result<RowChunk, SqlError>> {
        if let Some(error) = self.failed.take() {
            return Some(Err(error));
        }
        loop {
            let (batch, at) = match self.begun.take() {
                Some(begun) => begun,
                None => match self.batches.next().await? {
                    Ok(batch) => match check(&batch, &self.columns, &self.formats) {
                        Ok(()) => (batch, 0),
                        Err(error) => return Some(Err(error)),
                    },
                    Err(error) => return Some(Err(error)),
                },
            };
            if at < batch.num_rows() {
                return Some(self.piece(batch, at));
            }
        }
    }

    fn piece(&mut self, batch: RecordBatch, mut at: usize) -> Result<RowChunk, SqlError> {
        cancel::check()?;
        let rows = DataRows::new(&batch, &self.columns, &self.formats, self.style, self.encoding.as_deref());
        let (mut out, mut ends) = (Output::for_values((batch.num_rows() - at) * batch.num_columns()), Vec::new());
        while at < batch.num_rows() && !out.is_full() {
            match rows.write(at, &mut out) {
                Ok(()) => ends.push(out.end()),
                Err(error) if ends.is_empty() => return Err(error),
                Err(error) => {
                    self.failed = Some(error);
                    break;
                }
            }
            at += 1;
        }
        self.begun = self.failed.is_none().then_some((batch, at));
        Ok(RowChunk { bytes: out.into_bytes(), ends, taken: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::RowChunk;

    #[test]
    fn rows_are_taken_once() {
        let mut piece = RowChunk { bytes: b"aabbbc".to_vec(), ends: vec![2, 5, 6], taken: 0 };
        assert_eq!(piece.take(0), (&b""[..], 0));
        assert_eq!(piece.take(2), (&b"aabbb"[..], 2));
        assert!(!piece.is_taken());
        assert_eq!(piece.take(usize::MAX), (&b"c"[..], 1));
        assert!(piece.is_taken());
        assert_eq!(piece.take(1), (&b""[..], 0));
    }
}
