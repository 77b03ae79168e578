//! `quire load` against a server. The spellings that it reads are in the unit tests of quire-import.

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::TryStreamExt;
use quire_tests::program::{self, Ran};
use quire_tests::{Quire, lines, sqlstate};
use tokio_postgres::Client;

/// Writes the files and loads them by a glob.
async fn load(quire: &Quire, files: &[(&str, &[u8])], options: &[&str]) -> Result<Ran> {
    let directory = tempfile::tempdir()?;
    for (name, bytes) in files {
        std::fs::write(directory.path().join(name), bytes)?;
    }
    let (glob, url) = (format!("{}/*", directory.path().display()), format!("postgres://quire@{}/quire", quire.address()));
    let mut arguments = vec!["load", glob.as_str(), "--url", url.as_str()];
    arguments.extend_from_slice(options);
    program::run(&arguments).await
}

fn refused(ran: &Ran, message: &str) -> Result<()> {
    ensure!(ran.code == Some(1) && ran.err.contains(message), "expected {message:?}: {ran:?}");
    Ok(())
}

async fn parquet(client: &Client, query: &str) -> Result<Vec<u8>> {
    let chunks: Vec<Bytes> = client.copy_out(&format!("COPY ({query}) TO STDOUT (FORMAT parquet)")).await?.try_collect().await?;
    Ok(chunks.concat())
}

#[tokio::test]
async fn a_spreadsheets_export_makes_a_table_and_json_lines_add_to_it() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let export = b"Sales;;;\r\n\r\nZip;Name;Price;Day\r\n01234;M\xfcller;1.234,50;31.01.2024\r\n";
    let dry = load(&quire, &[("Sales.csv", export)], &["--dry-run"]).await?.ok()?;
    ensure!(dry.out.starts_with("CREATE TABLE \"sales\""), "{dry:?}");
    assert_eq!(sqlstate(&client, "SELECT * FROM sales").await?, "42P01");
    load(&quire, &[("Sales.csv", export)], &[]).await?.ok()?;
    load(&quire, &[("sales.jsonl", br#"{"day": "1 Feb 2024", "zip": 5, "price": 2}"#)], &[]).await?.ok()?;
    assert_eq!(lines(&client, "SELECT * FROM sales ORDER BY day").await?, ["01234|Müller|1234.50|2024-01-31", "5|NULL|2.00|2024-02-01"]);
    Ok(())
}

#[tokio::test]
async fn a_refused_row_is_named_by_file_and_line_and_nothing_stays() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let options = ["--table", "t", "--primary-key", "id", "--type", "id=smallint"];
    for (id, message) in [
        ("1", "b.csv: line 5: duplicate key"),
        ("", "b.csv: line 5: null value"),
        ("99999", "b.csv: line 5, column id: "),
        ("x", "b.csv: line 5, column \"id\": \"x\" is not a number"),
    ] {
        let second = format!("id,name\n2,\"two\nlines\"\n\n{id},bad\n3,c\n");
        refused(&load(&quire, &[("a.csv", b"id,name\n1,a\n"), ("b.csv", second.as_bytes())], &options).await?, message)?;
        assert_eq!(sqlstate(&client, "SELECT * FROM t").await?, "42P01");
    }
    client.batch_execute("CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1)").await?;
    client.batch_execute("CREATE TABLE c (id int REFERENCES p DEFERRABLE INITIALLY DEFERRED)").await?;
    refused(&load(&quire, &[("c.csv", b"id\n1\n2\n1\n")], &[]).await?, "c.csv: line 3: insert or update")?;
    assert_eq!(lines(&client, "SELECT count(*) FROM c").await?, ["0"]);
    Ok(())
}

#[tokio::test]
async fn parquet_keeps_its_values_and_a_refused_row_is_numbered() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let query = "SELECT i AS \"Id\", i % 7 AS rest, 1.5::numeric(5,2) AS price, date '2024-01-31' + i AS due, ARRAY[i] AS list,
                        md5(i::text)::uuid AS token FROM generate_series(1, 10) i ORDER BY 1";
    let file = parquet(&client, query).await?;
    refused(&load(&quire, &[("t.parquet", &file)], &["--primary-key", "rest"]).await?, "t.parquet: row 8: duplicate key")?;
    load(&quire, &[("t.parquet", &file)], &["--primary-key", "id"]).await?.ok()?;
    assert_eq!(lines(&client, "SELECT * FROM t ORDER BY id").await?, lines(&client, query).await?);
    Ok(())
}
