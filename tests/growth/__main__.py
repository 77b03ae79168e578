"""Times random statements on Quire and on PostgreSQL, at one and ten times the rows: `make random-queries FAMILY=growth`.

Fails if a statement's time grows clearly faster on Quire, unless its shape is known for that; and if it fails or has another answer.
"""

import argparse
import itertools
import random
import textwrap
import time
from collections import Counter
from collections.abc import Iterator

import harness

from .judge import Trial, Verdict, judge, reduce
from .known import KNOWN
from .servers import Servers, started
from .statements import SHAPES, Statement, draw
from .tables import Tables

PLAN_LINE_CHARACTERS_MAX = 200


def arguments() -> argparse.Namespace:
    made, option = harness.parser("growth", __doc__, out="reports/growth", logs="reports/growth"), harness.option
    option(made, "seed", random.randrange(10**9), type=int, help="of the first round, which has a statement of each shape")
    option(made, "count", None, type=int, help="how many statements; without this and --seconds, one round")
    made.add_argument("--seconds", type=int, help="or for how long")
    option(made, "shapes", list(SHAPES), nargs="+", choices=list(SHAPES), metavar="SHAPE", help="only these of tests/growth/shapes.sql")
    option(made, "rows", 4000, type=int, help="of each table at the smaller size")
    option(made, "timeout", 5.0, type=float, help="seconds after which Quire's statement is given up; PostgreSQL has a third")
    option(made, "reduce", 1, type=int, help="0 shows findings as they were drawn, which is quicker")
    option(made, "gaps", 0, type=int, help="with 1, the known cliffs fail the run too")
    args = made.parse_args()
    if args.rows < 100 or args.timeout < 1:
        made.error("--rows is at least 100, and --timeout at least 1")
    if args.count is None and args.seconds is None:
        args.count = len(args.shapes)
    return args


def rounds(args: argparse.Namespace, servers: Servers) -> Iterator[tuple[int, Statement]]:
    """Gives each statement with its round's seed, once the round's tables are loaded."""
    for seed in itertools.count(args.seed):
        tables = Tables(seed)
        servers.load(tables)
        (args.out / f"tables-{seed}.sql").write_text("".join(f"{statement};\n" for statement in tables.script(servers.sizes[1])))
        for shape in random.Random(seed).sample(args.shapes, len(args.shapes)):
            yield seed, draw(shape, tables)


def describe(args: argparse.Namespace, servers: Servers, seed: int, trial: Trial) -> str:
    small, large = servers.sizes
    lines = [trial.statement.template()]
    for name, times in (("Quire", trial.quire), ("PostgreSQL", trial.postgres)):
        lines.append(f"{name}: {times.small} at {small:,} rows, {times.large} at {large:,}")
        if trial.verdict is Verdict.WRONG:
            lines.append(f"  answers {times.small.answer} and {times.large.answer}")
    plan = servers.quire.run(f"EXPLAIN (COSTS OFF) {trial.statement.text(large)}", large).answer
    if isinstance(plan, list):
        lines += [f"  {line[:PLAN_LINE_CHARACTERS_MAX]}" for (line,) in plan]
    lines.append(f"tables: {args.out / f'tables-{seed}.sql'}")
    lines.append(f"again: make random-queries FAMILY=growth SEED={seed} SHAPES={trial.statement.shape} ROWS={small} COUNT=1")
    return f"{trial.verdict.value}: {trial.statement.shape}\n" + textwrap.indent("\n".join(lines), "    ")


def search(args: argparse.Namespace) -> None:
    counts: Counter[str] = Counter()
    failed: set[str] = set()
    skipped: set[str] = set()
    with started(args) as servers:
        began = time.monotonic()
        for seed, statement in itertools.islice(rounds(args, servers), args.count):
            trial = judge(servers, statement)
            is_known = statement.shape in KNOWN and trial.verdict in (Verdict.CLIFF, Verdict.SLOW) and not args.gaps
            counts["known" if is_known else trial.verdict.value] += 1
            if trial.verdict is Verdict.SKIPPED:
                skipped.add(statement.shape)
            elif not is_known and trial.verdict is not Verdict.FINE:
                print(describe(args, servers, seed, reduce(servers, trial) if args.reduce else trial), flush=True)
                if trial.verdict is not Verdict.SLOW:
                    failed.add(statement.shape)
            if args.seconds is not None and time.monotonic() - began > args.seconds:
                break
    print(f"growth: {harness.summary(counts)}")
    if skipped:
        print(f"growth: too slow for PostgreSQL: {' '.join(sorted(skipped))}")
    harness.require(not failed, f"findings in {' '.join(sorted(failed))}")


if __name__ == "__main__":
    harness.conduct("growth", arguments(), search)
