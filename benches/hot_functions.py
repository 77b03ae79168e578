"""Writes the list of the functions that small transactions run, for scripts/link-hot-first.sh. Needs perf."""

import argparse
import collections
import os
import pathlib
from collections.abc import Iterator

import harness
import pgbench
from harness import Dev, output
from oltp import large_table
from oltp.common import connect
from oltp.rates import prepare_tpcc
from oltp.tpcc_tables import Size

LIST = pathlib.Path(__file__).parents[1] / "scripts/hot-functions.txt"
HEADING = "# Written by `make hot-functions`. A size in bytes tells the instances of a generic function apart."
SAMPLES_PER_SECOND = 8000
LOOKUP_ROWS = 10_000_000
# A function that is sampled less often than this hardly runs.
SAMPLES_MIN = 3
# A function with at most so many instances is listed without a size, so that its line outlives a change of its code.
INSTANCES_MAX = 4


def lines_by_symbol(args: argparse.Namespace) -> dict[str, str]:
    def symbols(*options: str) -> list[str]:
        return output("nm", "--no-sort", "--defined-only", *options, args.quire).splitlines()

    names = symbols("--format=just-symbols", "--demangle")
    instances = collections.Counter(names)
    fields = map(str.split, symbols("--format=posix", "--radix=d"))
    return {
        symbol: name if instances[name] <= INSTANCES_MAX else f"{name}\t{int(size)}"
        for (symbol, *_, size), name in zip(fields, names, strict=True)
    }


def prepare_lookups(args: argparse.Namespace, url: str) -> pathlib.Path:
    """Loads a table that is larger than the cache, and gives a script of lookups in it."""
    file, script = args.work / "reading.csv", args.work / "lookups.sql"
    large_table.generate(file, LOOKUP_ROWS)
    with connect(url) as connection:
        large_table.load(connection, file, large_table.INDEXED)
    statements = "".join(f"{case.sql.replace('$1', ':n')};\n" for case in large_table.lookups(LOOKUP_ROWS))
    script.write_text(f"\\set n random(0, {LOOKUP_ROWS // large_table.ROWS_PER_VALUE})\n{statements}")
    return script


def loads(args: argparse.Namespace, url: str) -> Iterator[list[object]]:
    """The shortest transactions come first, so that their functions lie closest together."""
    command = [pgbench.programs() / "pgbench", "-n", "-c", args.clients, "-T", args.duration]
    pgbench.bank("Quire", url, 10)
    yield [*command, "-M", "prepared", "-b", "select-only"]
    yield [*command, "-M", "prepared", "-b", "tpcb-like"]
    yield prepare_tpcc(args, [url], Size(warehouses=2, items=20_000, customers=1000))
    yield [*command, "-M", "extended", "-b", "tpcb-like"]
    yield [*command, "-M", "simple", "-b", "tpcb-like"]
    yield [*command, "-M", "extended", "-f", prepare_lookups(args, url)]


def sampled(args: argparse.Namespace, server: Dev, load: list[object]) -> list[str]:
    data = args.work / "perf.data"
    output("perf", "record", "-BN", "-F", SAMPLES_PER_SECOND, "-p", server.pid, "-o", data, "--", *load, server.url)
    samples = output("perf", "script", "-i", data, "--fields=ip,sym", "--no-demangle").splitlines()
    return [symbol for symbol, count in collections.Counter(line.split()[-1] for line in samples).items() if count >= SAMPLES_MIN]


def write_list(args: argparse.Namespace) -> None:
    os.environ.setdefault("QUIRE_LOG", "error")
    os.environ.setdefault("QUIRE_CACHE_MEMORY", "256MiB")
    lines, listed = lines_by_symbol(args), [HEADING]
    with Dev(args.quire, args.work / "quire", args.logs / "dev.log") as server:
        for load in loads(args, server.url):
            listed += sorted({lines[symbol] for symbol in sampled(args, server, load) if symbol in lines}.difference(listed))
    LIST.write_text("\n".join(listed) + "\n")
    print(f"{LIST}: {len(listed) - 1} functions")


if __name__ == "__main__":
    parser = harness.parser("hot-functions", __doc__)
    harness.option(parser, "clients", 32, type=int)
    harness.option(parser, "duration", 10, type=int, help="seconds of each load")
    harness.conduct("hot-functions", parser.parse_args(), write_list, is_bound=False)
