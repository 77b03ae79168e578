"""What an application's scenario works with: a database, folders, processes and four clients."""

import contextlib
import pathlib
import re
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from typing import TypeVar

from clients.servers import Failed
from harness.packages import Shelf
from harness.relay import HOST
from harness.servers import Process, page

T = TypeVar("T")

CLIENTS = range(4)
DATABASE = "application"
PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"
# Of one step, such as a migration, on a busy machine.
STEP_SECONDS_MAX = 600
POLL_SECONDS = 0.5
# Packages are installed without bytecode; Python then caches it for the modules that an application imports.
ENVIRONMENT = {"PYTHONDONTWRITEBYTECODE": "", "DO_NOT_TRACK": "1", "no_proxy": HOST, "NO_PROXY": HOST}
# Gitea writes its levels as [E] and [F].
LOGGED_ERROR = re.compile(r"\b(ERROR|CRITICAL|FATAL|Traceback)\b|\[[EF]\]")


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failed(f"{what}: expected {expected!r}, found {found!r}")


def psql(url: str, statements: str) -> list[str]:
    """The rows of the result, with | between their columns."""
    command = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", url, "-c", statements]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=STEP_SECONDS_MAX)
    if done.returncode != 0:
        raise Failed(f"{statements}: {done.stderr.strip()}")
    return done.stdout.splitlines()


def logged_errors(logs: pathlib.Path, harmless: str | None = None) -> list[str]:
    lines = ((log.name, line) for log in sorted(logs.glob("*.log")) for line in log.read_text(errors="replace").splitlines())
    return [f"{name}: {line}" for name, line in lines if LOGGED_ERROR.search(line) and not (harmless and harmless in line)]


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + STEP_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise Failed(f"not within {STEP_SECONDS_MAX} s: {what}")
        time.sleep(POLL_SECONDS)


def each_client(client: Callable[[int], T]) -> list[T]:
    """Runs the function for all clients at once, and returns the results in the order of the clients' numbers."""
    threads = ThreadPoolExecutor(len(CLIENTS))
    runs = [threads.submit(client, number) for number in CLIENTS]
    threads.shutdown(wait=False)
    # The first failure ends the scenario: the other clients may be waiting for the failed one.
    for run in as_completed(runs):
        run.result()
    return [run.result() for run in runs]


@dataclass
class Deployment:
    """`port` is the relay's. `work` is for files, `logs` for what the application prints, and `cleanup` stops its processes."""

    is_quire: bool
    user: str
    port: int
    work: pathlib.Path
    logs: pathlib.Path
    cleanup: contextlib.ExitStack

    def url(self, scheme: str = "postgresql") -> str:
        return f"{scheme}://{self.user}@{HOST}:{self.port}/{DATABASE}"

    def sql(self, statements: str) -> list[str]:
        return psql(self.url(), statements)

    def start(self, name: str, command: Sequence[object], env: Mapping[str, str] | None = None) -> Process:
        process = Process(name, self.logs / f"{name}.log", command, {**ENVIRONMENT, **(env or {})})
        self.cleanup.callback(process.stop)
        process.start()
        return process

    def serve(self, command: Sequence[object], url: str, env: Mapping[str, str] | None = None, name: str = "server") -> None:
        """Starts the application's server, and waits until it answers at the URL."""
        process = self.start(name, command, env)

        def is_ready() -> bool:
            if not process.runs():
                raise Failed(f"the server has ended:\n{process.last_words()}")
            try:
                page(url)
            except OSError:
                return False
            return True

        wait_until("the start of the server", is_ready)

    def run(self, name: str, command: Sequence[object], env: Mapping[str, str] | None = None) -> str:
        """Runs a program that must succeed, and returns its output."""
        process = self.start(name, command, env)
        wait_until(f"the end of {name}", lambda: not process.runs())
        if process.child is None or process.child.returncode != 0:
            raise Failed(f"{name} failed:\n{process.last_words()}")
        return process.log.read_text()


Scenario = Callable[[Deployment], None]


@dataclass(frozen=True)
class Application:
    """`install` returns the scenario, which raises `Failed` at a wrong result."""

    install: Callable[[Shelf], Scenario]
    # Options of CREATE DATABASE that the application's manual asks for.
    database_options: str = ""
    # A regular expression for the errors, as "SQLSTATE message", that the application gets from PostgreSQL too, and handles.
    handled_errors: str | None = None
    # Text of a log line that has the level of an error on PostgreSQL too.
    harmless_log: str | None = None
