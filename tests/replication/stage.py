"""The publisher with its faults, the servers that follow it, and the comparison of their tables."""

import argparse
import contextlib
import pathlib
import re
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping

import psycopg
from compatibility.servers import programs
from elastic import stage as elastic
from harness import Failed, Postgres, Process, logged_errors, require, running, start_together, wait_until
from migrate.stage import Database

GUIDE = pathlib.Path(__file__).parents[2] / "docs" / "guide"
NODES = (0, 1)
SETTINGS = {
    "wal_level": "logical",
    "fsync": "off",
    "max_replication_slots": 30,
    "max_wal_senders": 30,
    # By default a subscriber waits 5 s before it connects again, and copies two tables at a time.
    "wal_retrieve_retry_interval": "100ms",
    "max_worker_processes": 16,
    "max_logical_replication_workers": 8,
    "max_sync_workers_per_subscription": 4,
}
SENDERS = "SELECT active_pid FROM pg_replication_slots WHERE active_pid IS NOT NULL"
WORKERS = """
    SELECT concat_ws(' | ', pid, backend_type, state, wait_event, now() - state_change, left(query, 200)) FROM pg_stat_activity
    WHERE backend_type = 'walsender' OR backend_type LIKE 'logical%worker'"""
COMPLAINT = re.compile(r"\b(WARN|ERROR|FATAL(?!:  role \S+ does not exist)|PANIC|panicked|conflict detected)\b|^error|Exception")
# A failure shows so many lines of each log and so many rows of each table, cut to this length.
SHOWN_MAX = 8
SHOWN_CHARACTERS_MAX = 1000


def is_fault(error: psycopg.Error) -> bool:
    """Whether a killed node or a concurrent transaction explains the error."""
    return error.sqlstate.startswith(("08", "40", "57P")) if error.sqlstate else isinstance(error, psycopg.OperationalError)


def blocks(text: str, language: str) -> list[str]:
    """The code blocks of a page of the manual."""
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)


def rows(database: Database, query: str) -> Counter[bytes]:
    with database.connect() as connection, connection.cursor().copy(f"COPY ({query}) TO STDOUT") as lines:
        return Counter(map(bytes, lines))


def differences(query: str, wanted: Counter[bytes], found: Counter[bytes]) -> Iterator[str]:
    for what, some in (("missing", wanted - found), ("too many", found - wanted)):
        if some:
            yield f"{query}: {some.total()} rows {what}, where {wanted.total()} are expected"
            yield from (f"    {row.decode().rstrip()[:SHOWN_CHARACTERS_MAX]}" for row in sorted(some)[:SHOWN_MAX])


def complaints(logs: pathlib.Path) -> Iterator[str]:
    """The last warnings and errors of each log. Of lines that differ only in their numbers, one is shown."""
    for log in sorted(logs.glob("*.log")):
        lines = {re.sub(r"\d+", "", line): line for line in log.read_text(errors="replace").splitlines() if COMPLAINT.search(line)}
        yield from (f"{log.name}: {line[:SHOWN_CHARACTERS_MAX]}" for line in list(lines.values())[-SHOWN_MAX:])


