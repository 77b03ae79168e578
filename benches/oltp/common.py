"""Connections, timing and figures, for all parts."""

import os
import pathlib
import time
from collections.abc import Sequence
from dataclasses import dataclass

import psycopg
from harness import Failed, wait_until

FOLDER = pathlib.Path(__file__).parent
# The work that follows a load takes seconds for these tables, and up to minutes on a standby.
SETTLED_SECONDS_MAX = 300


@dataclass(frozen=True)
class Figure:
    name: str
    unit: str
    postgres: float
    quire: float
    # The greatest time or the least rate that Quire is to have; None for a figure without a bar.
    bar: float | None

    @property
    def is_met(self) -> bool:
        return self.bar is None or (self.quire >= self.bar if self.unit == "tps" else self.quire <= self.bar)

    def __str__(self) -> str:
        verdict = "" if self.bar is None else f"{self.bar:.2f}: {'met' if self.is_met else 'MISSED'}"
        return f"| {self.name}, {self.unit} | {self.postgres:.2f} | {self.quire:.2f} | {self.quire / self.postgres:.2f} | {verdict} |"


def connect(url: str) -> psycopg.Connection:
    return psycopg.connect(url, autocommit=True, prepare_threshold=None)


def run_file(connection: psycopg.Connection, name: str) -> None:
    """Runs a file of this folder, in which a blank line separates requests."""
    for request in (FOLDER / name).read_text().split("\n\n"):
        connection.execute(request)


def prepare(connection: psycopg.Connection, name: bytes, sql: str) -> None:
    if message := connection.pgconn.prepare(name, sql.encode()).error_message:
        raise Failed(f"{sql}\n{message.decode()}")


def timed(
    connection: psycopg.Connection, sql: str, parameters: Sequence[object], prepared_as: bytes | None = None
) -> tuple[float, list[object]]:
    """Gives the milliseconds inside libpq, and the answer.

    Unless the statement is prepared, it is parsed, bound and executed in one round trip, as most drivers do.
    """
    text, values = sql.encode(), [str(value).encode() for value in parameters]
    started = time.perf_counter()
    result = connection.pgconn.exec_prepared(prepared_as, values) if prepared_as else connection.pgconn.exec_params(text, values)
    ms = (time.perf_counter() - started) * 1000
    if result.error_message:
        raise Failed(f"{sql}\n{result.error_message.decode()}")
    rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
    return ms, [result.command_status, *rows]


def wait_for_no_rows(connection: psycopg.Connection, sql: str, complaint: str) -> None:
    def rows() -> list[object]:
        return list(connection.execute(sql))

    wait_until(f"none {complaint}", lambda: not rows(), SETTLED_SECONDS_MAX, 0.2, details=rows)


def settle(postgres: psycopg.Connection, quire: psycopg.Connection) -> None:
    """Lets both servers finish the work that follows a load."""
    postgres.execute("VACUUM ANALYZE")
    postgres.execute("CHECKPOINT")
    wait_for_no_rows(postgres, "SELECT application_name FROM pg_stat_replication WHERE replay_lsn < pg_current_wal_lsn()", "still replay the log")
    unindexed = """SELECT relname FROM pg_class
        WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace AND quire_unindexed_rows(oid) > 0"""
    wait_for_no_rows(quire, unindexed, "are not indexed")
    os.sync()
