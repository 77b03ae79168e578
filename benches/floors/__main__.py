"""Where the costliest TPC-H queries spend their time, and what reading their bytes from memory would take: `make bench-floors`."""

import argparse
import json
import os
import statistics
import sys
import time
from collections.abc import Iterable

import harness  # benches/harness.py
from cluster import Dev, running  # benches/cluster.py
from machine import machine  # benches/machine.py
from tpch import params, texts
from tpch.again import Again, Recording, say
from tpch.systems import Failed

from . import bandwidth, plans, report
from .report import Record

# Rows of the log are sealed at once: in segments they are what they are after a while.
SEALED = ("--seal-age", "2s")
SEAL_SECONDS_MAX = 300.0


def arguments() -> argparse.Namespace:
    parser = harness.parser("floors", __doc__)
    harness.tpch_options(parser)
    harness.option(parser, "url", "", help="of a Quire on this machine that has the data; otherwise one is started and loaded")
    harness.option(parser, "buffer-mib", 1024, type=int, help="for memory's rate; much more than the processor's caches")
    return parser.parse_args()


def explained(system: Recording, sql: str) -> plans.Figures:
    system.run("SELECT set_config('quire.explain_operators', 'on', false)")
    _, rows = system.run(f"EXPLAIN ANALYZE {sql}")
    return plans.figures([row[0] for row in rows])


def planning_ms(system: Recording, mode: str, statements: Iterable[str]) -> float:
    """Median time of planning. A plan is kept when its query comes for the second time, so the first two are not counted."""
    system.run(f"SELECT set_config('plan_cache_mode', '{mode}', false)")
    answers = [system.run(f"EXPLAIN (SUMMARY) {sql}")[1] for sql in statements]
    return statistics.median(plans.line_ms([row[0] for row in rows], "Planning Time") for rows in answers[2:])


def planning(system: Recording, number: int, scale: float, sql: str) -> Record:
    """Of a query that is new, of one that has come with other parameters, and of one that has come as it is."""
    times = range(report.PLANNINGS + 2)
    others = [params.chosen_text(number, scale, seed) for seed in times]
    return {
        "planning_new_ms": planning_ms(system, "force_custom_plan", others),
        "planning_others_ms": planning_ms(system, "auto", others),
        "planning_same_ms": planning_ms(system, "auto", [sql for _ in times]),
    }


def query(system: Recording, again: Again, number: int, repeats: int) -> Record:
    """Its times, and the figures of that EXPLAIN ANALYZE which took as long as most do."""
    result = again.query(system, number, repeats)
    figures = plans.Figures(dict.fromkeys(plans.KINDS, 0.0))
    planned: Record = dict.fromkeys(report.PLANNING)
    if not result.bad:
        try:
            planned = planning(system, number, again.scale, again.texts[number])
            runs = [explained(system, again.texts[number]) for _ in range(repeats)]
            figures = sorted(runs, key=lambda run: run.execution_ms)[len(runs) // 2]
        except Failed as error:
            result.spoil("failed", f"EXPLAIN ANALYZE: {error}")
    say(result)
    of_plan = {
        "planning_ms": figures.planning_ms,
        "execution_ms": figures.execution_ms,
        "kinds_ms": figures.kinds,
        "touched_bytes": figures.touched_bytes,
        "rows_scanned": figures.rows_scanned,
        "pages_moved": figures.pages_moved,
    }
    return result.record() | planned | of_plan


def measured(args: argparse.Namespace) -> Record:
    harness.bind(args.threads)
    if args.url:
        return measured_at(args, args.url)
    server = Dev(args.quire, args.work / "data", args.logs / "server.log", *SEALED)
    with running(server):
        server.start()
        harness.tool(args.quire, "tpch", "load", "--url", server.url, "--scale", f"{args.scale:g}")
        server.wait_sealed(SEAL_SECONDS_MAX)
        return measured_at(args, server.url)


def measured_at(args: argparse.Namespace, url: str) -> Record:
    buffer_bytes = args.buffer_mib << 20
    rate = bandwidth.bytes_per_second(args.threads, buffer_bytes)
    print(f"memory: {rate / 1e9:.1f} GB/s by {args.threads} threads", file=sys.stderr, flush=True)
    again, system = Again(args.scale), Recording(url, {}, args.timeout)
    queries = [query(system, again, number, args.repeats) for number in texts.NUMBERS]
    record = {
        "bench": "benches/floors",
        "at_unix_seconds": int(time.time()),
        "machine": machine() | {"processors": os.cpu_count()},
        "version": system.version(),
        "scale": args.scale,
        "threads": args.threads,
        "repeats": args.repeats,
        "memory": {"bytes_per_second": rate, "buffer_bytes": buffer_bytes, "passes": bandwidth.PASSES},
        "queries": queries,
    }
    system.close()
    return report.complete(record)


def main() -> int:
    args = arguments()
    record = harness.conduct("floors", args, measured, Failed)
    stem = args.out / f"floors-sf{args.scale:g}"
    stem.with_name(f"{stem.name}.json").write_text(json.dumps(record, indent=1) + "\n")
    stem.with_name(f"{stem.name}.md").write_text(report.report(record))
    print(f"report: {stem}.md, .json")
    for problem in report.problems(record):
        print(problem, file=sys.stderr)
    return 1 if any(one["answer"] in ("wrong", "failed") for one in record["queries"]) else 0


if __name__ == "__main__":
    sys.exit(main())
