"""Times single statements on both servers, and compares their answers."""

import argparse
import importlib.metadata
import re
import statistics
from collections.abc import Iterator, Sequence

import psycopg
from harness import Failed

from .cases import CASES, Case
from .common import Figure, connect, prepare, run_file, settle, timed


def load(connection: psycopg.Connection) -> None:
    run_file(connection, "shop.sql")
    run_file(connection, "queue.sql")
    connection.execute(importlib.metadata.distribution("procrastinate").locate_file("procrastinate/sql/schema.sql").read_text())
    connection.execute("INSERT INTO procrastinate_workers DEFAULT VALUES")


def timed_runs(case: Case, connection: psycopg.Connection) -> Iterator[tuple[float, list[object]]]:
    prepared_as = case.name.encode() if case.is_prepared else None
    if prepared_as:
        prepare(connection, prepared_as, case.sql)
    for n in range(1 + case.runs):
        if case.setup:
            connection.execute(case.setup)
        yield timed(connection, case.sql, case.parameters(n), prepared_as)


def medians(case: Case, connections: Sequence[psycopg.Connection]) -> list[float]:
    """The median time on each server. The first run does not count."""
    runs = [list(timed_runs(case, connection)) for connection in connections]
    checks = [[timed(connection, case.check, ()) for connection in connections]] if case.check else []
    for (_, expected), (_, answer) in [*zip(*runs, strict=True), *checks]:
        if answer != expected:
            raise Failed(f"{case.name}: Quire answers {answer}, and PostgreSQL {expected}")
    return [statistics.median(ms for ms, _ in of_server[1:]) for of_server in runs]


def statements(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    with connect(urls[0]) as postgres, connect(urls[1]) as quire:
        load(postgres)
        load(quire)
        settle(postgres, quire)
        for case in CASES:
            if re.search(args.cases, case.name):
                theirs, ours = medians(case, [postgres, quire])
                yield Figure(case.name, "ms", theirs, ours, case.bar(theirs))
