"""pgbench on two versions of the program in turn: `make bench-versions FROM=PATH`.

Prints this version's rate divided by the other's. Exits non-zero when a run fails or the balances are wrong.
"""

import argparse
import os
import pathlib
import statistics

import harness
import pgbench
from harness.servers import Dev, Unfit, running


def arguments() -> argparse.Namespace:
    parser = harness.parser("versions", __doc__)
    parser.add_argument("--before", type=lambda text: pathlib.Path(text).resolve(), required=True, help="the other program")
    harness.option(parser, "scale", 10, type=int, help="100,000 accounts each")
    harness.option(parser, "duration", 3, type=int, help="seconds of one run")
    harness.option(parser, "rounds", 5, type=int, help="pairs of runs; the median of their ratios counts")
    harness.option(parser, "clients", [1, 8, 32], type=int, nargs="+")
    harness.option(parser, "scripts", list(pgbench.BARS), nargs="+", choices=list(pgbench.BARS))
    return parser.parse_args()


def rate(system: pgbench.System, script: str, clients: int, seconds: int) -> float:
    run = system.run(script, clients, seconds)
    if run["wrong"]:
        raise Unfit(f"{system.name}, {script}: wrong balances: {'; '.join(run['wrong'])}")
    return run["tps"]


def compare(args: argparse.Namespace, systems: list[pgbench.System], script: str, clients: int) -> str:
    """A line of the table."""
    rates: dict[str, list[float]] = {system.name: [] for system in systems}
    for number in range(args.rounds):
        # Each goes first in every other round, because a run inherits the background work of the last one.
        for system in reversed(systems) if number % 2 else systems:
            rates[system.name].append(rate(system, script, clients, args.duration))
    before, now = rates.values()
    ratios = [one / other for one, other in zip(now, before, strict=True)]
    medians = f"{statistics.median(before):.0f} | {statistics.median(now):.0f} | {statistics.median(ratios):.2f}"
    return f"| {script} | {clients} | {medians} | {min(ratios):.2f} to {max(ratios):.2f} |"


def measured(args: argparse.Namespace) -> None:
    harness.bind(args.threads)
    os.environ.setdefault("QUIRE_LOG", "error")
    programs = {"before": args.before, "now": args.quire}
    servers = {name: Dev(program, args.work / name, args.logs / f"{name}.log") for name, program in programs.items()}
    with running(*servers.values()):
        systems = []
        for name, server in servers.items():
            server.start()
            systems.append(pgbench.System(name, server.url, pgbench.programs()))
            systems[-1].init(args.scale)
        print("| script | clients | tps before | tps now | ratio | of single rounds |\n|---|---:|---:|---:|---:|---:|")
        for script in args.scripts:
            for clients in args.clients:
                print(compare(args, systems, script, clients), flush=True)


if __name__ == "__main__":
    harness.conduct("versions", arguments(), measured, pgbench.Failure)
