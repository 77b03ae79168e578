"""Quire and PostgreSQL with the tables in two sizes, and the time of a statement on each."""

import argparse
import contextlib
import pathlib
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass

import harness
import psycopg
from harness import Connection, Dev, Postgres

from .tables import Tables

FACTOR = 10
# A cliff takes at least so many times as long as in PostgreSQL.
CLIFF_RATIO_MIN = 3
# A server that has not ended a statement so long after its timeout is killed. So is one that takes this much memory.
GRACE_SECONDS = 5
RSS_BYTES_MAX = 4 << 30
# Without compilation and workers, which begin at some size, PostgreSQL's time shows how its work grows.
POSTGRES_SETTINGS = {"fsync": "off", "jit": "off", "max_parallel_workers_per_gather": 0, "work_mem": "64MB", "random_page_cost": 1.1}
QUIRE_FLAGS = ("--memory-limit", "2GiB", "--seal-age", "1s")


@dataclass(frozen=True)
class Outcome:
    seconds: float
    # the rows, or how many a change has changed
    answer: object = None
    error: str = ""
    is_timeout: bool = False

    def __str__(self) -> str:
        return self.error or f"{'more than ' if self.is_timeout else ''}{self.seconds * 1e3:,.1f} ms"


def rss_bytes(pid: int) -> int:
    found = re.search(r"VmRSS:\s*(\d+) kB", pathlib.Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) << 10 if found else 0


class Server:
    def __init__(self, process: Dev | Postgres, seconds_max: float) -> None:
        self.process = process
        self.seconds_max = seconds_max
        self.thread = ThreadPoolExecutor(1)
        # Each size has a schema, and a session that sees it.
        self.sessions: dict[int, Connection] = {}

    def session(self, rows: int) -> Connection:
        if rows not in self.sessions or self.sessions[rows].closed:
            self.sessions[rows] = psycopg.connect(self.process.url, autocommit=True, prepare_threshold=None)
            self.sessions[rows].execute(f"SET search_path = rows_{rows}; SET statement_timeout = {self.seconds_max * 1e3:.0f}")
        return self.sessions[rows]

    def load(self, tables: Tables, rows: int) -> None:
        with psycopg.connect(self.process.url, autocommit=True) as session:
            session.execute(f"DROP SCHEMA IF EXISTS rows_{rows} CASCADE; CREATE SCHEMA rows_{rows}; SET search_path = rows_{rows}")
            for statement in tables.script(rows):
                session.execute(statement)

    def execute(self, session: Connection, sql: str, is_change: bool) -> Outcome:
        began = time.perf_counter()
        try:
            with session.transaction(force_rollback=True) if is_change else contextlib.nullcontext():
                cursor = session.execute(sql)
                return Outcome(time.perf_counter() - began, cursor.fetchall() if cursor.description else cursor.rowcount)
        except psycopg.errors.QueryCanceled:
            return Outcome(time.perf_counter() - began, is_timeout=True)
        except psycopg.Error as error:
            return Outcome(time.perf_counter() - began, error=f"{error.sqlstate}: {str(error).splitlines()[0]}")

    def run(self, sql: str, rows: int, is_change: bool = False) -> Outcome:
        running = self.thread.submit(self.execute, self.session(rows), sql, is_change)
        deadline = time.monotonic() + self.seconds_max + GRACE_SECONDS
        while wait([running], harness.POLL_SECONDS).not_done:
            if isinstance(self.process, Dev) and (trouble := self.trouble(deadline)):
                self.process.kill()
                running.result()
                self.start_again()
                return Outcome(self.seconds_max, error=f"killed: {trouble}")
        if not self.process.runs():
            self.start_again()
        return running.result()

    def trouble(self, deadline: float) -> str:
        if rss_bytes(self.process.pid) > RSS_BYTES_MAX:
            return f"it took more than {RSS_BYTES_MAX >> 30} GiB"
        return f"it went on for {GRACE_SECONDS} s after its timeout" if time.monotonic() > deadline else ""

    def start_again(self) -> None:
        self.close()
        self.process.start()

    def close(self) -> None:
        for session in self.sessions.values():
            session.close()


@dataclass(frozen=True)
class Servers:
    quire: Server
    postgres: Server
    sizes: tuple[int, int]

    def load(self, tables: Tables) -> None:
        for rows in self.sizes:
            self.quire.load(tables, rows)
            self.postgres.load(tables, rows)
        harness.psql(self.postgres.process.url, "VACUUM")
        assert isinstance(self.quire.process, Dev)
        self.quire.process.wait_sealed(harness.PATIENCE_SECONDS)


@contextlib.contextmanager
def started(args: argparse.Namespace) -> Iterator[Servers]:
    dev = Dev(args.quire, args.work / "quire", args.logs / "quire.log", *QUIRE_FLAGS)
    dev.env |= harness.QUIET
    with (
        dev,
        Postgres(args.work, args.logs, settings=POSTGRES_SETTINGS) as other,
        contextlib.closing(Server(dev, args.timeout)) as quire,
        # Of a statement that takes PostgreSQL longer, a timeout of Quire would say nothing.
        contextlib.closing(Server(other, args.timeout / CLIFF_RATIO_MIN)) as postgres,
    ):
        yield Servers(quire, postgres, (args.rows, args.rows * FACTOR))
