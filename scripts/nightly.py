#!/usr/bin/env python3
"""`make nightly`: runs each long suite with a new seed and a time limit, goes on after a failure, and ends in one table.

ONLY="jobs lake" chooses suites, and SHARE=2/3 every third one from the second on, for one of three machines. SEED= repeats a run's seed.
FROM= names the program of the last release. The logs and the table go to reports/nightly.
"""

import contextlib
import dataclasses
import os
import random
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
REPORTS = ROOT / "reports/nightly"
# How long a suite that has passed its limit may take to stop its servers.
STOP_SECONDS = 30
SHOWN_LINES = 20
# The variables of `make nightly` itself. make hands them on, and to a suite ONLY means something else.
OWN_VARIABLES = ("ONLY", "SHARE", "SEED", "FROM", "MAKEFLAGS", "MAKEOVERRIDES")


@dataclasses.dataclass(frozen=True)
class Suite:
    name: str
    # About twice the time on two fast cores, with the first installation of what the suite needs.
    minutes_max: float
    # The arguments of make, if there are more than the name. {NAME} stands for a variable; the suite is skipped if that is not set.
    arguments: str = ""
    needs_root: bool = False
    busy_processes: int = 0


SUITES = (
    Suite("sim", 10, "sim SECONDS=300"),
    Suite("chaos", 15, "chaos SEED={SEED} SECONDS=240"),
    Suite("failover", 10),
    Suite("pauses", 25, "pauses SEED={SEED}"),
    Suite("fuzz", 20, "fuzz SEED={SEED} SECONDS=10"),
    Suite("random-queries", 25, "random-queries SEED={SEED} SECONDS=20"),
    Suite("analysts", 10, "random-queries FAMILY=analysts SEED={SEED} SECONDS=240"),
    Suite("distributed-sql", 55, "distributed-sql SEED={SEED} SECONDS=5"),
    Suite("distributed", 15, "distributed SEED={SEED} KILLS=20"),
    Suite("contention", 25, "contention SEED={SEED}"),
    Suite("spills", 5, "cargo 'DO=test --release --workspace --test e2e rows_that_spill_between_partitions' QUIRE_SPILLS=20"),
    Suite("isolation", 10),
    Suite("elastic", 20, "elastic SEED={SEED}"),
    Suite("jobs", 10),
    Suite("page-kills", 10, "page-kills SEED={SEED}"),
    Suite("log-store", 10, "bench WHAT=log-store ONLY=kills KILLS=20 SEED={SEED}"),
    Suite("standby", 10, "bench WHAT=standby KILLS=5 DURATION=10 SEED={SEED}"),
    Suite("soak", 35, "soak SEED={SEED}"),
    Suite("branches", 25),
    Suite("files", 10),
    Suite("lake", 40, "lake SEED={SEED}"),
    Suite("migrate", 15, "migrate SEED={SEED}"),
    Suite("replication", 25, "replication SEED={SEED}"),
    Suite("compatibility", 10, "compatibility 'ONLY=regress features'"),
    Suite("pagila", 5, "compatibility ONLY=pagila PAGILA={PAGILA}"),
    Suite("adventureworks", 10, "compatibility ONLY=adventureworks ADVENTUREWORKS={ADVENTUREWORKS}"),
    Suite("clients", 40),
    Suite("applications", 25),
    Suite("upgrade", 5, "upgrade FROM={FROM}"),
    Suite("kubernetes", 15, "kubernetes FROM={FROM_IF_SET}", needs_root=True),
    Suite("races", 60, "tests", busy_processes=2),
)


@dataclasses.dataclass(frozen=True)
class Result:
    suite: Suite
    verdict: str
    seconds: float = 0
    command: str = ""

    @property
    def has_failed(self) -> bool:
        return self.verdict.startswith("FAILED")


@contextlib.contextmanager
def keep_busy(count: int) -> Iterator[None]:
    processes = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(count)]
    try:
        yield
    finally:
        for process in processes:
            process.kill()
            process.wait()


