"""Runs the parts and saves their figures."""

import argparse
import os

import harness

from . import __doc__ as description
from .loads import LOADS
from .nodes import nodes
from .reader import reader

PARTS = {part.__name__: part for part in (nodes, reader)}


def measure(args: argparse.Namespace) -> None:
    os.environ["PGSSLMODE"] = "disable"
    # Neither server logs statements.
    os.environ.setdefault("QUIRE_LOG", "error")
    options = {name: getattr(args, name) for name in ("clients", "duration", "rounds", "scale", "share")}
    parts = {name: PARTS[name](args) for name in args.only}
    print(harness.save(harness.conditions("writers", args) | options | parts, args.out, "writers"))


if __name__ == "__main__":
    parser = harness.parser("writers", description)
    harness.option(parser, "only", list(PARTS), nargs="+", choices=list(PARTS))
    harness.option(parser, "loads", list(LOADS), nargs="+", choices=LOADS, help="of the part nodes")
    harness.option(parser, "clients", 32, type=int, help="on all nodes together; the part reader also runs with one client")
    harness.option(parser, "duration", 10, type=int, help="seconds of one run of pgbench")
    harness.option(parser, "rounds", 3, type=int, help="the median of so many ratios counts")
    harness.option(parser, "scale", 1.0, type=float, help="of TPC-H in the part reader")
    harness.option(parser, "share", 0.35, type=float, help="processors of each compute node in the part reader, which needs root")
    harness.conduct("writers", parser.parse_args(), measure)
