"""The parts of `make distributed`. Each flag can be a variable of the environment, too, as SCALE=0.1 is --scale 0.1."""

import argparse
import sys
import textwrap
import time
from collections.abc import Callable

import harness
import psycopg
from contention.load import Failed
from harness.servers import Cluster, running
from scaling.team import PATIENCE_SECONDS, said, team

from .answers import WORKERS, Stage, local_answers, tpch
from .kill import kill
from .load import STORAGE_FLAGS, load

PARTS: dict[str, Callable[[Stage], str]] = {part.__name__: part for part in (tpch, kill)}


def arguments() -> argparse.Namespace:
    parser = harness.parser("distributed", __doc__, out="reports/distributed")
    parser.set_defaults(logs="reports/distributed")
    harness.option(parser, "only", list(PARTS), nargs="+", help="the parts to run")
    harness.option(parser, "scale", 1.0, type=float, help="of TPC-H")
    harness.option(parser, "kills", 50, type=int, help="each in a run of the 22 queries")
    harness.option(parser, "seed", 1, type=int, help="of who is killed and when, and of the order of the queries")
    harness.option(parser, "timeout", PATIENCE_SECONDS, type=float, help="seconds after which a statement has failed")
    args = parser.parse_args()
    if not set(args.only) <= set(PARTS) or args.kills < 1:
        parser.error(f"--only takes {' '.join(PARTS)}, and --kills is at least 1")
    return args


def passes(part: str, stage: Stage) -> bool:
    print(f"{part}:", flush=True)
    began = time.monotonic()
    try:
        is_passed, text = True, PARTS[part](stage)
    except Failed as error:
        is_passed, text = False, str(error)
    except psycopg.Error as error:
        is_passed, text = False, said(error)
    print(textwrap.indent(f"{'ok' if is_passed else 'FAILED'} after {time.monotonic() - began:.0f} s: {text}", "    "), flush=True)
    return is_passed


def failed_parts(args: argparse.Namespace) -> list[str]:
    harness.bind(args.threads)
    with running(storage := Cluster(args.quire, args.work, args.logs, (args.work / "objects").as_uri(), compute_nodes=0)):
        storage.start(*STORAGE_FLAGS)
        with team(args, storage, "compute", 1 + len(WORKERS)) as nodes:
            load(args, nodes)
            stage = Stage(args, nodes, local_answers(nodes, args.scale))
            # In this order: a kill that fails leaves a node dead.
            return [part for part in PARTS if part in args.only and not passes(part, stage)]


if __name__ == "__main__":
    given = arguments()
    if failed := harness.conduct("distributed", given, failed_parts, Failed, psycopg.Error):
        sys.exit(f"distributed: failed: {', '.join(failed)}\nlogs: {given.logs}/*.log")
