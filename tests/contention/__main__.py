"""The parts of `make contention`, which share one cluster."""

import argparse
import contextlib
from collections.abc import Iterator

import harness
from harness import Cluster, parts

from .elections import elections
from .faults import faults
from .job_queue import queue
from .large import large
from .load import Load
from .overload import overload
from .serializable import serializable
from .tools import pgbench, sysbench
from .tpcc import tpcc
from .under_writers import copy, migrations

COMPUTE_NODES = 3


@contextlib.contextmanager
def staged(args: argparse.Namespace) -> Iterator[parts.Caller]:
    with Cluster(args.quire, args.work, args.logs, compute_nodes=COMPUTE_NODES) as cluster:
        load = Load(cluster, cluster.urls, args.seconds, args.rows, args.scale, not args.untimed, args.seed)
        yield lambda part: part(load)


if __name__ == "__main__":
    parser = parts.parser("contention", __doc__)
    harness.option(parser, "seconds", 60, type=int, help="of each part that runs for a time, and of each workload of serializable")
    harness.option(parser, "rows", 50_000_000, type=int, help="of the large UPDATE and DELETE")
    harness.option(parser, "scale", 1.0, type=float, help="the share of their full size that the other tables have")
    harness.option(parser, "seed", 1, type=int, help="of the clients in Python; pgbench and sysbench draw their own")
    parser.add_argument("--untimed", action="store_true", help="overload does not fail for a slow UPDATE or for memory that grows")
    loads = (pgbench, sysbench, tpcc, serializable, queue, migrations, copy)
    parts.run(parser, *loads, faults, elections, overload, large, stage=staged, is_bound=False)
