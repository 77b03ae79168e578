"""Job queues work through the proxy, while compute goes from one node to three and back, and every node is restarted."""

import contextlib
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from applications import pg_boss, procrastinate
from applications.deployment import PROGRAMS
from harness import Connection, Process, Shelf, require, row, wait_until

from .stage import NODES, Stage, name

WORKERS = 2
JOB_LINE = re.compile(r"(sent|ran) (\d+)")
LOST_SESSIONS = "quire_proxy_lost_sessions_total"


@dataclass(frozen=True)
class Library:
    # Installs the library, and returns the command of its program in tests/applications/programs.
    install: Callable[[Shelf], Sequence[object]]
    # Counts the jobs, and those of them that have succeeded at the first attempt.
    counts: str


LIBRARIES = {
    "procrastinate": Library(
        lambda shelf: [procrastinate.interpreter(shelf), PROGRAMS / "procrastinate_stream.py"],
        "SELECT count(*), count(*) FILTER (WHERE status = 'succeeded' AND attempts = 1) FROM procrastinate_jobs",
    ),
    "pg-boss": Library(
        lambda shelf: pg_boss.command_of(shelf, "pg_boss_stream.mjs"),
        "SELECT count(*), count(*) FILTER (WHERE state = 'completed' AND retry_count = 0) FROM pgboss.job WHERE name = 'work'",
    ),
}


def jobs_of(process: Process) -> list[int]:
    """The numbers of the jobs that it has sent or run. Any other line in its log is a complaint of the library."""
    # The text after the last line break is still being written.
    lines = [JOB_LINE.fullmatch(line) or line for line in process.log.read_text(errors="replace").split("\n")[:-1]]
    complaints = [line for line in lines if isinstance(line, str)]
    require(not complaints, "\n".join([f"{process.name} says:", *complaints[:20]]))
    return [int(line[2]) for line in lines if not isinstance(line, str)]


def require_success(process: Process) -> None:
    process.ends(0)
    jobs_of(process)


def finish(process: Process) -> None:
    process.terminate()
    require_success(process)


class Queue:
    """One producer and some workers of a library, a process each."""

    def __init__(self, stage: Stage, library: str, command: Sequence[object], cleanup: contextlib.ExitStack) -> None:
        def start(role: str, suffix: str = "") -> Process:
            title = f"{library}-{role}{suffix}"
            return cleanup.enter_context(Process(title, stage.args.logs / f"{title}.log", [*command, stage.proxy_url, role]))

        self.library = library
        require_success(start("migrate"))
        self.workers = [start("work", f"-{number + 1}") for number in range(WORKERS)]
        self.producer = start("send")

    def ran(self) -> Counter[int]:
        for worker in self.workers:
            worker.require_running()
        return Counter(job for worker in self.workers for job in jobs_of(worker))

    def wait_for_new_job(self) -> None:
        """Until a job has run that was sent after this call."""
        number = len(jobs_of(self.producer)) + 1

        def has_run() -> bool:
            self.producer.require_running()
            return number in self.ran()

        wait_until(f"{self.library} runs job {number}", has_run)

    def finish(self, observer: Connection) -> int:
        """Stops the producer, and the workers when they have run all jobs. Returns the number of jobs."""
        finish(self.producer)
        sent = Counter(jobs_of(self.producer))
        wait_until(f"{self.library} runs all jobs", lambda: not sent - self.ran())
        for worker in self.workers:
            finish(worker)
        extra = Counter(job for worker in self.workers for job in jobs_of(worker)) - sent
        require(not extra, f"{self.library} has run jobs twice, or without their being sent: {sorted(extra)}")
        counts = row(observer, LIBRARIES[self.library].counts)
        require(counts == (len(sent), len(sent)), f"{self.library} has sent {len(sent)} jobs; its table has, and calls done: {counts}")
        return len(sent)


def changes(stage: Stage) -> Iterator[str]:
    """Makes one change after the other, and names each when it is made."""
    yield "the start"
    stage.add(*NODES[1:])
    yield "scaling from 1 node to 3"
    for node in NODES:
        stage.remove(node)
        stage.add(node)
        yield f"the restart of {name(node)}"
    # The node that has been restarted last has the fewest listeners, so most have to move.
    stage.remove(*NODES[:-1])
    yield "scaling from 3 nodes to 1"
    stage.remove(NODES[-1])
    stage.add(NODES[-1])
    yield "the restart of the only compute node"
    for process in stage.storage:
        process.restart()
        yield f"the restart of {process.name}"


def queues(stage: Stage) -> str:
    shelf = Shelf(stage.args.packages)
    commands = {library: LIBRARIES[library].install(shelf) for library in stage.args.queues}
    with stage.serving(NODES[0]), stage.connect() as observer, contextlib.ExitStack() as cleanup:
        running = [Queue(stage, library, command, cleanup) for library, command in commands.items()]
        for change in changes(stage):
            print(f"    after {change}", flush=True)
            for queue in running:
                queue.wait_for_new_job()
            # procrastinate opens a listener's connection again without a word.
            lost = stage.proxy.metrics().total(LOST_SESSIONS)
            require(not lost, f"the proxy has lost {lost:.0f} sessions by {change}")
            time.sleep(stage.args.seconds / 5)
        jobs = [f"{queue.finish(observer):,} jobs of {queue.library}" for queue in running]
    return f"{' and '.join(jobs)}: each has run once, and nobody got an error"
