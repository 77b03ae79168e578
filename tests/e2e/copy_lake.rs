//! COPY from and to the files of the lake, on a location that is a local folder.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, blocked, lines, sqlstate, until_lines};
use tempfile::TempDir;
use tokio_postgres::Client;

use crate::undo::point;

const LOAD: &str = "COPY t FROM 'lake/in/' (SKIP_LOADED)";
const IDS: &str = "SELECT string_agg(id::text, ',' ORDER BY id) FROM t";

/// A server with the location `lake`, and the table `t`.
struct Lake {
    quire: Quire,
    client: Client,
    folder: TempDir,
}

impl Lake {
    async fn start() -> Result<Lake> {
        let folder = tempfile::tempdir()?;
        let quire = Quire::builder().compute_nodes(2).flag("--lake", format!("lake={}", folder.path().display())).start().await?;
        let client = quire.connect().await?;
        client.batch_execute("CREATE TABLE t (id int, name text, day date)").await?;
        Ok(Lake { quire, client, folder })
    }

    /// Adds a file, which appears whole.
    fn put(&self, path: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.folder.path().join(path);
        fs::create_dir_all(path.parent().context("a file is in a folder")?)?;
        let partial = self.folder.path().join("partial");
        fs::write(&partial, content)?;
        Ok(fs::rename(partial, path)?)
    }

    fn read(&self, path: &str) -> Result<Vec<u8>> {
        Ok(fs::read(self.folder.path().join(path))?)
    }

    /// Returns the sorted paths of the files below a folder.
    fn files(&self, folder: &str) -> Result<Vec<String>> {
        let mut files = vec![];
        list_files(&self.folder.path().join(folder), "", &mut files)?;
        files.sort();
        Ok(files)
    }

    /// Runs a statement through the extended protocol, and returns its count of rows.
    async fn copy(&self, sql: &str) -> Result<u64> {
        self.client.execute(sql, &[]).await.with_context(|| sql.to_string())
    }

    /// Returns the SQLSTATE and the context of a statement that fails.
    async fn failure(&self, sql: &str) -> Result<String> {
        let error = self.client.batch_execute(sql).await.err().with_context(|| format!("{sql} works"))?;
        let error = error.as_db_error().context("the server has sent the error")?;
        Ok(format!("{} {}", error.code().code(), error.where_().unwrap_or_default()))
    }
}

fn list_files(folder: &Path, prefix: &str, files: &mut Vec<String>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if entry.path().is_dir() {
            list_files(&entry.path(), &format!("{name}/"), files)?;
        } else {
            files.push(name);
        }
    }
    Ok(())
}

#[tokio::test]
async fn each_format_comes_back_unchanged() -> Result<()> {
    let lake = Lake::start().await?;
    let rows = r#"INSERT INTO t SELECT n, CASE WHEN n % 7 > 0 THEN md5(n::text) || E',\t"é\\\n' END, date '2026-01-01' + n % 3
        FROM generate_series(1, 40000) n; CREATE TABLE back (LIKE t)"#;
    lake.client.batch_execute(rows).await?;
    let table = [
        ("plain", "", "1"),
        ("a.csv", "(HEADER)", "id,name,day\n"),
        ("a.tsv", "(HEADER)", "id\tname\tday\n"),
        ("a.jsonl", "", "{\"id\":"),
        ("a.parquet", "", "PAR1"),
        ("a.bin", "(FORMAT binary)", "PGCOPY"),
        ("a.csv.gz", "(HEADER)", "\x1f"),
        ("a.json.zst", "", "("),
    ];
    for (name, options, beginning) in table {
        assert_eq!(lake.copy(&format!("COPY (SELECT * FROM t ORDER BY id) TO 'lake/{name}' {options}")).await?, 40_000);
        ensure!(lake.read(name)?.starts_with(beginning.as_bytes()), "{name}");
        lake.client.batch_execute("TRUNCATE back").await?;
        assert_eq!(lake.copy(&format!("COPY back FROM 'lake/{name}' {options}")).await?, 40_000);
        assert_eq!(lines(&lake.client, "SELECT count(*) FROM (TABLE t EXCEPT ALL TABLE back) lost").await?, ["0"], "{name}");
    }
    Ok(())
}

