"""How long the 22 TPC-H queries take to prepare, and to plan, on two versions of the program in turn: `make bench-planning FROM=PATH`."""

import argparse
import contextlib
import functools
import os
import pathlib
import time
from collections.abc import Callable

import harness
import psycopg
from harness.servers import Dev, Unfit, running
from pairs import in_turn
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
            raise Unfit(result.get_error_message())
    return time.perf_counter() - started


def measured(args: argparse.Namespace) -> None:
    harness.bind(args.threads)
    os.environ.setdefault("QUIRE_LOG", "error")
    programs = {"now": args.quire, "before": args.before}
    servers = [Dev(program, args.work / name, args.logs / f"{name}.log") for name, program in programs.items()]
    with running(*servers), contextlib.ExitStack() as stack:
        connections = []
        for server in servers:
            server.start()
            harness.tool(args.quire, "tpch", "load", "--url", server.url, "--scale", SCALE)
            connections.append(stack.enter_context(psycopg.connect(server.url, autocommit=True)))
            # No cache may answer.
            connections[-1].execute("SET plan_cache_mode = force_custom_plan")
        for name, step in STEPS.items():
            now, before = (functools.partial(seconds, connection, step) for connection in connections)
            in_turn(f"{name} of 22 queries", "the other version", args.rounds, now, before)


if __name__ == "__main__":
    parser = harness.parser("planning", __doc__)
    parser.add_argument("--before", type=lambda text: pathlib.Path(text).resolve(), required=True, help="the other program")
    harness.option(parser, "rounds", 15, type=int, help="pairs of runs; their medians count")
    harness.conduct("planning", parser.parse_args(), measured, psycopg.Error)
