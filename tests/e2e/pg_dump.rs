//! What `pg_dump` writes of one database, psql restores into another.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines};

const DATABASE: &str = "\
CREATE TABLE parent (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name varchar(20) NOT NULL DEFAULT 'x', \
    price numeric(10,2) CHECK (price > 0));
CREATE TABLE child (id serial PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE, day date);
CREATE INDEX child_day ON child (day);
CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TEXT SEARCH DICTIONARY stems (TEMPLATE = snowball, language = german);
CREATE TEXT SEARCH CONFIGURATION own (COPY = french);
ALTER TEXT SEARCH CONFIGURATION own ALTER MAPPING FOR word WITH stems;
CREATE TABLE worded (a text COLLATE nocase UNIQUE, b text COLLATE \"de-x-icu\", config regconfig DEFAULT 'own');
CREATE INDEX ON worded (b COLLATE nocase);
INSERT INTO worded VALUES ('a', 'b');
CREATE UNIQUE INDEX ON parent (lower(name)) WHERE price > 0;
CREATE INDEX ON child ((parent + 1), day DESC NULLS LAST) INCLUDE (id);
CREATE UNIQUE INDEX ON child (day, parent) NULLS NOT DISTINCT;
CREATE VIEW counted AS SELECT name, count(*) AS children FROM parent JOIN child ON parent = parent.id GROUP BY name;
CREATE VIEW above AS SELECT * FROM counted;
CREATE SEQUENCE own START 5;
CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT n * 2';
CREATE FUNCTION dear(least numeric DEFAULT 1) RETURNS SETOF parent LANGUAGE sql STABLE \
    AS 'SELECT * FROM public.parent WHERE price >= $1';
CREATE TABLE doubled (id int DEFAULT twice(21), twice int GENERATED ALWAYS AS (twice(id)) STORED, CHECK (twice(id) > 0));
CREATE VIEW pairs AS SELECT id, twice(id) AS double FROM parent;
COMMENT ON FUNCTION twice(int) IS 'by two';
REVOKE EXECUTE ON FUNCTION twice FROM PUBLIC;
COMMENT ON TABLE parent IS 'it''s a parent';
INSERT INTO parent (name, price) VALUES ('a\\b', 1.5), (E'tab\\tand\\nline', 2);
INSERT INTO child (parent, day) VALUES (1, '2025-01-01'), (1, NULL);
SELECT nextval('own');";

/// Statements whose output must be equal after a dump and restore, including the next values of sequences.
const LOOK: &str = "\
SELECT * FROM parent ORDER BY id;
SELECT * FROM child ORDER BY id;
SELECT * FROM above;
SELECT obj_description('parent'::regclass);
INSERT INTO parent (price) VALUES (3) RETURNING *;
INSERT INTO child (parent) VALUES (3) RETURNING *;
SELECT nextval('own');
SELECT id, name FROM dear(1.7);
SELECT * FROM pairs ORDER BY id;
INSERT INTO doubled DEFAULT VALUES RETURNING *;
SELECT pg_get_functiondef(oid), proacl, obj_description(oid, 'pg_proc') FROM pg_proc WHERE pronamespace = 'public'::regnamespace ORDER BY proname;
SELECT conname, contype, pg_get_constraintdef(oid) FROM pg_constraint WHERE connamespace = 'public'::regnamespace ORDER BY 1;
SELECT indexname, indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1;";

/// Builds the command for a PostgreSQL client program that connects to this server.
fn client(program: &str, quire: &Quire, database: &str) -> Result<Command> {
    let (host, port) = quire.address().rsplit_once(':').context("an address is host:port")?;
    let mut command = Command::new(program);
    command.args(["-h", host, "-p", port, "-U", "quire", database]).env("PGTZ", "UTC").env_remove("PAGER");
    Ok(command)
}

/// What psql prints for this script, which must run without an error.
pub(crate) fn psql(quire: &Quire, script: &str) -> Result<String> {
    let mut child = client("psql", quire, "quire")?
        .args(["-X", "-q", "-v", "ON_ERROR_STOP=1"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot run psql (apt-get install postgresql-client)")?;
    child.stdin.take().context("psql has an input")?.write_all(script.as_bytes())?;
    let output = child.wait_with_output()?;
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "{out}{err}");
    Ok(out.into_owned())
}

/// Runs pg_dump, and returns its output without the lines that have a random key.
pub(crate) fn dump(quire: &Quire, database: &str) -> Result<String> {
    let dump = client("pg_dump", quire, database)?.output().context("cannot run pg_dump (apt-get install postgresql-client)")?;
    ensure!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    let is_random = |line: &str| line.starts_with("\\restrict ") || line.starts_with("\\unrestrict ");
    Ok(String::from_utf8(dump.stdout)?.split_inclusive('\n').filter(|line| !is_random(line)).collect())
}

/// Checks that a database answers the same when it has been dumped and restored, and as a branch whose source is gone.
async fn check(database: &str, look: &str) -> Result<()> {
    let (from, to) = (Quire::dev().await?, Quire::dev().await?);
    psql(&from, &format!("{database};\nCREATE DATABASE branch TEMPLATE quire"))?;
    let dumped = dump(&from, "quire")?;
    assert_eq!(dumped, dump(&from, "branch")?);
    psql(&to, &dumped)?;
    let seen = psql(&from, look)?;
    assert_eq!(seen, psql(&to, look)?);
    assert_eq!(seen, psql(&from, &format!("\\c branch\nDROP DATABASE quire (FORCE);\nDROP ROLE IF EXISTS reader;\n{look}"))?);
    Ok(())
}

#[tokio::test]
async fn a_dump_restores_whole() -> Result<()> {
    check(DATABASE, LOOK).await
}

#[tokio::test]
async fn a_dump_has_event_triggers_and_the_domains_of_the_information_schema() -> Result<()> {
    let database = "
        CREATE TABLE t (name information_schema.sql_identifier, is_set information_schema.yes_or_no);
        INSERT INTO t VALUES ('a', 'YES');
        CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RETURN; END';
        CREATE EVENT TRIGGER all_ends ON ddl_command_end EXECUTE FUNCTION note();
        CREATE EVENT TRIGGER drops ON sql_drop WHEN TAG IN ('drop table', 'DROP VIEW') EXECUTE FUNCTION note();
        ALTER EVENT TRIGGER drops ENABLE REPLICA;
        COMMENT ON EVENT TRIGGER drops IS 'what goes'";
    let look = "\\dy+\nSELECT *, pg_typeof(name), pg_typeof(is_set) FROM t;";
    check(database, look).await
}

#[tokio::test]
async fn a_dump_names_things_as_they_are_called_now() -> Result<()> {
    let database = "
        CREATE TABLE t (a int, b int);
        CREATE TABLE allowed (b int);
        INSERT INTO t VALUES (1, 2), (3, 4);
        INSERT INTO allowed VALUES (4);
        CREATE VIEW plain AS SELECT * FROM t WHERE a > 1;
        CREATE VIEW named (x) AS SELECT a FROM t UNION SELECT b FROM t;
        CREATE VIEW starred (x, y) AS SELECT * FROM t UNION ALL SELECT * FROM t ORDER BY 1;
        CREATE FUNCTION total() RETURNS bigint LANGUAGE sql BEGIN ATOMIC SELECT sum(a) FROM t; END;
        CREATE FUNCTION same() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END';
        CREATE TRIGGER changed BEFORE UPDATE ON t FOR EACH ROW WHEN (old.a <> new.a) EXECUTE FUNCTION same();
        CREATE POLICY seen ON t USING (a > 0 AND EXISTS (SELECT FROM allowed WHERE b = t.b AND b > a));
        ALTER TABLE t ENABLE ROW LEVEL SECURITY;
        ALTER TABLE t RENAME a TO c;
        ALTER TABLE t RENAME TO u;
        ALTER TABLE u ADD d int;
        ALTER TABLE allowed RENAME b TO e;
        ALTER TABLE allowed RENAME TO permitted;";
    let look = "
        SELECT * FROM plain; SELECT * FROM named ORDER BY 1; SELECT * FROM starred ORDER BY 1; SELECT total();
        UPDATE u SET c = c WHERE c = 1 RETURNING *;
        CREATE ROLE reader; GRANT SELECT ON u, permitted TO reader; SET ROLE reader; SELECT * FROM u;";
    check(database, look).await
}

/// The objects are named so that alphabetical order contradicts their dependencies.
#[tokio::test]
async fn a_dump_has_each_thing_behind_those_that_it_needs() -> Result<()> {
    let database = "
        CREATE TYPE z_state AS ENUM ('on');
        CREATE DOMAIN a_state AS z_state;
        CREATE SEQUENCE z_numbers;
        CREATE FUNCTION z_next(x int, s z_state DEFAULT 'on') RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN x + 1; END';
        CREATE DOMAIN a_number AS int DEFAULT nextval('z_numbers') CHECK (z_next(VALUE) > 0);
        CREATE TABLE t (id int GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, a int DEFAULT z_next(1), n a_number, s a_state);
        ALTER TABLE t RENAME TO u;
        INSERT INTO u DEFAULT VALUES;
        CREATE FUNCTION a_rows() RETURNS SETOF u LANGUAGE sql AS 'SELECT * FROM public.u';
        CREATE VIEW called AS SELECT * FROM a_rows() WITH ORDINALITY;
        CREATE VIEW gathered AS SELECT (SELECT json_agg(u) FROM u)::text AS rows;
        CREATE VIEW grouped AS SELECT id, a, count(*) FROM u GROUP BY id;
        CREATE VIEW a_named AS SELECT 'u'::regclass AS of;
        CREATE TABLE b_log (of regclass DEFAULT 'u'::regclass);
        CREATE VIEW summed AS SELECT u.a, sum(z_next(u.a)) AS total FROM (u JOIN u v ON u.a = v.a) GROUP BY u.a;
        CREATE MATERIALIZED VIEW z_kept AS SELECT a FROM u;
        CREATE MATERIALIZED VIEW a_kept AS SELECT * FROM z_kept;
        ALTER MATERIALIZED VIEW a_kept RENAME a TO b;";
    let look = "
        INSERT INTO u DEFAULT VALUES RETURNING *;
        SELECT * FROM called ORDER BY 1; SELECT length(rows) FROM gathered; SELECT * FROM grouped ORDER BY 1; SELECT b FROM a_kept;
        INSERT INTO b_log DEFAULT VALUES RETURNING *; SELECT * FROM a_named;
        SELECT *, pg_get_viewdef('summed') FROM summed;
        SELECT viewname FROM pg_views WHERE definition LIKE '%quire%' AND schemaname = 'public';";
    check(database, look).await
}

#[tokio::test]
async fn a_dump_leaves_out_what_extensions_bring() -> Result<()> {
    let database = "
        CREATE SCHEMA added;
        SELECT format('CREATE EXTENSION %I SCHEMA added', name) FROM pg_available_extensions WHERE installed_version IS NULL \\gexec
        CREATE TABLE t (room int, during tsrange, name text, mail added.citext, UNIQUE (name) INCLUDE (room),
            EXCLUDE USING gist (room added.gist_int4_ops WITH =, during WITH &&));
        CREATE INDEX ON t USING gin (name added.gin_trgm_ops);
        CREATE INDEX ON t USING bloom (room);
        SET search_path = public, added;
        CREATE TABLE u (id uuid DEFAULT uuid_generate_v5(uuid_ns_dns(), 'a'), mail citext CHECK (mail <> 'NONE'), tags hstore);
        CREATE VIEW tagged AS SELECT id, digest(tags -> 'a', 'md5') FROM u WHERE tags ? 'a';
        CREATE TABLE v (path ltree CHECK (path ~ 'a.*'), wanted lquery, changed timestamptz);
        CREATE INDEX ON v USING gist (path);
        CREATE TRIGGER stamp BEFORE UPDATE ON v FOR EACH ROW EXECUTE FUNCTION moddatetime(changed);
        CREATE MATERIALIZED VIEW empty AS SELECT room FROM t WITH NO DATA;
        SELECT cron.schedule_in_database('leap', '0 0 29 2 *', 'SELECT 1', 'postgres', active => false);";
    let look = "
        SELECT jobid, jobname, schedule FROM cron.job; SELECT nextval('cron.jobid_seq') > 1;
        SELECT extname, extnamespace::regnamespace FROM pg_extension ORDER BY 1;
        SELECT indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY 1;
        INSERT INTO u (tags) VALUES ('a => 1'); SELECT * FROM tagged;
        SELECT ispopulated FROM pg_matviews;";
    check(database, look).await
}

#[tokio::test]
async fn a_snapshot_that_was_exported_is_read_by_others() -> Result<()> {
    let quire = Quire::dev().await?;
    psql(&quire, "CREATE TABLE t AS SELECT 'early' AS a")?;
    let exporter = quire.connect().await?;
    exporter.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    let snapshot: String = exporter.query_one("SELECT pg_export_snapshot()", &[]).await?.get(0);
    psql(&quire, "UPDATE t SET a = 'late'")?;

    let folder = tempfile::tempdir()?;
    let mut dump = client("pg_dump", &quire, "quire")?;
    let dump = dump.args(["--jobs", "2", "--format", "directory", "--snapshot", &snapshot, "--file"]).arg(folder.path()).output()?;
    ensure!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    let script = String::from_utf8(Command::new("pg_restore").args(["--file", "-"]).arg(folder.path()).output()?.stdout)?;
    assert!(script.contains("\nearly\n") && !script.contains("\nlate\n"), "{script}");
    Ok(())
}

#[tokio::test]
async fn a_dump_has_vectors_and_their_indexes() -> Result<()> {
    let database = "
        CREATE EXTENSION vector;
        CREATE TABLE doc (id int PRIMARY KEY, v vector(64), h halfvec(3) DEFAULT '[1,2.5,3]', s sparsevec(9), many vector[]);
        CREATE INDEX ON doc USING hnsw (v vector_cosine_ops) WITH (m = 8, ef_construction = 32);
        CREATE INDEX ON doc USING ivfflat ((v::halfvec(64)) halfvec_l2_ops) WITH (lists = 5) WHERE id > 0;
        CREATE VIEW nearby AS SELECT id FROM doc ORDER BY h <-> '[1,2,3]', id LIMIT 2;
        INSERT INTO doc (id, v, s, many)
            SELECT g, array_fill(g / 7.0, ARRAY[64])::vector, '{2:1e-9,9:4}/9', ARRAY['[1]'::vector, NULL] FROM generate_series(1, 5) g;
        INSERT INTO doc VALUES (0, NULL, '[1,2,3]')";
    let look = "
        SELECT * FROM doc ORDER BY id;
        SELECT * FROM nearby;
        SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'doc'::regclass AND attnum > 0 ORDER BY attnum;
        SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1;";
    check(database, look).await
}

/// A dump creates views and materialized views before the indexes by which they score.
#[tokio::test]
async fn a_dump_has_bm25_indexes_and_the_views_that_score_by_them() -> Result<()> {
    let database = "
        CREATE EXTENSION pg_textsearch;
        CREATE TEXT SEARCH CONFIGURATION own (COPY = english);
        CREATE TABLE doc (id int PRIMARY KEY, body text);
        CREATE INDEX doc_words ON doc USING bm25 (body) WITH (text_config = 'own', k1 = 1.5, b = 0.5);
        ALTER TEXT SEARCH CONFIGURATION own RENAME TO renamed;
        CREATE TABLE parted (id int, body text) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (2);
        CREATE TABLE high PARTITION OF parted DEFAULT;
        CREATE INDEX parted_words ON parted USING bm25 (body) WITH (text_config = 'english');
        INSERT INTO doc VALUES (1, 'Flutter of a wing'), (2, 'Shock waves at the wings'), (3, 'Heat flow'), (4, NULL);
        INSERT INTO parted SELECT * FROM doc;
        CREATE VIEW best AS SELECT id, body <@> 'wing flutter' AS score FROM doc ORDER BY score LIMIT 5;
        CREATE MATERIALIZED VIEW scored AS
            SELECT id, body <@> 'heat' AS by_key, body <@> to_bm25query('wing', 'parted_words') AS by_name FROM parted";
    let look = "
        SELECT * FROM best;
        SELECT * FROM scored ORDER BY id;
        SELECT id, body <@> 'wing' FROM parted ORDER BY 2;
        SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1;";
    check(database, look).await
}

#[tokio::test]
async fn a_dump_of_all_databases_has_their_limits_and_expiry_but_no_usage() -> Result<()> {
    let mut from = Quire::builder().flag("--usage-history", "35d").start().await?;
    let database = "
        CREATE DATABASE shop;
        ALTER DATABASE shop SET quire.size_limit = '5GB';
        ALTER DATABASE shop SET quire.memory_limit = '64MB';
        ALTER DATABASE shop SET quire.time_limit = '1min';
        ALTER DATABASE shop SET quire.expires_at = '2100-01-01 01:00+01';";
    psql(&from, database)?;
    // A node writes its usage when it stops.
    from.stop().await?;
    from.restart().await?;
    assert_eq!(lines(&from.connect().await?, "SELECT count(*) > 0 FROM quire_usage").await?, ["t"]);

    // Each cluster has the role and the database `quire` from its start, and its `template1` takes no comment.
    let url = format!("postgres://quire@{}/quire", from.address());
    let dumped = Command::new("pg_dumpall").args(["--dbname", &url, "--exclude-database", "quire", "--no-comments"]).output()?;
    ensure!(dumped.status.success(), "{}", String::from_utf8_lossy(&dumped.stderr));
    let script = String::from_utf8(dumped.stdout)?.replace("CREATE ROLE quire;", "");
    ensure!(script.contains("template1") && !script.contains("pg_quire"), "{script}");
    let to = Quire::dev().await?;
    psql(&to, &script)?;
    let limits = "SELECT size_limit, memory_limit, time_limit_ms, expires_at = '2100-01-01 00:00Z' FROM quire_databases
        WHERE datname = 'shop'";
    assert_eq!(lines(&to.connect().await?, limits).await?, ["5368709120|67108864|60000|t"]);
    Ok(())
}
