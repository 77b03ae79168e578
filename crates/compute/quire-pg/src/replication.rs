//! Replication connections: their commands, and the CopyBoth state in which a sender streams a slot's changes.

use pgwire::messages::copy::{CopyBothResponse, CopyDone};
use pgwire::messages::{PgWireBackendMessage as Out, PgWireFrontendMessage as In};
use quire_error::sqlstate;
use quire_kit::clock;
use quire_sql::{ReplicationResponse, Sender, SqlError};

use crate::connection::{Completion, Connection};
use crate::frame::IncomingMessage;
use crate::place::RunOn;
use crate::serve::CLOSE_TIMEOUT;
use crate::startup::stream_interrupted;
use crate::wire::{WireError, protocol_violation};

/// Replaces a message of the extended protocol by the error with which a replication connection answers it.
pub(crate) fn simple_only(message: In) -> Result<In, SqlError> {
    match message {
        In::Parse(_) | In::Bind(_) | In::Describe(_) | In::Execute(_) | In::Close(_) => {
            Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "extended query protocol not supported in a replication connection"))
        }
        message => Ok(message),
    }
}

impl Connection {
    /// Runs a replication command and sends its response, except for ReadyForQuery. `word` is its first word, and its command tag.
    pub(crate) async fn replicate(&mut self, word: &'static str, text: String) -> Result<(), WireError> {
        let (began, command) = (clock::now(), text.clone());
        let (mut outcome, mut sender) = (Ok(Completion { tag: Some(word.into()), rows: 0 }), None);
        match self.guarded(RunOn::StatementThreads, |session| quire_sql::replicate(session, command)).await? {
            Ok(ReplicationResponse::Done) => {}
            Ok(ReplicationResponse::Row(row, exported)) => {
                self.exported = exported;
                outcome = self.respond(row).await?;
            }
            Ok(ReplicationResponse::Stream(started)) => sender = Some(started),
            Err(error) => outcome = Err(error),
        }
        // A stream may last for months, so only its start counts as a statement.
        self.log(|| quire_sql::LoggedText::new(&text), began, 0, outcome.as_ref());
        let ended = match sender {
            Some(sender) => self.copy_both(sender).await?,
            None => outcome.map(drop),
        };
        match ended {
            Ok(()) => self.send_complete(word.into()),
            Err(error) => {
                self.session.fail();
                self.send_error(&error);
            }
        }
        Ok(())
    }

    /// Streams until the client sends CopyDone. However the stream ends, the slot is confirmed and released before the client is told.
    async fn copy_both(&mut self, mut sender: Box<Sender>) -> Result<Result<(), SqlError>, WireError> {
        self.send_notices_and_parameters();
        self.wire.send(Out::CopyBothResponse(CopyBothResponse::new(0, 0, vec![])));
        let mut written = 0;
        let streamed = self.stream(&mut sender, &mut written).await;
        self.wire.forget_written(written);
        let finished = match &streamed {
            // A fatal error reaches the client even if storage does not answer. The client then gets again what is not confirmed.
            Err(WireError::Protocol(_)) => clock::timeout(CLOSE_TIMEOUT / 2, sender.finish()).await.unwrap_or(Ok(())),
            _ => sender.finish().await,
        };
        match streamed?.and(finished) {
            Ok(()) => {
                self.wire.send(Out::CopyDone(CopyDone::new()));
                self.send_complete("COPY 0".into());
                Ok(Ok(()))
            }
            Err(error) if error.code == sqlstate::ADMIN_SHUTDOWN || error.code.starts_with(sqlstate::class::CONNECTION_EXCEPTION) => {
                Err(WireError::Protocol(error))
            }
            Err(error) => Ok(Err(error)),
        }
    }

    /// Passes messages between the sender and the client. `written` counts the bytes of the output buffer that the socket has taken.
    async fn stream(&mut self, sender: &mut Sender, written: &mut usize) -> Result<Result<(), SqlError>, WireError> {
        loop {
            let has_room = self.wire.output.is_empty();
            tokio::select! {
                biased;
                error = &mut self.is_to_end => return Err(WireError::Protocol(error)),
                () = &mut self.drains => return Err(WireError::Protocol(stream_interrupted("the server is shutting down"))),
                () = self.cancel.triggered() => return Ok(Err(SqlError::cancelled())),
                incoming = self.wire.exchange(written) => match incoming? {
                    None => {}
                    Some(IncomingMessage { message: Ok(In::CopyData(copy)), .. }) => {
                        sender.receive(&copy.data).map_err(WireError::Protocol)?;
                    }
                    Some(IncomingMessage { message: Ok(In::CopyDone(_)), .. }) => return Ok(Ok(())),
                    Some(IncomingMessage { message: Ok(In::Terminate(_)), .. }) => {
                        return Err(WireError::Io(std::io::ErrorKind::ConnectionAborted.into()));
                    }
                    Some(other) => return Err(protocol_violation(format!("invalid standby message type \"{}\"", char::from(other.kind)))),
                },
                messages = sender.next(has_room) => match messages {
                    Ok(messages) => self.wire.output = messages,
                    Err(error) => return Ok(Err(error)),
                },
            }
        }
    }
}