#[tokio::test]
async fn a_folder_is_written_once_and_survives_a_rollback() -> Result<()> {
    let lake = Lake::start().await?;
    lake.client.batch_execute("BEGIN READ ONLY; COPY t TO 'lake/out/' (FORMAT csv, HEADER); ROLLBACK").await?;
    assert_eq!(lake.files("out")?, ["_SUCCESS", "part-00000.csv"]);
    assert_eq!(lake.read("out/part-00000.csv")?, b"id,name,day\n");

    lake.client.batch_execute("CREATE SEQUENCE runs").await?;
    let table = [
        ("COPY (SELECT nextval('runs')) TO 'lake/out/'", "58P02"),
        ("COPY (SELECT nextval('runs')) TO 'lake/out/part-00000.csv'", "58P02"),
        ("COPY t TO 'lake/new/*.csv'", "22023"),
        ("COPY t TO 'lake/new/a.csv' (PARTITION_BY (day))", "22023"),
        ("COPY t TO 'lake/new/' (PARTITION_BY (month))", "42703"),
        ("COPY (SELECT md5(n::text), 1 / (300000 - n) FROM generate_series(1, 300000) n) TO 'lake/new/a.csv'", "22012"),
        ("COPY t TO 'elsewhere/a.csv'", "42501"),
        ("COPY t TO PROGRAM 'true'", "0A000"),
    ];
    for (sql, code) in table {
        assert_eq!(sqlstate(&lake.client, sql).await?, code, "{sql}");
    }
    assert_eq!(lines(&lake.client, "SELECT nextval('runs')").await?, ["1"], "no query has run for a target that exists");
    assert_eq!(sqlstate(&lake.client, "COPY t FROM 'lake/new/a.csv'").await?, "58P01", "a failed file does not appear");
    Ok(())
}

#[tokio::test]
async fn a_statement_that_has_written_files_is_not_retried() -> Result<()> {
    let lake = Lake::start().await?;
    let body = "$$ BEGIN COPY (SELECT 1) TO 'lake/NAME'; RAISE serialization_failure; END $$";
    lake.client.batch_execute(&format!("CREATE FUNCTION f() RETURNS void LANGUAGE plpgsql AS {}", body.replace("NAME", "a"))).await?;
    assert_eq!(sqlstate(&lake.client, "SELECT f()").await?, "40001");
    assert_eq!(sqlstate(&lake.client, &format!("DO {}", body.replace("NAME", "b"))).await?, "40001");
    assert_eq!([lake.read("a")?, lake.read("b")?], [b"1\n", b"1\n"]);
    Ok(())
}

#[tokio::test]
async fn partitions_are_folders_whose_values_come_back() -> Result<()> {
    let lake = Lake::start().await?;
    let rows = "INSERT INTO t SELECT n, (ARRAY['a/b', NULL])[n % 2 + 1], '2026-01-01' FROM generate_series(1, 1000) n;
        CREATE TABLE back (LIKE t)";
    lake.client.batch_execute(rows).await?;
    for (format, extension) in [("parquet", "parquet"), ("csv", "csv"), ("json", "jsonl")] {
        assert_eq!(lake.copy(&format!("COPY t TO 'lake/{format}/' (FORMAT {format}, PARTITION_BY (day, name))")).await?, 1000);
        let file = |name: &str| format!("day=2026-01-01/name={name}/part-00000.{extension}");
        assert_eq!(lake.files(format)?, ["_SUCCESS".to_string(), file("__HIVE_DEFAULT_PARTITION__"), file("a%2Fb")]);
        for columns in ["", "(id)"] {
            lake.client.batch_execute("TRUNCATE back").await?;
            assert_eq!(lake.copy(&format!("COPY back {columns} FROM 'lake/{format}/'")).await?, 1000);
            assert_eq!(lines(&lake.client, "SELECT count(*) FROM (TABLE t EXCEPT ALL TABLE back) lost").await?, ["0"], "{format}");
        }
    }
    let too_many = "COPY (SELECT n, 1 AS m FROM generate_series(0, 10000) n) TO 'lake/many/' (PARTITION_BY (n))";
    assert_eq!(sqlstate(&lake.client, too_many).await?, "54000");

    lake.put("own/day=2020-01-01/a.csv", "1,file,2021-01-01\n")?;
    lake.put("own/day=2020-01-01/b.csv", "2,folder\n")?;
    lake.client.batch_execute("TRUNCATE t; COPY t FROM 'lake/own' (QUOTE '''')").await?;
    assert_eq!(lines(&lake.client, "SELECT * FROM t ORDER BY id").await?, ["1|file|2021-01-01", "2|folder|2020-01-01"]);
    Ok(())
}

