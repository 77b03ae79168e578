"""The Join Order Benchmark's 113 queries over generated rows, in turn on Quire and on DuckDB in memory. The exit status is 0 only if all answers are right."""

import harness
from analytics import movies, run

if __name__ == "__main__":
    parser = run.parser("joins", __doc__, queries=113)
    harness.option(parser, "scale", 0.1, type=float, help="1 is 74 million rows; below 0.02 a query may find none, which is an error")
    harness.option(parser, "seed", 1, type=int, help="of the rows")
    args = parser.parse_args()
    run.main("joins", args, movies.workload(args.scale, args.seed))
