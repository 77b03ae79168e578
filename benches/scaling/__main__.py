"""TPC-H on 1, 2 and 4 compute nodes with equal shares of the processors, and what pushdown saves: `make bench WHAT=scaling`."""

import argparse
import datetime
import json
import os
import pathlib
import sys
from dataclasses import asdict

import harness
from harness import machine
from tpch.options import tpch_options
from tpch.texts import NUMBERS

from . import report
from .bars import judged
from .data import loaded
from .measure import WARM_UPS_MIN
from .parts import Results, memory, pgbench, pushdown, speed
from .quota import Share, hierarchy

PARTS = {part.__name__: part for part in (speed, memory, pushdown, pgbench)}
MODES = ("auto", "always", "off")
# Of the processors, for the largest group. The rest is for storage and the client.
COMPUTE_SHARE = 0.7


def arguments() -> argparse.Namespace:
    made = harness.parser("scaling", __doc__)
    tpch_options(made)
    made.set_defaults(scale=os.environ.get("SCALE") or 2.0, repeats=os.environ.get("REPEATS") or 3)
    harness.option(made, "only", list(PARTS), nargs="+", choices=list(PARTS), help="the parts to run")
    harness.option(made, "queries", list(NUMBERS), nargs="+", type=int, choices=NUMBERS, metavar="N", help="of the parts speed and pushdown, warm")
    harness.option(made, "nodes", [2, 4], nargs="+", type=int, help="sizes of the groups beside the one node with off")
    harness.option(made, "modes", ["auto", "always"], nargs="+", choices=MODES, help="of quire.distribute in these groups")
    harness.option(made, "warm-ups", WARM_UPS_MIN, type=int, help="runs of each query before the timed ones")
    harness.option(made, "share", None, type=float, help=f"processors of a node; by default 4 nodes, or more, have {COMPUTE_SHARE} of all")
    harness.option(made, "period-ms", 10.0, type=float, help="in which a node gets its share")
    harness.option(made, "data", None, type=pathlib.Path, metavar="DIR", help="loaded if it is empty, and kept for later runs")
    args = made.parse_args()
    if args.warm_ups < WARM_UPS_MIN or min(args.repeats, args.threads, *args.nodes) < 1:
        made.error(f"--warm-ups is at least {WARM_UPS_MIN}; --repeats, --threads and --nodes are at least 1")
    args.queries, args.nodes = sorted(set(args.queries)), sorted(set(args.nodes))
    processors = min(args.threads, len(os.sched_getaffinity(0)))
    args.share = Share(COMPUTE_SHARE * processors / max(4, *args.nodes) if args.share is None else args.share, args.period_ms)
    if not args.share.is_possible():
        made.error("the kernel takes a period of 1 to 1000 ms, and a share of at least 1 ms in each")
    return args


def write(args: argparse.Namespace, results: Results) -> None:
    bars, day = judged(results), datetime.datetime.now(datetime.UTC).date().isoformat()
    sections = report.sections(args, results, bars)
    record = {"day": day, "machine": machine(), "scale": args.scale, "share": asdict(args.share), "warm_ups": args.warm_ups}
    record |= asdict(results) | {"bars": [asdict(bar) for bar in bars]}
    stem = args.out / f"scaling-sf{args.scale:g}"
    pathlib.Path(f"{stem}.json").write_text(json.dumps(record, indent=1) + "\n")
    pathlib.Path(f"{stem}.html").write_text(report.html(args, day, sections, results.problems()))
    print(*(section.text() for section in sections), f"\nreport: {stem}.html", sep="\n", flush=True)


def measured(args: argparse.Namespace) -> list[str]:
    """Returns the problems. The parts that have ended are reported, whatever becomes of a later one."""
    if set(args.only) & {"speed", "memory"}:
        # It says what is missing, and should before the load.
        hierarchy()
    results = Results()
    try:
        with loaded(args) as storage:
            for part in args.only:
                print(f"{part}:", file=sys.stderr, flush=True)
                PARTS[part](args, storage, results)
    finally:
        if results != Results():
            write(args, results)
    return results.problems()


if __name__ == "__main__":
    given = arguments()
    if problems := harness.conduct("scaling", given, measured):
        sys.exit("\n".join([*problems, f"logs: {given.logs}/*.log"]))
