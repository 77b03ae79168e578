"""TPC-H's 22 queries at rest, and while other clients change orders and lineitem: at the same time, and in turns with the queries.

The exit status is 0 only if all answers are right. With --url, the writers change that server's tables for good.
"""

import argparse
import contextlib
import pathlib
import statistics
import sys
import time
from collections.abc import Callable, Container

import harness
from tpch import load, servers, texts
from tpch.again import Again
from tpch.compare import difference, difference_from_reference
from tpch.measure import Result
from tpch.options import tpch_options
from tpch.summary import Record
from tpch.systems import Quire

from . import checks, report, writers

# A query has its pages in memory and its plan in the cache from its third run on.
WARMING_ROUNDS = 2
# These queries read neither orders nor lineitem, so the writers must not change their answers.
UNAFFECTED = (2, 11, 16)

Around = Callable[[], contextlib.AbstractContextManager[None]]


def arguments() -> argparse.Namespace:
    parser, option = harness.parser("mixed", __doc__), harness.option
    tpch_options(parser)
    option(parser, "percent", 1.0, type=float, help="of the rows of both tables change in a minute")
    option(parser, "lead", 60.0, type=float, help="seconds of writes before the queries count")
    option(parser, "duration", 60.0, type=float, help="seconds for which they count in each part, at least; a delta is sealed after 60")
    option(parser, "clients", 8, type=int, help="connections that write")
    servers.quire_options(parser)
    args = parser.parse_args()
    if min(args.repeats, args.percent, args.clients) <= 0:
        parser.error("--repeats, --percent and --clients must be positive")
    return args


class Reader:
    """Runs the 22 queries in rounds, so that each query meets the deltas at many sizes."""

    def __init__(self, quire: Quire, known: Again) -> None:
        self.quire, self.texts = quire, known.texts
        self.first_rows = {number: quire.run(sql)[1] for number, sql in self.texts.items()}
        self.problems: list[str] = []

    def note(self, number: int, when: str, problem: str | None) -> None:
        if problem:
            self.problems.append(f"Q{number}, {when}: {problem}")

    def rounds(
        self, title: str, count_min: int, seconds_min: float, unchanged: Container[int], around: Around = contextlib.nullcontext
    ) -> Record:
        """The queries in `unchanged` must answer as they did the first time. Each query runs within `around`."""
        print(f"queries: {title}", file=sys.stderr, flush=True)
        results = [Result(number) for number in self.texts]
        count, end = 0, time.monotonic() + seconds_min
        while count < count_min or time.monotonic() < end:
            count += 1
            for result in results:
                with around():
                    elapsed_ms, rows = self.quire.run(self.texts[result.query])
                result.times_ms.append(elapsed_ms)
                result.median_ms, result.rows = statistics.median(result.times_ms), len(rows)
                if result.query in unchanged:
                    if problem := difference(result.query, rows, self.first_rows[result.query]):
                        result.spoil("wrong", problem)
                    elif not result.bad:
                        result.answer = "same"
        for result in results:
            self.note(result.query, title, result.problem)
        return {"repeats": count, "queries": [result.record() for result in results]}


def present_share(quire: Quire, orders: int) -> float:
    """The share of the generated orders that nobody has cancelled."""
    return int(quire.one(f"SELECT count(*) FROM orders WHERE o_orderkey <= {writers.order_key(orders)}")) / orders


def compared(args: argparse.Namespace, quire: Quire) -> Record:
    known, orders = Again(args.scale), writers.generated_orders(args.scale)
    checks.whole_orders(quire, "before the writes")
    last_key = max(int(quire.one("SELECT max(o_orderkey) FROM orders")), writers.order_key(orders))
    reader = Reader(quire, known)
    # An earlier run may have changed the rows of a server that was given.
    for number, lines in known.references.items():
        if lines is not None and not args.url:
            reader.note(number, "as loaded", difference_from_reference(number, reader.first_rows[number], lines))
    reader.rounds("warming", WARMING_ROUNDS, 0, texts.NUMBERS)
    rest = reader.rounds("at rest", args.repeats, 0, texts.NUMBERS)
    record: Record = {"at_rest": rest, "clients": args.clients, "wanted_per_second": writers.wanted_rate(args)}
    spans = {}
    with writers.writing(args, quire.url, last_key) as pgbench:
        reader.rounds("while the writes begin", 0, args.lead, UNAFFECTED)
        arounds: dict[str, Around] = {"beside_writes": contextlib.nullcontext, "between_writes": lambda: writers.held(pgbench)}
        for part, title in report.PARTS.items():
            checks.whole_orders(quire, title)
            present_before, start = present_share(quire, orders), time.time()
            record[part] = reader.rounds(title, args.repeats, args.duration, UNAFFECTED, arounds[part])
            spans[part] = (start, time.time(), (present_before + present_share(quire, orders)) / 2)
        checks.whole_orders(quire, "beside writes")
    transactions = writers.logged(args.work)
    for part, (start, end, present) in spans.items():
        record[part]["writers"] = writers.achieved(transactions, start, end, orders, present)
    print("answers: beside DuckDB's", file=sys.stderr, flush=True)
    return record | {"problems": reader.problems + checks.beside_duckdb(args, quire, known.texts)}


def measured(args: argparse.Namespace) -> Record:
    with contextlib.ExitStack() as stack:
        url, pids = servers.given_or_started_quire(args, stack)
        quire = stack.enter_context(contextlib.closing(Quire(url, pathlib.Path(), pids, args.timeout)))
        if not args.url:
            harness.tool(args.quire, "tpch", "load", "--url", url, "--scale", f"{args.scale:g}")
            quire.rest(load.REST_SECONDS_MAX)
        head = {"version": quire.version(), "scale": args.scale, "percent": args.percent, "lead_seconds": args.lead}
        return harness.conditions("mixed", args) | head | compared(args, quire)


if __name__ == "__main__":
    args = arguments()
    record = report.complete(harness.conduct("mixed", args, measured))
    print(report.report(record))
    print(f"report: {harness.save(record, args.out, f'mixed-sf{args.scale:g}')}")
    if record["problems"]:
        sys.exit("\n".join(record["problems"]))
