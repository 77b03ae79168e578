"""Runs the three stages, each on what the one before has left."""

import argparse
import os

import harness
import pgbench

from . import __doc__ as description
from .follow import follow
from .regions import Database, Region
from .switch import fail_over, switch_over

# 100,000 accounts, which each comparison reads in full on both sides.
PGBENCH_SCALE = 1


def measure(args: argparse.Namespace) -> None:
    os.environ["PGSSLMODE"] = "disable"
    print(f"{args.latency_ms:g} ms between the regions, pgbench at {args.rate} transactions a second", flush=True)
    with Region(args, "east") as east, Region(args, "west") as west, Database(east, "first") as first:
        pgbench.bank("east", first.url, PGBENCH_SCALE)
        with Database(west, "second", primary=first) as second:
            follow(args, first, second)
            switch_over(args, first, second)
            first.stop()
            with Database(east, "third", primary=second) as third:
                fail_over(args, second, third)


if __name__ == "__main__":
    parser = harness.parser("standby", description)
    harness.option(parser, "latency-ms", 80.0, type=float, help="before the first byte of each response of the other region's bucket")
    harness.option(parser, "rate", 100, type=int, help="transactions of pgbench a second")
    harness.option(parser, "duration", 30, type=int, help="seconds without a fault, before the kills")
    harness.option(parser, "kills", 20, type=int, help="of storage nodes on each side")
    harness.option(parser, "seed", 1, type=int, help="chooses the nodes that are killed, and the moments")
    harness.conduct("standby", parser.parse_args(), measure)
