"""The parts of `make distributed`."""

import argparse
import contextlib
from collections.abc import Iterator

import harness
from harness import PATIENCE_SECONDS, Cluster, parts, require
from scaling.team import team

from .answers import WORKERS, Stage, local_answers, tpch
from .kill import kill
from .load import STORAGE_FLAGS, load


@contextlib.contextmanager
def staged(args: argparse.Namespace) -> Iterator[parts.Caller]:
    require(args.kills >= 1, "--kills is at least 1")
    storage = Cluster(args.quire, args.work, args.logs, compute_nodes=0, storage_flags=STORAGE_FLAGS)
    with storage, team(args, storage, "compute", 1 + len(WORKERS)) as nodes:
        load(args, nodes)
        stage = Stage(args, nodes, local_answers(nodes, args.scale))
        yield lambda part: part(stage)


if __name__ == "__main__":
    parser = parts.parser("distributed", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="of TPC-H")
    harness.option(parser, "kills", 50, type=int, help="each in a run of the 22 queries")
    harness.option(parser, "seed", 1, type=int, help="of who is killed and when, and of the order of the queries")
    harness.option(parser, "timeout", PATIENCE_SECONDS, type=float, help="seconds after which a statement has failed")
    # In this order: a kill that fails leaves a node dead.
    parts.run(parser, tpch, kill, stage=staged)
