"""Long statements beside PostgreSQL, whether they can be ended, and what other sessions notice of them: `make bench WHAT=statements`."""

import argparse
import re
import sys
import time
from typing import Any

import harness
from harness import Cluster, Postgres, psql
from oltp.common import connect

from . import report
from .cases import CASES, TABLES, wide_tables
from .measure import System, measure

SEAL_SECONDS_MAX = 300.0
# So that what is measured reads segments, as it does most of the time.
SEALED = ("--seal-age", "2s")


def arguments() -> argparse.Namespace:
    parser = harness.parser("statements", __doc__)
    harness.option(parser, "only", "", type=re.compile, metavar="REGEX", help="names of the cases to measure")
    harness.option(parser, "times", [1, 10], type=int, nargs="+", help="factors of the usual sizes")
    return parser.parse_args()


def prepare(system: System) -> None:
    began = time.monotonic()
    with connect(system.url) as session:
        for text in [*TABLES, *wide_tables()]:
            session.execute(text)
        session.execute("ANALYZE")
    print(f"{system.name}: tables after {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)


def rounds(args: argparse.Namespace, systems: list[System]) -> list[dict[str, Any]]:
    found = []
    for case in CASES:
        for times in args.times if case.grows else args.times[:1]:
            if not args.only.search(case.name):
                continue
            size = case.size * times
            one: dict[str, Any] = {"name": case.name, "size": size, "times": times}
            one |= {system.name: measure(system, case, size) for system in systems}
            answers = [one[system.name].pop("answer") for system in systems]
            one["same"] = answers[0] == answers[1]
            found.append(one)
            print(report.line(one), file=sys.stderr, flush=True)
    return found


def measured(args: argparse.Namespace) -> dict[str, Any]:
    postgres = Postgres(args.work, args.logs)
    with postgres, Cluster(args.quire, args.work, args.logs, storage_flags=SEALED) as cluster:
        systems = [
            System("PostgreSQL", postgres.url, postgres.restart),
            System("Quire", cluster.url, cluster.compute.restart, f"http://{cluster.compute.http}/healthz"),
        ]
        for system in systems:
            prepare(system)
        cluster.wait_sealed(SEAL_SECONDS_MAX)
        found = rounds(args, systems)
        [version] = psql(cluster.url, "SELECT version()")
    return harness.conditions("statements", args) | {"version": version, "cases": found}


if __name__ == "__main__":
    args = arguments()
    record = harness.conduct("statements", args, measured)
    harness.save(record, args.out, "statements")
    (args.out / "statements.md").write_text(report.report(record))
    print(report.bars(record))
    print(f"report: {args.out / 'statements.md'}, .json")
    sys.exit(1 if any(not one["same"] or one["Quire"]["errors"] for one in record["cases"]) else 0)
