"""How soon a compute node that is started answers, from exec on, and in how much memory: `make bench-start`.

Storage has TPC-H and runs; each node begins with empty caches. `--data` starts on what an earlier run with KEEP=1 has left.
"""

import argparse
import json
import pathlib
import re
import statistics
import time

import harness
import psycopg
from harness.servers import Cluster, Unfit, running

# What a node's first statement is.
STATEMENTS = {
    "no table": "SELECT 1",
    "a row by its key": "SELECT o_totalprice FROM orders WHERE o_orderkey = 7",
    "a sum over a table": "SELECT sum(l_quantity) FROM lineitem WHERE l_shipdate < '1992-02-01'",
}
ANSWER_SECONDS_MAX = 30.0
PAUSE_SECONDS = 0.001


def arguments() -> argparse.Namespace:
    made = harness.parser("start", __doc__)
    harness.option(made, "scale", 1.0, type=float, help="scale factor of TPC-H")
    harness.option(made, "starts", 10, type=int, help="starts for each first statement")
    made.add_argument("--data", type=pathlib.Path, metavar="DIR", help="storage that was loaded before")
    return made.parse_args()


def first_answer(cluster: Cluster, statement: str) -> tuple[float, float]:
    """Milliseconds from exec to the answer, and the node's memory then, in MiB."""
    cluster.empty_caches()
    began = time.monotonic()
    cluster.compute.start()
    while True:
        try:
            with psycopg.connect(cluster.url, autocommit=True) as connection:
                connection.execute(statement).fetchall()
                milliseconds = (time.monotonic() - began) * 1e3
            break
        except psycopg.OperationalError as error:
            # It does not listen yet.
            if time.monotonic() - began > ANSWER_SECONDS_MAX:
                raise Unfit(f"no answer within {ANSWER_SECONDS_MAX:.0f} s: {error}") from None
            time.sleep(PAUSE_SECONDS)
    status = pathlib.Path(f"/proc/{cluster.compute.pid}/status").read_text()
    memory = re.search(r"^VmRSS:\s+(\d+) kB", status, re.MULTILINE)
    cluster.compute.stop()
    return milliseconds, int(memory[1]) / 1024 if memory else 0.0


def measured(args: argparse.Namespace) -> None:
    work = args.data or args.work
    cluster = Cluster(args.quire, work, args.logs, f"file://{work / 'objects'}")
    with running(cluster):
        cluster.start()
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
    (args.out / "start.json").write_text(json.dumps({"scale": args.scale, "segments": segments, "starts": results}, indent=2) + "\n")


if __name__ == "__main__":
    harness.conduct("start", arguments(), measured)
