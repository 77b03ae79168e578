"""A source database, a target database, and runs of `quire migrate` between them."""

import argparse
import contextlib
import hashlib
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

import psycopg
from contention.load import Failed
from harness.postgres import Postgres
from harness.servers import Dev, Process

POLL_SECONDS = 0.02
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


def expect(found: object, wanted: object, what: str) -> None:
    if found != wanted:
        raise Failed(f"{what}: {found!r} instead of {wanted!r}")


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


class Run(Process):
    seconds_max: float

    def said(self) -> str:
        return self.log.read_text(errors="replace")

    def until(self, what: str, holds: Callable[[], object]) -> None:
        end = time.monotonic() + self.seconds_max
        while True:
            ran = self.runs()
            if holds():
                return
            if not ran or time.monotonic() > end:
                raise Failed(f"{self.name} has not reached {what!r}:\n{self.last_words()}")
            time.sleep(POLL_SECONDS)

    def says(self, text: str) -> "Run":
        self.until(text, lambda: text in self.said())
        return self

    def ends(self, status: int, *texts: str) -> str:
        self.until("its end", lambda: not self.runs())
        expect(self.child and self.child.returncode, status, f"{self.last_words()}\nexit status of {self.name}")
        for text in texts:
            self.says(text)
        return self.said()

    def kill(self) -> None:
        if not self.child or not self.runs():
            raise Failed(f"{self.name} has ended by itself:\n{self.last_words()}")
        self.child.kill()
        self.child.wait()


class Stage:
    def __init__(self, args: argparse.Namespace, postgres: Postgres, quire: Dev, name: str) -> None:
        self.args, self.postgres, self.quire, self.name = args, postgres, quire, name
        self.source, self.target = Database(postgres.url, name), Database(quire.url, name)
        self.cleanup = contextlib.ExitStack()
        self.started = 0

    def start(self, *command: object) -> Run:
        self.started += 1
        name = f"{self.name}-{self.started}"
        run = Run(name, self.args.logs / f"{name}.log", command)
        run.seconds_max = self.args.timeout
        self.cleanup.callback(run.stop)
        run.start()
        return run

    def migrate(self, *flags: str, source: str = "", target: str = "") -> Run:
        urls = [source or self.source.url, target or self.target.url]
        return self.start(self.args.quire, "migrate", *urls, "--pg-dump", self.postgres.bin / "pg_dump", *flags)

    def follow(self, *flags: str, source: str = "") -> Run:
        return self.migrate(*flags, source=source).says("following changes")

    def prepare_pgbench(self) -> None:
        self.start(self.postgres.bin / "pgbench", "-iq", "-s", self.args.scale, "--foreign-keys", self.source.url).ends(0)

    def start_pgbench(self, script: str) -> Run:
        """Starts pgbench on the source. A fifth of its transactions are this script."""
        (path := self.args.work / f"{self.name}.sql").write_text(script)
        scripts = ["-b", "tpcb-like@4", "-f", f"{path}@1"]
        return self.start(self.postgres.bin / "pgbench", "-n", "-c", 4, "-T", 86400, "-R", self.args.rate, *scripts, self.source.url)

    def stop_pgbench(self, load: Run, run: Run) -> None:
        load.kill()
        expect("error" in load.said(), False, f"{load.last_words()}\npgbench has failed")
        run.until("the end of pgbench", lambda: not self.source.values(f"SELECT 1 FROM {OTHER_SESSIONS} AND application_name = 'pgbench'"))

    def catch_up(self, run: Run) -> None:
        """Waits until the run has acknowledged all that the source has written."""
        [end] = self.source.values("SELECT pg_current_wal_lsn()")
        query = f"SELECT 1 FROM {SLOTS} AND NOT temporary AND confirmed_flush_lsn >= '{end}'"
        with self.source.connect() as connection:
            run.until(f"position {end}", lambda: connection.execute(query).fetchall())

    def expect_equal(self, *left_out: str) -> None:
        tables = sorted(set(self.source.values(TABLES)) - set(left_out))
        expect(bool(tables), True, "there are tables to compare")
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

    def soon(self, run: Run, check: Callable[[], None]) -> None:
        """Repeats a check until it passes. The slot's position does not tell when the run has noticed a change of the schema."""
        end = time.monotonic() + NOTICE_SECONDS_MAX * max(1, self.args.scale // 2)
        while True:
            try:
                return check()
            except (Failed, psycopg.Error) as error:
                if not run.runs() or time.monotonic() > end:
                    raise Failed(f"{error}\n{run.name} has said:\n{run.last_words()}") from None
            time.sleep(10 * POLL_SECONDS)

    def becomes_equal(self, run: Run) -> None:
        self.soon(run, self.expect_same_schema)
        self.catch_up(run)
        self.soon(run, self.expect_equal)

    def expect_nothing_left(self) -> None:
        expect(self.source.values(f"SELECT slot_name FROM {SLOTS}"), [], "slots")
        expect(self.source.values("SELECT pubname FROM pg_publication"), [], "publications")
        expect(self.target.values("SELECT 1 FROM pg_namespace WHERE nspname = 'quire_migrate'"), [], "the state")

    def finish(self, *flags: str) -> str:
        said = self.migrate("--finish", *flags).ends(0, "the migration is finished")
        self.expect_nothing_left()
        return said
