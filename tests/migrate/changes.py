"""All kinds of tables and changes arrive, and a change of the schema is followed or named."""

import pathlib

from harness import expect

from .stage import LARGE, Stage

HERE = pathlib.Path(__file__).parent
NOT_FOLLOWED = ("no_key", "not_logged", "no_identity", "deferred_key")
# Each would change or lose values if the command's sessions kept it.
SETTINGS = ("DateStyle = 'SQL, DMY'", "IntervalStyle = sql_standard", "extra_float_digits = -3", "TimeZone = 'Asia/Tokyo'")
# The large transaction has 1 GB by default.
GROWTH_KB_MAX = 200_000
TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)"
WRITE = "UPDATE t SET n = n + 1 WHERE id = 1"
COLUMN_DETAILS = """
    SELECT concat_ws(' ', table_name, column_name, column_default, is_nullable, collation_name) FROM information_schema.columns
    WHERE table_schema = 'public' AND table_name <> 'v'
"""
KEYS = "SELECT tablename || ' ' || indexname FROM pg_indexes WHERE schemaname = 'public'"
CANNOT_FOLLOW = "cannot follow the source's schema"


def kinds(stage: Stage) -> None:
    source, target = stage.source, stage.target
    source.run(LARGE + (HERE / "kinds.sql").read_text())
    source.run(";".join(f"ALTER DATABASE kinds SET {setting}" for setting in SETTINGS))
    run = stage.follow().says("public.no_key has no replica identity").says("public.not_logged is unlogged")
    stage.expect_equal()
    expect("a materialized view after the copy", target.values("TABLE a_second"), [3])
    for changes in (HERE / "changes.sql").read_text().split("\n\n"):
        source.run(changes)
        stage.catch_up(run)
        stage.expect_equal(*NOT_FOLLOWED)
    expect("a retry without a fault", "trying again" in run.said(), False)
    stage.finish()
    stage.expect_equal()
    expect("a materialized view in the end", target.values("TABLE a_second"), [6])
    for query in (
        "INSERT INTO computed DEFAULT VALUES RETURNING ARRAY[id, n, twice]",
        "SELECT nextval('unused')",
        "SELECT tgenabled::text FROM pg_trigger WHERE NOT tgisinternal ORDER BY tgname",
    ):
        expect(query, target.values(query), source.values(query))
    with target.connect() as connection:
        connection.execute("SET ROLE clerk")
        expect("the rows that a policy shows", connection.execute("TABLE guarded").fetchall(), [("clerk",)])


def large(stage: Stage) -> None:
    """One transaction inserts many rows and then changes them, and the command's memory stays bounded."""
    rows = stage.args.rows
    stage.source.run("""
        CREATE TABLE big (id int PRIMARY KEY, t text);
        CREATE TABLE ranked (a int, b int, rank int UNIQUE DEFERRABLE, PRIMARY KEY (a, b));
        INSERT INTO ranked SELECT n / 10, n % 10, n FROM generate_series(1, 2000) n;
        CREATE FUNCTION unchanged() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TRIGGER unchanged BEFORE INSERT ON big FOR EACH ROW EXECUTE FUNCTION unchanged()
    """)
    run = stage.follow()
    before = peak_kb(run.pid)
    stage.source.run(f"""
        SET CONSTRAINTS ALL DEFERRED;
        UPDATE ranked SET rank = 2 WHERE rank = 1;
        INSERT INTO big SELECT n, repeat(md5(n::text), 32) FROM generate_series(1, {rows}) n;
        UPDATE big SET t = upper(t);
        DELETE FROM big WHERE id % 10 = 0;
        UPDATE ranked SET rank = -10 * a - b
    """)
    stage.catch_up(run)
    growth = peak_kb(run.pid) - before
    expect(f"the memory is bounded, having grown by {growth} kB", growth < GROWTH_KB_MAX, True)
    stage.expect_equal()
    stage.finish("--recopy", "public.big")
    print(f"large: the memory has grown by {growth // 1000} MB")


def peak_kb(pid: int) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0])


def schema_changes(stage: Stage) -> None:
    """A change between two writes of one transaction is followed, with a new copy only where the old rows have changed."""
    source = stage.source
    source.run(TABLE)
    run = stage.follow()
    for change, copies in [
        ("ALTER TABLE t ADD note text", 0),
        ("ALTER TABLE t ADD size int NOT NULL DEFAULT 5", 0),
        ("ALTER TABLE t RENAME note TO remark", 0),
        ("ALTER TABLE t DROP remark", 0),
        ("ALTER TABLE t ADD r float8 DEFAULT random()", 1),
        ("ALTER TABLE t ALTER n TYPE bigint", 1),
        ("CREATE INDEX later ON t (n); CREATE TABLE fresh (id int PRIMARY KEY); INSERT INTO fresh VALUES (1)", 0),
        ("ALTER TABLE fresh RENAME TO renamed; INSERT INTO renamed VALUES (2)", 0),
        ("DROP TABLE renamed", 0),
        # A change that is undone at once shows only in the stream.
        (f"ALTER TABLE t ADD brief int; {WRITE}; ALTER TABLE t DROP brief", 1),
    ]:
        before = run.said().count("copied public.t:")
        source.run(f"{WRITE}; {change}; {WRITE}")
        stage.becomes_equal(run)
        expect(f"copies after {change}", run.said().count("copied public.t:") - before, copies)
    stage.finish()
    expect("the new index", stage.target.values("SELECT to_regclass('later') IS NOT NULL"), [True])


