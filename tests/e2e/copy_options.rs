//! The options of COPY FROM that PostgreSQL 16 to 18 have added.

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::SinkExt;
use quire_tests::{Quire, lines, sqlstate};
use tokio_postgres::{Client, Error};

async fn load(client: &Client, target: &str, options: &str, data: &'static str) -> Result<u64, Error> {
    let mut sink = Box::pin(client.copy_in(&format!("COPY {target} FROM STDIN ({options})")).await?);
    sink.send(Bytes::from_static(data.as_bytes())).await?;
    sink.as_mut().finish().await
}

fn code(loaded: Result<u64, Error>) -> Result<String> {
    Ok(loaded.err().context("the COPY succeeded")?.code().context("the error is not the server's")?.code().to_string())
}

#[tokio::test]
async fn a_marker_stands_for_the_default() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id serial, a text DEFAULT 'none', b text)").await?;
    load(&client, "t", r"DEFAULT '\D'", "\\D\t\\D\tx\n7\t\\\\D\ty\n\\D\tz\t\\N\n").await?;
    load(&client, "t (a)", "FORMAT csv, DEFAULT 'D'", "D\n\"D\"\n").await?;
    assert_eq!(lines(&client, "TABLE t ORDER BY id").await?, ["1|none|x", "2|z|NULL", "3|none|NULL", "4|D|NULL", "7|\\D|y"]);
    assert_eq!(code(load(&client, "t (b)", "DEFAULT 'D'", "D\n").await)?, "22P04");

    // Defaults that depend on each other are computed row by row.
    client.batch_execute("CREATE TABLE u (id serial, same bigint DEFAULT currval('u_id_seq'))").await?;
    load(&client, "u", "FORMAT csv, DEFAULT 'D'", "D,D\nD,9\nD,D\nD,D\n").await?;
    assert_eq!(lines(&client, "TABLE u ORDER BY id").await?, ["1|1", "2|9", "3|3", "4|4"]);

    client.batch_execute("CREATE ROLE loader; GRANT INSERT ON t TO loader; SET ROLE loader").await?;
    assert_eq!(load(&client, "t (id)", "DEFAULT 'D'", "8\n").await?, 1);
    assert_eq!(code(load(&client, "t (id)", "DEFAULT 'D'", "D\n").await)?, "42501");
    Ok(())
}

#[tokio::test]
async fn rows_with_bad_values_are_skipped() -> Result<()> {
    const DATA: &str = "1\tD\t{1}\nx\tb\t{2}\n3\tD\t{3,y}\n4\tlong\t{}\n5\te\t{5,6}\n6\tD\t\\N\n";
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int NOT NULL, a varchar(1) DEFAULT 'd', b int[])").await?;
    assert_eq!(code(load(&client, "t", "ON_ERROR stop", DATA).await)?, "22P02");
    assert_eq!(code(load(&client, "t", "ON_ERROR ignore, REJECT_LIMIT 2", DATA).await)?, "22P02");
    assert_eq!(load(&client, "t", "ON_ERROR ignore, REJECT_LIMIT 3, LOG_VERBOSITY verbose, DEFAULT 'D'", DATA).await?, 3);
    assert_eq!(lines(&client, "TABLE t ORDER BY id").await?, ["1|d|{1}", "5|e|{5,6}", "6|d|NULL"]);
    // Only the values' types are forgiven.
    assert_eq!(code(load(&client, "t", "ON_ERROR ignore", "1\ta\n").await)?, "22P04");
    assert_eq!(code(load(&client, "t", "ON_ERROR ignore", "\\N\ta\t{}\n").await)?, "23502");
    for (options, expected) in [("REJECT_LIMIT 1", "22023"), ("ON_ERROR maybe", "22023"), ("FORMAT binary, ON_ERROR ignore", "42601")] {
        assert_eq!(sqlstate(&client, &format!("COPY t FROM STDIN ({options})")).await?, expected, "{options}");
    }
    Ok(())
}

#[tokio::test]
async fn a_star_forces_all_columns() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int, a text, b text)").await?;
    load(&client, "t", "FORMAT csv, FORCE_NULL *", "1,\"\",\n").await?;
    load(&client, "t", "FORMAT csv, FORCE_NOT_NULL *", "2,\"\",\n").await?;
    assert_eq!(lines(&client, "TABLE t ORDER BY id").await?, ["1|NULL|NULL", "2||"]);
    Ok(())
}
