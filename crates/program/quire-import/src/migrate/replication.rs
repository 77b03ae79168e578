//! A connection in PostgreSQL's replication mode, which tokio-postgres lacks: login, commands, and the stream of changes.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use pg_walstream::{LogicalReplicationMessage, LogicalReplicationParser, parse_keepalive_message};
use postgres_protocol::authentication::{md5_hash, sasl};
use postgres_protocol::message::backend::{ErrorResponseBody, Header, Message};
use postgres_protocol::message::frontend;
use quire_kit::clock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, Host, SslMode};
use tokio_postgres::error::SqlState;
use tokio_postgres::fallible_iterator::FallibleIterator;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};

use super::session::{Retry, SETTINGS};
use crate::connect::{Server, ServerError};

/// The space reserved for one read from the socket. The buffer grows with the bytes that arrive, not with the length that a message claims.
const READ_BYTES: usize = 64 << 10;
/// The tag of CopyBothResponse, which postgres-protocol does not know.
const COPY_BOTH: u8 = b'W';
/// The size of an XLogData message's header: its tag, two WAL positions and a time.
const XLOG_HEADER_BYTES: usize = 25;
/// The time from the Unix epoch to the year 2000, where the protocol's clock begins.
const POSTGRES_EPOCH: Duration = Duration::from_secs(946_684_800);

/// A position in the source's WAL. A transaction is before a position if its commit record begins before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(pub(super) u64);

impl std::str::FromStr for Position {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Position> {
        Ok(Position(pg_walstream::parse_lsn(text).map_err(malformed)?))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&pg_walstream::format_lsn(self.0))
    }
}

trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Socket for T {}

pub(super) struct Replication {
    receiver: Receiver,
    sender: Sender,
}

impl Replication {
    pub(super) async fn open(server: &Server) -> Result<Replication> {
        let attempt = Box::pin(async {
            let (reading, writing) = tokio::io::split(socket(server).await?);
            let mut connection = Replication { receiver: Receiver { socket: reading, buffer: BytesMut::new() }, sender: Sender(writing) };
            connection.log_in(server.config()).await?;
            // In this mode, old releases of PostgreSQL take only one statement at a time.
            for statement in SETTINGS.split(';') {
                connection.command(statement.trim()).await?;
            }
            Ok(connection)
        });
        server.connecting(attempt).await.context("the replication connection has failed")
    }

    async fn log_in(&mut self, config: &Config) -> Result<()> {
        ensure!(
            config.get_channel_binding() != ChannelBinding::Require,
            "channel_binding=require is not supported: use sslmode=verify-full"
        );
        let user = config.get_user().context("the user is missing")?;
        let password = || config.get_password().context("the server asks for a password");
        let given =
            [("database", config.get_dbname()), ("options", config.get_options()), ("application_name", config.get_application_name())];
        let given = given.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let parameters: Vec<_> = given.chain([("user", user), ("replication", "database"), ("client_encoding", "UTF8")]).collect();
        self.sender.send(|out| frontend::startup_message(parameters, out)).await?;
        loop {
            let answer = match self.receiver.message().await? {
                Some(Message::AuthenticationCleartextPassword) => password()?.to_vec(),
                Some(Message::AuthenticationMd5Password(body)) => md5_hash(user.as_bytes(), password()?, body.salt()).into_bytes(),
                Some(Message::AuthenticationSasl(_)) => {
                    self.scram(password()?).await?;
                    continue;
                }
                Some(Message::AuthenticationOk | Message::BackendKeyData(_)) => continue,
                Some(Message::ReadyForQuery(_)) => return Ok(()),
                _ => bail!("the server asks for an unsupported method of authentication"),
            };
            self.sender.send(|out| frontend::password_message(&answer, out)).await?;
        }
    }

    async fn scram(&mut self, password: &[u8]) -> Result<()> {
        let mut scram = sasl::ScramSha256::new(password, sasl::ChannelBinding::unsupported());
        self.sender.send(|out| frontend::sasl_initial_response(sasl::SCRAM_SHA_256, scram.message(), out)).await?;
        let Some(Message::AuthenticationSaslContinue(body)) = self.receiver.message().await? else {
            bail!(malformed("no SCRAM challenge"))
        };
        scram.update(body.data()).map_err(malformed)?;
        self.sender.send(|out| frontend::sasl_response(scram.message(), out)).await?;
        let Some(Message::AuthenticationSaslFinal(body)) = self.receiver.message().await? else { bail!(malformed("no SCRAM signature")) };
        scram.finish(body.data()).map_err(malformed)
    }

    /// Runs a command and returns the last row of its result, with NULL as an empty string. The connection is unusable after an error.
    pub(super) async fn command(&mut self, command: &str) -> Result<Vec<String>> {
        self.sender.send(|out| frontend::query(command, out)).await?;
        let mut values = vec![];
        loop {
            match self.receiver.message().await? {
                Some(Message::DataRow(row)) => {
                    let texts =
                        row.ranges().map(|range| Ok(String::from_utf8_lossy(&row.buffer()[range.unwrap_or_default()]).into_owned()));
                    values = texts.collect().map_err(malformed)?;
                }
                Some(Message::RowDescription(_) | Message::CommandComplete(_)) => {}
                Some(Message::ReadyForQuery(_)) => return Ok(values),
                _ => bail!(malformed("no answer to a command")),
            }
        }
    }

