"""The parts of `make migrate`."""

import argparse
import contextlib
from collections.abc import Iterator

import harness
from harness import Dev, Postgres, parts

from .changes import inheritance, kinds, large, reused_names, schema_changes, stops
from .deployments import deployments, killed_deployments, missed_deployments, rewrites
from .faults import connections, kills, shutdown, steps
from .guards import causes, check, differences, logins, slots
from .newest import generated_columns, not_nulls
from .stage import Stage
from .vectors import vectors

PARTS = (
    *(check, causes, differences, slots, logins),
    *(kinds, vectors, schema_changes, reused_names, stops, inheritance, large),
    *(generated_columns, not_nulls),
    *(rewrites, deployments, missed_deployments, killed_deployments),
    *(steps, connections, shutdown, kills),
)
# A part that fails leaves its slot behind.
SETTINGS = {"wal_level": "logical", "fsync": "off", "max_replication_slots": 20}


@contextlib.contextmanager
def staged(args: argparse.Namespace) -> Iterator[parts.Caller]:
    def call(part: parts.Part) -> str | None:
        stage = Stage(args, postgres, quire, part.__name__)
        with stage.cleanup:
            return part(stage)

    postgres = Postgres(args.work, args.logs, settings=SETTINGS)
    with postgres, Dev(args.quire, args.work / "quire", args.logs / "quire.log", "--storage-nodes", 1) as quire:
        yield call


if __name__ == "__main__":
    parser = parts.parser("migrate", __doc__)
    harness.option(parser, "scale", 10, type=int, help="of pgbench")
    harness.option(parser, "rate", 500, type=int, help="pgbench's transactions a second")
    harness.option(parser, "kills", 10, type=int, help="of quire migrate, under pgbench")
    harness.option(parser, "pause", 5.0, type=float, help="the most seconds that a run follows before it is killed")
    harness.option(parser, "seed", 1, type=int, help="of the times of the kills")
    harness.option(parser, "rows", 500_000, type=int, help="of the large transaction, at 1 kB each")
    harness.option(parser, "timeout", 600.0, type=float, help="seconds after which a wait has failed")
    parts.run(parser, *PARTS, stage=staged, is_bound=False)
