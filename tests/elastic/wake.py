"""From no compute node to the first row: the proxy starts a process, whose caches are empty."""

import shutil
import statistics

from harness import Connection, Failed, milliseconds, row, wait_until
from start import STATEMENTS
from tpch.texts import validation_text

from .stage import Stage

WAKE_MS_MAX = 650.0
SEAL_SECONDS_MAX = 600.0


def from_zero(stage: Stage, parked: Connection | None, query: str) -> float:
    """Milliseconds for a session that is parked in the proxy, or for a new one, with the time to connect."""

    def ask() -> None:
        if parked:
            row(parked, query)
        else:
            with stage.connect() as connection:
                row(connection, query)

    wait_until("the proxy stops the idle node", lambda: not stage.is_awake())
    shutil.rmtree(stage.cache_dir(0), ignore_errors=True)
    return milliseconds(ask)


def wake(stage: Stage) -> str:
    queries = {"an order by its key": STATEMENTS["a row by its key"], "Q6": validation_text(6, stage.args.scale)}
    stage.wait_sealed(SEAL_SECONDS_MAX)
    lines, worst = [], 0.0
    with stage.serving(sleep_after="1s"), stage.connect() as parked:
        for title, query in queries.items():
            for kind, session in (("new", None), ("parked", parked)):
                times = [from_zero(stage, session, query) for _ in range(stage.args.rounds)]
                lines.append(f"{title}, {kind} session: median {statistics.median(times):.0f} ms, worst {max(times):.0f} ms")
                worst = max(worst, *times)
    text = "\n".join([f"TPC-H at scale {stage.args.scale:g}, {stage.args.rounds} wakes each", *lines])
    if worst > WAKE_MS_MAX and not stage.args.untimed:
        raise Failed(f"{text}\nthe limit is {WAKE_MS_MAX:.0f} ms")
    return text
