"""Starts both servers, runs the parts and reports their figures."""

import argparse
import os
from dataclasses import asdict

import harness
from harness import Dev, Failed, Replicated

from . import __doc__ as description
from .large_table import large_table
from .rates import POSTGRES_SETTINGS, pgbench, sysbench, tpcc
from .statements import statements

PARTS = {part.__name__: part for part in (statements, pgbench, sysbench, tpcc, large_table)}


def measure(args: argparse.Namespace) -> None:
    os.environ["PGSSLMODE"] = "disable"
    # Neither server logs statements.
    os.environ.setdefault("QUIRE_LOG", "error")
    theirs = Replicated(args.work, args.logs, POSTGRES_SETTINGS, tls=False)
    ours = Dev(args.quire, args.work / "quire", args.logs / "dev.log")
    figures = []
    with theirs, ours:
        print("| | PostgreSQL | Quire | Ratio | Bar |\n|---|---:|---:|---:|---|")
        for part in args.only:
            for figure in PARTS[part](args, [theirs.url, ours.url]):
                print(figure, flush=True)
                figures.append(asdict(figure) | {"met": figure.is_met})
        if not theirs.is_whole():
            raise Failed("PostgreSQL has lost a standby: its figures are not those of three copies")
    options = {name: getattr(args, name) for name in ("rows", "clients", "duration", "rounds")}
    print(harness.save(harness.conditions("oltp", args) | options | {"figures": figures}, args.out, "applications"))


if __name__ == "__main__":
    parser = harness.parser("applications", description)
    harness.option(parser, "only", list(PARTS), nargs="+", choices=list(PARTS))
    harness.option(parser, "cases", "", metavar="REGEX", help="only these of the single statements")
    harness.option(parser, "rows", 10_000_000, type=int, help="of the large table")
    harness.option(parser, "clients", 32, type=int, help="the part pgbench also runs with one client")
    harness.option(parser, "duration", 10, type=int, help="seconds of one run of pgbench, sysbench or TPC-C")
    harness.option(parser, "rounds", 3, type=int, help="the median of so many runs counts")
    harness.conduct("applications", parser.parse_args(), measure)
