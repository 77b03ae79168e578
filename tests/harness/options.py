"""What every measurement is called with, and the folders for its data, its logs and its report.

Options are flags, or variables of the environment: `make bench-cold MB_PER_SECOND=100` is `--mb-per-second 100`.
"""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from harness.machine import machine
from harness.servers import Unfit

T = TypeVar("T")


def option(parser: argparse.ArgumentParser, flag: str, default: object, **more: Any) -> None:
    """A flag whose default the environment may give."""
    given = os.environ.get(flag.upper().replace("-", "_"))
    if given:
        default = [more.get("type", str)(word) for word in given.split()] if "nargs" in more else given
    parser.add_argument(f"--{flag}", default=default, **more)


def parser(name: str, description: str | None, out: str = "reports/bench") -> argparse.ArgumentParser:
    """With the flags that all measurements have."""
    path = pathlib.Path
    made = argparse.ArgumentParser(prog=name, description=description, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    made.add_argument("--quire", type=lambda text: path(text).resolve(), metavar="PROGRAM", help="the program")
    option(made, "out", out, type=path, help="where the report goes")
    option(made, "logs", f"reports/bench-{name}", type=path, help="where the servers' logs go")
    option(made, "threads", 2, type=int, help="where there are more processors, all of it is bound to so many")
    return made


def tpch_options(made: argparse.ArgumentParser) -> None:
    """Of the measurements that run the 22 queries."""
    option(made, "scale", 1.0, type=float, help="scale factor; 1 is about 1 GB of text")
    timing_options(made)


def timing_options(made: argparse.ArgumentParser) -> None:
    option(made, "repeats", 5, type=int, help="timed runs of each query, after a first one")
    option(made, "timeout", 600.0, type=float, help="seconds after which a query has failed")


def unseen_option(made: argparse.ArgumentParser) -> None:
    option(made, "unseen-repeats", 3, type=int, help="timed runs of each query as a text never seen; 0 leaves that column out")


def queries_option(made: argparse.ArgumentParser, known: range) -> None:
    def numbers(text: str) -> list[int]:
        chosen = {int(word) for word in text.replace(",", " ").split()}
        if not chosen or not chosen.issubset(known):
            raise argparse.ArgumentTypeError(f"there are the queries {known[0]} to {known[-1]}")
        return sorted(chosen)

    option(made, "queries", known, type=numbers, metavar="4,11", help="only these")


def conditions(name: str, args: argparse.Namespace) -> dict[str, Any]:
    """What a report begins with."""
    where = machine() | {"processors": os.cpu_count()}
    return {"bench": f"benches/{name}", "at_unix_seconds": int(time.time()), "machine": where, "threads": args.threads}


def save(record: dict[str, Any], out: pathlib.Path, stem: str) -> pathlib.Path:
    path = out / f"{stem}.json"
    path.write_text(json.dumps(record, indent=1) + "\n")
    return path


def bind(threads: int) -> None:
    """This program, and all that it starts from now on, to so many processors."""
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:threads])


def tool(quire: pathlib.Path, *arguments: object) -> None:
    """A command of the program that must succeed, such as `tpch load`."""
    status = subprocess.run([str(quire), *map(str, arguments)], check=False, stdin=subprocess.DEVNULL).returncode
    if status:
        raise Unfit(f"quire {' '.join(map(str, arguments[:2]))} ended with status {status}")


@contextlib.contextmanager
def folder(name: str) -> Iterator[pathlib.Path]:
    """For data, on a disk: /tmp is memory on many machines. It goes in the end, unless KEEP=1."""
    made = pathlib.Path(tempfile.mkdtemp(prefix=f"quire-{name}.", dir=os.environ.get("TMPDIR", "/var/tmp")))
    try:
        yield made
    finally:
        if os.environ.get("KEEP") == "1":
            print(f"data kept: {made}")
        else:
            shutil.rmtree(made, ignore_errors=True)


def stop_at_signals() -> None:
    """SIGTERM ends the program as an exception does, so that what it started is stopped."""

    def leave(number: int, _frame: object) -> None:
        raise SystemExit(128 + number)

    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, leave)


def conduct(name: str, args: argparse.Namespace, measured: Callable[[argparse.Namespace], T], *failures: type[Exception]) -> T:
    """Measures, with a folder for data in `args.work`. What cannot be done is said, with where the logs are."""
    expected: tuple[type[Exception], ...] = (Unfit, *failures)
    stop_at_signals()
    args.logs = args.logs.resolve()
    args.logs.mkdir(parents=True, exist_ok=True)
    args.out.mkdir(parents=True, exist_ok=True)
    with folder(name) as args.work:
        try:
            return measured(args)
        except expected as error:
            sys.exit(f"{name}: {error}\nlogs: {args.logs}/*.log")
