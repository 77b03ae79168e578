"""TPC-H with empty caches, and the object store behind a proxy that makes it far away: `make bench WHAT=cold`."""

import argparse
import sys

import harness
import psycopg
from harness import Failed
from harness.options import bind
from tpch.markdown import bars
from tpch.options import tpch_options
from tpch.summary import Record

from . import first_runs, report
from .conditions import OUTAGES
from .join import join
from .outage import outage
from .peer import peer
from .stage import Stage, tell
from .store import Store
from .summary import complete, problems

# In the order in which they run. A part's docstring describes it in the report.
PARTS = {
    "empty": first_runs.empty,
    "peer": peer,
    "stragglers": first_runs.stragglers,
    "chain": first_runs.chain,
    "in-turn": first_runs.in_turn,
    "join": join,
    "outage": outage,
}
# Their bounds are ratios to the time of `empty`.
BESIDE_EMPTY = {"peer", "stragglers"}


def arguments() -> argparse.Namespace:
    parser = harness.parser("cold", __doc__)
    tpch_options(parser)
    usual = [name for name in PARTS if name != "outage"]
    harness.option(parser, "only", usual, nargs="+", choices=list(PARTS), help="the parts to run; peer and stragglers bring empty along")
    harness.option(parser, "latency-ms", 20.0, type=float, help="before the first byte of each response of the object store")
    harness.option(parser, "mb-per-second", 200.0, type=float, help="of each connection to it")
    harness.option(parser, "seed", 1, type=int, help="chooses the stragglers")
    harness.option(parser, "outage", OUTAGES[0], choices=OUTAGES, help="what the store does with requests in the part outage")
    harness.option(parser, "outage-seconds", 300, type=int, help="for how long clients commit in the outage")
    parser.add_argument("--profile", type=harness.path, metavar="FILE", help="where `perf record -g` writes the queries of the part empty")
    args = parser.parse_args()
    if args.repeats < 1 or args.outage_seconds < 1:
        parser.error("--repeats and --outage-seconds are at least 1")
    if BESIDE_EMPTY.intersection(args.only) or args.profile:
        args.only = ["empty", *args.only]
    return args


def run_parts(stage: Stage) -> Record:
    """Writes the report after each part, so that a later failure loses nothing."""
    args = stage.args
    link = {"latency_ms": args.latency_ms, "bytes_per_second": args.mb_per_second * 1e6}
    record = harness.conditions("cold", args) | {"scale": args.scale, "link": link, "repeats": args.repeats, "seed": args.seed}
    record |= {"warm": stage.warm(), "parts": {}, "failed": {}}
    print(report.warm_text(complete(record)), flush=True)
    for name, part in PARTS.items():
        if name not in args.only:
            continue
        tell(f"{name}:")
        try:
            record["parts"][name] = {"what": " ".join(str(part.__doc__).split())} | part(stage)
            print(report.part_text(complete(record), name), flush=True)
        except (Failed, psycopg.Error) as error:
            record["failed"][name] = str(error)
            tell(f"{name} has failed: {error}")
        harness.save(record, args.out, stem(args)).with_suffix(".md").write_text(report.report(record))
    return record


def stem(args: argparse.Namespace) -> str:
    return f"cold-sf{args.scale:g}"


def measured(args: argparse.Namespace) -> Record:
    (copies := args.work / "copies").mkdir()
    store = Store(args, args.work / "s3", "--copies", copies, "--mb-per-second", args.mb_per_second, "--seed", args.seed)
    with store.server, store.proxy:
        # the database and this client; the object store stands for machines of its own, if there are processors for it
        bind(args.threads)
        stage = Stage(args, store)
        with stage.cluster:
            stage.load()
            return run_parts(stage)


if __name__ == "__main__":
    args = arguments()
    record = harness.conduct("cold", args, measured, is_bound=False)
    print(bars(record))
    print(f"report: {args.out / stem(args)}.md, .json")
    sys.exit("\n".join(problems(record)) or None)
