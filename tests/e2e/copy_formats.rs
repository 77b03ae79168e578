//! COPY in Parquet, Arrow and JSON Lines. `make lake` tries the files of other engines, and data frames.

use anyhow::{Context, Result};
use arrow::array::RecordBatch;
use arrow::datatypes::DataType;
use arrow::ipc::reader::StreamReader;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use quire_tests::{Quire, lines, sqlstate};
use tokio_postgres::{Client, Error};

use crate::proxy::behind_a_proxy;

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

/// Decodes the Arrow stream of a table or of a query in parentheses. Returns the columns' types, and the rows in the form of [`lines`].
async fn from_arrow(client: &Client, source: &str) -> Result<(Vec<DataType>, Vec<String>)> {
    let stream = client.copy_out(&format!("COPY {source} TO STDOUT (FORMAT arrow)")).await?.try_collect::<Vec<_>>().await?.concat();
    let reader = StreamReader::try_new(&stream[..], None)?;
    let types = reader.schema().fields().iter().map(|field| field.data_type().clone()).collect();
    let options = FormatOptions::default().with_null("NULL");
    let mut rows = vec![];
    for batch in reader.collect::<Result<Vec<RecordBatch>, _>>()? {
        let columns = batch.columns().iter().map(|values| ArrayFormatter::try_new(values, &options)).collect::<Result<Vec<_>, _>>()?;
        for row in 0..batch.num_rows() {
            rows.push(columns.iter().map(|values| values.value(row).to_string()).collect::<Vec<_>>().join("|"));
        }
    }
    Ok((types, rows))
}

#[tokio::test]
async fn arrow_has_the_types_and_values_of_a_data_frame() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let set_up = "CREATE EXTENSION vector; CREATE TYPE mood AS ENUM ('low'); CREATE DOMAIN percent AS numeric(5, 2);
        SET timezone = 'Asia/Tokyo'; SET datestyle = 'German'";
    client.batch_execute(set_up).await?;
    let uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
    for (ty, value, arrow_type, shown) in [
        ("boolean", "t", "Boolean", "true"),
        ("smallint", "-7", "Int16", "-7"),
        ("float8", "NaN", "Float64", "NaN"),
        ("percent", "1.5", "Decimal128(5, 2)", "1.50"),
        ("numeric", "1.250", "Utf8", "1.250"),
        ("char(3)", "é", "Utf8", "é  "),
        ("bytea", "\\x00ff", "Binary", "00ff"),
        ("uuid", uuid, "Utf8", uuid),
        ("jsonb", "{\"a\":1}", "Utf8", "{\"a\": 1}"),
        ("mood", "low", "Utf8", "low"),
        ("regclass", "pg_class", "Utf8", "pg_class"),
        ("daterange", "[2026-01-02,)", "Utf8", "[2026-01-02,)"),
        ("date", "1960-01-02", "Date32", "1960-01-02"),
        ("time", "10:00:01.5", "Time64", "10:00:01.500"),
        ("timestamptz", "2026-01-01 09:00", "Timestamp", "2026-01-01T00:00:00Z"),
        ("interval", "1 day 1 s", "Duration", "PT86401S"),
        ("text[]", "{a,NULL}", "List(Utf8", "[a, NULL]"),
        ("vector(2)", "[1.5,2]", "List(Float32", "[1.5, 2.0]"),
    ] {
        let query = format!("SELECT c FROM (VALUES (1, '{value}'::{ty}), (2, NULL::{ty})) v (n, c) ORDER BY n");
        let (types, rows) = from_arrow(&client, &format!("({query})")).await?;
        assert!(types[0].to_string().starts_with(arrow_type), "{ty} is {}", types[0]);
        assert_eq!(rows, [shown, "NULL"], "{ty}");
        assert_eq!(from_arrow(&client, &format!("({query} LIMIT 0)")).await?, (types, vec![]), "{ty}");
    }
    Ok(())
}

