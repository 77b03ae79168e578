"""Clients that run while a part starts and stops nodes. None of them retries or connects again."""

import contextlib
import itertools
import threading
from collections import Counter
from collections.abc import Callable, Iterator

import psycopg
from harness import PATIENCE_SECONDS, Connection, Failed, row, wait_until
from tpch.texts import validation_text

from .stage import Stage, name

# A grouping, a join and a filter of TPC-H. Their rows have one right order.
QUERIES = (1, 14, 6)
BALANCE = "SELECT (SELECT sum(abalance) FROM pgbench_accounts) - (SELECT sum(bbalance) FROM pgbench_branches)"


class Repeated(threading.Thread):
    """Takes a step again and again. Its first exception ends it."""

    def __init__(self, title: str, step: Callable[[], object], pause_seconds: float) -> None:
        # A daemon, so that a statement that hangs fails its part instead of keeping the program from ending.
        super().__init__(name=title, daemon=True)
        self.step, self.pause_seconds = step, pause_seconds
        self.steps = 0
        self.stopped = threading.Event()
        self.error: Exception | None = None

    def run(self) -> None:
        try:
            while not self.stopped.wait(self.pause_seconds):
                self.step()
                self.steps += 1
        except Exception as error:  # noqa: BLE001 (`check` raises it in the part's thread)
            self.error = error

    def check(self) -> None:
        if self.error:
            code = self.error.sqlstate if isinstance(self.error, psycopg.Error) else type(self.error).__name__
            raise Failed(f"{self.name} gets {code or 'no SQLSTATE'}: {self.error}") from self.error

    def wait_for_step(self) -> None:
        """Until the step under way has ended, and one more."""
        goal = self.steps + 2
        wait_until(f"{self.name} goes on", lambda: self.steps >= goal or not self.is_alive())
        self.check()


@contextlib.contextmanager
def repeated(title: str, step: Callable[[], object], pause_seconds: float = 0.0) -> Iterator[Repeated]:
    thread = Repeated(title, step, pause_seconds)
    thread.start()
    try:
        yield thread
    finally:
        thread.stopped.set()
        thread.join(PATIENCE_SECONDS)
    thread.check()
    if thread.is_alive():
        raise Failed(f"{title} hangs")


def analysis(connection: Connection, scale: float) -> Callable[[], None]:
    """A step that runs the next of some prepared queries. Each has to give its first answer, on whichever node."""
    connection.execute("SET TimeZone = 'Asia/Kathmandu'")
    # The last one sees that each snapshot has whole transactions of pgbench, and that the setting has moved along.
    texts = [*(validation_text(number, scale) for number in QUERIES), f"{BALANCE}, current_setting('TimeZone')"]
    answers = itertools.cycle([(text, connection.execute(text, prepare=True).fetchall()) for text in texts])

    def step() -> None:
        text, first = next(answers)
        if (found := connection.execute(text, prepare=True).fetchall()) != first:
            raise Failed(f"{found} instead of {first}: {text}")

    return step


def node_of(connection: Connection) -> str:
    return str(row(connection, "SELECT node FROM quire_sessions WHERE pid = pg_backend_pid()")[0])


def seconds_until_even(stage: Stage, observer: Connection, sessions: int, check: Callable[[], None]) -> float:
    """Until so many sessions of the proxy are on the nodes that run, and none has two more than another."""
    names = [name(node) for node, process in enumerate(stage.computes) if process.runs()]
    found: Counter[str] = Counter()

    def is_even() -> bool:
        check()
        found.clear()
        found.update(node for [node] in observer.execute("SELECT node FROM quire_sessions WHERE proxy IS NOT NULL"))
        counts = [found[one] for one in names]
        return sum(counts) == found.total() == sessions and max(counts) - min(counts) <= 1

    return wait_until(f"{sessions} sessions are even on {', '.join(names)}", is_even, details=lambda: f"sessions by node: {dict(found)}")
