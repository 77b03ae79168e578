"""What an application's scenario works with: a database, folders, processes and four clients."""

import contextlib
import pathlib
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from typing import TypeVar

from harness import HOST, Process, Shelf, psql

T = TypeVar("T")

CLIENTS = range(4)
DATABASE = "application"
PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"
# Of one step, such as a migration, on a busy machine.
STEP_SECONDS_MAX = 600
# Packages are installed without bytecode; Python then caches it for the modules that an application imports.
ENVIRONMENT = {"PYTHONDONTWRITEBYTECODE": "", "DO_NOT_TRACK": "1", "no_proxy": HOST, "NO_PROXY": HOST}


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
    """`port` is the relay's. `work` is for files, `logs` for what the application prints, and `cleanup` stops its processes.

    `fail_over` ends servers under the application, and returns when they are back.
    """

    is_quire: bool
    user: str
    port: int
    work: pathlib.Path
    logs: pathlib.Path
    cleanup: contextlib.ExitStack
    fail_over: Callable[[], None]

    def url(self, scheme: str = "postgresql", user: str = "", database: str = DATABASE) -> str:
        return f"{scheme}://{user or self.user}@{HOST}:{self.port}/{database}"

    def sql(self, statements: str) -> list[str]:
        return psql(self.url(), statements, timeout=STEP_SECONDS_MAX)

    def start(self, name: str, command: Sequence[object], env: Mapping[str, str] | None = None, ready_url: str = "") -> Process:
        process = Process(name, self.logs / f"{name}.log", command, {**ENVIRONMENT, **(env or {})}, ready_url=ready_url)
        process.seconds_max = STEP_SECONDS_MAX
        return self.cleanup.enter_context(process)

    def serve(self, command: Sequence[object], url: str, env: Mapping[str, str] | None = None, name: str = "server") -> None:
        """Starts the application's server, and waits until it answers at the URL."""
        self.start(name, command, env, url)

    def run(self, name: str, command: Sequence[object], env: Mapping[str, str] | None = None) -> str:
        """Runs a program that must succeed, and returns its output."""
        return self.start(name, command, env).ends(0)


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
    # Whether it reaches a cluster's compute nodes through `quire proxy`.
    is_behind_proxy: bool = False
