"""The parts of `make elastic`. Each flag can be a variable of the environment, too, as SCALE=0.1 is --scale 0.1."""

import argparse
import os
import pathlib
import sys
import textwrap
import time
from collections.abc import Callable

import harness
import pgbench
import psycopg
from clients import servers
from contention.load import Failed
from harness.servers import running

from .admission import admission
from .cost import cost
from .crowd import crowd
from .kill import kill
from .moves import moves
from .others import Others
from .queues import LIBRARIES, queues
from .stage import Stage
from .traffic import repeated
from .wake import wake

PARTS: dict[str, Callable[[Stage], str]] = {part.__name__: part for part in (moves, kill, queues, crowd, wake, admission, cost)}
WITH_TPCH = {"moves", "wake", "admission"}
PACKAGES = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "quire", "clients")


def arguments() -> argparse.Namespace:
    parser = harness.parser("elastic", __doc__, out="reports/elastic")
    parser.set_defaults(logs="reports/elastic")
    harness.option(parser, "only", list(PARTS), nargs="+", choices=list(PARTS), help="the parts to run")
    harness.option(parser, "scale", 1.0, type=float, help="of TPC-H")
    harness.option(parser, "branches", 10, type=int, help="pgbench's scale: 100,000 accounts each")
    harness.option(parser, "rounds", 5, type=int, help="kills, wakes of each kind, and runs of pgbench each way")
    harness.option(parser, "seconds", 5, type=int, help="of a run of pgbench; a fifth of it between changes of nodes")
    harness.option(parser, "queues", list(LIBRARIES), nargs="+", choices=list(LIBRARIES), help="the job queues; pg-boss needs micromamba")
    harness.option(parser, "sessions", 2000, type=int, help="of the crowd")
    harness.option(parser, "max-connections", 500, type=int, help="of each node that the crowd wakes")
    parser.add_argument("--packages", type=pathlib.Path, default=PACKAGES, help="where the job queues are installed")
    parser.add_argument("--untimed", action="store_true", help="no part fails for being slow")
    return parser.parse_args()


def passes(part: str, stage: Stage) -> bool:
    print(f"{part}:", flush=True)
    began, others = time.monotonic(), Others()
    try:
        with repeated("the look at other processes", others.look, 1.0):
            is_passed, text = True, PARTS[part](stage)
    except (Failed, servers.Failed, pgbench.Failure, psycopg.Error) as error:
        is_passed, text = False, f"{getattr(error, 'sqlstate', None) or type(error).__name__}: {error}"
    text = f"{'ok' if is_passed else 'FAILED'} after {time.monotonic() - began:.0f} s: {text}\n{others}"
    print(textwrap.indent(text, "    "), flush=True)
    return is_passed


def failed_parts(args: argparse.Namespace) -> list[str]:
    harness.bind(args.threads)
    with running(stage := Stage(args)):
        stage.prepare(with_tpch=not WITH_TPCH.isdisjoint(args.only))
        return [part for part in args.only if not passes(part, stage)]


if __name__ == "__main__":
    given = arguments()
    if failed := harness.conduct("elastic", given, failed_parts, Failed):
        sys.exit(f"elastic: failed: {', '.join(failed)}\nlogs: {given.logs}/*.log")
