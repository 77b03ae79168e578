//! The protocol of COPY FROM STDIN and COPY TO STDOUT. The caller sends the final CommandComplete.

use bytes::Bytes;
use futures::FutureExt;
use pgwire::messages::copy::{CopyData, CopyDone, CopyInResponse, CopyOutResponse};
use pgwire::messages::{PgWireBackendMessage as Out, PgWireFrontendMessage as In};
use quire_error::sqlstate;
use quire_kit::Shutdown;
use quire_sql::{CopyIn, CopyOut, SqlError};

use crate::connection::{Completion, Connection, count};
use crate::frame::IncomingMessage;
use crate::place::RunOn;
use crate::startup::shutting_down;
use crate::wire::WireError;

/// The amount of CopyData that is gathered before it is passed to the session.
const TAKEN_BYTES_MAX: usize = 1 << 20;

/// Receives the data of COPY FROM STDIN. An error is returned at once, and the main loop discards any further data from the client.
pub(crate) async fn copy_in(connection: &mut Connection, mut copy: Box<CopyIn>) -> Result<Result<Completion, SqlError>, WireError> {
    let format = i8::from(copy.binary);
    let columns = match columns(copy.columns) {
        Ok(columns) => columns,
        Err(error) => return Ok(Err(error)),
    };
    connection.wire.send(Out::CopyInResponse(CopyInResponse::new(format, columns, vec![format.into(); copy.columns])));
    connection.wire.flush().await?;
    // A message that was read while gathering data, and is still to be handled.
    let mut behind = None;
    loop {
        // If the client disconnects here, the COPY and its rows are dropped with the connection.
        let incoming = match behind.take() {
            Some(incoming) => incoming,
            None => tokio::select! {
                biased;
                () = connection.cancel.triggered() => return Ok(Err(SqlError::cancelled())),
                incoming = connection.wire.read() => incoming?,
                () = connection.shared.stop.abandon.triggered() => return Err(WireError::Protocol(shutting_down())),
            },
        };
        let Some(incoming) = incoming else { return Err(WireError::Io(std::io::ErrorKind::UnexpectedEof.into())) };
        let message = match incoming.message {
            Ok(message) => message,
            Err(error) => return Ok(Err(error)),
        };
        let cancel = connection.cancel.clone();
        match message {
            // Backpressure: no more data is read until this data is consumed, so the client is slowed to the rate of storage.
            In::CopyData(CopyData { data, .. }) => {
                let data = with_what_is_here(connection, data, &mut behind).await?;
                // The future owns the COPY state while it runs.
                let pushed = connection.guarded(RunOn::StatementThreads, |session| {
                    async move {
                        for data in data {
                            cancellable(&cancel, session.push_copy_data(&mut copy, data)).await?;
                        }
                        Ok(copy)
                    }
                    .boxed()
                });
                match pushed.await? {
                    Ok(taken) => copy = taken,
                    Err(error) => return Ok(Err(error)),
                }
                // The notices about skipped rows must not pile up until the end of the data.
                connection.send_notices_and_parameters();
                connection.wire.flush_if_full().await?;
            }
            In::CopyDone(_) => {
                let finished =
                    connection.guarded(RunOn::StatementThreads, |session| async move { session.finish_copy(*copy).await }.boxed());
                return Ok(finished.await?.map(|tag| {
                    let rows = tag.rsplit(' ').next().and_then(|n| n.parse().ok()).unwrap_or(0);
                    Completion { tag: Some(tag), rows }
                }));
            }
            In::CopyFail(fail) => return Ok(Err(connection.session.abort_copy(*copy, &fail.message))),
            // The extended protocol allows these during COPY; they mean nothing yet.
            In::Flush(_) | In::Sync(_) => {}
            In::Terminate(_) => return Err(WireError::Io(std::io::ErrorKind::ConnectionAborted.into())),
            _ => {
                let message = format!("unexpected message type 0x{:02X} during COPY from stdin", incoming.kind);
                return Ok(Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message)));
            }
        }
    }
}

/// Gathers `first` and the CopyData messages that have already arrived after it. Clients send one row per message, and a hand-over to the
/// statement threads costs more than parsing a row.
async fn with_what_is_here(
    connection: &mut Connection,
    first: Bytes,
    behind: &mut Option<Option<IncomingMessage>>,
) -> Result<Vec<Bytes>, WireError> {
    let (mut bytes, mut data) = (first.len(), vec![first]);
    while bytes < TAKEN_BYTES_MAX
        && let Some(incoming) = connection.wire.read().now_or_never()
    {
        match incoming? {
            Some(IncomingMessage { message: Ok(In::CopyData(more)), .. }) => {
                bytes += more.data.len();
                data.push(more.data);
            }
            other => {
                *behind = Some(other);
                break;
            }
        }
    }
    Ok(data)
}

/// Streams the rows of COPY TO STDOUT to the client.
pub(crate) async fn copy_out(connection: &mut Connection, mut copy: CopyOut) -> Result<Result<Completion, SqlError>, WireError> {
    let format = i8::from(copy.binary);
    let columns = match columns(copy.columns) {
        Ok(columns) => columns,
        Err(error) => return Ok(Err(error)),
    };
    connection.wire.send(Out::CopyOutResponse(CopyOutResponse::new(format, columns, vec![format.into(); copy.columns])));
    loop {
        match connection.next(&mut copy.stream).await? {
            Ok(Some(part)) => connection.wire.send_messages(&part.messages).await?,
            Ok(None) => break,
            Err(error) => return Ok(Err(error)),
        }
    }
    connection.wire.send(Out::CopyDone(CopyDone::new()));
    let rows = count(&copy.rows);
    Ok(Ok(Completion { tag: Some(format!("COPY {rows}")), rows }))
}

fn columns(count: usize) -> Result<i16, SqlError> {
    i16::try_from(count).map_err(|_| SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("a COPY has at most {} columns", i16::MAX)))
}

/// Awaits `work`, or fails with 57014 if a cancel request arrives first.
async fn cancellable<T>(cancel: &Shutdown, work: impl Future<Output = Result<T, SqlError>>) -> Result<T, SqlError> {
    tokio::select! {
        biased;
        done = work => done,
        () = cancel.triggered() => Err(SqlError::cancelled()),
    }
}
