"""What page servers, workers, the log and CLUSTER cost and save: `make bench WHAT=storage`.

The parts scans, index and log need root
for control groups. Exits non-zero when a part cannot run or an answer is wrong, not when a bound is missed.
"""

import argparse

import harness
from scaling.quota import Share

from .busy import busy
from .clustered import cluster
from .figures import report
from .index import index
from .log import log
from .scans import scans

PARTS = {part.__name__: part for part in (scans, index, busy, log, cluster)}


def arguments() -> argparse.Namespace:
    made = harness.parser("storage", __doc__)
    made.add_argument("--before", type=harness.path, help="an older program for the part log; FROM= of make")
    harness.option(made, "only", list(PARTS), nargs="+", choices=list(PARTS), help="the parts to run")
    harness.option(made, "rows", None, type=int, help="by default 16 full segments, 4 in the part busy, and 20 million rows in cluster")
    harness.option(made, "branches", 10, type=int, help="pgbench's scale: 100,000 accounts each")
    harness.option(made, "repeats", 3, type=int, help="scans, runs of pgbench, and tenants")
    harness.option(made, "duration", 10, type=int, help="seconds of a run of pgbench")
    harness.option(made, "timeout", 1800.0, type=float, help="seconds after which a statement or an index has failed")
    harness.option(made, "server-share", 0.25, type=float, help="processors of a page server")
    harness.option(made, "voter-share", 0.15, type=float, help="processors of a voter; in the part log, of the leader alone")
    harness.option(made, "period-ms", 10.0, type=float, help="in which a node gets its share")
    harness.option(made, "job-mib", 1024, type=int, help="--job-memory of the page servers, and the bound of their peak")
    args = made.parse_args()
    if min(args.repeats, args.duration) < 1:
        made.error("--repeats and --duration are at least 1")
    args.server_share, args.voter_share = Share(args.server_share, args.period_ms), Share(args.voter_share, args.period_ms)
    if not (args.server_share.is_possible() and args.voter_share.is_possible()):
        made.error("the kernel takes a period of 1 to 1000 ms, and a share of at least 1 ms in each")
    return args


def measured(args: argparse.Namespace) -> None:
    for part in args.only:
        report(args, "storage", part, PARTS[part](args))


if __name__ == "__main__":
    harness.conduct("storage", arguments(), measured)
