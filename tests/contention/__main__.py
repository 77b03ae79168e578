"""The program: `python -m contention --quire PROGRAM`, with tests/ and benches/ in PYTHONPATH."""

import argparse
import pathlib
import sys
import time
from collections.abc import Callable

import harness
import psycopg
from harness.servers import Cluster, Unfit, running

from .elections import elections
from .faults import faults
from .job_queue import queue
from .large import large
from .load import Failed, Load
from .overload import overload
from .serializable import serializable
from .tools import pgbench, sysbench
from .tpcc import tpcc
from .under_writers import copy, migrations

COMPUTE_NODES = 3
PARTS: dict[str, Callable[[Load], str]] = {
    part.__name__: part for part in (pgbench, sysbench, tpcc, serializable, queue, migrations, copy, faults, elections, overload, large)
}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="contention", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--quire", type=lambda text: pathlib.Path(text).resolve(), required=True, help="the program")
    parser.add_argument("--logs", type=pathlib.Path, default="reports/contention", help="where the nodes' logs go")
    parser.add_argument("--only", nargs="+", choices=list(PARTS), default=list(PARTS), help="the parts to run")
    parser.add_argument("--seconds", type=int, default=60, help="of each part that runs for a time, and of each workload of serializable")
    parser.add_argument("--rows", type=int, default=50_000_000, help="of the large UPDATE and DELETE")
    parser.add_argument("--scale", type=float, default=1.0, help="the share of their full size that the other tables have")
    parser.add_argument("--untimed", action="store_true", help="overload does not fail for a slow UPDATE or for memory that grows")
    return parser.parse_args()


def passes(name: str, load: Load) -> bool:
    print(f"{name}:", flush=True)
    began = time.monotonic()
    try:
        is_passed, text = True, PARTS[name](load)
    except (Failed, psycopg.Error, TimeoutError) as error:
        is_passed, text = False, f"{type(error).__name__}: {error}"
    print(f"    {'ok' if is_passed else 'FAILED'} after {time.monotonic() - began:.0f} s: {text}", flush=True)
    return is_passed


def main() -> None:
    args = arguments()
    harness.stop_at_signals()
    args.logs.mkdir(parents=True, exist_ok=True)
    with harness.folder("contention") as work:
        cluster = Cluster(args.quire, work, args.logs, (work / "objects").as_uri(), compute_nodes=COMPUTE_NODES)
        try:
            with running(cluster):
                cluster.start()
                load = Load(cluster, cluster.urls, args.seconds, args.rows, args.scale, not args.untimed)
                failed = [name for name in args.only if not passes(name, load)]
        except Unfit as error:
            sys.exit(f"contention: {error}\nlogs: {args.logs}/*.log")
    if failed:
        sys.exit(f"contention: failed: {', '.join(failed)}\nlogs: {args.logs}/*.log")


if __name__ == "__main__":
    main()
