//! Transfers that take longer than the HTTP client's time-out, against a mock of S3 on loopback.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use quire_kit::{clock, task};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::Remote;
use crate::credentials::Environment;
use crate::{ObjectError, PutOutcome};

/// The time-out of pooled requests in this test. The mock takes three times as long.
const TIMEOUT: Duration = Duration::from_millis(100);
const LARGE_BYTES: usize = 33 << 20;

/// Serves one request as a mock of S3, after a delay longer than the timeout. Accepts any put, and answers any other request with a large
/// object.
async fn answer_late(connection: TcpStream) -> io::Result<()> {
    let (mut connection, mut head) = (BufReader::new(connection), String::new());
    while connection.read_line(&mut head).await? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok());
    connection.read_exact(&mut vec![0; length.unwrap_or(0)]).await?;
    clock::sleep(3 * TIMEOUT).await;
    let (status, bytes) = if head.starts_with("PUT") { ("200 OK", 0) } else { ("206 Partial Content", LARGE_BYTES) };
    let range = format!("bytes 0-{}/{LARGE_BYTES}", LARGE_BYTES - 1);
    let answer =
        format!("HTTP/1.1 {status}\r\nETag: \"1\"\r\nContent-Range: {range}\r\nContent-Length: {bytes}\r\nConnection: close\r\n\r\n");
    connection.write_all(answer.as_bytes()).await?;
    connection.write_all(&vec![7; bytes]).await
}

#[tokio::test]
async fn a_large_transfer_outlasts_the_time_out_of_small_ones() -> Result<(), Box<dyn std::error::Error>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    task::spawn("mock of S3", async move {
        while let Ok((connection, _)) = listener.accept().await {
            task::spawn("request", answer_late(connection));
        }
    });
    let variables = [
        ("AWS_ENDPOINT", endpoint.as_str()),
        ("AWS_METADATA_ENDPOINT", endpoint.as_str()),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "quire"),
        ("AWS_SECRET_ACCESS_KEY", "quirequire"),
    ];
    let environment = Environment(variables.into_iter().map(|(name, value)| (name.to_string(), value.to_string())).collect());
    let remote = Remote::connect("s3", "s3://bucket".into(), Path::default(), &environment, TIMEOUT)?;

    let small = remote.put_if_absent("small", Bytes::from_static(b"small")).await;
    assert!(matches!(small, Err(ObjectError::Unavailable { .. })), "{small:?}");
    let large = Bytes::from(vec![7; LARGE_BYTES]);
    assert_eq!(remote.put_if_absent("large", large.clone()).await?, PutOutcome::Written);
    let whole = 0..LARGE_BYTES as u64;
    assert!(remote.get_parts("large", whole.clone(), std::slice::from_ref(&whole)).await? == [large]);
    Ok(())
}
