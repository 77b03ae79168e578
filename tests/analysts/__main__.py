"""Compares QUALIFY, EXCLUDE, ASOF JOIN, CREATE OR REPLACE TABLE and the analysts' functions with DuckDB: `make random-queries FAMILY=analysts`.

Fails if Quire refuses a statement or has another answer.
"""

import argparse
import contextlib
import itertools
import random
import textwrap
import time
from collections.abc import Generator

import harness

from . import cases
from .dialects import DUCKDB_SETUP, Dialect
from .judge import Finding, connected
from .tables import SEAL_ROWS, Tables

CASES_PER_ROUND = 40
# More findings are mostly the same ones again.
FINDINGS_MAX = 10


def arguments() -> argparse.Namespace:
    made = harness.parser("analysts", __doc__, out="reports/analysts", logs="reports/analysts")
    harness.option(made, "seed", random.randrange(10**9), type=int, help=f"of the first round, which has its tables and {CASES_PER_ROUND} cases")
    harness.option(made, "count", None, type=int, help="how many cases; without this and --seconds, one round")
    made.add_argument("--seconds", type=int, help="or for how long")
    args = made.parse_args()
    if args.count is None and args.seconds is None:
        args.count = CASES_PER_ROUND
    return args


def script(dialect: Dialect, statements: list[str]) -> str:
    return "".join(f"{sql};\n" for sql in map(dialect.render, statements) if sql)


def describe(args: argparse.Namespace, seed: int, number: int, tables: list[str], finding: Finding) -> str:
    """Shows the script for Quire, and saves it beside the one for DuckDB."""
    statements = tables + finding.statements
    ours, theirs = (args.out / f"{seed}-{number}-{dialect.name.lower()}.sql" for dialect in Dialect)
    ours.write_text(script(Dialect.QUIRE, statements))
    theirs.write_text(DUCKDB_SETUP + script(Dialect.DUCKDB, statements))
    again = f"again: make random-queries FAMILY=analysts SEED={seed} COUNT={number}"
    details = f"{ours.read_text()}{finding.difference}\nscripts: {ours}, {theirs}\n{again}"
    return f"difference: case {number} of SEED={seed}\n{textwrap.indent(details, '    ')}"


def verdicts(args: argparse.Namespace, url: str) -> Generator[str, None, None]:
    """Gives the description of each case's finding, or an empty text."""
    for seed in itertools.count(args.seed):
        tables = Tables(seed)
        changes = {1: tables.script, CASES_PER_ROUND // 2: tables.late_script}
        loaded: list[str] = []
        with connected(url) as systems:
            for number in range(1, CASES_PER_ROUND + 1):
                if finding := systems.execute(changes.get(number, [])):
                    raise harness.Failed(describe(args, seed, number, loaded, finding))
                loaded += changes.get(number, [])
                finding = systems.judge(cases.draw(tables, seed, number))
                yield describe(args, seed, number, loaded, finding) if finding else ""


def search(args: argparse.Namespace) -> None:
    dev = harness.Dev(args.quire, args.work / "quire", args.logs / "quire.log", "--seal-rows", SEAL_ROWS)
    dev.env |= harness.QUIET
    count = findings = 0
    with dev, contextlib.closing(verdicts(args, dev.url)) as judged:
        began = time.monotonic()
        for verdict in itertools.islice(judged, args.count):
            count += 1
            if verdict:
                findings += 1
                print(verdict, flush=True)
            if findings == FINDINGS_MAX or (args.seconds is not None and time.monotonic() - began > args.seconds):
                break
    print(f"analysts: {count:,} cases, {findings} with a difference")
    harness.require(not findings, "the answers differ from DuckDB's")
    harness.expect("errors in the log", harness.logged_errors(args.logs), [])


if __name__ == "__main__":
    harness.conduct("analysts", arguments(), search)
