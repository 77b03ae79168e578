//! `quire load` against a server. The spellings that it reads are in the unit tests of quire-import, and other programs'
//! files in tests/files.

mod again;
mod tables;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::TryStreamExt;
use quire_tests::program::{self, Ran};
use quire_tests::{Cluster, Quire, lines, sqlstate};
use tempfile::TempDir;
use tokio_postgres::Client;

/// Writes the files to a temporary directory.
fn written(files: &[(&str, &[u8])]) -> Result<TempDir> {
    let directory = tempfile::tempdir()?;
    for (name, bytes) in files {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(directory.path()))?;
        std::fs::write(path, bytes)?;
    }
    Ok(directory)
}

/// Runs `quire load` in a directory, as a role.
async fn load_in(quire: &Quire, role: &str, directory: &Path, arguments: &[&str]) -> Result<Ran> {
    let url = format!("postgres://{role}@{}/quire", quire.address());
    let mut command = program::command(&["load", "--url", url.as_str()])?;
    program::finish(command.args(arguments).current_dir(directory).spawn()?).await
}

/// Writes the files to a temporary directory, and runs `quire load` on a glob that matches them.
async fn load(quire: &Quire, files: &[(&str, &[u8])], options: &[&str]) -> Result<Ran> {
    let directory = written(files)?;
    let glob = format!("{}/**/*", directory.path().display());
    let mut arguments = vec![glob.as_str()];
    arguments.extend_from_slice(options);
    load_in(quire, "quire", directory.path(), &arguments).await
}

fn noted(ran: &Ran, text: &str) -> Result<()> {
    ensure!(ran.code == Some(0) && ran.err.contains(text), "expected a note with {text:?}: {ran:?}");
    Ok(())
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

#[tokio::test]
async fn folders_that_are_named_key_and_value_give_columns() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let file = parquet(&client, "SELECT 1.5::float8 AS amount, interval '1 mon' AS wait").await?;
    let paths = ["year=2023/city=New%20York/0", "year=2024/city=__HIVE_DEFAULT_PARTITION__/0"];
    let expected = ["1.5|1 mon|2024|New York", "1.5|1 mon|2025|NULL"];
    for (table, bytes) in
        [("p", &file[..]), ("c", b"amount,wait\n1.5,1 mon".as_slice()), ("j", br#"{"amount": 1.5, "wait": "1 mon"}"#.as_slice())]
    {
        load(&quire, &paths.map(|path| (path, bytes)), &["--table", table]).await?.ok()?;
        let rows = format!("SELECT amount, wait, year + 1, city FROM {table} ORDER BY year");
        assert_eq!(lines(&client, &rows).await?, expected);
        client.batch_execute(&format!("TRUNCATE {table}; ALTER TABLE {table} ADD UNIQUE (year)")).await?;
        refused(&load(&quire, &[("year=1/a", bytes), ("year=1/b", bytes)], &["--table", table]).await?, "year=1/b: ")?;
        refused(&load(&quire, &[("month=1/0", bytes)], &["--table", table]).await?, "--no-folder-columns")?;
        refused(&load(&quire, &[("amount=2/0", bytes)], &["--table", table]).await?, "\"1.5\" here, but \"2\" in the folder's name")?;
        load(&quire, &[("amount=1.50/year=7/0", bytes)], &["--table", table]).await?.ok()?;
        load(&quire, &[("year=7/0", bytes)], &["--table", table, "--no-folder-columns"]).await?.ok()?;
        assert_eq!(lines(&client, &rows).await?, ["1.5|1 mon|8|NULL", "1.5|1 mon|NULL|NULL"]);
    }
    Ok(())
}

#[tokio::test]
async fn the_columns_of_a_parquet_file_take_plain_names() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let query = r#"SELECT 1.5::numeric(5, 2) AS "Unit Price", ARRAY[1, 2] AS "Order", 'x' AS kept, date '2024-01-31' AS "2024""#;
    load(&quire, &[("t.parquet", &parquet(&client, query).await?)], &["--plain-names"]).await?.ok()?;
    assert_eq!(lines(&client, "SELECT concat_ws(' ', unit_price, order_, kept, _2024) FROM t").await?, ["1.50 {1,2} x 2024-01-31"]);
    Ok(())
}

#[tokio::test]
async fn the_row_groups_of_a_parquet_file_count_its_rows() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let file = parquet(&client, "SELECT 'x' AS a FROM generate_series(1, 57)").await?;
    // In the footer's Thrift, the file's number of rows stands before the list of its one row group. 57 is written as 114.
    let count = file.windows(4).rposition(|bytes| bytes == [0x16, 114, 0x19, 0x1c]).context("the footer has its count")? + 1;
    for (table, written) in [("zero", 0), ("few", 2), ("many", 126)] {
        let file = [&file[..count], &[written], &file[count + 1..]].concat();
        load(&quire, &[("t.parquet", &file)], &["--table", table]).await?.ok()?;
        assert_eq!(lines(&client, &format!("SELECT count(*) FROM {table}")).await?, ["57"]);
    }
    Ok(())
}

