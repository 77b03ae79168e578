"""`make cluster-demo`: what `quire demo` does, with a process for each of three storage nodes and two compute nodes, and an S3 server.

The data is loaded through the first compute node, and the second one answers. The exit status is 0 only if all answers are right.
"""

import argparse
import contextlib
import pathlib
import subprocess
import sys

import harness
from harness import s3
from harness.servers import Cluster, free_ports


def arguments() -> argparse.Namespace:
    made = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    made.add_argument("quire", type=lambda text: pathlib.Path(text).resolve(), metavar="PROGRAM")
    harness.option(made, "scale", 1.0, type=float, help="answers are checked at 0.01, 0.1 and 1")
    harness.option(made, "out", "reports/cluster", type=lambda text: pathlib.Path(text).resolve(), help="where the report and the logs go")
    harness.option(made, "object-store", "", metavar="URL", help="instead of the S3 server of tests/s3")
    return made.parse_args()


def start(args: argparse.Namespace, data: pathlib.Path, stack: contextlib.ExitStack) -> list[str]:
    store, environment = args.object_store, {}
    if not store:
        port = free_ports(1)
        subprocess.run([sys.executable, str(s3.PROGRAM), "--install"], check=True)
        server = s3.server(port, data / "s3", args.out / "s3.log")
        stack.callback(server.stop)
        server.start()
        store, environment = "s3://quire/cluster", s3.environment(f"http://127.0.0.1:{port}")
        # any answer will do, also that the request is not signed
        server.wait_for(f"{environment['AWS_ENDPOINT']}/quire", any_answer=True)
    print(f"starting three storage nodes over {store}, and two compute nodes", flush=True)
    cluster = Cluster(args.quire, data, args.out, store, environment, compute_nodes=2)
    stack.callback(cluster.stop)
    cluster.start()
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
        command = [args.quire, "tpch", "report", load, measured, "--out", report]
        subprocess.run(list(map(str, command)), check=True, stdout=subprocess.DEVNULL)
        print(f"report: {report}")
    return is_right


def main() -> int:
    args = arguments()
    harness.stop_at_signals()
    args.out.mkdir(parents=True, exist_ok=True)
    with harness.folder("demo") as data, contextlib.ExitStack() as stack:
        try:
            is_right = run(args, *start(args, data, stack))
        except (harness.Unfit, subprocess.CalledProcessError) as error:
            print(error, file=sys.stderr)
            is_right = False
    if not is_right:
        print(f"failed; logs: {args.out}/*.log", file=sys.stderr)
    return 0 if is_right else 1


if __name__ == "__main__":
    sys.exit(main())