def stop_group(leader: subprocess.Popen[bytes]) -> None:
    """Ends what is left of a suite's processes. They get some time to stop their servers."""
    deadline = time.monotonic() + STOP_SECONDS
    # Each signal fails as soon as the group is empty.
    with contextlib.suppress(ProcessLookupError):
        os.killpg(leader.pid, signal.SIGTERM)
        while time.monotonic() < deadline:
            leader.poll()
            os.killpg(leader.pid, 0)
            time.sleep(0.1)
        os.killpg(leader.pid, signal.SIGKILL)
    leader.wait()


def run_command(command: list[str], log: Path, seconds_max: float) -> str:
    """Returns the verdict for the table."""
    environment = {name: value for name, value in os.environ.items() if name not in OWN_VARIABLES}
    with log.open("wb") as output:
        process = subprocess.Popen(
            command, cwd=ROOT, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
    try:
        return "FAILED" if process.wait(seconds_max) else "ok"
    except subprocess.TimeoutExpired:
        return "FAILED: out of time"
    finally:
        stop_group(process)


def run_suite(suite: Suite, variables: dict[str, str]) -> Result:
    if suite.needs_root and os.geteuid() != 0:
        return Result(suite, "skipped: needs root")
    try:
        command = ["make", *(word.format_map(variables) for word in shlex.split(suite.arguments or suite.name))]
    except KeyError as missing:
        return Result(suite, f"skipped: needs {missing.args[0]}=")
    print(f"== {suite.name}: {shlex.join(command)}", flush=True)
    log = REPORTS / f"{suite.name}.log"
    began = time.monotonic()
    with keep_busy(suite.busy_processes):
        verdict = run_command(command, log, suite.minutes_max * 60)
    result = Result(suite, verdict, time.monotonic() - began, shlex.join(command))
    if result.has_failed:
        print(*log.read_text(errors="replace").splitlines()[-SHOWN_LINES:], sep="\n")
    print(f"== {suite.name}: {verdict} after {result.seconds:.0f} s", flush=True)
    return result


def format_table(results: list[Result]) -> str:
    rows = [("Suite", "Result", "Minutes", "Limit", "Command")]
    rows += [(one.suite.name, one.verdict, f"{one.seconds / 60:.1f}", str(one.suite.minutes_max), one.command) for one in results]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = [[cell.ljust(width) for cell, width in zip(row, widths, strict=True)] for row in rows]
    lines.insert(1, ["-" * width for width in widths])
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


def read_variables() -> dict[str, str]:
    variables = {name: value for name, value in os.environ.items() if value}
    variables.setdefault("SEED", str(random.randrange(1, 10**9)))
    variables["FROM_IF_SET"] = variables.get("FROM", "")
    if "FROM" in variables and not os.access(variables["FROM"], os.X_OK):
        sys.exit(f"nightly: FROM={variables['FROM']} is no program")
    return variables


def choose_suites(names: list[str], share: str) -> list[Suite]:
    known = {suite.name: suite for suite in SUITES}
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"nightly: no suite is called {', '.join(unknown)}; ONLY takes {' '.join(known)}")
    number, _, count = share.partition("/")
    if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
        sys.exit(f"nightly: SHARE={share} is no share such as 2/3")
    return [known[name] for name in names or known][int(number) - 1 :: int(count)]


def main() -> None:
    variables = read_variables()
    suites = choose_suites(variables.get("ONLY", "").split(), variables.get("SHARE", "1/1"))
    # An exception lets the running suite be stopped, which is in a session of its own.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))
    REPORTS.mkdir(parents=True, exist_ok=True)
    minutes_max = sum(suite.minutes_max for suite in suites)
    print(f"nightly: {len(suites)} suites in at most {minutes_max} minutes, SEED={variables['SEED']}, logs in {REPORTS}", flush=True)
    results: list[Result] = []
    try:
        for suite in suites:
            results.append(run_suite(suite, variables))
    finally:
        results += [Result(suite, "FAILED: interrupted") for suite in suites[len(results) :]]
        table = format_table(results)
        (REPORTS / "table.md").write_text(table)
        print(f"\n{table}", end="")
    sys.exit(any(result.has_failed for result in results))


if __name__ == "__main__":
    main()
