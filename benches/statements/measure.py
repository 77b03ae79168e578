"""A case on a system: how long it takes, whether it ends when it is to, and what others notice of it."""

import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from statistics import median
from typing import Any

import psycopg
from oltp.common import connect

from .cases import Case
from .others import Others

# A statement that takes longer has failed.
SECONDS_MAX = 150
# Runs of a case until it has taken so long in all, at most RUNS_MAX.
SECONDS_ENOUGH = 3.0
RUNS_MAX = 5
# A statement that is over sooner is not cancelled: nobody would have the time.
CANCELLED_SECONDS_MIN = 0.25
# When it is cancelled, as shares of its time: it may be parsed, planned or run then.
CANCELLED_AT = (0.1, 0.5, 0.9)
TIMED_OUT_AT = 0.5


@dataclass
class Run:
    """Milliseconds of the whole and of each statement, and what the last one gave, or what went wrong."""

    ms: float
    each_ms: list[float]
    answer: Any = None
    errors: Counter[str] = field(default_factory=Counter)


@dataclass
class System:
    name: str
    url: str
    restart: Callable[[], None]
    # the address of /healthz, where there is one
    health: str = ""


def run_on(session: Any, statements: list[str]) -> Run:
    run, began = Run(0.0, []), time.perf_counter()
    for text in statements:
        started = time.perf_counter()
        try:
            cursor = session.execute(text)
            run.answer = cursor.fetchall() if cursor.description else cursor.rowcount
        except psycopg.Error as error:
            run.answer = error.sqlstate or str(error)
            run.errors[run.answer] += 1
        run.each_ms.append(1000 * (time.perf_counter() - started))
    run.ms = 1000 * (time.perf_counter() - began)
    return run


def run_once(system: System, case: Case, statements: list[str]) -> Run:
    """By all clients at once, each on a connection that is there before the clock starts."""
    if case.restarted:
        system.restart()
    sessions = [connect(system.url) for _ in range(case.clients)]
    for session in sessions:
        session.execute(f"SET statement_timeout = '{SECONDS_MAX}s'")
    began = time.perf_counter()
    with ThreadPoolExecutor(case.clients) as threads:
        runs = list(threads.map(lambda session: run_on(session, statements), sessions))
    ms = 1000 * (time.perf_counter() - began)
    for session in sessions:
        session.close()
    errors = sum((run.errors for run in runs), Counter())
    return Run(ms, runs[0].each_ms, runs[0].answer, errors)


def end_ms(system: System, statements: list[str], worst: int, after: float, by_time_out: bool) -> float | None:
    """How long the statement of that number goes on after it is to end; None when it was over before."""
    # Closed, not committed: a statement that was over in time leaves no rows to the next case.
    with closing(connect(system.url)) as session:
        run_on(session, statements[:worst])
        if by_time_out:
            session.execute(f"SET statement_timeout = {round(1000 * after)}")
        ended: list[tuple[float, Run]] = []

        def doing() -> None:
            run = run_on(session, statements[worst : worst + 1])
            ended.append((time.perf_counter(), run))

        thread, began = threading.Thread(target=doing), time.perf_counter()
        thread.start()
        time.sleep(after)
        if not by_time_out:
            session.cancel_safe(timeout=SECONDS_MAX)
        thread.join()
        at, run = ended[0]
        return 1000 * (at - began - after) if run.answer == "57014" else None


def largest(found: list[float | None]) -> float | None:
    return max((one for one in found if one is not None), default=None)


def measure(system: System, case: Case, size: int) -> dict[str, Any]:
    """Alone first; then, where somebody watches, once more beside others, and ended before its time."""
    statements = case.statements(size)
    runs: list[Run] = []
    while len(runs) < RUNS_MAX and sum(run.ms for run in runs) < 1000 * SECONDS_ENOUGH:
        runs.append(run_once(system, case, statements))
    last = runs[-1]
    wrong = {code: count for code, count in last.errors.items() if code != case.code}
    record = {"ms": median(run.ms for run in runs), "answer": last.answer, "errors": wrong}
    if not system.health:
        return record
    others = Others(system.url, system.health)
    try:
        if not case.restarted:
            run_once(system, case, statements)
            record |= others.worst()
        worst = max(range(len(last.each_ms)), key=last.each_ms.__getitem__)
        seconds = last.each_ms[worst] / 1000
        if seconds >= CANCELLED_SECONDS_MIN and case.clients == 1 and not case.restarted and not case.code:
            record["cancel_ms"] = largest([end_ms(system, statements, worst, share * seconds, False) for share in CANCELLED_AT])
            record["time_out_ms"] = end_ms(system, statements, worst, TIMED_OUT_AT * seconds, True)
            for name, value in others.worst().items():
                record[name] = max(record[name], value)
    finally:
        others.stop()
    return record
