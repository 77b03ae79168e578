"""Statements over more data than memory, beside DuckDB with the same limit and threads: `make bench WHAT=memory`.

Exits non-zero when an answer is wrong or a part cannot run. A statement that fails, like a bound that is missed, is only reported.
"""

import argparse
import re

import harness
from storage.figures import report
from tpch.options import queries_option
from tpch.texts import NUMBERS

from .cases import CASES
from .cliffs import CLIFFS, cliffs
from .queries import tpch
from .stage import staged
from .statements import statements
from .together import together

WITH_DATA = {part.__name__: part for part in (tpch, statements, together)}
PARTS = [*WITH_DATA, "cliffs"]


def size_mib(text: str) -> int:
    found = re.fullmatch(r"([1-9]\d*)([MG])iB", text)
    if not found:
        raise argparse.ArgumentTypeError("a size is written as 256MiB or 1GiB")
    return int(found[1]) * (1024 if found[2] == "G" else 1)


def count(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("it is at least 1")
    return int(text)


def chosen_parts(names: list[str] | None) -> list[str]:
    if not names:
        return PARTS
    return [part for part, known in (("statements", CASES), ("cliffs", CLIFFS)) if any(name in known for name in names)]


def arguments() -> argparse.Namespace:
    made, option = harness.parser("memory", __doc__), harness.option
    option(made, "only", None, nargs="+", choices=PARTS, help="the parts to run; by default all, or those that have --statements")
    option(made, "statements", None, nargs="+", choices=[*CASES, *CLIFFS], help="only these statements and cliffs")
    queries_option(made, NUMBERS)
    option(made, "scale", 10.0, type=float, help="TPC-H's scale factor; 1 is about 1 GB of text")
    option(made, "memory-limit", "1GiB", type=size_mib, dest="limit_mib", metavar="SIZE", help="of the compute node, and of DuckDB")
    option(made, "data", None, type=harness.path, metavar="DIR", help="keeps the loaded data of both systems for the next run")
    option(made, "warm-ups", 1, type=int, help="unmeasured runs that fill the disk cache; 0 if --data has it filled")
    option(made, "repeats", 1, type=count, help="measured runs of each query; the median counts")
    option(made, "timeout", 600, type=count, help="seconds after which a statement has failed")
    option(made, "lookups", 200, type=count, help="keys that are looked up beside large queries, and among partitions")
    option(made, "transaction-mib", 1024, type=count, help="cliffs: what one transaction writes")
    option(made, "tables", 100, type=count, help="cliffs: the tables, or hash partitions, that it writes to")
    option(made, "partitions", 2000, type=count, help="cliffs: the partitions among which a key is sought")
    option(made, "locks", 1_000_000, type=count, help="cliffs: rows that one transaction updates one by one")
    option(made, "wide-rows", 600, type=count, help="cliffs: rows of 1 MB")
    args = made.parse_args()
    args.only = args.only or chosen_parts(args.statements)
    args.wrong_answers = []
    return args


def measured(args: argparse.Namespace) -> None:
    if parts := [part for part in WITH_DATA if part in args.only]:
        with staged(args) as stage:
            for part in parts:
                report(args, "memory", part, WITH_DATA[part](stage))
    if "cliffs" in args.only:
        report(args, "memory", "cliffs", cliffs(args))
    harness.require(not args.wrong_answers, "\n".join(["answers are wrong:", *args.wrong_answers]))


if __name__ == "__main__":
    harness.conduct("memory", arguments(), measured)
