"""The parts of `make jobs`."""

import argparse
import contextlib
from collections.abc import Iterator

import harness
from elastic.stage import Stage
from harness import parts

from .kills import kills
from .wake import expiry, wake


@contextlib.contextmanager
def staged(args: argparse.Namespace) -> Iterator[parts.Caller]:
    with Stage(args) as stage:
        stage.prepare(with_tpch=False)
        yield lambda part: part(stage)


if __name__ == "__main__":
    parser = parts.parser("jobs", __doc__)
    harness.option(parser, "jobs", 40, type=int, help="that are due each second while nodes are killed")
    harness.option(parser, "seconds", 30, type=int, help="of the kills")
    parts.run(parser, kills, wake, expiry, stage=staged, is_bound=False)
