"""TPC-H into Quire, in turn with DuckDB loading the same files into a file of its own.

All tables by COPY, from CSV and from Parquet, with primary keys in Quire and none in DuckDB; and `quire load` of lineitem into a new table.
"""

import argparse
import contextlib
import pathlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import harness
from harness import Dev, Failed, milliseconds, running
from pairs import in_turn
from tpch import schema
from tpch.engines import DuckDbFile, Settings
from tpch.load import REST_SECONDS_MAX
from tpch.systems import Quire


def checksums(table: str) -> str:
    """A query for the number of rows and a sum of each column."""

    def summed(column: str) -> str:
        name, kind = column.lower().split()[:2]
        if "char" in kind or kind == "text":
            return f"sum(length(rtrim({name})))"
        return f"sum({name} - DATE '1970-01-01')" if kind == "date" else f"sum({name})"

    return f"SELECT count(*), {', '.join(map(summed, schema.columns(table)))} FROM {table}"


@dataclass
class Loads:
    args: argparse.Namespace
    quire: Quire
    duckdb: DuckDbFile

    def compared(self, what: str, tables: Sequence[str], ours: Callable[[], float], theirs: Callable[[], float]) -> dict[str, Any]:
        sums = set()

        def anew(system: Quire | DuckDbFile, load: Callable[[], float]) -> float:
            for table in schema.TABLES:
                system.connection.execute(f"DROP TABLE IF EXISTS {table}")
            # Neither pays for what is left to do of an earlier load.
            self.duckdb.finish_load()
            self.quire.rest(REST_SECONDS_MAX)
            seconds = load()
            sums.add(tuple(system.run(checksums(table))[1][0] for table in tables))
            if len(sums) > 1:
                raise Failed(f"{what}: the loaded tables differ: {sums}")
            return seconds

        return in_turn(what, self.duckdb.version(), self.args.repeats, lambda: anew(self.quire, ours), lambda: anew(self.duckdb, theirs))

    def all_tables(self, form: str) -> dict[str, Any]:
        what = f"all tables, COPY from {form}"
        return self.compared(what, schema.TABLES, lambda: self.quire.copy_all(keys_first=True, form=form), lambda: self.duckdb.copy_all(form))

    def lineitem(self) -> dict[str, Any]:
        file = self.duckdb.settings.parquet("lineitem")
        return self.compared(
            "lineitem, quire load from parquet",
            ["lineitem"],
            lambda: milliseconds(harness.tool, self.args.quire, "load", file, "--url", self.quire.url) / 1e3,
            lambda: milliseconds(self.duckdb.connection.execute, f"CREATE TABLE lineitem AS FROM '{file}'; CHECKPOINT") / 1e3,
        )


def measured(args: argparse.Namespace) -> pathlib.Path:
    files = args.work / "files"
    harness.tool(args.quire, "tpch", "generate", "--scale", f"{args.scale:g}", "--out", files)
    duckdb = DuckDbFile(Settings("duckdb-file", args.threads, files, files))
    with contextlib.closing(duckdb.connection), running(server := Dev(args.quire, args.work / "quire", args.logs / "quire.log")):
        # This writes the Parquet files.
        duckdb.load()
        server.start()
        with contextlib.closing(Quire(server.url, files, {"quire": server.pid}, seconds_max=0)) as quire:
            loads = Loads(args, quire, duckdb)
            cases = [loads.lineitem(), loads.all_tables("csv"), loads.all_tables("parquet")]
    return harness.save(harness.conditions("load", args) | {"scale": args.scale, "cases": cases}, args.out, f"load-sf{args.scale:g}")


if __name__ == "__main__":
    parser = harness.parser("load", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="scale factor; 1 is about 1 GB of text")
    harness.option(parser, "repeats", 3, type=int, help="loads by each; the median counts")
    print(f"report: {harness.conduct('load', parser.parse_args(), measured)}")
