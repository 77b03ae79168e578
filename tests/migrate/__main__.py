"""The parts of `make migrate`. Each flag can be a variable of the environment, too, as KILLS=3 is --kills 3."""

import argparse
import signal
import sys
import textwrap
import time
from collections.abc import Callable

import harness
import psycopg
from contention.load import Failed
from harness.postgres import Postgres
from harness.servers import Dev, running

from .changes import inheritance, kinds, large, reused_names, schema_changes, stops
from .deployments import deployments, killed_deployments, missed_deployments, rewrites
from .faults import connections, kills, shutdown, steps
from .guards import causes, check, differences, logins, slots
from .newest import generated_columns, not_nulls
from .stage import Stage
from .vectors import vectors

PARTS: dict[str, Callable[[Stage], None]] = {
    part.__name__: part
    for parts in (
        (check, causes, differences, slots, logins),
        (kinds, vectors, schema_changes, reused_names, stops, inheritance, large),
        (generated_columns, not_nulls),
        (rewrites, deployments, missed_deployments, killed_deployments),
        (steps, connections, shutdown, kills),
    )
    for part in parts
}
# A part that fails leaves its slot behind.
SETTINGS = {"wal_level": "logical", "fsync": "off", "max_replication_slots": 20}


def arguments() -> argparse.Namespace:
    parser = harness.parser("migrate", __doc__, out="reports/migrate")
    parser.set_defaults(logs="reports/migrate")
    harness.option(parser, "only", list(PARTS), nargs="+", help="the parts to run")
    harness.option(parser, "scale", 10, type=int, help="of pgbench")
    harness.option(parser, "rate", 500, type=int, help="pgbench's transactions a second")
    harness.option(parser, "kills", 10, type=int, help="of quire migrate, under pgbench")
    harness.option(parser, "pause", 5.0, type=float, help="the most seconds that a run follows before it is killed")
    harness.option(parser, "seed", 1, type=int, help="of the times of the kills")
    harness.option(parser, "rows", 500_000, type=int, help="of the large transaction, at 1 kB each")
    harness.option(parser, "timeout", 600.0, type=float, help="seconds after which a wait has failed")
    args = parser.parse_args()
    if not set(args.only) <= set(PARTS):
        parser.error(f"--only takes {' '.join(PARTS)}")
    return args


def passes(part: str, stage: Stage) -> bool:
    began = time.monotonic()
    try:
        with stage.cleanup:
            PARTS[part](stage)
    except (Failed, psycopg.Error) as error:
        print(f"{part}: FAILED\n{textwrap.indent(str(error), '    ')}", flush=True)
        return False
    print(f"{part}: ok after {time.monotonic() - began:.0f} s", flush=True)
    return True


def failed_parts(args: argparse.Namespace) -> list[str]:
    postgres = Postgres(args.work, args.logs, settings=SETTINGS)
    # This is PostgreSQL's fast shutdown, which ends open sessions.
    postgres.process.stop_signal = signal.SIGINT
    quire = Dev(args.quire, args.work / "quire", args.logs / "quire.log", "--storage-nodes", 1)
    with running(postgres, quire):
        postgres.start()
        quire.start()
        return [part for part in args.only if not passes(part, Stage(args, postgres, quire, part))]


if __name__ == "__main__":
    given = arguments()
    if failed := harness.conduct("migrate", given, failed_parts, Failed, psycopg.Error):
        sys.exit(f"migrate: failed: {', '.join(failed)}\nlogs: {given.logs}/*.log")
