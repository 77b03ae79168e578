//! COPY TO STDOUT, message by message: clients take each CopyData for a row, as PostgreSQL sends them.

use anyhow::{Result, ensure};
use futures::TryStreamExt;
use quire_tests::Quire;

use crate::raw::{Raw, query};

/// The header of COPY's binary format.
const HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

#[tokio::test]
async fn every_row_is_a_message_of_its_own() -> Result<()> {
    let quire = Quire::dev().await?;
    let mut raw = Raw::open(&quire).await?;
    let rows = "(SELECT * FROM (VALUES (1::smallint, 'a'), (2::smallint, NULL)) v (n, t) ORDER BY n)";
    let (one, two) = (b"\0\x02\0\0\0\x02\0\x01\0\0\0\x01a", b"\0\x02\0\0\0\x02\0\x02\xff\xff\xff\xff");
    let cases: [(&str, &str, Vec<Vec<u8>>); 6] = [
        (rows, "", vec![b"1\ta\n".to_vec(), b"2\t\\N\n".to_vec()]),
        (rows, "CSV HEADER", vec![b"n,t\n".to_vec(), b"1,a\n".to_vec(), b"2,\n".to_vec()]),
        (rows, "BINARY", vec![[HEADER, one].concat(), two.to_vec(), b"\xff\xff".to_vec()]),
        ("(SELECT 1 WHERE false)", "BINARY", vec![[HEADER, b"\xff\xff"].concat()]),
        ("(SELECT 1 WHERE false)", "", vec![]),
        ("(SELECT 'é', '€')", "(ENCODING 'WIN1252')", vec![b"\xe9\t\x80\n".to_vec()]),
    ];
    for (source, options, expected) in cases {
        raw.write(&query(&format!("COPY {source} TO STDOUT {options}"))).await?;
        let messages = raw.until(b'Z').await?;
        let data: Vec<Vec<u8>> = messages.into_iter().filter(|m| m.0 == b'd').map(|m| m.1).collect();
        ensure!(data == expected, "{options}: {data:?}");
    }
    Ok(())
}

#[tokio::test]
async fn so_it_is_with_many_rows_and_with_long_ones() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    for (copy, rows) in [
        ("COPY (SELECT i, 'row ' || i FROM generate_series(1, 30000) i) TO STDOUT", 30_000),
        ("COPY (SELECT i, repeat('x', 300000) FROM generate_series(1, 20) i) TO STDOUT CSV", 20),
    ] {
        let data: Vec<bytes::Bytes> = client.copy_out(copy).await?.try_collect().await?;
        ensure!(data.len() == rows, "{copy}: {} messages", data.len());
        let is_row = |row: &bytes::Bytes| row.ends_with(b"\n") && row.iter().filter(|byte| **byte == b'\n').count() == 1;
        ensure!(data.iter().all(is_row), "{copy}: a message holds something else than a row");
    }
    Ok(())
}