    /// Starts logical replication. The source then sends the transactions at or after `from`, whole and in commit order.
    pub(super) async fn start(mut self, slot: &str, publications: &[String], from: Position) -> Result<(Receiver, Sender)> {
        let names = publications.join(",");
        let command = format!("START_REPLICATION SLOT {slot} LOGICAL {from} (proto_version '1', publication_names '{names}')");
        self.sender.send(|out| frontend::query(&command, out)).await?;
        ensure!(self.receiver.message().await?.is_none(), malformed("no CopyBothResponse"));
        Ok((self.receiver, self.sender))
    }
}

async fn socket(server: &Server) -> Result<Box<dyn Socket>> {
    let config = server.config();
    let port = config.get_ports()[0];
    let host = match &config.get_hosts()[0] {
        Host::Tcp(host) => host.as_str(),
        Host::Unix(directory) => return Ok(Box::new(UnixStream::connect(directory.join(format!(".s.PGSQL.{port}"))).await?)),
    };
    let mut socket = TcpStream::connect((host, port)).await?;
    socket.set_nodelay(true)?;
    if config.get_ssl_mode() != SslMode::Disable {
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        socket.write_all(&request).await?;
        if socket.read_u8().await? == b'S' {
            let tls = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut server.tls(), host)?;
            return Ok(Box::new(tls.connect(socket).await?));
        }
        ensure!(config.get_ssl_mode() == SslMode::Prefer, "the server does not support TLS");
    }
    Ok(Box::new(socket))
}

pub(super) enum Event {
    Message(Box<LogicalReplicationMessage>),
    /// A keepalive message. Between two transactions it means that all transactions before the WAL position have been sent.
    Keepalive(Position),
}

pub(super) struct Receiver {
    socket: ReadHalf<Box<dyn Socket>>,
    buffer: BytesMut,
}

impl Receiver {
    /// Receives the next event of the replication stream. Cancel-safe.
    pub(super) async fn event(&mut self) -> Result<Event> {
        match self.message().await? {
            Some(Message::CopyData(body)) => event(body.into_bytes()),
            Some(Message::CopyDone | Message::CommandComplete(_)) => bail!(Retry("the source has ended the stream of changes".into())),
            _ => bail!(malformed("no CopyData")),
        }
    }

    /// Receives the next protocol message, skipping notices and parameter statuses. Returns `None` for CopyBothResponse.
    async fn message(&mut self) -> Result<Option<Message>> {
        loop {
            let header = Header::parse(&self.buffer).map_err(malformed)?;
            let Some(header) = header.filter(|header| self.buffer.len() > header.len() as usize) else {
                self.buffer.reserve(READ_BYTES);
                ensure!(self.socket.read_buf(&mut self.buffer).await? > 0, Retry("the source has closed the connection".into()));
                continue;
            };
            if header.tag() == COPY_BOTH {
                self.buffer.advance(1 + header.len() as usize);
                return Ok(None);
            }
            match Message::parse(&mut self.buffer).map_err(malformed)?.expect("the message is complete") {
                Message::ErrorResponse(body) => bail!(server_error(&body)?),
                Message::NoticeResponse(_) | Message::ParameterStatus(_) => {}
                message => return Ok(Some(message)),
            }
        }
    }
}

fn event(data: Bytes) -> Result<Event> {
    match data.first() {
        Some(b'k') => Ok(Event::Keepalive(Position(parse_keepalive_message(&data).map_err(malformed)?.wal_end))),
        Some(b'w') if data.len() > XLOG_HEADER_BYTES => {
            let parsed = LogicalReplicationParser::with_protocol_version(1).parse_wal_message_bytes(data.slice(XLOG_HEADER_BYTES..));
            Ok(Event::Message(Box::new(parsed.map_err(malformed)?.message)))
        }
        _ => Err(malformed("neither XLogData nor a keepalive")),
    }
}

fn server_error(body: &ErrorResponseBody) -> Result<ServerError> {
    let field = |tag| -> Result<Option<String>> {
        let found = body.fields().find(|field| Ok(field.type_() == tag)).map_err(malformed)?;
        Ok(found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()))
    };
    let code = SqlState::from_code(&field(b'C')?.unwrap_or_default());
    Ok(ServerError { code, message: field(b'M')?.unwrap_or_default(), detail: field(b'D')?, hint: field(b'H')?, context: field(b'W')? })
}

/// Builds the error for a violation of the replication protocol. Keeps only the cause's text, because the parsers return I/O errors, which
/// would be retried.
pub(super) fn malformed(error: impl fmt::Display) -> anyhow::Error {
    anyhow!("the source has broken the replication protocol: {error}")
}

pub(super) struct Sender(WriteHalf<Box<dyn Socket>>);

impl Sender {
    /// Sends a status update that lets the source discard its WAL before `position`, and requests a keepalive.
    pub(super) async fn acknowledge(&mut self, position: Position) -> Result<()> {
        let micros = clock::wall().saturating_sub(POSTGRES_EPOCH).as_micros().try_into()?;
        let mut status = vec![b'r'];
        // The positions written, flushed and applied, and the time.
        for field in [position.0, position.0, position.0, micros] {
            status.put_u64(field);
        }
        status.put_u8(1);
        self.send(|out| frontend::CopyData::new(&status[..]).map(|message| message.write(out))).await
    }

    async fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>) -> Result<()> {
        let mut out = BytesMut::new();
        write(&mut out)?;
        self.0.write_all(&out).await?;
        Ok(self.0.flush().await?)
    }
}
