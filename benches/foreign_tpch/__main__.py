"""TPC-H over Parquet files in a bucket that is far away. The exit status is 0 only if all answers are right."""

import harness
from harness import parts

from .files import WRITERS
from .runs import first, nodes, warm
from .stage import staged

if __name__ == "__main__":
    parser = harness.parser("lake", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="scale factor; 1 is about 1 GB of text")
    harness.option(parser, "writers", list(WRITERS), nargs="+", choices=WRITERS, help="whose files are read")
    harness.option(parser, "parquet-dir", None, type=harness.path, help="where the files are kept for later runs")
    harness.option(parser, "repeats", 3, type=int, help="timed warm runs of each query")
    harness.option(parser, "first-runs", 1, type=int, help="starts of each engine with empty caches")
    harness.option(parser, "latency-ms", 20.0, type=float, help="before the first byte of each response of the object store")
    harness.option(parser, "mb-per-second", 200.0, type=float, help="of each connection to it")
    harness.option(parser, "timeout", 600.0, type=float, help="seconds after which a query has failed")
    parts.run(parser, first, warm, nodes, stage=staged, is_bound=False)
