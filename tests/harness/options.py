"""What every suite and benchmark is called with, and the folders for its data, its logs and its report.

Options are flags, or variables of the environment: `make bench WHAT=cold MB_PER_SECOND=100` is `--mb-per-second 100`.
"""

import argparse
import json
import os
import pathlib
import signal
import sys
import time
from collections.abc import Callable
from typing import Any, TypeVar

import psycopg

from .checks import Failed
from .machine import machine
from .processes import folder

T = TypeVar("T")


class Parser(argparse.ArgumentParser):
    def parse_args(self, *given: Any, **more: Any) -> Any:
        """Also checks the choices of values from the environment, which argparse takes for defaults."""
        args = super().parse_args(*given, **more)
        for action in self._actions:
            value = getattr(args, action.dest, None)
            if action.choices and value is not None and not set(value if action.nargs else [value]) <= set(action.choices):
                self.error(f"--{action.dest} takes {' '.join(map(str, action.choices))}")
        return args


def path(text: str) -> pathlib.Path:
    return pathlib.Path(text).resolve()


def option(parser: argparse.ArgumentParser, flag: str, default: object, **more: Any) -> None:
    """A flag whose default the environment may give."""
    given = os.environ.get(flag.upper().replace("-", "_"))
    if given:
        default = [more.get("type", str)(word) for word in given.split()] if "nargs" in more else given
    parser.add_argument(f"--{flag}", default=default, **more)


def parser(name: str, description: str | None, out: str = "reports/bench", logs: str = "") -> argparse.ArgumentParser:
    """With the flags that all suites and benchmarks have."""
    epilog = "Most flags can be variables of the environment, too, as THREADS=4 is --threads 4."
    made = Parser(prog=name, description=description, epilog=epilog, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    made.add_argument("--quire", type=path, metavar="PROGRAM", help="the program")
    option(made, "out", out, type=path, help="where the report goes")
    option(made, "logs", logs or f"reports/bench-{name}", type=path, help="where the servers' logs go")
    option(made, "threads", 2, type=int, help="where there are more processors, all of it is bound to so many")
    return made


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


def stop_at_signals() -> None:
    """SIGTERM ends the program as an exception does, so that what it started is stopped."""

    def leave(number: int, _frame: object) -> None:
        raise SystemExit(128 + number)

    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, leave)
    # A script's background job ignores SIGINT. Its children would too, and a node would miss a stop that comes while it starts.
    signal.signal(signal.SIGINT, signal.default_int_handler)


def conduct(name: str, args: argparse.Namespace, work: Callable[[argparse.Namespace], T], is_bound: bool = True) -> T:
    """Does the work, with a folder for data in `args.work`. A failure ends the program, and says where the logs are."""
    stop_at_signals()
    if is_bound:
        bind(args.threads)
    if "seed" in args:
        print(f"{name}: SEED={args.seed}", flush=True)
    args.logs.mkdir(parents=True, exist_ok=True)
    args.out.mkdir(parents=True, exist_ok=True)
    with folder(name) as args.work:
        try:
            return work(args)
        except (Failed, psycopg.Error) as error:
            sys.exit(f"{name}: {error}\nlogs: {args.logs}")
