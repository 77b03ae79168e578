//! `read_parquet`, `read_csv` and `read_json` on a local location: rows, definitions, freshness and rights.

use std::fs;

use anyhow::{Context, Result};
use quire_tests::{Quire, lines, sqlstate};
use tempfile::TempDir;
use tokio_postgres::Client;

/// A server with the location `files`.
struct Fixture {
    client: Client,
    quire: Quire,
    folder: TempDir,
}

impl Fixture {
    async fn start() -> Result<Fixture> {
        let folder = TempDir::new()?;
        let quire = Quire::builder().flag("--lake", format!("files={}", folder.path().display())).start().await?;
        Ok(Fixture { client: quire.connect().await?, quire, folder })
    }

    fn write(&self, path: &str, content: &str) -> Result<()> {
        let path = self.folder.path().join(path);
        fs::create_dir_all(path.parent().context("the path has no folder")?)?;
        Ok(fs::write(path, content)?)
    }

    async fn check(&self, sql: &str, expected: &[&str]) -> Result<()> {
        assert_eq!(lines(&self.client, sql).await?, expected, "{sql}");
        Ok(())
    }

    async fn refuses(&self, sql: &str, code: &str) -> Result<()> {
        assert_eq!(sqlstate(&self.client, sql).await?, code, "{sql}");
        Ok(())
    }
}

#[tokio::test]
async fn each_format_gives_its_rows_and_its_folders() -> Result<()> {
    let lake = Fixture::start().await?;
    lake.write("sales/year=2023/a.csv", "Id,Zip,Total\n1,00501,1.50\n")?;
    lake.write("sales/year=2024/b.csv", "total;id;zip\r\n2.25;2;10001\r\n")?;
    lake.write("events.json", "[{\"id\": 1, \"tags\": [\"a\"]},\n {\"id\": 2, \"day\": \"2024-02-29\"}]")?;
    lake.write("bare.txt", "1|NA\n2|x\n")?;
    lake.check("SELECT * FROM read_csv('files/sales/') ORDER BY id", &["1|00501|1.50|2023", "2|10001|2.25|2024"]).await?;
    lake.check("SELECT count(*) FROM read_csv('files/' || 'sales/*/*.csv')", &["2"]).await?;
    lake.check("SELECT * FROM read_csv('files/sales/') AS t(year int, zip int) ORDER BY 1", &["2023|501", "2024|10001"]).await?;
    lake.check("SELECT * FROM read_csv('files/bare.txt', header => false, null => 'NA')", &["1|NULL", "2|x"]).await?;
    lake.check("SELECT id, tags ->> 0, day + 1 FROM read_json('files/events.json')", &["1|a|NULL", "2|NULL|2024-03-01"]).await?;
    let joined = "SELECT zip FROM read_csv('files/sales/') JOIN read_json('files/events.json') USING (id) WHERE day IS NOT NULL";
    lake.check(joined, &["10001"]).await?;
    lake.client.batch_execute("COPY (SELECT n, 'v' || n AS v FROM generate_series(1, 3) n) TO 'files/out/' (FORMAT parquet)").await?;
    lake.check("SELECT sum(n), max(v) FROM read_parquet('files/out/')", &["6|v3"]).await?;
    lake.check("SELECT min(v) FROM read_parquet('files/out/') AS t(v text)", &["v1"]).await
}

#[tokio::test]
async fn wrong_calls_are_refused() -> Result<()> {
    let lake = Fixture::start().await?;
    lake.write("a.csv", "a\n1\n")?;
    lake.refuses("SELECT * FROM read_csv('files/none.csv')", "58P01").await?;
    lake.refuses("SELECT * FROM read_csv('elsewhere/a.csv')", "42501").await?;
    lake.refuses("SELECT * FROM read_csv(NULL)", "22004").await?;
    lake.refuses("SELECT * FROM read_csv('files/a.csv', sep => ';')", "42883").await?;
    lake.refuses("SELECT * FROM read_csv('files/a.csv', delimiter => ';;')", "22023").await?;
    lake.refuses("SELECT * FROM (VALUES ('files/a.csv')) v(p), read_csv(p)", "0A000").await?;
    lake.refuses("PREPARE p AS SELECT * FROM read_csv($1)", "0A000").await?;
    lake.refuses("SELECT * FROM read_json('files/a.csv')", "22P04").await?;
    lake.refuses("SELECT * FROM read_csv('files/a.csv') AS t(b int)", "22P04").await
}

#[tokio::test]
async fn a_late_value_fails_unless_a_limit_stops_before_it() -> Result<()> {
    let lake = Fixture::start().await?;
    lake.write("long.csv", &format!("n,m\n{}007,1\n", "1234567,1234567\n".repeat(1_000_000)))?;
    lake.check("SELECT n FROM read_csv('files/long.csv') LIMIT 1", &["1234567"]).await?;
    let error = lake.client.simple_query("SELECT sum(n) FROM read_csv('files/long.csv')").await.err().context("no error")?;
    let error = error.as_db_error().context("no error of the server")?;
    assert_eq!(error.message(), "cannot read file \"long.csv\": line 1000002, column \"n\": \"007\" is not of type bigint");
    lake.check("SELECT min(n) FROM read_csv('files/long.csv') AS t(n text)", &["007"]).await
}

