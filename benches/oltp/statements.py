"""Times single statements on both servers, and compares their answers."""

import argparse
import importlib.metadata
import pathlib
import re
import statistics
from collections.abc import Iterator, Sequence

import psycopg
from cluster import Unfit

from .cases import CASES, Case
from .common import Figure, connect, settle, timed

TIMES_MAX = 5
MORE_MS_MAX = 1


def load(connection: psycopg.Connection) -> None:
    for request in pathlib.Path(__file__).with_name("shop.sql").read_text().split("\n\n"):
        connection.execute(request)
    connection.execute(importlib.metadata.distribution("procrastinate").locate_file("procrastinate/sql/schema.sql").read_text())
    connection.execute("INSERT INTO procrastinate_workers DEFAULT VALUES")


def medians(case: Case, connections: Sequence[psycopg.Connection]) -> list[float]:
    """The median time on each server. The first run does not count."""
    runs = [[timed(connection, case.sql, case.parameters(n)) for n in range(1 + case.runs)] for connection in connections]
    for (_, expected), (_, answer) in zip(*runs, strict=True):
        if answer != expected:
            raise Unfit(f"{case.name}: Quire answers {answer}, and PostgreSQL {expected}")
    return [statistics.median(ms for ms, _ in of_server[1:]) for of_server in runs]


def statements(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    with connect(urls[0]) as postgres, connect(urls[1]) as quire:
        load(postgres)
        load(quire)
        settle(postgres, quire)
        for case in CASES:
            if re.search(args.cases, case.name):
                theirs, ours = medians(case, [postgres, quire])
                yield Figure(case.name, "ms", theirs, ours, max(TIMES_MAX * theirs, theirs + MORE_MS_MAX))
