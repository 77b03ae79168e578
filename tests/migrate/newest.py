"""Changes of the schema that a source of version 18 makes, or dumps in its own way. Its server is conda-forge's, so this needs micromamba."""

import contextlib
from collections.abc import Iterable, Iterator

from harness import expect, with_pgvector

from .changes import WRITE
from .stage import Stage

COLUMNS = """
    SELECT concat_ws(' ', relname, attname, attgenerated, attnotnull, CASE WHEN attgenerated = '' THEN pg_get_expr(adbin, adrelid) END)
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped
"""
NAMED_NOT_NULLS = """
    SELECT concat_ws(' ', conrelid::regclass, conname, connoinherit) FROM pg_constraint
    WHERE contype = 'n' AND connamespace = 'public'::regnamespace AND conname !~ '_not_null'
"""


@contextlib.contextmanager
def on_version_18(outer: Stage) -> Iterator[Stage]:
    """Gives a stage whose source is a server of its own, with PostgreSQL 18 and pgvector."""
    args, name = outer.args, f"{outer.name}_18"
    (work := args.work / name).mkdir()
    with with_pgvector(work, args.logs, {"wal_level": "logical", "fsync": "off"}) as postgres:
        stage = Stage(args, postgres, outer.quire, name)
        with stage.cleanup:
            yield stage


def expect_same_columns(stage: Stage) -> None:
    for query in (COLUMNS, NAMED_NOT_NULLS):
        wanted, found = set(stage.source.values(query)), set(stage.target.values(query))
        expect("the columns that differ in Quire", sorted(found - wanted), sorted(wanted - found))


def follow(outer: Stage, tables: str, changes: Iterable[str]) -> None:
    """Checks after each change that both sides have the same columns and rows, and in the end that `--finish` finds no difference."""
    with on_version_18(outer) as stage:
        stage.source.run(tables)
        stage.target.run(f"ALTER DATABASE {stage.name} SET quire.postgres_version = 18")
        run = stage.follow()
        for change in changes:
            stage.source.run(f"{WRITE}; {change}; {WRITE}")
            stage.becomes_equal(run)
            stage.soon(run, lambda: expect_same_columns(stage))
        expect(f"{run.last_words()}\na refused definition", "warning" in run.said(), False)
        stage.finish()
        stage.expect_equal()
        expect_same_columns(stage)


def generated_columns(stage: Stage) -> None:
    tables = """
        CREATE TABLE t (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) STORED, next int GENERATED ALWAYS AS (n + 1));
        INSERT INTO t VALUES (1, 0), (2, 10)
    """
    changes = (
        "ALTER TABLE t ALTER twice SET EXPRESSION AS (n + n + 1)",
        "ALTER TABLE t ADD half int GENERATED ALWAYS AS (n / 2) VIRTUAL",
        "ALTER TABLE t DROP next, ADD next int GENERATED ALWAYS AS (n + 2) VIRTUAL",
        "ALTER TABLE t ADD square int GENERATED ALWAYS AS (n * n) STORED",
        "ALTER TABLE t ADD step int DEFAULT 3, ALTER twice SET EXPRESSION AS (n * step)",
        "ALTER TABLE t ALTER square DROP EXPRESSION; UPDATE t SET square = -1 WHERE id = 2",
    )
    follow(stage, tables, changes)


def not_nulls(stage: Stage) -> None:
    """pg_dump writes the name of a NOT NULL that the user has chosen, that a partition has inherited, or that has outlived a rename."""
    tables = """
        CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 1, m int DEFAULT 2);
        INSERT INTO t VALUES (1, 0), (2, 10);
        CREATE TABLE u (id serial PRIMARY KEY, size int NOT NULL DEFAULT 5, note text CONSTRAINT has_note NOT NULL DEFAULT '');
        CREATE TABLE parted (id int PRIMARY KEY, size int NOT NULL DEFAULT 5, n int DEFAULT 1) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
        CREATE TABLE heir (extra int) INHERITS (t)
    """
    changes = (
        "ALTER TABLE u RENAME TO renamed",
        "ALTER TABLE renamed RENAME size TO width; ALTER TABLE renamed RENAME note TO remark",
        "ALTER TABLE renamed ALTER width SET DEFAULT 6, ALTER remark SET DEFAULT 'none'",
        "ALTER TABLE renamed ALTER width DROP NOT NULL, DROP CONSTRAINT has_note; INSERT INTO renamed VALUES (1, NULL, NULL)",
        "ALTER TABLE t ADD CONSTRAINT has_n NOT NULL n NOT VALID; ALTER TABLE t VALIDATE CONSTRAINT has_n",
        "ALTER TABLE heir ALTER m SET NOT NULL; ALTER TABLE renamed ADD k int NOT NULL NO INHERIT DEFAULT 0",
        "ALTER TABLE heir ALTER m DROP NOT NULL; ALTER TABLE renamed ALTER k DROP NOT NULL",
        "ALTER TABLE parted ALTER size SET DEFAULT 6, ADD CONSTRAINT has_n NOT NULL n",
        "CREATE TABLE high PARTITION OF parted FOR VALUES FROM (10) TO (20); INSERT INTO parted VALUES (1), (11)",
        "ALTER TABLE parted ALTER size DROP NOT NULL, DROP CONSTRAINT has_n; INSERT INTO parted VALUES (2, NULL, NULL), (12, NULL, NULL)",
    )
    follow(stage, tables, changes)
