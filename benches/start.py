"""How soon a compute node that is started answers, from exec on, and in how much memory: `make bench WHAT=start`.

Storage has TPC-H and runs; each node begins with empty caches. `--data` starts on what an earlier run with KEEP=1 has left.
"""

import argparse
import pathlib
import statistics
import time

import harness
import psycopg
from harness import UNMETERED, Cluster, wait_until
from tpch.memory import fields

# What a node's first statement is.
STATEMENTS = {
    "no table": "SELECT 1",
    "a row by its key": "SELECT o_totalprice FROM orders WHERE o_orderkey = 7",
    "a sum over a table": "SELECT sum(l_quantity) FROM lineitem WHERE l_shipdate < '1992-02-01'",
}
ANSWER_SECONDS_MAX = 30.0
PAUSE_SECONDS = 0.001


def first_answer(cluster: Cluster, statement: str) -> tuple[float, float]:
    """Milliseconds from exec to the answer, and the node's memory then, in MiB."""
    cluster.empty_caches()
    began = time.monotonic()
    cluster.compute.launch()
    answered: list[float] = []

    def answers() -> bool:
        with psycopg.connect(cluster.url, autocommit=True) as connection:
            connection.execute(statement).fetchall()
            answered.append(time.monotonic())
        return True

    wait_until("an answer", answers, ANSWER_SECONDS_MAX, PAUSE_SECONDS, tolerated=(psycopg.OperationalError,))
    resident = fields(cluster.compute.pid).get("VmRSS", 0)
    cluster.compute.stop()
    return (answered[0] - began) * 1e3, resident / (1 << 20)


def measured(args: argparse.Namespace) -> None:
    work = args.data or args.work
    with Cluster(args.quire, work, args.logs, env=UNMETERED) as cluster:
        if not args.data:
            harness.tool(args.quire, "tpch", "load", "--url", cluster.url, "--scale", f"{args.scale:g}")
            cluster.wait_sealed(600)
        cluster.compute.stop()
        segments = int(cluster.storage_metrics().largest("quire_storage_segments"))
        results = []
        for name, statement in STATEMENTS.items():
            times, memory = zip(*(first_answer(cluster, statement) for _ in range(args.starts)), strict=True)
            results.append({"first": name, "median_ms": statistics.median(times), "max_ms": max(times), "memory_mib": max(memory)})
            print(f"{name}: {statistics.median(times):.0f} ms, at most {max(times):.0f} ms and {max(memory):.0f} MiB")
    harness.save({"scale": args.scale, "segments": segments, "starts": results}, args.out, "start")


if __name__ == "__main__":
    parser = harness.parser("start", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="scale factor of TPC-H")
    harness.option(parser, "starts", 10, type=int, help="starts for each first statement")
    parser.add_argument("--data", type=pathlib.Path, metavar="DIR", help="storage that was loaded before")
    harness.conduct("start", parser.parse_args(), measured, is_bound=False)
