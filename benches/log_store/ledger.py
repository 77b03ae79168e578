"""The clients of the part `kills`. Each compute node has a writer, a reader and a client that takes an advisory lock.

The tables have no key, so that a commit which is applied twice leaves two rows. No client repeats a write: one that has failed may be
there once, or not at all.
"""

import contextlib
import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence

import psycopg
from harness import Connection, Failed, psql, require, row, wait_until
from harness.processes import Service

# Between two steps of a client, so that the servers keep most of two processors.
PAUSE_SECONDS = 0.02
# Between the read and the write under the lock: a second holder would read the same turn meanwhile.
HOLD_SECONDS = 0.03
# A statement without a storage node fails after 30 s.
STOP_SECONDS_MAX = 35.0
# A read looks for so many of the last acknowledged entries one by one, and counts all.
RECENT_ENTRIES = 100
SHOWN_MAX = 10

Step = Callable[[Connection], None]


class Ledger(Service):
    def __init__(self, urls: Sequence[str]) -> None:
        self.urls = urls
        self.entry_ids = itertools.count(1)
        # What was acknowledged. The lists only grow.
        self.entries: list[int] = []
        self.turns: list[int] = []
        self.problems: list[str] = []
        self.errors: list[str] = []
        self.stopping = threading.Event()
        steps = (self.write, self.read, self.take_turn)
        self.clients = {f"{step.__name__} on node {node}": (url, step) for node, url in enumerate(urls, 1) for step in steps}
        self.done = dict.fromkeys(self.clients, 0)
        self.threads: list[threading.Thread] = []

    def start(self) -> None:
        psql(self.urls[0], "CREATE TABLE entries (id bigint NOT NULL)", "CREATE TABLE turns (id bigint NOT NULL)")
        for name, (url, step) in self.clients.items():
            self.threads.append(threading.Thread(target=self.repeat, args=(name, url, step), daemon=True))
            self.threads[-1].start()

    def stop(self) -> None:
        self.stopping.set()
        deadline = time.monotonic() + STOP_SECONDS_MAX
        for thread in self.threads:
            thread.join(max(deadline - time.monotonic(), 0))

    def repeat(self, name: str, url: str, step: Step) -> None:
        """Each error ends the session, and with it the lock."""
        while not self.stopping.wait(PAUSE_SECONDS):
            try:
                with contextlib.closing(psycopg.connect(url, autocommit=True)) as connection:
                    while not self.stopping.wait(PAUSE_SECONDS):
                        step(connection)
                        self.done[name] += 1
            except Failed as error:
                self.problems.append(f"{name}: {error}")
            except psycopg.OperationalError as error:
                self.errors.append(error.sqlstate or "closed connections")
            except psycopg.Error as error:
                self.problems.append(f"{name}: {error.sqlstate} {error}")

    def write(self, connection: Connection) -> None:
        entry = next(self.entry_ids)
        connection.execute("INSERT INTO entries VALUES (%s)", [entry])
        self.entries.append(entry)

    def read(self, connection: Connection) -> None:
        known = len(self.entries)
        recent = self.entries[max(known - RECENT_ENTRIES, 0) : known]
        query = "SELECT count(*), array_agg(id) FILTER (WHERE id >= %s) FROM entries"
        count, seen = row(connection, query, min(recent, default=0))
        missing = sorted(set(recent).difference(seen or ()))
        require(count >= known and not missing, f"a stale read: {count} rows after {known} commits, without {missing[:SHOWN_MAX]}")

    def take_turn(self, connection: Connection) -> None:
        """Only the lock keeps two clients from writing the same turn."""
        connection.execute("SELECT pg_advisory_lock(1)")
        (turn,) = row(connection, "SELECT coalesce(max(id), 0) + 1 FROM turns")
        time.sleep(HOLD_SECONDS)
        connection.execute("INSERT INTO turns VALUES (%s)", [turn])
        self.turns.append(turn)
        require(row(connection, "SELECT pg_advisory_unlock(1)")[0], "a session has lost its lock, and goes on")

    def require_no_problem(self) -> None:
        require(not self.problems, "\n".join(self.problems[:SHOWN_MAX]))

    def wait_for_progress(self) -> None:
        """Until each client has done a whole step since the call."""
        before = dict(self.done)

        def waiting() -> list[str]:
            self.require_no_problem()
            return [name for name, count in before.items() if self.done[name] < count + 2]

        wait_until("all clients go on", lambda: not waiting(), details=lambda: f"waiting: {waiting()}; errors: {self.errors[-SHOWN_MAX:]}")

    def check(self) -> None:
        """Compares both tables with all that was acknowledged so far."""
        self.require_no_problem()
        tables = (("entries", self.entries, "commits were applied twice"), ("turns", self.turns, "two holders of the lock have committed"))
        for table, growing, doubled_means in tables:
            acknowledged = Counter(growing.copy())
            found = Counter(map(int, psql(self.urls[0], f"SELECT id FROM {table}")))
            lost = sorted(acknowledged - found)
            require(not lost, f"{len(lost)} acknowledged commits are lost, {table} {lost[:SHOWN_MAX]}")
            doubled = sorted(one for one, count in found.items() if count > 1)
            require(not doubled, f"{doubled_means}: {table} {doubled[:SHOWN_MAX]}")
