"""The Star Schema Benchmark's 13 queries over skewed rows, in turn on Quire and on DuckDB in memory. The exit status is 0 only if all answers are right."""

import harness
from analytics import run, star

if __name__ == "__main__":
    parser = run.parser("ssb", __doc__, queries=13)
    harness.option(parser, "scale", 1.0, type=float, help="1 is six million rows; below 0.05 a query may find none, which is an error")
    harness.option(parser, "seed", 1, type=int, help="of the rows")
    args = parser.parse_args()
    run.main("ssb", args, star.workload(args.scale, args.seed))
