"""Long statements beside PostgreSQL, whether they can be ended, and what other sessions notice of them: `make bench-statements`."""

import argparse
import json
import os
import re
import sys
import time
from typing import Any

import harness
from harness.machine import machine
from harness.postgres import Postgres
from harness.servers import Cluster, running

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
    with system.connect() as session:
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
    harness.bind(args.threads)
    postgres = Postgres(args.work, args.logs)
    cluster = Cluster(args.quire, args.work, args.logs, f"file://{args.work / 'objects'}")
    with running(postgres, cluster):
        postgres.start()
        cluster.start(*SEALED)

        def restart_postgres() -> None:
            postgres.stop()
            postgres.start()

        def restart_compute() -> None:
            cluster.compute.stop()
            cluster.compute.start()
            cluster.compute.wait_for(f"http://{cluster.compute_http}/readyz")

        systems = [
            System("PostgreSQL", postgres.url, restart_postgres),
            System("Quire", cluster.url, restart_compute, f"http://{cluster.compute_http}/healthz"),
        ]
        for system in systems:
            prepare(system)
        cluster.wait_sealed(SEAL_SECONDS_MAX)
        found = rounds(args, systems)
        with systems[1].connect() as session:
            version = session.execute("SELECT version()").fetchone()[0]
    return {
        "bench": "benches/statements",
        "at_unix_seconds": int(time.time()),
        "machine": machine() | {"processors": os.cpu_count()},
        "version": version,
        "cases": found,
    }


def main() -> int:
    args = arguments()
    record = harness.conduct("statements", args, measured)
    (args.out / "statements.json").write_text(json.dumps(record, indent=1) + "\n")
    (args.out / "statements.md").write_text(report.report(record))
    print(report.bars(record))
    print(f"report: {args.out / 'statements.md'}, .json")
    return 1 if any(not one["same"] or one["Quire"]["errors"] for one in record["cases"]) else 0


if __name__ == "__main__":
    sys.exit(main())
