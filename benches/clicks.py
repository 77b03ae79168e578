"""ClickBench's 43 queries over generated rows, in turn on Quire and on DuckDB in memory. The exit status is 0 only if all answers are right."""

import harness
from analytics import hits, run

if __name__ == "__main__":
    parser = run.parser("clicks", __doc__, queries=43)
    harness.option(parser, "rows", hits.FULL_ROWS, type=int, help="of the table; below 100,000 a query may find none, which is an error")
    harness.option(parser, "seed", 1, type=int, help="of the rows")
    args = parser.parse_args()
    run.main("clicks", args, hits.workload(args.rows, args.seed))
