"""Counts what one transaction of a single pgbench client costs `quire dev`: round trips, fsyncs, wake-ups, allocations and processor time."""

import argparse
import os
import pathlib
import re
import shutil
import subprocess
from collections import Counter

import harness
import pgbench
from harness import Dev, Failed, output, since

SCRIPTS = ("select-only", "simple-update", "tpcb-like")
SCALE = 4
# Every allocation of Rust code enters mimalloc by one of these functions.
ALLOCATORS = ("mi_malloc_aligned", "mi_zalloc_aligned")


def thread_counts(pid: int) -> Counter[str]:
    """The nanoseconds that the process's threads have run, and how often they were scheduled."""
    counts: Counter[str] = Counter()
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        try:
            nanoseconds, _, runs = map(int, (thread / "schedstat").read_text().split())
        except (FileNotFoundError, ProcessLookupError):
            continue  # The thread has just ended.
        counts.update(nanoseconds=nanoseconds, runs=runs)
    return counts


def allocator_addresses(program: pathlib.Path, pid: int) -> list[int]:
    mappings = pathlib.Path(f"/proc/{pid}/maps").read_text().splitlines()
    start = next(int(mapping.split("-")[0], 16) for mapping in mappings if mapping.endswith(str(program.resolve())))
    symbols = output("nm", "--defined-only", program)
    return [start + int(offset, 16) for name in ALLOCATORS for offset in re.findall(rf"^(\w+) \w {name}$", symbols, re.MULTILINE)]


def allocations(program: pathlib.Path, pid: int, client: list[str]) -> str:
    """Counts the calls of the allocator with hardware breakpoints. They slow the server, so this is a run of its own."""
    if not shutil.which("perf"):
        return "needs perf"
    events = ",".join(f"mem:{address:#x}:x" for address in allocator_addresses(program, pid))
    command = ["perf", "stat", "-x", ",", "-e", events, "-p", str(pid), "--", *client]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    calls = re.findall(r"^(\d+),", done.stderr, re.MULTILINE)
    if done.returncode or not calls:
        raise Failed(f"perf cannot count the allocations:\n{done.stderr}")
    return f"{sum(map(int, calls)) / pgbench.figure(done.stdout, 'transactions'):.0f}"


def costs(args: argparse.Namespace, dev: Dev, system: pgbench.System, script: str) -> list[str]:
    client = ["-n", "-M", "prepared", "-b", script, "-T", str(args.duration), system.url]
    timeout = args.duration + pgbench.OVERTIME_SECONDS_MAX
    # The first run fills the caches.
    system.call("pgbench", *client, timeout=timeout)
    metrics, threads = dev.storage_metrics(), thread_counts(dev.pid)
    count = pgbench.figure(system.call("pgbench", *client, timeout=timeout), "transactions")
    threads, now = thread_counts(dev.pid) - threads, dev.storage_metrics()
    round_trips = sum(since(metrics, now, f"quire_client_{name}_count") for name in ("snapshot_callers", "commits_per_request"))
    totals = (round_trips, since(metrics, now, "quire_storage_fsync_seconds_count"), threads["runs"])
    allocated = allocations(args.quire, dev.pid, [str(system.programs / "pgbench"), *client])
    return [*(f"{total / count:.1f}" for total in totals), allocated, f"{threads['nanoseconds'] / 1000 / count:.0f}"]


def measure(args: argparse.Namespace) -> None:
    os.environ["PGSSLMODE"] = "disable"
    with Dev(args.quire, args.work / "quire", args.logs / "dev.log") as dev:
        system = pgbench.bank("Quire", dev.url, SCALE)
        print("| | Round trips to the leader | Fsyncs | Wake-ups | Allocations | Processor time, µs |\n|---|---:|---:|---:|---:|---:|")
        for script in SCRIPTS:
            print(f"| {script} | {' | '.join(costs(args, dev, system, script))} |", flush=True)


if __name__ == "__main__":
    parser = harness.parser("transaction", __doc__)
    harness.option(parser, "duration", 5, type=int, help="seconds of one run")
    harness.conduct("transaction", parser.parse_args(), measure)