#[tokio::test]
async fn repeated_statements_see_new_files_and_columns() -> Result<()> {
    let lake = Fixture::start().await?;
    let counted = lake.client.prepare("SELECT count(*) FROM read_csv($1) AS t(a int)").await?;
    let mut header = "a".to_string();
    let mut row = "1".to_string();
    for round in 1..=5_i64 {
        lake.write(&format!("many/{round}.csv"), "a\n1\n")?;
        lake.write("one.csv", &format!("{header}\n{row}\n"))?;
        assert_eq!(lake.client.query_one(&counted, &[&"files/many/"]).await?.get::<_, i64>(0), round);
        lake.check("SELECT * FROM read_csv('files/one.csv')", &[&row.replace(',', "|")]).await?;
        assert_eq!(lake.client.query_one("SELECT * FROM read_csv('files/one.csv')", &[]).await?.len() as i64, round);
        header += &format!(",c{round}");
        row += ",2";
    }
    Ok(())
}

#[tokio::test]
async fn a_definition_keeps_its_columns_and_binds_without_files() -> Result<()> {
    let lake = Fixture::start().await?;
    lake.write("a.csv", "a;b\n1;x\n")?;
    let definitions = "CREATE VIEW v AS SELECT * FROM read_csv('files/a.csv', delimiter => ';') AS t(n);
        CREATE MATERIALIZED VIEW m AS SELECT count(*) FROM read_csv('files/a.csv')";
    lake.client.batch_execute(definitions).await?;
    lake.write("a.csv", "b;a\nx;1\ny;2\n")?;
    lake.check("SELECT n, b FROM v ORDER BY n", &["1|x", "2|y"]).await?;
    lake.check("REFRESH MATERIALIZED VIEW m; TABLE m", &["2"]).await?;
    fs::remove_file(lake.folder.path().join("a.csv"))?;
    let text = lines(&lake.client, "SELECT pg_get_viewdef('v')").await?.concat();
    assert!(text.contains("(a bigint, b text)"), "{text}");
    lake.client.batch_execute(&format!("CREATE VIEW restored AS {text}")).await?;
    lake.refuses("TABLE restored", "58P01").await?;
    lake.write("a.csv", "a;b\n3;z\n")?;
    lake.client.batch_execute("CREATE FUNCTION read_csv(text) RETURNS text LANGUAGE sql RETURN 'mine'").await?;
    lake.check("SELECT * FROM read_csv('files/a.csv')", &["mine"]).await?;
    lake.check("SELECT * FROM pg_catalog.read_csv('files/a.csv') UNION ALL TABLE restored", &["3|z", "3|z"]).await
}

#[tokio::test]
async fn a_role_needs_usage_on_a_server_whenever_it_reads() -> Result<()> {
    let lake = Fixture::start().await?;
    lake.write("a.csv", "a\n1\n")?;
    let setup = "CREATE ROLE reader; CREATE ROLE author; GRANT CREATE ON SCHEMA public TO author;
        CREATE SERVER s FOREIGN DATA WRAPPER lake OPTIONS (location 'files'); GRANT USAGE ON FOREIGN SERVER s TO author;
        SET ROLE author;
        CREATE VIEW owners AS SELECT * FROM read_csv('files/a.csv');
        CREATE VIEW invokers WITH (security_invoker) AS SELECT * FROM read_csv('files/a.csv');
        GRANT SELECT ON owners, invokers TO reader;
        CREATE FUNCTION definers() RETURNS bigint LANGUAGE sql SECURITY DEFINER AS $$ SELECT a FROM read_csv('files/a.csv') $$;
        CREATE FUNCTION callers() RETURNS bigint LANGUAGE sql AS $$ SELECT a FROM read_csv('files/a.csv') $$;
        SET ROLE reader; PREPARE listed AS SELECT * FROM read_csv('files/a.csv') AS t(a int)";
    lake.client.batch_execute(setup).await?;
    let own = ["SELECT * FROM read_csv('files/a.csv')", "EXECUTE listed", "TABLE invokers", "SELECT callers()"];
    let authors = ["TABLE owners", "SELECT definers()"];
    // The answer does not tell whether a file exists.
    lake.refuses("SELECT * FROM read_csv('files/none.csv')", "42501").await?;
    for sql in own {
        lake.refuses(sql, "42501").await?;
    }
    for sql in authors {
        lake.check(sql, &["1"]).await?;
    }
    let superuser = lake.quire.connect().await?;
    superuser.batch_execute("GRANT USAGE ON FOREIGN SERVER s TO reader").await?;
    for sql in own {
        lake.check(sql, &["1"]).await?;
    }
    lake.check("BEGIN ISOLATION LEVEL REPEATABLE READ; EXECUTE listed", &["1"]).await?;
    superuser.batch_execute("REVOKE USAGE ON FOREIGN SERVER s FROM reader, author").await?;
    lake.refuses("EXECUTE listed", "42501").await?;
    lake.client.batch_execute("ROLLBACK").await?;
    for sql in own.into_iter().chain(authors) {
        lake.refuses(sql, "42501").await?;
    }
    Ok(())
}