#[tokio::test]
async fn files_are_read_in_order_and_a_bad_one_is_named() -> Result<()> {
    let lake = Lake::start().await?;
    for number in 0..300 {
        lake.put(&format!("in/{number:03}.csv"), format!("\u{feff}id\n{number}"))?;
    }
    lake.client.batch_execute("CREATE TABLE numbered (place serial, id int)").await?;
    assert_eq!(lake.copy("COPY numbered (id) FROM 'lake/in/*.csv' (HEADER match) WHERE id < 200").await?, 200);
    assert_eq!(lines(&lake.client, "SELECT count(*) FROM numbered WHERE place = id + 1").await?, ["200"]);

    lake.put("in/150.csv", "id\n1\nx\n")?;
    lake.put("in/151.csv", "id\ny\n")?;
    let failure = lake.failure("COPY t (id) FROM 'lake/in/' (HEADER)").await?;
    ensure!(failure.starts_with("22P02 COPY t, line 3, column id") && failure.ends_with("/in/150.csv\""), "{failure}");
    let failure = lake.failure("COPY t (id) FROM 'lake/in/' (HEADER, ON_ERROR ignore, REJECT_LIMIT 1)").await?;
    ensure!(failure.ends_with("/in/151.csv\""), "the limit is for all files: {failure}");

    lake.copy("COPY (SELECT generate_series(1, 1000)) TO 'lake/whole.gz'").await?;
    let whole = lake.read("whole.gz")?;
    lake.put("cut.gz", &whole[..whole.len() - 1])?;
    lake.put("twice.gz", whole.repeat(2))?;
    lake.put("text.parquet", "id\n1\n")?;
    for (address, code) in [("lake/cut.gz", "22P04"), ("lake/text.parquet", "22P04"), ("lake/none/", "58P01"), ("none/a.csv", "42501")] {
        assert_eq!(sqlstate(&lake.client, &format!("COPY t (id) FROM '{address}'")).await?, code, "{address}");
    }
    assert_eq!(lines(&lake.client, "SELECT count(*) FROM t").await?, ["0"]);
    assert_eq!(lake.copy("COPY t (id) FROM 'lake/twice.gz'").await?, 2000);
    Ok(())
}

#[tokio::test]
async fn a_role_needs_a_server_and_its_rights_on_the_table() -> Result<()> {
    let lake = Lake::start().await?;
    lake.put("in/day=2026-01-01/a.csv", "1\n")?;
    let setup = "CREATE ROLE ann; CREATE SERVER s FOREIGN DATA WRAPPER lake OPTIONS (location 'lake'); GRANT INSERT (id) ON t TO ann;
        CREATE FUNCTION export() RETURNS void SECURITY DEFINER LANGUAGE sql AS $$ COPY t TO 'lake/by_owner.csv' $$; SET ROLE ann";
    lake.client.batch_execute(setup).await?;
    assert_eq!(sqlstate(&lake.client, "COPY (SELECT 1) TO 'lake/one'").await?, "42501");
    lake.client.batch_execute("SELECT export(); RESET ROLE; GRANT USAGE ON FOREIGN SERVER s TO ann; SET ROLE ann").await?;
    assert_eq!(lake.read("by_owner.csv")?, b"");
    assert_eq!(lake.copy("COPY (SELECT 1) TO 'lake/one'").await?, 1);
    assert_eq!(lake.copy("COPY t (id) FROM 'lake/one'").await?, 1);
    for sql in ["COPY t TO 'lake/two'", "COPY t (name) FROM 'lake/one'", "COPY t (id) FROM 'lake/in/'"] {
        assert_eq!(sqlstate(&lake.client, sql).await?, "42501", "{sql}");
    }
    Ok(())
}

