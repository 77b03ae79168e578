"""A suite in parts. Each part says what it has found, and a part that fails does not stop the others."""

import argparse
import contextlib
import textwrap
import time
from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Any

import psycopg

from . import options
from .checks import Failed, require
from .processes import CACHE, folder

Part = Callable[[Any], str | None]
# Calls a part with what it works on.
Caller = Callable[[Part], str | None]


def parser(name: str, description: str | None) -> argparse.ArgumentParser:
    made = options.parser(name, description, out=f"reports/{name}", logs=f"reports/{name}")
    made.add_argument("--packages", type=options.path, default=CACHE / "clients", help="where other people's programs are installed")
    return made


def add_names(made: argparse.ArgumentParser, what: str, known: Collection[str]) -> None:
    """Adds the positional arguments `names`, which choose among the known ones."""

    def name(text: str) -> str:
        if text not in known:
            raise argparse.ArgumentTypeError(f"no {what} is called {text}; there are {', '.join(known)}")
        return text

    made.add_argument("names", nargs="*", type=name, default=list(known), metavar=what.upper(), help="the ones to run")


def passes(name: str, work: Callable[[], str | None]) -> bool:
    print(f"{name}:", flush=True)
    began = time.monotonic()
    try:
        is_passed, text = True, work()
    except (Failed, psycopg.Error, TimeoutError) as error:
        is_passed, text = False, f"{getattr(error, 'sqlstate', None) or type(error).__name__}: {error}"
    verdict = f"{'ok' if is_passed else 'FAILED'} after {time.monotonic() - began:.0f} s"
    print(textwrap.indent(f"{verdict}: {text}" if text else verdict, "    "), flush=True)
    return is_passed


@contextlib.contextmanager
def in_own_folders(args: argparse.Namespace) -> Iterator[Caller]:
    """Each part gets the options with empty folders for data and logs, and starts its own servers."""

    def call(part: Part) -> str | None:
        (logs := args.logs / part.__name__).mkdir(exist_ok=True)
        with folder(part.__name__) as work:
            return part(argparse.Namespace(**vars(args) | {"logs": logs, "work": work}))

    yield call


def run(
    made: argparse.ArgumentParser,
    *known: Part,
    stage: Callable[[argparse.Namespace], contextlib.AbstractContextManager[Caller]] = in_own_folders,
    is_bound: bool = True,
) -> None:
    """Runs the chosen parts in the order of `known`. `stage` starts what they share."""
    by_name = {part.__name__: part for part in known}
    options.option(made, "only", list(by_name), nargs="+", choices=list(by_name), metavar="PART", help="the parts to run")

    def run_chosen(args: argparse.Namespace) -> None:
        with stage(args) as call:
            failed = [name for name, part in by_name.items() if name in args.only and not passes(name, partial(call, part))]
        require(not failed, f"failed: {', '.join(failed)}")

    options.conduct(made.prog, made.parse_args(), run_chosen, is_bound)
