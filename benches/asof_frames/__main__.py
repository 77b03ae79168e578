"""An ASOF JOIN, and a large answer as a data frame, in turn on Quire and on DuckDB. The exit status is 0 only if all answers are right."""

import harness
from harness import parts

from .asof import asof
from .frames import frames

if __name__ == "__main__":
    parser = harness.parser("analysts", __doc__)
    harness.option(parser, "rows", 10_000_000, type=int, help="of the join's left side; a frame has a fifth as many")
    harness.option(parser, "repeats", 3, type=int, help="timed runs of each statement, after a first one")
    harness.option(parser, "limit-mib", 128, type=int, help="the memory limit under which the join must spill")
    parts.run(parser, asof, frames)
