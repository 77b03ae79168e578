"""TPC-H and its load on two versions of the program: `make bench WHAT=tpch-versions FROM=PATH`.

Prints this version's time divided by the other's. A shared machine's speed drifts by more than versions differ. So both load at the same
time and their processor times are compared, and each query runs on both in turn. Exits non-zero when an answer is wrong.
"""

import argparse
import statistics
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import harness
from harness import Dev, Failed
from pairs import alternately, both_versions, versions_parser
from storage.figures import Figure, report
from tpch import memory, texts
from tpch.again import Again, Recording
from tpch.options import tpch_options

RATIO_MAX = 1.03
REST_SECONDS_MAX = 300.0


def load(args: argparse.Namespace, server: Dev) -> float:
    """Returns the server's processor seconds until it rests."""
    pids = {"quire dev": server.pid}
    harness.tool(args.quire, "tpch", "load", "--url", server.url, "--scale", f"{args.scale:g}")
    server.wait_sealed(REST_SECONDS_MAX)
    memory.rest(pids, REST_SECONDS_MAX)
    return memory.processor_seconds(server.pid)


def query_ratio(args: argparse.Namespace, again: Again, systems: Sequence[Recording], number: int) -> float:
    for system in systems:
        result = again.query(system, number, repeats=1)
        if result.bad:
            raise Failed(f"Q{number}: {result.problem}")
    before, now = alternately(args.repeats, systems, lambda system: system.run(again.texts[number])[0]).values()
    return statistics.median(ours / theirs for ours, theirs in zip(now, before, strict=True))


def figures(args: argparse.Namespace, servers: Sequence[Dev]) -> Iterator[Figure]:
    with ThreadPoolExecutor(len(servers)) as pool:
        before, now = pool.map(lambda server: load(args, server), servers)
    yield Figure("the load's processor time, now over before", now / before, at_most=RATIO_MAX)
    systems = [Recording(server.url, {"quire dev": server.pid}, args.timeout) for server in servers]
    again = Again(args.scale)
    ratios = {number: query_ratio(args, again, systems, number) for number in texts.NUMBERS}
    worst = max(ratios, key=ratios.__getitem__)
    yield Figure("warm queries, now over before: the geometric mean", statistics.geometric_mean(ratios.values()), at_most=RATIO_MAX)
    yield Figure(f"warm queries, now over before: the worst, Q{worst}", ratios[worst])


def measured(args: argparse.Namespace) -> None:
    with both_versions(args, "--seal-age", "2s") as servers:
        report(args, "tpch-versions", f"scale {args.scale:g}", figures(args, servers))


if __name__ == "__main__":
    parser = versions_parser("tpch-versions", __doc__)
    tpch_options(parser)
    harness.conduct("tpch-versions", parser.parse_args(), measured)
