"""Runs the parts, each on servers of its own."""

import harness
from harness import parts

from . import __doc__ as description
from .disk import disk
from .kills import kills
from .rate import rate
from .start import start

if __name__ == "__main__":
    parser = harness.parser("log-store", description)
    harness.option(parser, "latency-ms", 20.0, type=float, help="before the first byte of each response of the bucket")
    harness.option(parser, "duration", 10, type=int, help="seconds of one run of pgbench in the part rate")
    harness.option(parser, "scale", 1.0, type=float, help="of TPC-H in the part start")
    harness.option(parser, "kills", 200, type=int, help="of the owner in the part kills")
    harness.option(parser, "seed", 1, type=int, help="chooses when the owner is killed, and whether the spare dies with it")
    harness.option(parser, "rounds", 12, type=int, help="pairs of runs in the part disk; the median of their ratios counts")
    parser.add_argument("--before", type=harness.path, help="an earlier program for the part disk; FROM= of make")
    parts.run(parser, rate, start, kills, disk)
