//! `--replace` and `--merge`.

use anyhow::Result;
use quire_tests::{Quire, lines, sqlstate, until_lines};

use super::{load, load_in, noted, parquet, refused, written};

#[tokio::test]
async fn a_replace_changes_only_the_rows_and_all_of_them_or_none() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let options = ["--replace", "--primary-key", "id", "--type", "n=numeric(5,1)"];
    load(&quire, &[("t.csv", b"id,n\n1,1\n2,2\n")], &options).await?.ok()?;
    client.batch_execute("CREATE VIEW v AS TABLE t; CREATE ROLE ann LOGIN; GRANT INSERT, DELETE ON t TO ann").await?;
    load(&quire, &[("t.csv", b"id,n\n2,5\n3,3\n")], &options).await?.ok()?;
    refused(&load(&quire, &[("t.csv", b"id,n\n2,7\n4,4\n4,4\n")], &options).await?, "t.csv: line 4: duplicate key")?;
    refused(&load(&quire, &[("t.csv", b"id,n\n1,1\n")], &["--replace", "--type", "n=numeric(5,2)"]).await?, "is numeric(5,1), not")?;
    refused(&load(&quire, &[("t.csv", b"id,n\n1,1\n")], &["--replace", "--primary-key", "n"]).await?, "does not name its primary key")?;
    assert_eq!(lines(&client, "SELECT * FROM v ORDER BY id").await?, ["2|5.0", "3|3.0"]);

    let directory = written(&[("t.parquet", &parquet(&client, "SELECT 3 AS id, 9 AS n").await?)])?;
    load_in(&quire, "ann", directory.path(), &["t.parquet", "--replace"]).await?.ok()?;
    client.batch_execute("CREATE TABLE child (id bigint REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (3)").await?;
    refused(&load(&quire, &[("t.csv", b"id,n\n3,1\n")], &["--replace"]).await?, "rows of child")?;
    assert_eq!(lines(&client, "SELECT * FROM v JOIN child USING (id)").await?, ["3|9.0"]);
    Ok(())
}

#[tokio::test]
async fn readers_keep_the_old_rows_and_two_replaces_take_turns() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    // The trigger holds a load up after it has deleted the rows.
    let setup = "CREATE TABLE t (id int); INSERT INTO t VALUES (1);
        CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NULL; END $$;
        CREATE TRIGGER hold AFTER INSERT ON t EXECUTE FUNCTION hold()";
    client.batch_execute(setup).await?;
    client.batch_execute("SELECT pg_advisory_lock(7)").await?;
    let directory = written(&[("t.csv", b"id\n2\n")])?;
    let replace = || load_in(&quire, "quire", directory.path(), &["t.csv", "--replace"]);
    let read = async {
        until_lines(&client, "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'", &["2"]).await?;
        let seen = lines(&client, "TABLE t").await?;
        client.batch_execute("SELECT pg_advisory_unlock(7)").await?;
        anyhow::Ok(seen)
    };
    let (first, second, seen) = tokio::try_join!(Box::pin(replace()), Box::pin(replace()), Box::pin(read))?;
    first.ok()?;
    second.ok()?;
    assert_eq!(seen, ["1"]);
    assert_eq!(lines(&client, "TABLE t").await?, ["2"]);
    Ok(())
}

#[tokio::test]
async fn a_load_that_sets_all_rows_aside_changes_nothing() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n > 0)); INSERT INTO t VALUES (1, 1)").await?;
    let directory = written(&[("t.csv", b"id,n\n1,-1\n2,-2\n")])?;
    for mode in [["--table", "t"], ["--table=t", "--replace"], ["--table=t", "--merge"], ["--table=new", "--type=n=uuid"]] {
        let arguments = ["t.csv", "--rejects", "bad.csv", mode[0], mode[1]];
        refused(&load_in(&quire, "quire", directory.path(), &arguments).await?, "every row is bad: 2 rows are set aside")?;
        assert_eq!(std::fs::read_to_string(directory.path().join("bad.csv"))?.lines().count(), 3);
    }
    refused(
        &load_in(&quire, "quire", directory.path(), &["t.csv", "--replace", "--skip-footer", "2", "--header", "yes"]).await?,
        "no row is left",
    )?;
    assert_eq!(lines(&client, "TABLE t").await?, ["1|1"]);
    assert_eq!(sqlstate(&client, "SELECT * FROM \"new\"").await?, "42P01");
    Ok(())
}

