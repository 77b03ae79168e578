"""Ten times the rows take ten times the time, in level memory."""

import argparse
import datetime
import json
import pathlib
import subprocess
import time
from collections.abc import Callable, Iterator

import xlsxwriter
from harness import require
from tpch.memory import fields

from .loader import LOAD_SECONDS_MAX, Loader, run_cases

FACTOR = 10
# Both leave room for a busy machine, and fail a reader that is quadratic or holds all rows.
TIME_RATIO_MAX = 15
MEMORY_RATIO_MAX = 1.5
REPEATS = 3
POLL_SECONDS = 0.005
NAMES = ["id", "code", "customer", "day", "price", "paid"]


def rows(count: int) -> Iterator[list[object]]:
    """One text differs in each row, and one repeats."""
    for n in range(count):
        day = datetime.date(2020, 1, 1) + datetime.timedelta(n % 1500)
        yield [n, f"A-{n:08}", f"Customer {n * 7919 % 2000}", day, n * 31 % 100_000 / 100, n % 3 == 0]


def write_workbook(path: pathlib.Path, count: int) -> None:
    with xlsxwriter.Workbook(path, {"default_date_format": "yyyy-mm-dd"}) as book:
        sheet = book.add_worksheet()
        sheet.write_row(0, 0, NAMES)
        for number, row in enumerate(rows(count), 1):
            sheet.write_row(number, 0, row)


def write_array(path: pathlib.Path, count: int) -> None:
    path.write_text(json.dumps([dict(zip(NAMES, row, strict=True)) for row in rows(count)], default=str))


def measure(loader: Loader, path: pathlib.Path, count: int) -> tuple[float, float]:
    """Returns a load's seconds and peak memory in MiB. The peak is read from /proc, since getrusage counts the parent's, too."""
    loader.connection.execute("DROP TABLE IF EXISTS t")
    began, peak = time.monotonic(), 0
    command = loader.command(path)
    with subprocess.Popen(command, cwd=loader.folder, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        while process.poll() is None:
            peak = fields(process.pid).get("VmHWM", peak)
            if time.monotonic() - began > LOAD_SECONDS_MAX:
                process.kill()
            time.sleep(POLL_SECONDS)
        seconds, (_, errors) = time.monotonic() - began, process.communicate()
    require(process.returncode == 0, f"status {process.returncode}: {errors.strip()}")
    totals = loader.connection.execute("SELECT count(DISTINCT code), sum(id) FROM t").fetchone()
    require(totals == (count, count * (count - 1) // 2), f"{count} rows give the count and sum {totals}")
    return seconds, peak / (1 << 20)


def grows(loader: Loader, name: str, write: Callable[[pathlib.Path, int], None], count: int) -> str:
    path, measured = loader.folder / name, []
    for size in (count, FACTOR * count):
        write(path, size)
        measured.append(min(measure(loader, path, size) for _ in range(REPEATS)))
    (seconds, memory), (more_seconds, more_memory) = measured
    figures = (
        f"{name}, {count} and {FACTOR * count} rows: {seconds:.2f} and {more_seconds:.2f} s ({more_seconds / seconds:.1f} times), "
        f"{memory:.0f} and {more_memory:.0f} MiB ({more_memory / memory:.2f} times)"
    )
    require(more_seconds <= TIME_RATIO_MAX * seconds and more_memory <= MEMORY_RATIO_MAX * memory, figures)
    return figures


def growth(args: argparse.Namespace) -> str:
    def workbook(loader: Loader) -> str:
        return grows(loader, "t.xlsx", write_workbook, args.rows)

    def array(loader: Loader) -> str:
        return grows(loader, "t.json", write_array, args.rows)

    return run_cases(args, workbook, array)
