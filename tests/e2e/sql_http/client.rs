//! A client of the port for SQL over HTTP, which sends exactly the requests and frames that a test gives it.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::raw::{Message, field, message, query, startup, values};

/// The timeout of each read and write.
const PATIENCE: Duration = Duration::from_secs(60);
/// The most characters of a request or an answer that the message of a failure shows.
const SHOWN_MAX: usize = 400;

/// The headers that the driver sends with each request.
pub(super) const MODES: &str = "Neon-Raw-Text-Output: true\r\nNeon-Array-Mode: true\r\n";
/// The headers of a WebSocket's handshake. The key and its answer are the example of RFC 6455.
const UPGRADE: &str =
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
const ACCEPT: &str = "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=";

/// The bit of a frame's first byte that ends a message.
pub(super) const LAST: u8 = 0x80;
pub(super) const CONTINUATION: u8 = 0;
pub(super) const TEXT: u8 = 1;
pub(super) const BINARY: u8 = 2;
pub(super) const CLOSE: u8 = 8;
pub(super) const PING: u8 = 9;
pub(super) const PONG: u8 = 10;
const MASK: [u8; 4] = [0x37, 0xfa, 0x21, 0x3d];

#[derive(Clone, Copy)]
pub(super) struct Login<'a> {
    pub(super) user: &'a str,
    pub(super) password: &'a str,
    pub(super) database: &'a str,
}

pub(super) const ADMIN: Login<'static> = Login { user: "quire", password: "", database: "quire" };

impl Login<'_> {
    pub(super) fn url(self) -> String {
        let encode = |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("%{byte:02X}") };
        let password: String = self.password.bytes().map(encode).collect();
        format!("postgresql://{}:{password}@localhost/{}", self.user, self.database)
    }

    /// Returns the headers of the driver's `POST /sql`.
    pub(super) fn headers(self) -> String {
        headers_for(&self.url())
    }

    /// Returns the startup packet, the password and the first query, which the driver sends without waiting.
    pub(super) fn pipelined(self, sql: &str) -> Vec<u8> {
        let packet = startup(196_608, &["user", self.user, "database", self.database]);
        [packet, message(b'p', &[self.password.as_bytes(), b"\0"]), query(sql)].concat()
    }
}

pub(super) fn headers_for(connection_string: &str) -> String {
    format!("{MODES}Neon-Connection-String: {connection_string}\r\n")
}

/// Returns the body of a request with one statement.
pub(super) fn one(sql: &str) -> Value {
    json!({ "query": sql, "params": [] })
}

/// Returns the body of a request whose statements are one transaction.
pub(super) fn batch(statements: &[&str]) -> Value {
    json!({ "queries": statements.iter().copied().map(one).collect::<Vec<_>>() })
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN_MAX).collect()
}

async fn in_time<T>(what: &str, work: impl Future<Output = std::io::Result<T>>) -> Result<T> {
    tokio::time::timeout(PATIENCE, work).await.with_context(|| format!("{what} takes too long"))?.with_context(|| what.to_string())
}

/// An HTTP response.
pub(super) struct Reply {
    pub(super) status: u16,
    /// The status line and the headers.
    pub(super) head: String,
    pub(super) body: Value,
    /// The beginning of the request, for the message of a failure.
    request: String,
}

impl Reply {
    /// Returns the rows, as `1|NULL;2|b`, or else the SQLSTATE. Any status but 400 stands before the SQLSTATE.
    pub(super) fn outcome(&self) -> String {
        let code = self.body["code"].as_str().unwrap_or("no code");
        match (self.status, self.body["results"].as_array()) {
            (200, Some(results)) => results.iter().flat_map(rows).collect::<Vec<_>>().join(";"),
            (200, None) => rows(&self.body).join(";"),
            (400, _) => code.to_string(),
            (status, _) => format!("{status} {code}"),
        }
    }

    /// Fails unless the response has this [`Reply::outcome`].
    pub(super) fn is(&self, expected: &str) -> Result<()> {
        ensure!(self.outcome() == expected, "{}\nexpected {expected:?}, got {}", self.request, self.summary());
        Ok(())
    }

