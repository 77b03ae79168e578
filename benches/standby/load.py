"""What runs during each stage: pgbench, loads with DDL, and probes, whose way to the standby is timed.

No client may see an error, until `is_ending` says that the primary is about to refuse writes or to vanish.
"""

import argparse
import contextlib
import signal
import threading
import time
from collections.abc import Callable

import pgbench
import psycopg
from harness import Connection, Failed, Process, psql, require, row, wait_until
from harness.processes import Service

from .regions import Database

PGBENCH_CLIENTS = 4
# Between two probes, and between two looks for them. A lag is too long by up to one such pause.
PROBE_SECONDS = 0.05
LOAD_SECONDS = 5.0
LOAD_ROWS = 20_000
# Older loads are dropped, so that a comparison takes as long at the end as at the start.
LOADS_KEPT = 2
# A statement without a storage node fails after 30 s.
STOP_SECONDS_MAX = 35.0

Step = Callable[[Connection], None]


class Load(Service):
    def __init__(self, args: argparse.Namespace, name: str, primary: Database, standby: Database) -> None:
        self.name = name
        self.primary = primary
        self.standby = standby
        self.probes = f"{name}_probes"
        # When each probe was acknowledged, and when the standby first showed it. Probe 1 comes first, and the lists only grow.
        self.acknowledged: list[float] = []
        self.seen: list[float] = []
        self.loads = 0
        self.is_ending = False
        self.problems: list[str] = []
        self.stopping = threading.Event()
        self.threads: list[threading.Thread] = []
        flags = ["--no-vacuum", "--protocol=prepared", "--time=8640000", f"--max-tries={pgbench.TRIES_MAX}"]
        command = [pgbench.programs() / "pgbench", *flags, f"--client={PGBENCH_CLIENTS}", f"--rate={args.rate}", primary.url]
        # pgbench takes SIGALRM for the end of its time.
        self.pgbench = Process("pgbench", args.logs / f"pgbench-{name}.log", command, stop_signal=signal.SIGALRM)

    def start(self) -> None:
        psql(self.primary.url, f"CREATE TABLE {self.probes} (id bigint NOT NULL)")
        query = f"SELECT count(*) FROM {self.probes}"
        wait_until(f"the standby has {self.probes}", lambda: psql(self.standby.url, query), pause_seconds=0.2, tolerated=(Failed,))
        self.pgbench.start()
        self.spawn(self.primary, self.write_probe, PROBE_SECONDS)
        self.spawn(self.standby, self.read_probes, PROBE_SECONDS)
        self.spawn(self.primary, self.load_table, LOAD_SECONDS)

    def stop(self) -> None:
        self.stopping.set()
        self.pgbench.stop()
        deadline = time.monotonic() + STOP_SECONDS_MAX
        for thread in self.threads:
            thread.join(max(deadline - time.monotonic(), 0))

    def spawn(self, database: Database, step: Step, pause_seconds: float) -> None:
        self.threads.append(threading.Thread(target=self.repeat, args=(database, step, pause_seconds), daemon=True))
        self.threads[-1].start()

    def repeat(self, database: Database, step: Step, pause_seconds: float) -> None:
        try:
            with contextlib.closing(psycopg.connect(database.url, autocommit=True)) as connection:
                step(connection)
                while not self.stopping.wait(pause_seconds):
                    step(connection)
        except Failed as error:
            self.problems.append(f"{step.__name__}: {error}")
        except psycopg.Error as error:
            if not (self.is_ending and database is self.primary):
                self.problems.append(f"{step.__name__}: {error.sqlstate} {error}")

    def write_probe(self, connection: Connection) -> None:
        connection.execute(f"INSERT INTO {self.probes} VALUES (%s)", [len(self.acknowledged) + 1])
        self.acknowledged.append(time.monotonic())

    def count_probes(self, connection: Connection) -> int:
        """The table has no key, so that a commit which is applied twice leaves two rows."""
        known = len(self.seen)
        count, distinct, last = row(connection, f"SELECT count(*), count(DISTINCT id), coalesce(max(id), 0) FROM {self.probes}")
        require(count == distinct == last, f"probes are missing or doubled: {count} rows with {distinct} numbers, up to {last}")
        require(count >= known, f"the standby went back from {known} probes to {count}")
        return int(count)

    def read_probes(self, connection: Connection) -> None:
        count = self.count_probes(connection)
        self.seen += [time.monotonic()] * (count - len(self.seen))

    def load_table(self, connection: Connection) -> None:
        table = f"{self.name}_load_{self.loads}"
        connection.execute(f"CREATE TABLE {table} (id bigint PRIMARY KEY, kind int, note text)")
        with connection.cursor() as cursor, cursor.copy(f"COPY {table} FROM STDIN") as copy:
            copy.write("".join(f"{number}\t{number % 97}\trow {number} of {table}\n" for number in range(LOAD_ROWS)))
        connection.execute(f"ALTER TABLE {table} ADD COLUMN mark int DEFAULT {self.loads}")
        connection.execute(f"CREATE INDEX ON {table} (kind)")
        connection.execute(f"UPDATE {table} SET mark = -1 WHERE kind = 1")
        connection.execute(f"DELETE FROM {table} WHERE kind = 2")
        if self.loads >= LOADS_KEPT:
            connection.execute(f"DROP TABLE {self.name}_load_{self.loads - LOADS_KEPT}")
        self.loads += 1

    def check(self) -> None:
        require(not self.problems, "\n".join(self.problems))
        if not (self.is_ending or self.stopping.is_set()):
            self.pgbench.require_running()
            require("aborted" not in self.pgbench.said(), f"a client of pgbench has ended:\n{self.pgbench.last_words()}")

    def run_for(self, seconds: float) -> None:
        time.sleep(seconds)
        self.check()

    def catch_up(self) -> int:
        """Waits until the standby shows all probes that are acknowledged at the call, and returns their number."""
        count = len(self.acknowledged)

        def has_all() -> bool:
            self.check()
            return len(self.seen) >= count

        wait_until(f"the standby shows {count} probes", has_all, details=lambda: f"it shows {len(self.seen)}")
        return count

    def lags(self, count: int) -> list[float]:
        """Of the first probes. One may be readable before its writer has the answer."""
        return [max(seen - acknowledged, 0) for acknowledged, seen in zip(self.acknowledged[:count], self.seen[:count], strict=True)]
