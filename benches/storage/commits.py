"""Small commits at a steady rate, beside what a part measures."""

import contextlib
import time
from collections.abc import Iterator

import pgbench
from harness.servers import Metrics, Process, Unfit, running, since

from .nodes import Storage

RATE = 500
SCRIPT = ("-n", "-b", "simple-update", "-M", "prepared", "-c", "8")
# Storage samples the rate of commits four times a second, and pgbench has to connect first.
LEAD_SECONDS = 2.0


def committed(before: Metrics, now: Metrics) -> int:
    return since(before, now, "quire_storage_commits_total", outcome="committed")


def bank(url: str, branches: int) -> pgbench.System:
    system = pgbench.System("Quire", url, pgbench.programs())
    system.init(branches)
    return system


@contextlib.contextmanager
def steady(storage: Storage, system: pgbench.System) -> Iterator[None]:
    command = [system.programs / "pgbench", *SCRIPT, "--rate", RATE, "--time", round(storage.args.timeout), system.url]
    with running(process := Process("pgbench", storage.args.logs / "pgbench.log", command)):
        process.start()
        time.sleep(LEAD_SECONDS)
        yield
        if not process.runs():
            raise Unfit(f"pgbench has ended:\n{process.last_words()}")
