"""TPC-H and its load on two versions of the program: `make bench WHAT=tpch-versions FROM=PATH`.

Prints this version's time divided by the other's. A shared machine's speed drifts by more than versions differ. So both load at the same
time and their processor times are compared, and each query runs on both in turn. Exits non-zero when an answer is wrong.
"""

import argparse
import pathlib
import statistics
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import harness
from harness.servers import Dev, Unfit, running
from storage.figures import Figure, report
from tpch import memory, texts
from tpch.again import Again, Recording
from tpch.systems import Failed

RATIO_MAX = 1.03
REST_SECONDS_MAX = 300.0


def arguments() -> argparse.Namespace:
    made = harness.parser("tpch-versions", __doc__)
    made.add_argument("--before", type=lambda text: pathlib.Path(text).resolve(), required=True, help="the other program")
    harness.tpch_options(made)
    return made.parse_args()


def load(args: argparse.Namespace, server: Dev) -> float:
    """Returns the server's processor seconds until it rests."""
    pids = {"quire dev": server.process.pid}
    harness.tool(args.quire, "tpch", "load", "--url", server.url, "--scale", f"{args.scale:g}")
    server.wait_sealed(REST_SECONDS_MAX)
    memory.rest(pids, REST_SECONDS_MAX)
    return memory.processor_seconds(server.process.pid)


def query_ratio(args: argparse.Namespace, again: Again, systems: Sequence[Recording], number: int) -> float:
    for system in systems:
        result = again.query(system, number, repeats=1)
        if result.bad:
            raise Unfit(f"Q{number}: {result.problem}")
    ratios = []
    for turn in range(args.repeats):
        ms = {system: system.run(again.texts[number])[0] for system in (reversed(systems) if turn % 2 else systems)}
        ratios.append(ms[systems[1]] / ms[systems[0]])
    return statistics.median(ratios)


def figures(args: argparse.Namespace, servers: Sequence[Dev]) -> Iterator[Figure]:
    with ThreadPoolExecutor(len(servers)) as pool:
        before, now = pool.map(lambda server: load(args, server), servers)
    yield Figure("the load's processor time, now over before", now / before, at_most=RATIO_MAX)
    systems = [Recording(server.url, {"quire dev": server.process.pid}, args.timeout) for server in servers]
    again = Again(args.scale)
    ratios = {number: query_ratio(args, again, systems, number) for number in texts.NUMBERS}
    worst = max(ratios, key=ratios.__getitem__)
    yield Figure("warm queries, now over before: the geometric mean", statistics.geometric_mean(ratios.values()), at_most=RATIO_MAX)
    yield Figure(f"warm queries, now over before: the worst, Q{worst}", ratios[worst])


def measured(args: argparse.Namespace) -> None:
    harness.bind(args.threads)
    programs = {"before": args.before, "now": args.quire}
    servers = [Dev(program, args.work / name, args.logs / f"{name}.log", "--seal-age", "2s") for name, program in programs.items()]
    with running(*servers):
        for server in servers:
            server.start()
        report(args, "tpch-versions", f"scale {args.scale:g}", figures(args, servers))


if __name__ == "__main__":
    harness.conduct("tpch-versions", arguments(), measured, Failed)
