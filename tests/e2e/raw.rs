//! A client of the Postgres port, byte by byte.

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A protocol client that sends exactly the bytes that a test gives it.
pub(crate) struct Raw {
    pub(crate) stream: TcpStream,
}

pub(crate) type Message = (u8, Vec<u8>);

impl Raw {
    pub(crate) async fn dial(quire: &Quire) -> Result<Raw> {
        Ok(Raw { stream: TcpStream::connect(quire.address()).await? })
    }

    pub(crate) async fn open(quire: &Quire) -> Result<Raw> {
        Raw::open_at(quire.address()).await
    }

    pub(crate) async fn open_at(address: &str) -> Result<Raw> {
        let mut raw = Raw { stream: TcpStream::connect(address).await? };
        raw.write(&startup(196_608, &["user", "quire", "database", "quire"])).await?;
        let greeting = raw.until(b'Z').await?;
        ensure!(greeting[0] == (b'R', vec![0; 4]), "authentication is not needed here");
        ensure!(greeting.iter().any(|m| m.0 == b'K' && m.1.len() == 8));
        ensure!(greeting.iter().any(|m| m.0 == b'S' && m.1.starts_with(b"server_version\0")));
        Ok(raw)
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(bytes).await?)
    }

    pub(crate) async fn message(&mut self) -> Result<Message> {
        let kind = self.stream.read_u8().await?;
        let length = self.stream.read_u32().await? as usize;
        ensure!((4..1 << 22).contains(&length), "a message of {length} bytes");
        let mut body = vec![0; length - 4];
        self.stream.read_exact(&mut body).await?;
        Ok((kind, body))
    }

    /// Reads the server's messages up to and including the first of this type.
    pub(crate) async fn until(&mut self, kind: u8) -> Result<Vec<Message>> {
        let mut messages = vec![];
        loop {
            let message = self.message().await?;
            let last = message.0 == kind;
            messages.push(message);
            if last {
                return Ok(messages);
            }
        }
    }

    /// Sends messages and reads up to ReadyForQuery. Returns the types of the responses in order, and the SQLSTATEs of the errors.
    pub(crate) async fn ask(&mut self, bytes: &[u8]) -> Result<(String, Vec<String>)> {
        self.write(bytes).await?;
        let messages = self.until(b'Z').await?;
        let kinds = messages.iter().map(|m| m.0 as char).filter(|k| *k != 'N').collect();
        Ok((kinds, messages.iter().filter(|m| m.0 == b'E').map(|m| field(&m.1, b'C')).collect()))
    }

    /// Reads all remaining bytes until the server closes the connection.
    pub(crate) async fn rest(&mut self) -> Result<Vec<u8>> {
        let mut rest = vec![];
        match self.stream.read_to_end(&mut rest).await {
            Ok(_) => Ok(rest),
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => Ok(rest),
            Err(error) => Err(error.into()),
        }
    }
}

pub(crate) fn startup(version: i32, parameters: &[&str]) -> Vec<u8> {
    let mut body = version.to_be_bytes().to_vec();
    for text in parameters {
        body.extend_from_slice(text.as_bytes());
        body.push(0);
    }
    body.push(0);
    let mut packet = (body.len() as u32 + 4).to_be_bytes().to_vec();
    packet.extend_from_slice(&body);
    packet
}

pub(crate) fn message(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let mut message = vec![kind];
    message.extend_from_slice(&(body.len() as u32 + 4).to_be_bytes());
    message.extend_from_slice(&body);
    message
}

pub(crate) fn query(sql: &str) -> Vec<u8> {
    message(b'Q', &[sql.as_bytes(), b"\0"])
}

pub(crate) fn parse(name: &str, sql: &str) -> Vec<u8> {
    message(b'P', &[name.as_bytes(), b"\0", sql.as_bytes(), b"\0\0\0"])
}

pub(crate) fn bind(portal: &str, statement: &str) -> Vec<u8> {
    message(b'B', &[portal.as_bytes(), b"\0", statement.as_bytes(), b"\0\0\0\0\0\0\0"])
}

pub(crate) fn execute(portal: &str, rows_max: i32) -> Vec<u8> {
    message(b'E', &[portal.as_bytes(), b"\0", &rows_max.to_be_bytes()])
}

pub(crate) fn sync() -> Vec<u8> {
    message(b'S', &[])
}

pub(crate) fn field(error: &[u8], wanted: u8) -> String {
    let found = error.split(|b| *b == 0).find(|f| f.first() == Some(&wanted));
    found.map(|f| String::from_utf8_lossy(&f[1..]).into_owned()).unwrap_or_default()
}

/// Returns the SQLSTATE of the ErrorResponse at the start of a connection's last bytes, or else a dump of their beginning.
pub(crate) fn fatal(bytes: &[u8]) -> String {
    if bytes.first() == Some(&b'E') && bytes.len() > 5 { field(&bytes[5..], b'C') } else { format!("{:?}", &bytes[..bytes.len().min(40)]) }
}

/// The values of a DataRow, as text.
pub(crate) fn values(mut row: &[u8]) -> Result<Vec<String>> {
    let mut take = |bytes: usize| -> Result<&[u8]> {
        let (taken, rest) = row.split_at_checked(bytes).context("a row is cut off")?;
        row = rest;
        Ok(taken)
    };
    let count = i16::from_be_bytes(take(2)?.try_into()?);
    let mut values = vec![];
    for _ in 0..count {
        let length = i32::from_be_bytes(take(4)?.try_into()?);
        values.push(match usize::try_from(length) {
            Ok(length) => String::from_utf8_lossy(take(length)?).into_owned(),
            Err(_) => "NULL".into(),
        });
    }
    Ok(values)
}
