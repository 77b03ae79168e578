"""TPC-H beside DuckDB's load and DataFusion's queries of the same files, and commits at 1, 8 and 64 clients: `make bench`.

Each has the machine to itself: the peers run before Quire starts. `make bench-tpch` takes longer, and takes turns.
"""

import argparse
import json
import os
import subprocess
import sys

import harness
from cluster import Dev, Unfit, running


def arguments() -> argparse.Namespace:
    made = harness.parser("quick", __doc__)
    made.add_argument("--only", choices=list(MEASURED))
    harness.option(made, "scale", 1.0, type=float, help="scale factor of TPC-H")
    return made.parse_args()


def measure_peers(args: argparse.Namespace) -> None:
    csv, scale = args.work / "csv", f"{args.scale:g}"
    harness.tool(args.quire, "tpch", "generate", "--scale", scale, "--out", csv)
    peers = [sys.executable, "benches/peers.py", csv, "--scale", scale, "--threads", os.cpu_count(), "--json", args.out / "peers.json"]
    if subprocess.run(list(map(str, peers)), check=False).returncode:
        raise Unfit("the peers could not be measured")


def tpch(args: argparse.Namespace, url: str) -> None:
    load, run, peers = (args.out / f"{name}.json" for name in ("load", "run", "peers"))
    scale = f"{args.scale:g}"
    harness.tool(args.quire, "tpch", "load", "--url", url, "--scale", scale, "--from-csv", args.work / "csv", "--json", load)
    harness.tool(args.quire, "tpch", "run", "--url", url, "--scale", scale, "--json", run)
    harness.tool(args.quire, "tpch", "report", load, run, peers, "--out", args.out / "report.html")
    seconds = json.loads(load.read_text())["load"]["seconds"]
    total = json.loads(run.read_text())["run"]["sum_ms"]
    for peer in json.loads(peers.read_text()):
        if "load" in peer:
            theirs = peer["load"]["seconds"]
            print(f"load: {seconds:.1f} s, {peer['name']} {theirs:.1f} s, ratio {seconds / theirs:.2f}")
        if "run" in peer:
            theirs = peer["run"]["sum_ms"]
            print(f"sum of the 22 medians: {total:.0f} ms, {peer['name']} {theirs:.0f} ms, ratio {total / theirs:.2f}")


def commits(args: argparse.Namespace, url: str) -> None:
    flags = ["--clients", "1,8,64", "--fsync-dir", args.work, "--json", args.out / "commits.json"]
    harness.tool(args.quire, "bench", "commits", "--url", url, *flags)


MEASURED = {"tpch": tpch, "commits": commits}


def measured(args: argparse.Namespace) -> None:
    chosen = [args.only] if args.only else list(MEASURED)
    if "tpch" in chosen:
        measure_peers(args)
    server = Dev(args.quire, args.work / "data", args.logs / "server.log")
    with running(server):
        server.start()
        for one in chosen:
            MEASURED[one](args, server.url)


if __name__ == "__main__":
    harness.conduct("quick", arguments(), measured)
