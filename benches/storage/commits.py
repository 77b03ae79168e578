"""Small commits at a steady rate, beside what a part measures."""

import contextlib
import time
from collections.abc import Iterator

import pgbench
from harness import Metrics, Process, since

from .nodes import Storage

RATE = 500
SCRIPT = ("-n", "-b", "simple-update", "-M", "prepared", "-c", "8")
# Storage samples the rate of commits four times a second, and pgbench has to connect first.
LEAD_SECONDS = 2.0


def committed(before: Metrics, now: Metrics) -> int:
    return since(before, now, "quire_storage_commits_total", outcome="committed")


@contextlib.contextmanager
def steady(storage: Storage, system: pgbench.System) -> Iterator[None]:
    command = [system.programs / "pgbench", *SCRIPT, "--rate", RATE, "--time", round(storage.args.timeout), system.url]
    with Process("pgbench", storage.args.logs / "pgbench.log", command) as process:
        time.sleep(LEAD_SECONDS)
        yield
        process.require_running()
