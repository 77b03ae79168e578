"""The parts of `make jobs`. Each flag can be a variable of the environment, too, as SECONDS=60 is --seconds 60."""

import argparse
import sys
from collections.abc import Callable

import harness
import psycopg
from contention.load import Failed
from elastic.stage import Stage
from harness.servers import running

from .kills import kills
from .wake import wake

PARTS: dict[str, Callable[[Stage], str]] = {part.__name__: part for part in (kills, wake)}


def arguments() -> argparse.Namespace:
    parser = harness.parser("jobs", __doc__, out="reports/jobs")
    parser.set_defaults(logs="reports/jobs")
    harness.option(parser, "only", list(PARTS), nargs="+", choices=list(PARTS), help="the parts to run")
    harness.option(parser, "jobs", 40, type=int, help="that are due each second while nodes are killed")
    harness.option(parser, "seconds", 30, type=int, help="of the kills")
    return parser.parse_args()


def failed_parts(args: argparse.Namespace) -> list[str]:
    failed = []
    with running(stage := Stage(args)):
        stage.prepare(with_tpch=False)
        for part in args.only:
            try:
                print(f"{part}: ok: {PARTS[part](stage)}", flush=True)
            except (Failed, psycopg.Error) as error:
                print(f"{part}: FAILED: {error}", flush=True)
                failed.append(part)
    return failed


if __name__ == "__main__":
    given = arguments()
    if names := harness.conduct("jobs", given, failed_parts, Failed):
        sys.exit(f"jobs: failed: {', '.join(names)}\nlogs: {given.logs}/*.log")