#[tokio::test]
async fn a_file_is_loaded_once() -> Result<()> {
    let lake = Lake::start().await?;
    assert_eq!(lake.copy(LOAD).await?, 0);
    lake.put("in/it's.csv", "1,,\n")?;
    lake.client.batch_execute(&format!("BEGIN; {LOAD}; ROLLBACK")).await?;
    assert_eq!(lines(&lake.client, "SELECT to_regclass('t_loaded_files')").await?, ["NULL"]);
    assert_eq!(lake.copy(LOAD).await?, 1);
    assert_eq!(lines(&lake.client, "SELECT right(url, 12), bytes FROM t_loaded_files").await?, ["/in/it's.csv|4"]);

    lake.put("in/it's.csv", "10,,\n")?;
    let before = point(&lake.client).await?;
    assert_eq!(lake.copy(LOAD).await?, 0, "a changed file is skipped");
    assert_eq!(point(&lake.client).await?, before, "nothing is written");
    lake.client.batch_execute("DELETE FROM t_loaded_files").await?;
    assert_eq!(lake.copy(LOAD).await?, 1);

    let other = lake.quire.connect_to(1).await?;
    for (name, end) in [("2", "COMMIT"), ("3", "ROLLBACK")] {
        lake.put(&format!("in/{name}.csv"), format!("{name},,\n"))?;
        lake.client.batch_execute(&format!("BEGIN; {LOAD}")).await?;
        let waiting = blocked(&other, LOAD, &lake.client).await?;
        lake.client.batch_execute(end).await?;
        waiting.rows().await?;
    }
    assert_eq!(lines(&other, IDS).await?, ["1,2,3,10"]);
    Ok(())
}

#[tokio::test]
async fn the_table_of_loaded_files_is_checked() -> Result<()> {
    let lake = Lake::start().await?;
    lake.put("in/1.csv", "1,,\n")?;
    let long = "t".repeat(60);
    let setup = format!(
        "CREATE ROLE ann; CREATE TABLE {long} (LIKE t); CREATE TABLE keyless (url text, etag text, bytes bigint);
        CREATE TABLE of_ann (url text PRIMARY KEY, etag text, bytes bigint); ALTER TABLE of_ann OWNER TO ann;
        CREATE VIEW shown AS TABLE of_ann; CREATE SCHEMA etl"
    );
    lake.client.batch_execute(&setup).await?;
    for (name, code) in [("keyless", "42809"), ("t", "42809"), ("of_ann", "42501"), ("shown", "42P07"), ("none.seen", "3F000")] {
        assert_eq!(sqlstate(&lake.client, &format!("COPY t FROM 'lake/in/' (SKIP_LOADED {name})")).await?, code, "{name}");
    }
    assert_eq!(sqlstate(&lake.client, &format!("COPY {long} FROM 'lake/in/' (SKIP_LOADED)")).await?, "42622");
    assert_eq!(lake.copy(&format!("COPY {long} FROM 'lake/in/' (SKIP_LOADED etl.seen)")).await?, 1);
    assert_eq!(lines(&lake.client, "SELECT count(*) FROM etl.seen").await?, ["1"]);
    Ok(())
}

