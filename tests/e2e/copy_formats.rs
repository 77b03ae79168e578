//! COPY in Parquet and JSON Lines. `make lake` tries the files of other engines.

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use quire_tests::{Quire, lines};
use tokio_postgres::{Client, Error};

async fn written(client: &Client, query: &str, format: &str) -> Result<Vec<u8>> {
    Ok(client.copy_out(&format!("COPY ({query}) TO STDOUT (FORMAT {format})")).await?.try_collect::<Vec<_>>().await?.concat())
}

async fn load(client: &Client, target: &str, format: &str, data: &[u8]) -> Result<u64, Error> {
    let mut sink = Box::pin(client.copy_in(&format!("COPY {target} FROM STDIN (FORMAT {format})")).await?);
    for piece in data.chunks(5000) {
        sink.send(Bytes::copy_from_slice(piece)).await?;
    }
    sink.as_mut().finish().await
}

#[tokio::test]
async fn values_of_all_types_come_back() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(&include_str!("../lake/all_types.sql").replace("40100", "300")).await?;
    client.batch_execute("UPDATE all_types SET x_matrix = NULL, x_endless = NULL; CREATE TABLE loaded (LIKE all_types)").await?;
    for format in ["parquet", "json"] {
        assert_eq!(load(&client, "loaded", format, &written(&client, "TABLE all_types LIMIT 0", format).await?).await?, 0);
        assert_eq!(load(&client, "loaded", format, &written(&client, "TABLE all_types", format).await?).await?, 300);
        let loaded = lines(&client, "TABLE loaded ORDER BY id; TRUNCATE loaded").await?;
        for (found, expected) in loaded.into_iter().zip(lines(&client, "TABLE all_types ORDER BY id").await?) {
            assert_eq!(found, expected, "{format}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_wide_parquet_file_fills_its_segment() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let columns: Vec<String> = (0..32).map(|at| format!("n AS n{at}, repeat('x', 20) AS t{at}")).collect();
    let rows = format!("SELECT {} FROM generate_series(1, 40000) n", columns.join(", "));
    client.batch_execute(&format!("CREATE TABLE wide AS {rows} LIMIT 0")).await?;
    load(&client, "wide", "parquet", &written(&client, &rows, "parquet").await?).await?;
    assert_eq!(lines(&client, "SELECT segments FROM quire_tables").await?, ["1"]);
    Ok(())
}

#[tokio::test]
async fn columns_go_by_name_and_bad_data_loads_nothing() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id smallint, name text, note text DEFAULT 'none')").await?;
    let refused = async |target: &str, format: &str, data: &[u8], code: &str, text: &str| {
        let error = load(&client, target, format, data).await.err().with_context(|| format!("no error for {text}"))?;
        let error = error.as_db_error().context("an error of the server")?;
        assert!(error.code().code() == code && format!("{error} {:?}", error.where_()).contains(text), "{error:?}");
        anyhow::Ok(())
    };
    for format in ["parquet", "json"] {
        let good = written(&client, r#"SELECT 'a' AS "Name", 1::bigint AS id, true AS other"#, format).await?;
        let large = written(&client, "SELECT id FROM generate_series(32767, 32768) id", format).await?;
        refused("t (id)", format, &large, "22003", "line 2, column id").await?;
        refused("t", format, &good, "22P04", "column").await?;
        refused("t (id)", format, &good[..good.len() - 3], "22P04", "COPY t").await?;
        refused("t (id)", format, b"id\n1\n", "22P04", "COPY t").await?;
        let as_text = load(&client, "t (id)", "text", &good).await.err().context("loads as text")?;
        assert!(format!("{as_text:?}").contains(&format!("FORMAT {format}")), "{as_text:?}");
        load(&client, "t (id, name)", format, &good).await?;
        assert_eq!(lines(&client, "DELETE FROM t RETURNING *").await?, ["1|a|none"]);
    }
    // A byte order mark, Windows line ends, an empty line, and none at the end.
    assert_eq!(load(&client, "t", "json", "\u{feff}{\"id\": 1}\r\n\r\n{\"id\": 2}".as_bytes()).await?, 2);
    // Footers that end the process which reads them: 500,000 groups within each other, and a group of two billion columns.
    let deep = [&b"\x15\x02\x19\xfc\xa0\xc2\x1e"[..], &b"\x35\x00\x18\x01a\x15\x02\x00".repeat(500_000)].concat();
    for footer in [&deep[..], b"\x15\x02\x19\x1c\x48\x01a\x15\xfe\xff\xff\xff\x0f\x00"] {
        refused(
            "t",
            "parquet",
            &[b"PAR1", footer, &(footer.len() as u32).to_le_bytes(), b"PAR1"].concat(),
            "22P04",
            "invalid Parquet file",
        )
        .await?;
    }
    Ok(())
}