#[tokio::test]
async fn parquet_values_are_rounded_only_with_the_users_consent() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (n int, day date)").await?;
    let exact = parquet(&client, "SELECT 2::float8 AS n, timestamp '2024-01-31' AS day").await?;
    let finer = parquet(&client, "SELECT 2.75::float8 AS n, timestamp '2024-01-31 10:00' AS day").await?;
    load(&quire, &[("t.parquet", &exact)], &[]).await?.ok()?;
    let ran = load(&quire, &[("t.parquet", &finer)], &[]).await?;
    refused(&ran, "column \"n\" is integer, which rounds")?;
    refused(&ran, "column \"day\" is date, which drops the time")?;
    load(&quire, &[("t.parquet", &finer)], &["--allow-loss", "n,day"]).await?.ok()?;
    assert_eq!(lines(&client, "SELECT * FROM t ORDER BY n").await?, ["2|2024-01-31", "3|2024-01-31"]);
    Ok(())
}

#[tokio::test]
async fn a_folder_is_loaded_without_its_markers() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let directory = written(&[
        ("out/_SUCCESS", b""),
        ("out/.part-0.csv.crc", b"crc\0"),
        ("out/_day=1/part-0.csv", b"id,said\n1,\"say \\\"hi\\\", Bo\"\n"),
        ("out/_day=2/part-0.csv", b"id,said\n2,plain\n"),
        ("out/_draft.csv", b"id,said\n3,hidden\n"),
    ])?;
    noted(&load_in(&quire, "quire", directory.path(), &["out/"]).await?, "_draft.csv")?;
    assert_eq!(lines(&client, "SELECT id, said, _day FROM out ORDER BY id").await?, ["1|say \"hi\", Bo|1", "2|plain|2"]);
    Ok(())
}

#[tokio::test]
async fn a_json_array_is_loaded_whole_or_not_at_all_and_plain_names_need_no_quotes() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let array = br#"[{"Unit Price": 1.5, "Tags": ["]"]}, {"Unit Price": 2.5}]"#;
    refused(&load(&quire, &[("sales.json", &array[..array.len() - 1])], &[]).await?, "sales.json")?;
    assert_eq!(sqlstate(&client, "SELECT * FROM sales").await?, "42P01");
    noted(&load(&quire, &[("quoted.json", array)], &[]).await?, "--plain-names")?;
    assert_eq!(lines(&client, "SELECT sum(\"unit price\") FROM quoted").await?, ["4.0"]);
    load(&quire, &[("sales.json", array)], &["--table", "Sales", "--plain-names"]).await?.ok()?;
    assert_eq!(lines(&client, "SELECT unit_price, tags FROM Sales ORDER BY 1").await?, ["1.5|[\"]\"]", "2.5|NULL"]);
    Ok(())
}

#[tokio::test]
async fn bad_rows_are_set_aside_and_no_input_is_overwritten() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n > 0))").await?;
    let input = b"id,n\n1,1\n2\n3,x\n4,-4\n1,5\n6,6\n";
    let directory = written(&[("t.csv", input)])?;
    refused(&load_in(&quire, "quire", directory.path(), &["t.csv", "--rejects", "./t.csv"]).await?, "t.csv")?;
    assert_eq!(std::fs::read(directory.path().join("t.csv"))?, input);
    noted(&load_in(&quire, "quire", directory.path(), &["t.csv", "--rejects", "bad.csv"]).await?, "bad.csv")?;
    assert_eq!(lines(&client, "SELECT * FROM t ORDER BY id").await?, ["1|1", "6|6"]);
    client.batch_execute("CREATE TABLE bad (file text, line int, error text NOT NULL, \"row\" text)").await?;
    load_in(&quire, "quire", directory.path(), &["bad.csv"]).await?.ok()?;
    let rejected = lines(&client, "SELECT file, line, \"row\" FROM bad ORDER BY line").await?;
    assert_eq!(rejected, ["t.csv|3|2", "t.csv|4|3,x", "t.csv|5|4,-4", "t.csv|6|1,5"]);
    Ok(())
}