class Stage:
    """The database `shop` of a new publisher. `cluster` is None if PostgreSQL publishes."""

    def __init__(
        self, args: argparse.Namespace, cleanup: contextlib.ExitStack, storage_flags: tuple[str, ...], compute_flags: tuple[str, ...]
    ) -> None:
        self.args, self.cleanup, self.bin = args, cleanup, programs(args, 15)
        self.servers: dict[str, Database] = {}
        self.cluster = elastic.Stage(args, storage_flags, len(NODES)) if args.on == "quire" else None
        if self.cluster:
            cleanup.enter_context(running(self.cluster))
            start_together(self.cluster.storage)
            cleanup.enter_context(self.cluster.serving(*NODES, compute_flags=compute_flags))
            # The data is thrown away, so no node needs the seconds of an orderly stop.
            for process in [*self.cluster.nodes, self.cluster.proxy]:
                process.stop_signal = signal.SIGKILL
            self.source = self.servers["quire"] = Database(self.cluster.proxy_url, "shop")
        else:
            self.source = self.postgres("publisher", 15)

    def postgres(self, name: str, version: int) -> Database:
        server = Postgres(self.args.work, self.args.logs, name, SETTINGS, bin=programs(self.args, version))
        # This is PostgreSQL's immediate shutdown, which waits for no session and no subscriber.
        server.stop_signal = signal.SIGQUIT
        self.cleanup.enter_context(server)
        self.servers[name] = Database(server.url, "shop")
        return self.servers[name]

    def activity(self) -> Iterator[str]:
        """What the senders and the subscribers' workers do."""
        for name, server in self.servers.items():
            try:
                yield from (f"{name}: {line}" for line in server.values(WORKERS))
            except psycopg.Error as error:
                yield f"{name}: {error}"

    def start(self, name: str, *command: object, env: Mapping[str, str] | None = None) -> Process:
        run = Process(name, self.args.logs / f"{name}.log", command, env)
        run.seconds_max = self.args.timeout
        return self.cleanup.enter_context(run)

    def until(self, what: str, holds: Callable[[], object]) -> None:
        """Waits for a condition, whose queries may fail for a while after a fault."""

        def holds_despite_faults() -> object:
            try:
                return holds()
            except psycopg.Error as error:
                raise ConnectionError(error) if is_fault(error) else error from None

        wait_until(what, holds_despite_faults, self.args.timeout, tolerated=(ConnectionError,), details=lambda: "\n".join(self.activity()))

    def kill_senders(self) -> None:
        query = f"SELECT pg_terminate_backend(active_pid) FROM ({SENDERS}) senders"
        self.until("a sender runs, and is terminated", lambda: any(self.source.values(query)))

    def kill_sending_node(self) -> None:
        """Kills a compute node on which a sender runs, and starts it again."""
        if not (cluster := self.cluster):
            return self.kill_senders()

        def killed() -> bool:
            names = self.source.values(f"SELECT node FROM quire_sessions WHERE pid IN ({SENDERS})")
            for node in [node for node in NODES if elastic.name(node) in names][:1]:
                cluster.computes[node].kill()
                cluster.add(node)
                return True
            return False

        return self.until("quire_sessions shows a sender", killed)

    def fail_over(self) -> None:
        """Kills the storage leader, and starts it again once another node leads."""
        if not (cluster := self.cluster):
            return self.kill_senders()

        def killed() -> bool:
            try:
                leader = cluster.leader()
            except Failed:
                return False  # The metric follows an election with a delay.
            leader.kill()
            self.until("another storage node leads", lambda: self.source.values("SELECT count(*) FROM mark"))
            leader.start()
            return True

        return self.until("a storage node leads", killed)

    def catch_up(self, *targets: Database) -> None:
        """Waits until a row that is written now has arrived, and with it all earlier commits."""
        mark = time.time_ns()
        self.until("a row is written", lambda: self.source.values(f"INSERT INTO mark VALUES ({mark}) RETURNING 1"))
        query = f"SELECT 1 FROM mark WHERE id = {mark}"
        self.until("the last commit has arrived", lambda: all(target.values(query) for target in targets))

    def require_equal(self, queries: Mapping[str, str], targets: Mapping[str, Database]) -> int:
        """Compares the rows of each query on the publisher with those of its counterpart on each target. Returns their number."""
        lines: list[str] = []
        count = 0
        for published, arrived in queries.items():
            wanted = rows(self.source, published)
            require(wanted, f"the test has left no rows in {published}")
            count += wanted.total()
            for name, target in targets.items():
                lines += differences(f"{name}: {arrived}", wanted, rows(target, arrived))
        require(not lines, "\n".join(lines))
        return count

    def require_no_errors(self) -> None:
        errors = [line for line in logged_errors(self.args.logs) if line.startswith(("storage", "compute", "proxy", "target"))]
        require(not errors, "a node has logged an error")


@contextlib.contextmanager
def publisher(args: argparse.Namespace, storage_flags: tuple[str, ...] = (), compute_flags: tuple[str, ...] = ()) -> Iterator[Stage]:
    """A failure within gets the logs' warnings and errors."""
    for log in args.logs.glob("*.log"):
        log.unlink()
    with contextlib.ExitStack() as cleanup:
        try:
            yield Stage(args, cleanup, storage_flags, compute_flags)
        except (Failed, psycopg.Error) as error:
            raise Failed("\n".join([str(error), *complaints(args.logs)])) from error