#[tokio::test]
async fn arrow_has_the_rows_of_any_statement_through_a_proxy() -> Result<()> {
    let (_cluster, client) = behind_a_proxy().await?;
    let set_up = "CREATE TABLE item (id int PRIMARY KEY, price numeric(12, 2), name text);
        INSERT INTO item SELECT n, nullif(n % 7, 0) / 4.0, nullif(repeat('é', n % 20), 'é') FROM generate_series(1, 50000) n";
    client.batch_execute(set_up).await?;
    for (source, query) in [
        ("item", "TABLE item"),
        ("item (name, id)", "SELECT name, id FROM item"),
        ("(SELECT * FROM item WHERE id = 15)", "SELECT * FROM item WHERE id = 15"),
        ("(SELECT * FROM item WHERE id % 5000 = 0)", "SELECT * FROM item WHERE id % 5000 = 0"),
        ("(UPDATE item SET price = 1 WHERE id = 7 RETURNING *)", "SELECT * FROM item WHERE id = 7"),
        ("(UPDATE item SET price = 2 WHERE id > 40000 RETURNING *)", "SELECT * FROM item WHERE id > 40000"),
    ] {
        let (_, mut found) = from_arrow(&client, source).await?;
        let mut expected = lines(&client, query).await?;
        found.sort();
        expected.sort();
        assert!(!found.is_empty() && found == expected, "{source}");
    }
    Ok(())
}

#[tokio::test]
async fn arrow_refuses_what_it_cannot_hold() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (a int)").await?;
    for (columns, code) in [
        ("date 'infinity'", "22008"),
        ("ARRAY[timestamptz '-infinity']", "22008"),
        ("time '24:00'", "22008"),
        ("interval '1 month'", "22008"),
        ("ARRAY[[1], [2]]", "0A000"),
        ("1 AS a, 2 AS a", "42701"),
        ("FROM t", "0A000"),
    ] {
        let error = from_arrow(&client, &format!("(SELECT {columns})")).await.err().with_context(|| format!("no error for {columns}"))?;
        assert_eq!(error.downcast_ref::<Error>().and_then(Error::code).map(|state| state.code()), Some(code), "{columns}: {error:#}");
    }
    for (option, code) in [("HEADER", "42601"), ("DELIMITER ','", "42601"), ("ENCODING 'UTF8'", "42601"), ("FORCE_QUOTE *", "0A000")] {
        assert_eq!(sqlstate(&client, &format!("COPY t TO STDOUT (FORMAT arrow, {option})")).await?, code, "{option}");
    }
    let error = load(&client, "t", "arrow", b"").await.err().context("COPY FROM takes Arrow")?;
    let error = error.as_db_error().context("an error of the server")?;
    assert!(error.code().code() == "0A000" && error.hint().is_some_and(|hint| hint.contains("quire load")), "{error:?}");
    Ok(())
}

#[tokio::test]
async fn arrow_streams_ten_times_the_memory_limit() -> Result<()> {
    const LIMIT_BYTES: u64 = 64 << 20;
    let mut quire = Quire::builder().flag("--memory-limit", "64MiB").start().await?;
    let client = quire.connect().await?;
    let stream_bytes = async |rows: u64| {
        let copy = format!("COPY (SELECT n, repeat('x', 200) || n AS t FROM generate_series(1, {rows}) n) TO STDOUT (FORMAT arrow)");
        let mut messages = Box::pin(client.copy_out(&copy).await?);
        let mut bytes = 0;
        while let Some(message) = messages.try_next().await? {
            bytes += message.len() as u64;
        }
        anyhow::Ok(bytes)
    };
    // The peak includes the program's own pages, which the first statement maps.
    stream_bytes(100_000).await?;
    let before = quire.process().most_resident_bytes()?;
    assert!(stream_bytes(10 * LIMIT_BYTES / 200).await? > 10 * LIMIT_BYTES);
    let growth = quire.process().most_resident_bytes()? - before;
    assert!(growth < 2 * LIMIT_BYTES, "the server has grown by {growth} bytes");
    Ok(())
}
