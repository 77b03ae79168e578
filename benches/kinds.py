"""Five kinds of analytical query over generated rows, in turn on Quire and on DuckDB in memory. The exit status is 0 only if all answers are right."""

import harness
from analytics import groups, run

if __name__ == "__main__":
    parser = run.parser("kinds", __doc__, queries=sum(map(len, groups.KINDS.values())))
    harness.option(parser, "rows", 10_000_000, type=int, help="of each of the two large tables")
    harness.option(parser, "seed", 1, type=int, help="of the rows")
    args = parser.parse_args()
    run.main("kinds", args, groups.workload(args.rows, args.seed))
