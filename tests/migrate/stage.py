"""A source database, a target database, and runs of `quire migrate` between them."""

import argparse
import contextlib
import hashlib
from collections import Counter
from collections.abc import Callable
from typing import Any

import psycopg
from harness import Dev, Failed, Postgres, Process, expect, wait_until

# The command reads the source's catalog every second. The rest is for a busy machine; larger scales get more, to copy a table again.
NOTICE_SECONDS_MAX = 30
OPTIONS = "-c TimeZone=UTC -c DateStyle=ISO,MDY -c IntervalStyle=postgres -c extra_float_digits=1 -c bytea_output=hex"
TABLES = "SELECT oid::regclass::text FROM pg_class WHERE relkind = 'r' AND oid >= 16384"
SLOTS = "pg_replication_slots WHERE database = current_database()"
OTHER_SESSIONS = "pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
# The columns, partitions and enum labels of the schema `public`.
SCHEMA = (
    """SELECT concat_ws(' ', relname, attname, format_type(atttypid, atttypmod)) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
    WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped""",
    """SELECT concat_ws(' ', inhparent::regclass, relname, pg_get_expr(relpartbound, oid)) FROM pg_inherits JOIN pg_class ON oid = inhrelid
    WHERE relkind IN ('r', 'p')""",
    "SELECT enumtypid::regtype || ' ' || string_agg(enumlabel, ' ' ORDER BY enumsortorder) FROM pg_enum GROUP BY enumtypid",
)
# 12,800 characters that do not compress, so PostgreSQL stores them out of line (TOAST).
LARGE = """
    CREATE FUNCTION large(seed int) RETURNS text LANGUAGE sql
    AS $$ SELECT string_agg(md5(seed || ';' || n), '') FROM generate_series(1, 400) n; $$;
"""


class Database:
    """Each call has a connection of its own, so the servers may restart in between."""

    def __init__(self, server_url: str, name: str) -> None:
        self.url = server_url
        self.run(f'CREATE DATABASE "{name}"')
        self.url = f"{server_url.rpartition('/')[0]}/{name}"

    def connect(self) -> psycopg.Connection:
        return psycopg.connect(self.url, autocommit=True, options=OPTIONS)

    def run(self, sql: str) -> None:
        with self.connect() as connection:
            connection.execute(sql)

    def values(self, query: str) -> list[Any]:
        with self.connect() as connection:
            return [row[0] for row in connection.execute(query)]

    def contents(self, table: str) -> Counter[tuple[bytes, bytes]]:
        """Each row's beginning, for messages, and its hash. Without the 0, Quire would escape a leading U+FEFF."""
        with self.connect() as connection, connection.cursor().copy(f"COPY (SELECT 0, * FROM ONLY {table}) TO STDOUT") as rows:
            return Counter((bytes(row[2:60]), hashlib.sha256(row).digest()) for row in rows)


class Stage:
    def __init__(self, args: argparse.Namespace, postgres: Postgres, quire: Dev, name: str) -> None:
        self.args, self.postgres, self.quire, self.name = args, postgres, quire, name
        self.source, self.target = Database(postgres.url, name), Database(quire.url, name)
        self.cleanup = contextlib.ExitStack()
        self.started = 0

    def start(self, *command: object) -> Process:
        self.started += 1
        name = f"{self.name}-{self.started}"
        run = Process(name, self.args.logs / f"{name}.log", command)
        run.seconds_max = self.args.timeout
        return self.cleanup.enter_context(run)

    def migrate(self, *flags: str, source: str = "", target: str = "") -> Process:
        urls = [source or self.source.url, target or self.target.url]
        return self.start(self.args.quire, "migrate", *urls, "--pg-dump", self.postgres.bin / "pg_dump", *flags)

    def follow(self, *flags: str, source: str = "") -> Process:
        return self.migrate(*flags, source=source).says("following changes")

    def prepare_pgbench(self) -> None:
        self.start(self.postgres.bin / "pgbench", "-iq", "-s", self.args.scale, "--foreign-keys", self.source.url).ends(0)

    def start_pgbench(self, script: str) -> Process:
        """Starts pgbench on the source. A fifth of its transactions are this script."""
        (path := self.args.work / f"{self.name}.sql").write_text(script)
        scripts = ["-b", "tpcb-like@4", "-f", f"{path}@1"]
        return self.start(self.postgres.bin / "pgbench", "-n", "-c", 4, "-T", 86400, "-R", self.args.rate, *scripts, self.source.url)

    def stop_pgbench(self, load: Process, run: Process) -> None:
        load.kill()
        expect(f"{load.last_words()}\npgbench has failed", "error" in load.said(), False)
        run.until("the end of pgbench", lambda: not self.source.values(f"SELECT 1 FROM {OTHER_SESSIONS} AND application_name = 'pgbench'"))

    def catch_up(self, run: Process) -> None:
        """Waits until the run has acknowledged all that the source has written."""
        [end] = self.source.values("SELECT pg_current_wal_lsn()")
        query = f"SELECT 1 FROM {SLOTS} AND NOT temporary AND confirmed_flush_lsn >= '{end}'"
        with self.source.connect() as connection:
            run.until(f"position {end}", lambda: connection.execute(query).fetchall())

    def expect_equal(self, *left_out: str) -> None:
        tables = sorted(set(self.source.values(TABLES)) - set(left_out))
        expect("there are tables to compare", bool(tables), True)
        for table in tables:
            wanted, found = self.source.contents(table), self.target.contents(table)
            if wanted != found:
                missing, extra = ([row for row, _ in rows][:5] for rows in (wanted - found, found - wanted))
                raise Failed(f"{table} in Quire lacks {missing} and has {extra} too many")

    def expect_same_schema(self) -> None:
        for query in SCHEMA:
            wanted, found = set(self.source.values(query)), set(self.target.values(query))
            if wanted != found:
                raise Failed(f"the schema in Quire lacks {sorted(wanted - found)} and has {sorted(found - wanted)} too many")

    def soon(self, run: Process, check: Callable[[], None]) -> None:
        """Repeats a check until it passes. The slot's position does not tell when the run has noticed a change of the schema."""

        def passes() -> bool:
            check()
            return True

        seconds_max = NOTICE_SECONDS_MAX * max(1, self.args.scale // 2)
        wait_until(f"{run.name} follows", passes, seconds_max, 0.2, tolerated=(Failed, psycopg.Error), details=run.last_words)

    def becomes_equal(self, run: Process) -> None:
        self.soon(run, self.expect_same_schema)
        self.catch_up(run)
        self.soon(run, self.expect_equal)

    def expect_nothing_left(self) -> None:
        expect("slots", self.source.values(f"SELECT slot_name FROM {SLOTS}"), [])
        expect("publications", self.source.values("SELECT pubname FROM pg_publication"), [])
        expect("the state", self.target.values("SELECT 1 FROM pg_namespace WHERE nspname = 'quire_migrate'"), [])

    def finish(self, *flags: str) -> str:
        said = self.migrate("--finish", *flags).ends(0, "the migration is finished")
        self.expect_nothing_left()
        return said
