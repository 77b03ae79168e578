"""`make cluster-demo`: what `quire demo` does, with a process for each of three storage nodes and two compute nodes, and an S3 server.

The data is loaded through the first compute node, and the second one answers. The exit status is 0 only if all answers are right.
"""

import argparse
import contextlib
import pathlib
import subprocess

import harness
from harness import Cluster, output, parts, require, s3


def start(args: argparse.Namespace, data: pathlib.Path, stack: contextlib.ExitStack) -> list[str]:
    store, environment = args.object_store, {}
    if not store:
        server = stack.enter_context(s3.Server(data / "s3", args.logs / "s3.log"))
        store, environment = "s3://quire/cluster", s3.environment(server.address)
    print(f"starting three storage nodes over {store}, and two compute nodes", flush=True)
    cluster = stack.enter_context(Cluster(args.quire, data, args.logs, store, environment, compute_nodes=2))
    harness.tool(args.quire, "admin", "status", "--storage", cluster.storage_addresses)
    return cluster.urls


def run(args: argparse.Namespace, load_url: str, run_url: str) -> bool:
    """Whether all answers are right."""
    scale, load, measured, report = f"{args.scale:g}", args.out / "load.json", args.out / "run.json", args.out / "report.html"
    for old in (load, measured, report):
        old.unlink(missing_ok=True)
    harness.tool(args.quire, "tpch", "load", "--url", load_url, "--scale", scale, "--json", load)
    asked = [args.quire, "tpch", "run", "--url", run_url, "--scale", scale, "--json", measured, "--html", report]
    is_right = subprocess.run(list(map(str, asked)), check=False).returncode == 0
    if measured.exists():
        # once more, with the load
        output(args.quire, "tpch", "report", load, measured, "--out", report)
        print(f"report: {report}")
    return is_right


def show(args: argparse.Namespace) -> None:
    with contextlib.ExitStack() as stack:
        require(run(args, *start(args, args.work, stack)), "an answer is wrong or missing")


if __name__ == "__main__":
    parser = parts.parser("cluster", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="answers are checked at 0.01, 0.1 and 1")
    harness.option(parser, "object-store", "", metavar="URL", help="instead of the S3 server of tests/s3")
    harness.conduct("demo", parser.parse_args(), show, is_bound=False)
