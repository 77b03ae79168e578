"""The part `start`: from an empty directory to the first row of TPC-H, after a clean stop and as the spare of a killed owner."""

import argparse
import contextlib
import statistics

import harness
import psycopg
from harness import Serve, expect, psql, row, wait_until
from tpch import memory

from .bucket import WAITS, far_bucket, serve, verdict

ROUNDS = 3
START_SECONDS_MAX = 2.0
# The lease of 4 s, and a start.
TAKEOVER_SECONDS_MAX = 6.0
REST_SECONDS_MAX = 300.0
FIRST_ROW = "SELECT * FROM lineitem LIMIT 1"
CONTENTS = "SELECT count(*), sum(l_quantity) FROM lineitem"


def seconds_to_first_row(node: Serve) -> float:
    def has_row() -> bool:
        node.require_running()
        with psycopg.connect(node.url, autocommit=True) as connection:
            return bool(row(connection, FIRST_ROW))

    tolerated = (psycopg.OperationalError,)
    return wait_until(f"{node.name} gives a row", has_row, pause_seconds=0.01, tolerated=tolerated, details=node.last_words)


def line(what: str, times: list[float], bar: float) -> str:
    middle = statistics.median(times)
    return f"{what}: {middle:.2f} s ({min(times):.2f} to {max(times):.2f}), bar {bar:g} s: {verdict(middle <= bar)}"


def start(args: argparse.Namespace) -> str:
    starts, takeovers = [], []
    with far_bucket(args) as store, contextlib.ExitStack() as nodes:
        owner = nodes.enter_context(serve(args, store, "load"))
        harness.tool(args.quire, "tpch", "load", "--url", owner.url, "--scale", f"{args.scale:g}")
        memory.rest({owner.name: owner.pid}, REST_SECONDS_MAX)
        contents = psql(owner.url, CONTENTS)
        for number in range(1, ROUNDS + 1):
            owner.terminate()
            owner.ends(0)
            owner = nodes.push(serve(args, store, f"owner-{number}"))
            owner.launch()
            starts.append(seconds_to_first_row(owner))
            expect("lineitem after a clean stop", psql(owner.url, CONTENTS), contents)

            spare = nodes.push(serve(args, store, f"spare-{number}"))
            spare.launch()
            spare.says(WAITS)
            owner.kill()
            takeovers.append(seconds_to_first_row(spare))
            expect("lineitem after a kill", psql(spare.url, CONTENTS), contents)
            owner = spare
    clean = line("first row after a clean stop", starts, START_SECONDS_MAX)
    killed = line("first row from the spare after a kill", takeovers, TAKEOVER_SECONDS_MAX)
    return f"TPC-H scale {args.scale:g}, median of {ROUNDS}\n{clean}\n{killed}"