#[tokio::test]
async fn a_merge_updates_the_columns_of_each_file_and_inserts_new_keys() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let setup = r#"CREATE SCHEMA "My Shop";
        CREATE TABLE "My Shop".known (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, "Order" text, "a""b" int DEFAULT 7);
        INSERT INTO "My Shop".known ("Order", "a""b") VALUES ('a', 1), ('b', 2), ('c', 3)"#;
    client.batch_execute(setup).await?;
    let rows = r#"SELECT * FROM "My Shop".known ORDER BY id"#;
    let by_id = ["--table", "My Shop.known", "--merge"];
    let files: [(&str, &[u8]); 2] = [("1.csv", b"id,order\n1,x\n50,y\n"), ("2.jsonl", br#"{"id": 2, "a\"b": null}"#)];
    noted(&load(&quire, &files, &by_id).await?, "is moved past 50")?;
    assert_eq!(lines(&client, rows).await?, ["1|x|1", "2|b|NULL", "3|c|3", "50|y|7"]);

    let by_order = ["--table", "My Shop.known", "--merge", "--key", "order"];
    let file = parquet(&client, r#"SELECT unnest(ARRAY['c', 'z']) AS "Order", 9 AS "a""b""#).await?;
    refused(&load(&quire, &[("t.parquet", &file)], &by_id).await?, "has no column \"id\", which is in the key")?;
    load(&quire, &[("t.parquet", &file)], &by_order).await?.ok()?;
    noted(&load(&quire, &[("t.csv", b"id,order\n70,x\n71,w\n")], &by_order).await?, "GENERATED ALWAYS")?;
    assert_eq!(lines(&client, rows).await?, ["1|x|1", "2|b|NULL", "3|c|9", "50|y|7", "51|z|9", "71|w|7"]);
    assert_eq!(lines(&client, "SELECT count(*) FROM pg_class WHERE relname LIKE 'quire_merge%'").await?, ["0"]);
    Ok(())
}

#[tokio::test]
async fn a_repeated_or_null_key_is_a_bad_row_also_for_a_role_that_creates_no_table() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let setup = "CREATE SCHEMA s; CREATE TABLE s.t (id int, n int CHECK (n > 0));
        CREATE ROLE ann LOGIN; GRANT USAGE ON SCHEMA s TO ann; GRANT SELECT, INSERT, UPDATE ON s.t TO ann";
    client.batch_execute(setup).await?;
    let directory = written(&[
        ("a.csv", b"id,n\n1,10\n2,20\n"),
        ("twice.csv", b"id,n\n3,30\n1,11\n"),
        ("null.csv", b"id,n\n,40\n"),
        ("check.csv", b"id,n\n5,-5\n6,60\n"),
    ])?;
    for role in ["quire", "ann"] {
        client.batch_execute("DELETE FROM s.t; INSERT INTO s.t VALUES (1, 1), (5, 5)").await?;
        refused(&load_in(&quire, role, directory.path(), &["a.csv", "--table=s.t", "--merge"]).await?, "has no primary key")?;
        for (file, message) in [
            ("twice.csv", "twice.csv: line 3: duplicate key in the input: Key (id)=(1) occurs twice"),
            ("null.csv", "null.csv: line 2: the key column \"id\" is NULL"),
            ("check.csv", "check.csv: line 2: new row for relation \"t\" violates"),
        ] {
            refused(&load_in(&quire, role, directory.path(), &["a.csv", file, "--table=s.t", "--merge", "--key=id"]).await?, message)?;
        }
        assert_eq!(lines(&client, "SELECT * FROM s.t ORDER BY id").await?, ["1|1", "5|5"]);
        let all = ["a.csv", "twice.csv", "null.csv", "check.csv", "--table=s.t", "--merge", "--key=id", "--rejects=bad.csv"];
        noted(&load_in(&quire, role, directory.path(), &all).await?, "3 rows are set aside")?;
        assert_eq!(lines(&client, "SELECT * FROM s.t ORDER BY id").await?, ["1|10", "2|20", "3|30", "5|5", "6|60"]);
    }
    Ok(())
}

#[tokio::test]
async fn loads_that_go_straight_into_segments_can_run_again() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let first = parquet(&client, "SELECT i AS id, 1 AS n FROM generate_series(1, 50000) i").await?;
    let second = parquet(&client, "SELECT i AS id, 2 AS n FROM generate_series(25001, 75000) i").await?;
    let counts = "SELECT n, count(*) FROM t GROUP BY n ORDER BY n";
    let options = ["--table", "t", "--merge", "--primary-key", "id"];
    load(&quire, &[("1.parquet", &first)], &options).await?.ok()?;
    refused(
        &load(&quire, &[("1.parquet", &first), ("2.parquet", &second)], &options).await?,
        "2.parquet: row 1: duplicate key in the input",
    )?;
    load(&quire, &[("2.parquet", &second)], &options).await?.ok()?;
    assert_eq!(lines(&client, counts).await?, ["1|25000", "2|50000"]);
    load(&quire, &[("t.parquet", &first)], &["--replace"]).await?.ok()?;
    assert_eq!(lines(&client, counts).await?, ["1|50000"]);
    Ok(())
}