#[tokio::test]
async fn a_branch_and_a_rewind_know_what_they_have_loaded() -> Result<()> {
    let lake = Lake::start().await?;
    lake.put("in/1.csv", "1,,\n")?;
    lake.copy(LOAD).await?;
    lake.client.batch_execute("CREATE DATABASE shop TEMPLATE quire").await?;
    lake.put("in/2.csv", "2,,\n")?;
    assert_eq!(lake.copy(LOAD).await?, 1);

    let shop = lake.quire.connect_in(0, "shop").await?;
    assert_eq!(shop.execute(LOAD, &[]).await?, 1);
    let before = point(&shop).await?;
    lake.put("in/3.csv", "3,,\n")?;
    assert_eq!(shop.execute(LOAD, &[]).await?, 1);
    drop(shop);
    lake.client.batch_execute(&before.replace("AS OF", "REWIND DATABASE shop TO")).await?;
    let shop = lake.quire.connect_in(0, "shop").await?;
    assert_eq!(shop.execute(LOAD, &[]).await?, 1);
    assert_eq!(lines(&shop, IDS).await?, ["1,2,3"]);
    Ok(())
}

#[tokio::test]
async fn functions_procedures_and_jobs_load_files() -> Result<()> {
    let lake = Lake::start().await?;
    let setup = format!(
        "CREATE FUNCTION load() RETURNS bigint LANGUAGE plpgsql AS $$
            DECLARE n bigint; BEGIN {LOAD}; GET DIAGNOSTICS n = ROW_COUNT; RETURN n; END $$;
        CREATE PROCEDURE load_and_export() LANGUAGE plpgsql AS $$ BEGIN {LOAD}; COMMIT; COPY (SELECT count(*) FROM t) TO 'lake/n'; END $$;
        CREATE EXTENSION pg_cron"
    );
    lake.client.batch_execute(&setup).await?;
    lake.put("in/1.csv", "1,,\n")?;
    assert_eq!(lines(&lake.client, "SELECT load(), load()").await?, ["1|0"]);
    lake.put("in/2.csv", "2,,\n")?;
    lake.client.batch_execute("CALL load_and_export()").await?;
    assert_eq!(lake.read("n")?, b"2\n");

    lake.client.batch_execute(&format!("SELECT cron.schedule('1 seconds', $${LOAD}$$)")).await?;
    lake.put("in/3.csv", "3,,\n")?;
    let messages = "SELECT DISTINCT return_message FROM cron.job_run_details WHERE end_time IS NOT NULL ORDER BY 1";
    until_lines(&lake.client, messages, &["COPY 0", "COPY 1"]).await?;
    assert_eq!(lines(&lake.client, IDS).await?, ["1,2,3"]);
    Ok(())
}

#[tokio::test]
async fn a_long_copy_shows_its_progress_and_can_be_stopped() -> Result<()> {
    let lake = Lake::start().await?;
    lake.copy("COPY (SELECT '' FROM generate_series(1, 1000000)) TO 'lake/lines.gz'").await?;
    lake.put("bomb.gz", lake.read("lines.gz")?.repeat(5000))?;
    let load = "COPY t (name) FROM 'lake/bomb.gz' WHERE name <> ''";
    let watcher = lake.quire.connect().await?;
    let watch = async {
        let progress = "SELECT command, type, bytes_total > 0, tuples_excluded > 0 FROM pg_stat_progress_copy";
        until_lines(&watcher, progress, &["COPY FROM|FILE|t|t"]).await?;
        lines(&watcher, "SELECT pg_cancel_backend(pid) FROM pg_stat_progress_copy").await
    };
    let (code, cancelled) = tokio::try_join!(sqlstate(&lake.client, load), watch)?;
    assert_eq!(cancelled, ["t"]);
    assert_eq!(code, "57014");

    lake.client.batch_execute("SET statement_timeout = 200").await?;
    for sql in [load, "COPY (SELECT n FROM generate_series(1, 10000000000) n) TO 'lake/endless.gz'"] {
        assert_eq!(sqlstate(&lake.client, sql).await?, "57014", "{sql}");
    }
    Ok(())
}
