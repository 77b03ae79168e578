"""A check in parts, each of which starts its own servers in an empty folder and says what it has found."""

import argparse
import sys
import textwrap
import time
from collections.abc import Callable

import psycopg
from contention.load import Failed

import harness

Part = Callable[[argparse.Namespace], str]


def parser(name: str, description: str | None) -> argparse.ArgumentParser:
    made = harness.parser(name, description, out=f"reports/{name}")
    made.set_defaults(logs=f"reports/{name}")
    return made


def require(condition: object, complaint: str) -> None:
    if not condition:
        raise Failed(complaint)


def passes(part: Part, args: argparse.Namespace) -> bool:
    print(f"{part.__name__}:", flush=True)
    own = argparse.Namespace(**vars(args) | {"logs": args.logs / part.__name__})
    began = time.monotonic()
    try:
        is_passed, text = True, harness.conduct(part.__name__, own, part)
    except (Failed, psycopg.Error) as error:
        is_passed, text = False, str(error)
    verdict = "ok" if is_passed else "FAILED"
    print(textwrap.indent(f"{verdict} after {time.monotonic() - began:.0f} s: {text}", "    "), flush=True)
    return is_passed


def run(made: argparse.ArgumentParser, *known: Part) -> None:
    names = [part.__name__ for part in known]
    harness.option(made, "only", names, nargs="+", help="the parts to run")
    args = made.parse_args()
    if not set(args.only) <= set(names):
        made.error(f"--only takes {' '.join(names)}")
    harness.bind(args.threads)
    if failed := [part.__name__ for part in known if part.__name__ in args.only and not passes(part, args)]:
        sys.exit(f"{made.prog}: failed: {', '.join(failed)}\nlogs: {args.logs}")