def reused_names(stage: Stage) -> None:
    """A name passes to another column, table or label, so that the same definitions and values mean something else."""
    source, target = stage.source, stage.target
    source.run("""
        CREATE TYPE mood AS ENUM ('sad');
        CREATE TABLE t (id int PRIMARY KEY, n int, a int DEFAULT 1, b int DEFAULT 2, feels mood DEFAULT 'sad', word text);
        INSERT INTO t (id, n) VALUES (1, 0), (2, 0);
        CREATE VIEW v AS SELECT id, n FROM t;
        CREATE TABLE u (id int PRIMARY KEY, n int);
        INSERT INTO u VALUES (1, 50), (3, 50)
    """)
    run = stage.follow()

    def expect_same_answers() -> None:
        for query in ("SELECT v::text FROM v ORDER BY 1", COLUMN_DETAILS, KEYS):
            expect(query, sorted(target.values(query)), sorted(source.values(query)))

    for change in [
        "ALTER TABLE t RENAME a TO c; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME c TO b",
        "ALTER TABLE t DROP a; ALTER TABLE t ADD a int DEFAULT 7",
        "ALTER TABLE t RENAME a TO former; ALTER TABLE t ADD a int DEFAULT 7",
        "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'; ALTER TYPE mood ADD VALUE 'sad'",
        'ALTER TABLE t ALTER word TYPE text COLLATE "C"',
        """ALTER TABLE t RENAME TO t_old; ALTER INDEX t_pkey RENAME TO old_pkey; ALTER TABLE u RENAME TO t;
        ALTER INDEX u_pkey RENAME TO t_pkey; CREATE OR REPLACE VIEW v AS SELECT id, n FROM t""",
        "ALTER TABLE t RENAME TO u; ALTER TABLE t_old RENAME TO t; ALTER TABLE u RENAME TO t_old",
        "CREATE TABLE s (id serial)",
        "DROP TABLE s; CREATE TABLE s (id serial); INSERT INTO s DEFAULT VALUES",
    ]:
        source.run(f"{WRITE}; {change}; {WRITE}")
        stage.becomes_equal(run)
        stage.soon(run, expect_same_answers)
    stage.finish()


def stops(stage: Stage) -> None:
    """A change that cannot be followed stops the run and is named, and nothing that only Quire has is dropped."""
    source, target = stage.source, stage.target
    source.run(f"""
        {TABLE};
        CREATE TYPE mood AS ENUM ('sad');
        ALTER TABLE t ADD size int, ADD feels mood DEFAULT 'sad';
        CREATE TABLE old (id int PRIMARY KEY);
        CREATE FUNCTION one() RETURNS int LANGUAGE sql AS 'SELECT 1'
    """)
    run = stage.follow()
    target.run("CREATE INDEX by_size ON t (size)")
    source.run(f"ALTER TABLE t DROP size; {WRITE}")
    run.ends(1, CANNOT_FOLLOW, "by_size")
    target.run("DROP INDEX by_size")
    stage.becomes_equal(run := stage.follow())

    rename = "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'"
    source.run(f"{rename}; {WRITE}")
    run.ends(1, "renamed a label of public.mood", "--recopy")
    target.run(rename)
    stage.becomes_equal(run := stage.follow("--recopy", "public.t"))

    source.run("CREATE TABLE page (x regoper)")
    run.ends(1, CANNOT_FOLLOW, "public.page", "--exclude")
    run = stage.follow("--exclude", "public.page")
    source.run(f"DROP TABLE page; {WRITE}")
    stage.becomes_equal(run)

    # The source can update a table that has lost its key, although another change stops the run.
    target.run("CREATE VIEW report AS TABLE old")
    source.run("ALTER TABLE t DROP CONSTRAINT t_pkey; DROP TABLE old; DROP FUNCTION one")
    run.ends(1, CANNOT_FOLLOW, "old")
    source.run(WRITE)
    target.run("DROP VIEW report")
    stage.migrate("--finish").ends(1, "- CREATE FUNCTION public.one", "--ignore-schema-changes")
    stage.finish("--ignore-schema-changes")
    stage.expect_equal()


def inheritance(stage: Stage) -> None:
    """INHERIT is not followed. The rows still arrive, and `--finish` goes on once the user has made the change in Quire."""
    source, inherit = stage.source, "ALTER TABLE heir INHERIT t"
    source.run(f"{TABLE}; CREATE TABLE heir (id int PRIMARY KEY, n int); INSERT INTO heir VALUES (1, 50)")
    run = stage.follow()
    source.run(f"{inherit}; {WRITE}")
    stage.catch_up(run.says("INHERIT and NO INHERIT are not followed"))
    stage.expect_equal()
    stage.migrate("--finish").ends(1, "INHERITS", "--ignore-schema-changes")
    stage.target.run(inherit)
    stage.finish("--ignore-schema-changes")
    stage.expect_same_schema()
    stage.expect_equal()
