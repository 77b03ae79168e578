//! Folders whose files need more than being put together.

use anyhow::Result;
use quire_tests::{Quire, lines};

use super::{load, load_in, noted, parquet, refused, written};

#[tokio::test]
async fn a_delta_table_gives_its_current_rows() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let schema = r#"{"fields":[{"name":"code","type":"string"},{"name":"id","type":"integer"},{"name":"day","type":"date"}]}"#;
    let first = r#"{"protocol": {"minReaderVersion": 1, "minWriterVersion": 2}}
        {"metaData": {"partitionColumns": ["code", "day"], "schemaString": "SCHEMA"}}
        {"add": {"path": "x/old.parquet", "partitionValues": {"code": "7", "day": "2024-01-31"}}}
        {"add": {"path": "y/kept.parquet", "partitionValues": {"code": "NA", "day": null}}}"#;
    let first = first.replace("SCHEMA", &schema.replace('"', "\\\""));
    let second = br#"{"remove": {"path": "x/old.parquet"}}
        {"add": {"path": "x/new.parquet", "partitionValues": {"code": "7", "day": "2024-01-31"}}}"#;
    let directory = written(&[
        ("t/_delta_log/00000000000000000000.json", first.as_bytes()),
        ("t/_delta_log/00000000000000000001.json", second),
        ("t/x/old.parquet", &parquet(&client, "SELECT generate_series(1, 2) AS id").await?),
        ("t/x/new.parquet", &parquet(&client, "SELECT 1 AS id").await?),
        ("t/y/kept.parquet", &parquet(&client, "SELECT 3 AS id").await?),
    ])?;
    for _ in 0..2 {
        noted(
            &load_in(&quire, "quire", directory.path(), &["t", "--replace"]).await?,
            "version 1 of this Delta Lake table has 2 of its 3",
        )?;
        assert_eq!(lines(&client, "SELECT * FROM t ORDER BY id").await?, ["7|1|2024-01-31", "NA|3|NULL"]);
    }
    refused(&load_in(&quire, "quire", directory.path(), &["t/x", "--table", "t"]).await?, "no current file")
}

#[tokio::test]
async fn integers_that_one_part_has_as_floats_stay_integers() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let integers = parquet(&client, "SELECT 9007199254740993 AS id").await?;
    let floats = parquet(&client, "SELECT unnest(ARRAY[9007199254740991, NULL])::float8 AS id").await?;
    noted(&load(&quire, &[("0.parquet", &floats), ("1.parquet", &integers)], &["--table", "t"]).await?, "is bigint")?;
    assert_eq!(lines(&client, "SELECT id FROM t ORDER BY id").await?, ["9007199254740991", "9007199254740993", "NULL"]);
    Ok(())
}
