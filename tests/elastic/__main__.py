"""The parts of `make elastic`."""

import argparse
import contextlib
from collections.abc import Iterator

import harness
from harness import parts

from .admission import admission
from .cost import cost
from .crowd import crowd
from .kill import kill
from .moves import moves
from .others import Others
from .queues import LIBRARIES, queues
from .stage import Stage
from .traffic import repeated
from .wake import wake

WITH_TPCH = {"moves", "wake", "admission"}


@contextlib.contextmanager
def staged(args: argparse.Namespace) -> Iterator[parts.Caller]:
    def call(part: parts.Part) -> str | None:
        others = Others()
        try:
            with repeated("the look at other processes", others.look, 1.0):
                return part(stage)
        finally:
            print(f"    {others}", flush=True)

    with Stage(args) as stage:
        stage.prepare(with_tpch=not WITH_TPCH.isdisjoint(args.only))
        yield call


if __name__ == "__main__":
    parser = parts.parser("elastic", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="of TPC-H")
    harness.option(parser, "branches", 10, type=int, help="pgbench's scale: 100,000 accounts each")
    harness.option(parser, "rounds", 5, type=int, help="kills, wakes of each kind, and runs of pgbench each way")
    harness.option(parser, "seconds", 5, type=int, help="of a run of pgbench; a fifth of it between changes of nodes")
    harness.option(parser, "queues", list(LIBRARIES), nargs="+", choices=list(LIBRARIES), help="the job queues; pg-boss needs micromamba")
    harness.option(parser, "sessions", 2000, type=int, help="of the crowd")
    harness.option(parser, "max-connections", 500, type=int, help="of each node that the crowd wakes")
    harness.option(parser, "seed", 1, type=int, help="of the keys that the part admission looks up")
    parser.add_argument("--untimed", action="store_true", help="no part fails for being slow")
    parts.run(parser, moves, kill, queues, crowd, wake, admission, cost, stage=staged)
