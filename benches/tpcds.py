"""TPC-DS's 99 queries in turn on Quire and on DuckDB in memory. The exit status is 0 only if all answers are right."""

import harness
from analytics import dsdgen, run

if __name__ == "__main__":
    parser = run.parser("tpcds", __doc__, queries=99)
    harness.option(parser, "scale", 1.0, type=float, help="scale factor; 1 is about 1 GB of text")
    args = parser.parse_args()
    run.main("tpcds", args, dsdgen.workload(args.scale))
