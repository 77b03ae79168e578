"""pgbench on two versions of the program in turn: `make bench WHAT=versions FROM=PATH`.

Prints this version's rate divided by the other's. Exits non-zero when a run fails or the balances are wrong.
"""

import argparse
import os
import statistics

import harness
import pgbench
from pairs import alternately, both_versions, versions_parser


def compare(args: argparse.Namespace, systems: list[pgbench.System], script: str, clients: int) -> str:
    """A line of the table."""
    before, now = alternately(args.rounds, systems, lambda system: system.rate(script, clients, args.duration)).values()
    ratios = [one / other for one, other in zip(now, before, strict=True)]
    medians = f"{statistics.median(before):.0f} | {statistics.median(now):.0f} | {statistics.median(ratios):.2f}"
    return f"| {script} | {clients} | {medians} | {min(ratios):.2f} to {max(ratios):.2f} |"


def measured(args: argparse.Namespace) -> None:
    os.environ.setdefault("QUIRE_LOG", "error")
    with both_versions(args) as servers:
        systems = [pgbench.bank(server.name, server.url, args.scale) for server in servers]
        print("| script | clients | tps before | tps now | ratio | of single rounds |\n|---|---:|---:|---:|---:|---:|")
        for script in args.scripts:
            for clients in args.clients:
                print(compare(args, systems, script, clients), flush=True)


if __name__ == "__main__":
    parser = versions_parser("versions", __doc__)
    harness.option(parser, "scale", 10, type=int, help="100,000 accounts each")
    harness.option(parser, "duration", 3, type=int, help="seconds of one run")
    harness.option(parser, "rounds", 5, type=int, help="pairs of runs; the median of their ratios counts")
    harness.option(parser, "clients", [1, 8, 32], type=int, nargs="+")
    harness.option(parser, "scripts", list(pgbench.BARS), nargs="+", choices=list(pgbench.BARS))
    harness.conduct("versions", parser.parse_args(), measured)
