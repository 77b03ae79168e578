"""A short run of TPC-H beside DuckDB's load and DataFusion's queries, and commits at 1, 8 and 64 clients: `make bench`."""

import argparse
import pathlib
import sys

import harness
from harness import Dev

SHORT_TPCH = ("--systems", "quire,datafusion", "--unseen-repeats", 0)


def tpch(args: argparse.Namespace) -> None:
    harness.tool(pathlib.Path(sys.executable), "-m", "tpch", "--quire", args.quire, "--scale", args.scale, "--out", args.out, *SHORT_TPCH)


def commits(args: argparse.Namespace) -> None:
    with Dev(args.quire, args.work / "data", args.logs / "server.log") as server:
        flags = ["--clients", "1,8,64", "--fsync-dir", args.work, "--json", args.out / "commits.json"]
        harness.tool(args.quire, "bench", "commits", "--url", server.url, *flags)


PARTS = {"tpch": tpch, "commits": commits}

if __name__ == "__main__":
    parser = harness.parser("quick", __doc__)
    parser.add_argument("--only", nargs="+", choices=list(PARTS), default=list(PARTS))
    harness.option(parser, "scale", 1.0, type=float, help="scale factor of TPC-H")
    harness.conduct("quick", parser.parse_args(), lambda args: [PARTS[part](args) for part in args.only], is_bound=False)