    /// Fails if the response is an error.
    pub(super) fn ok(self) -> Result<Reply> {
        ensure!(self.status == 200, "{}\ngot {}", self.request, self.summary());
        Ok(self)
    }

    /// Fails unless the body has each member of `expected`.
    pub(super) fn has(&self, expected: &Value) -> Result<()> {
        for (name, value) in expected.as_object().context("members are expected of an object")? {
            ensure!(self.body.get(name) == Some(value), "{}\nexpected {name}: {value}, got {}", self.request, self.summary());
        }
        Ok(())
    }

    fn summary(&self) -> String {
        format!("{} {}", self.status, shown(&self.body.to_string()))
    }
}

fn rows(result: &Value) -> Vec<String> {
    let line =
        |row: &Value| row.as_array().into_iter().flatten().map(|value| value.as_str().unwrap_or("NULL")).collect::<Vec<_>>().join("|");
    result["rows"].as_array().into_iter().flatten().map(line).collect()
}

trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

/// An HTTP connection that is kept alive. Each line of a parameter `headers` ends with a line break.
pub(super) struct Http {
    stream: BufReader<Box<dyn Duplex>>,
    /// The beginning of the last request.
    request: String,
    /// The process that speaks TLS for this connection. It is killed when dropped.
    _openssl: Option<Child>,
}

impl Http {
    pub(super) async fn dial(port: SocketAddr) -> Result<Http> {
        let stream = TcpStream::connect(port).await.with_context(|| format!("cannot connect to {port}"))?;
        stream.set_nodelay(true)?;
        Ok(Http { stream: BufReader::new(Box::new(stream)), request: String::new(), _openssl: None })
    }

    /// Connects through `openssl s_client`, which runs in `dir` with these options.
    pub(super) fn dial_tls(port: SocketAddr, dir: &Path, options: &[&str]) -> Result<Http> {
        let mut command = Command::new("openssl");
        command.current_dir(dir).args(["s_client", "-quiet", "-connect", &port.to_string()]).args(options);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let mut openssl = command.spawn().context("cannot run openssl (apt-get install openssl)")?;
        let pipes = tokio::io::join(openssl.stdout.take().context("no output")?, openssl.stdin.take().context("no input")?);
        Ok(Http { stream: BufReader::new(Box::new(pipes)), request: String::new(), _openssl: Some(openssl) })
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        in_time("writing", self.stream.write_all(bytes)).await
    }

    /// Sends the head of a request. `target` is the method and the path. `Host` is `localhost` unless `headers` has another.
    pub(super) async fn send_head(&mut self, target: &str, headers: &str) -> Result<()> {
        let host = if headers.contains("Host:") { "" } else { "Host: localhost\r\n" };
        self.request = format!("{target} {:?}", headers.replace(MODES, ""));
        self.write(format!("{target} HTTP/1.1\r\n{host}{headers}\r\n").as_bytes()).await
    }

    /// Sends a request without waiting for its [`Http::reply`].
    pub(super) async fn send(&mut self, target: &str, headers: &str, body: &str) -> Result<()> {
        self.send_head(target, &format!("{headers}Content-Length: {}\r\n", body.len())).await?;
        self.request = format!("{} {}", self.request, shown(body));
        self.write(body.as_bytes()).await
    }

