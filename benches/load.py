"""`quire load` of TPC-H's lineitem from a Parquet file, in turn with DuckDB loading that file into a file of its own."""

import argparse
import statistics
import time

import duckdb
import harness
import psycopg
from cluster import Dev, Unfit, running

CHECK = "SELECT count(*), sum(l_extendedprice), max(l_shipdate), sum(length(l_comment)) FROM {}"


def measured(args: argparse.Namespace) -> str:
    harness.bind(args.threads)
    copied, file, rounds = args.work / "copied.parquet", args.work / "lineitem.parquet", []
    with running(quire := Dev(args.quire, args.work / "quire", args.logs / "quire.log")):
        quire.start()
        harness.tool(args.quire, "tpch", "load", "--url", quire.url, "--scale", args.scale)
        with psycopg.connect(quire.url, autocommit=True) as ours, duckdb.connect(args.work / "duckdb.db") as theirs:
            with ours.cursor().copy("COPY lineitem TO STDOUT (FORMAT parquet)") as copy, copied.open("wb") as out:
                out.writelines(copy)
            theirs.execute(f"SET threads = {args.threads}; COPY (FROM '{copied}') TO '{file}'")
            for table in (f"loaded_{n}" for n in range(args.repeats)):
                began = time.perf_counter()
                theirs.execute(f"CREATE TABLE {table} AS FROM '{file}'; CHECKPOINT")
                between = time.perf_counter()
                harness.tool(args.quire, "load", file, "--table", table, "--url", quire.url)
                rounds.append((time.perf_counter() - between, between - began))
                if ours.execute(CHECK.format(table)).fetchall() != theirs.execute(CHECK.format(table)).fetchall():
                    raise Unfit("the loaded tables differ")
                ours.execute(f"DROP TABLE {table}")
    seconds, peer = map(statistics.median, zip(*rounds, strict=True))
    return f"Quire {seconds:.2f} s, DuckDB {duckdb.__version__} {peer:.2f} s: {seconds / peer:.2f} of its time"


if __name__ == "__main__":
    parser = harness.parser("load", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="scale factor; 1 is 6 million rows")
    harness.option(parser, "repeats", 3, type=int, help="loads by each; the median counts")
    print(harness.conduct("load", parser.parse_args(), measured, psycopg.Error))