#[tokio::test]
async fn sequences_move_past_loaded_ids_if_the_role_may_move_them() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, n serial)").await?;
    noted(&load(&quire, &[("t.csv", b"id,n\n70,5\n3,900\n")], &[]).await?, "sequence")?;
    assert_eq!(lines(&client, "INSERT INTO t DEFAULT VALUES RETURNING id, n").await?, ["71|901"]);
    client.batch_execute("DELETE FROM t").await?;
    load(&quire, &[("t.csv", b"id,n\n1,1\n")], &[]).await?.ok()?;
    assert_eq!(lines(&client, "INSERT INTO t DEFAULT VALUES RETURNING id > 71 AND n > 901").await?, ["t"]);
    client.batch_execute("CREATE ROLE ann LOGIN; GRANT INSERT ON t TO ann").await?;
    let directory = written(&[("t.csv", b"id,n\n50000,50000\n")])?;
    noted(&load_in(&quire, "ann", directory.path(), &["t.csv"]).await?, "sequence")?;
    assert_eq!(lines(&client, "SELECT max(id) FROM t").await?, ["50000"]);
    assert_eq!(lines(&client, "INSERT INTO t DEFAULT VALUES RETURNING id < 50000").await?, ["t"]);
    Ok(())
}

#[tokio::test]
async fn no_node_hands_out_a_loaded_id_that_it_had_reserved() -> Result<()> {
    let cluster = Cluster::builder().compute_nodes(2).start().await?;
    let other = cluster.connect(1).await?;
    other.batch_execute("CREATE TABLE t (id serial PRIMARY KEY, n int)").await?;
    other.batch_execute("INSERT INTO t (n) VALUES (1)").await?;
    let (directory, url) = (written(&[("t.csv", b"id,n\n2,2\n3,3\n")])?, format!("postgres://quire@{}/quire", cluster.addresses()[0]));
    program::finish(program::command(&["load", "--url", url.as_str(), "t.csv"])?.current_dir(directory.path()).spawn()?).await?.ok()?;
    assert_eq!(lines(&other, "INSERT INTO t (n) VALUES (4) RETURNING id > 3").await?, ["t"]);
    Ok(())
}

#[tokio::test]
async fn no_control_character_of_a_file_reaches_the_terminal() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let file = "id,\"a\\\u{1b}[0m\u{9b}\u{7}b\"\n1,2\n".as_bytes();
    let dry = load(&quire, &[("t.csv", file)], &["--dry-run"]).await?.ok()?;
    // The printed statement still makes the file's columns.
    client.batch_execute(&dry.out).await?;
    let loaded = load(&quire, &[("t.csv", file)], &[]).await?.ok()?;
    assert_eq!(lines(&client, "SELECT \"a\\\u{1b}[0m\u{9b}\u{7}b\" FROM t").await?, ["2"]);
    let created = load(&quire, &[("\u{1b}[2Ju.csv", file)], &["--table", "u"]).await?.ok()?;

    client.batch_execute("CREATE TABLE v (id int, address inet)").await?;
    let bad_value = load(&quire, &[("v.csv", b"id,address\n1,\x1b[2J\n")], &["--header", "yes"]).await?;
    refused(&bad_value, "\\u{1b}[2J")?;
    let bad_name = load(&quire, &[("\u{1b}[2J.csv", b"id,n\n1,\"2\n")], &[]).await?;
    refused(&bad_name, "\\u{1b}[2J.csv")?;
    for ran in [dry, loaded, created, bad_value, bad_name] {
        ensure!(!ran.out.chars().chain(ran.err.chars()).any(|c| c.is_control() && c != '\n'), "{ran:?}");
    }
    Ok(())
}

#[tokio::test]
async fn no_control_character_of_a_source_reaches_the_terminal() -> Result<()> {
    let quire = Quire::dev().await?;
    // The server's error repeats the name of the database.
    let url = format!("postgres://quire@{}/%1B%5B2J", quire.address());
    let ran = program::run(&["migrate", "--check", url.as_str(), url.as_str()]).await?;
    refused(&ran, "\\u{1b}[2J")?;
    ensure!(!ran.err.contains('\u{1b}'), "{ran:?}");
    Ok(())
}
