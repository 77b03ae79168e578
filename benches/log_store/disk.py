"""The part `disk`: what a database with its log on disks pays for the log store. It compares this program with one from before."""

import argparse
import os
import statistics

import pgbench
from pairs import alternately, both_versions

from .bucket import verdict
from .rate import CLIENTS, PGBENCH_SCALE, SCRIPT

# Short rounds, so that both programs of a pair meet the same state of a shared machine.
ROUND_SECONDS = 2
RATIO_MIN = 0.98


def compare(banks: list[pgbench.System], clients: int, rounds: int) -> str:
    before, now = alternately(rounds, banks, lambda bank: bank.rate(SCRIPT, clients, ROUND_SECONDS)).values()
    ratios = [one / other for one, other in zip(now, before, strict=True)]
    ratio = statistics.median(ratios)
    who = "one client" if clients == 1 else f"{clients} clients"
    rates = f"{who}: {statistics.median(now):.0f} a second, before {statistics.median(before):.0f}"
    return f"{rates}, ratio {ratio:.3f} ({min(ratios):.2f} to {max(ratios):.2f}), bar at least {RATIO_MIN}: {verdict(ratio >= RATIO_MIN)}"


def disk(args: argparse.Namespace) -> str:
    if not args.before:
        return "skipped: it needs an earlier program to compare with, as FROM=PATH of make or --before PATH"
    os.environ["PGSSLMODE"] = "disable"
    os.environ.setdefault("QUIRE_LOG", "error")
    with both_versions(args) as servers:
        banks = [pgbench.bank(server.name, server.url, PGBENCH_SCALE) for server in servers]
        # This run fills the caches, and does not count.
        for bank in banks:
            bank.rate(SCRIPT, max(CLIENTS), ROUND_SECONDS)
        lines = [compare(banks, clients, args.rounds) for clients in CLIENTS]
    return "\n".join([f"{SCRIPT} without --log-store, median of {args.rounds} rounds of {ROUND_SECONDS} s", *lines])