    pub(super) async fn reply(&mut self) -> Result<Reply> {
        let request = self.request.clone();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(in_time(&request, self.stream.read_line(&mut head)).await? > 0, "{request}\nthe connection ends after {head:?}");
        }
        let status: u16 = head.split(' ').nth(1).context("a response without a status")?.parse()?;
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap_or("0");
        let mut body = vec![0; length.parse::<usize>()?];
        in_time(&request, self.stream.read_exact(&mut body)).await?;
        let body = if status == 101 { Value::Null } else { serde_json::from_slice(&body).with_context(|| format!("{request}\n{head}"))? };
        ensure!(!head.contains("access-control-"), "{request}\nthe response lets other origins read it: {head}");
        Ok(Reply { status, head, body, request })
    }

    pub(super) async fn post(&mut self, headers: &str, body: &Value) -> Result<Reply> {
        self.send("POST /sql", headers, &body.to_string()).await?;
        self.reply().await
    }

    pub(super) async fn run(&mut self, login: Login<'_>, sql: &str) -> Result<Reply> {
        self.post(&login.headers(), &one(sql)).await
    }

    /// Waits until the server closes the connection, and fails if it sends anything before.
    pub(super) async fn closed(&mut self) -> Result<()> {
        let read = async {
            match self.stream.read(&mut [0]).await {
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => Ok(0),
                read => read,
            }
        };
        ensure!(in_time("the end of the connection", read).await? == 0, "more bytes come instead of the end");
        Ok(())
    }

    /// Asks to turn the connection into a WebSocket.
    async fn upgrade(&mut self, path: &str, headers: &str) -> Result<Reply> {
        self.send_head(&format!("GET {path}"), &format!("{UPGRADE}{headers}")).await?;
        let reply = self.reply().await?;
        ensure!(reply.status != 101 || reply.head.contains(ACCEPT), "the key gets a wrong answer: {}", reply.head);
        Ok(reply)
    }
}

/// Returns the head of a client's frame that claims this length.
pub(super) fn frame_head(first: u8, length: u64) -> Vec<u8> {
    match length {
        0..126 => [&[first, 0x80 | length as u8][..], &MASK].concat(),
        126..65_536 => [&[first, 0x80 | 126][..], &(length as u16).to_be_bytes(), &MASK].concat(),
        _ => [&[first, 0x80 | 127][..], &length.to_be_bytes(), &MASK].concat(),
    }
}

/// Returns a client's frame, which is masked.
pub(super) fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = frame_head(first, payload.len() as u64);
    frame.extend(payload.iter().zip(MASK.iter().cycle()).map(|(byte, key)| byte ^ key));
    frame
}

/// A WebSocket that carries PostgreSQL's protocol.
pub(super) struct Socket {
    pub(super) http: Http,
    /// The payloads that have not been read as messages yet.
    input: Vec<u8>,
}

impl Socket {
    pub(super) async fn dial(port: SocketAddr, path: &str) -> Result<Socket> {
        let mut http = Http::dial(port).await?;
        let reply = http.upgrade(path, "").await?;
        ensure!(reply.status == 101, "{path} gives no WebSocket, but {}", reply.summary());
        Ok(Socket { http, input: vec![] })
    }

    /// Opens a session of the superuser, and waits until it is idle.
    pub(super) async fn open(port: SocketAddr) -> Result<Socket> {
        let mut socket = Socket::dial(port, "/v2").await?;
        socket.send(&ADMIN.pipelined("SELECT 1")).await?;
        let outcome = socket.first_outcome().await?;
        ensure!(outcome == "1", "a WebSocket's first query gives {outcome:?}");
        Ok(socket)
    }

