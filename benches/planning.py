"""How long the 22 TPC-H queries take to prepare, and to plan, on two versions of the program in turn: `make bench WHAT=planning FROM=PATH`."""

import argparse
import contextlib
import functools
import os
import time
from collections.abc import Callable

import harness
import psycopg
from harness import Failed
from pairs import both_versions, in_turn, versions_parser
from tpch import texts

SCALE = 0.01

Step = Callable[[psycopg.Connection, bytes], psycopg.pq.abc.PGresult]

STEPS: dict[str, Step] = {
    "Parse": lambda connection, sql: connection.pgconn.prepare(b"", sql),
    "EXPLAIN": lambda connection, sql: connection.pgconn.exec_(b"EXPLAIN " + sql),
}


def seconds(connection: psycopg.Connection, step: Step) -> float:
    queries = [texts.validation_text(number, SCALE).encode() for number in texts.NUMBERS]
    started = time.perf_counter()
    for sql in queries:
        result = step(connection, sql)
        if result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
            raise Failed(result.get_error_message())
    return time.perf_counter() - started


def measured(args: argparse.Namespace) -> None:
    os.environ.setdefault("QUIRE_LOG", "error")
    with both_versions(args) as servers, contextlib.ExitStack() as stack:
        connections = []
        for server in servers:
            harness.tool(args.quire, "tpch", "load", "--url", server.url, "--scale", SCALE)
            connections.append(stack.enter_context(psycopg.connect(server.url, autocommit=True)))
            # No cache may answer.
            connections[-1].execute("SET plan_cache_mode = force_custom_plan")
        for name, step in STEPS.items():
            before, now = (functools.partial(seconds, connection, step) for connection in connections)
            in_turn(f"{name} of 22 queries", "the other version", args.rounds, now, before)


if __name__ == "__main__":
    parser = versions_parser("planning", __doc__)
    harness.option(parser, "rounds", 15, type=int, help="pairs of runs; their medians count")
    harness.conduct("planning", parser.parse_args(), measured)