    /// Sends bytes as one binary message.
    pub(super) async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.http.write(&frame(LAST | BINARY, bytes)).await
    }

    /// Reads a frame, and returns its opcode and payload.
    pub(super) async fn frame(&mut self) -> Result<(u8, Vec<u8>)> {
        let stream = &mut self.http.stream;
        let [first, second] = in_time("reading a frame", stream.read_u16()).await?.to_be_bytes();
        ensure!(first & 0x70 == 0 && second & 0x80 == 0, "the server's frame begins with {first:#x} {second:#x}");
        let length = match second {
            126 => u64::from(in_time("reading a length", stream.read_u16()).await?),
            127 => in_time("reading a length", stream.read_u64()).await?,
            short => u64::from(short),
        };
        ensure!(length < 64 << 20, "the server's frame has {length} bytes");
        let mut payload = vec![0; length as usize];
        in_time("reading a payload", stream.read_exact(&mut payload)).await?;
        Ok((first & 0x0f, payload))
    }

    async fn fill(&mut self, bytes: usize) -> Result<()> {
        while self.input.len() < bytes {
            match self.frame().await? {
                (BINARY | CONTINUATION, payload) => self.input.extend(payload),
                (opcode, payload) => bail!("instead of data comes a frame with opcode {opcode} and {payload:?}"),
            }
        }
        Ok(())
    }

    async fn message(&mut self) -> Result<Message> {
        self.fill(5).await?;
        let end = 1 + u32::from_be_bytes(self.input[1..5].try_into()?) as usize;
        ensure!(end >= 5, "a message of {end} bytes");
        self.fill(end).await?;
        let message = (self.input[0], self.input[5..end].to_vec());
        self.input.drain(..end);
        Ok(message)
    }

    /// Reads the server's messages up to and including the first of this type, or a fatal error.
    pub(super) async fn until(&mut self, kind: u8) -> Result<Vec<Message>> {
        let mut messages = vec![];
        loop {
            let message = self.message().await?;
            let is_last = message.0 == kind || is_fatal(&message);
            messages.push(message);
            if is_last {
                return Ok(messages);
            }
        }
    }

    /// Reads up to ReadyForQuery or a fatal error. Returns the SQLSTATE of the first error, or else the rows as [`Reply::outcome`] does.
    pub(super) async fn outcome(&mut self) -> Result<String> {
        let messages = self.until(b'Z').await?;
        if let Some(error) = messages.iter().find(|message| message.0 == b'E') {
            return Ok(field(&error.1, b'C'));
        }
        let mut lines = vec![];
        for row in messages.iter().filter(|message| message.0 == b'D') {
            lines.push(values(&row.1)?.join("|"));
        }
        Ok(lines.join(";"))
    }

    /// Reads the answers to [`Login::pipelined`]. Returns the SQLSTATE of a refusal, or else the query's outcome.
    pub(super) async fn first_outcome(&mut self) -> Result<String> {
        let asked = self.message().await?;
        ensure!(asked == (b'R', vec![0, 0, 0, 3]), "the server asks for no clear password: {:?}", String::from_utf8_lossy(&asked.1));
        match self.until(b'Z').await?.iter().find(|message| is_fatal(message)) {
            Some(error) => Ok(field(&error.1, b'C')),
            None => self.outcome().await,
        }
    }

    /// Sends messages, and fails unless they have this outcome.
    pub(super) async fn ask(&mut self, messages: &[u8], expected: &str) -> Result<()> {
        self.send(messages).await?;
        let sent = shown(&String::from_utf8_lossy(messages));
        let outcome = self.outcome().await.with_context(|| format!("{sent:?}"))?;
        ensure!(outcome == expected, "{sent:?}\nexpected {:?}, got {:?}", shown(expected), shown(&outcome));
        Ok(())
    }

    /// Skips frames up to the server's Close, and returns its code.
    pub(super) async fn close_code(&mut self) -> Result<u16> {
        loop {
            let (opcode, payload) = self.frame().await?;
            if opcode == CLOSE {
                return Ok(u16::from_be_bytes(*payload.first_chunk::<2>().context("a Close without a code")?));
            }
        }
    }
}

fn is_fatal(message: &Message) -> bool {
    message.0 == b'E' && field(&message.1, b'S') == "FATAL"
}

/// The ways in which a request reaches the port.
#[derive(Clone, Copy, Debug)]
pub(super) enum Transport {
    Post,
    WebSocket,
}

pub(super) const TRANSPORTS: [Transport; 2] = [Transport::Post, Transport::WebSocket];

impl Transport {
    /// Logs in with further `headers` and runs a statement. Returns the outcome as [`Reply::outcome`] does.
    pub(super) async fn run(self, mut http: Http, login: Login<'_>, headers: &str, sql: &str) -> Result<String> {
        let reply = match self {
            Transport::Post => http.post(&format!("{}{headers}", login.headers()), &one(sql)).await?,
            Transport::WebSocket => http.upgrade("/v2", headers).await?,
        };
        if reply.status != 101 {
            return Ok(reply.outcome());
        }
        let mut socket = Socket { http, input: vec![] };
        socket.send(&login.pipelined(sql)).await?;
        socket.first_outcome().await
    }
}
