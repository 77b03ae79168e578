"""The parts of `make replication`."""

import harness
from harness import parts

from .debezium import debezium
from .first_copy import first_copy
from .limits import large, lost
from .moves import migrate, way_back
from .shuffled import shuffled
from .subscribers import subscribers, version_18
from .vectors import vectors

if __name__ == "__main__":
    parser = parts.parser("replication", __doc__)
    harness.option(parser, "on", "quire", choices=["quire", "postgres"], help="the publisher")
    harness.option(parser, "subscribers", [15, 18], type=int, nargs="+", choices=[15, 18], help="their versions of PostgreSQL")
    harness.option(parser, "pg18", None, type=harness.path, help="the folder above bin/ of PostgreSQL 18, instead of conda-forge's package")
    harness.option(parser, "kills", 20, type=int, help="of senders; every fourth time their compute node is killed")
    harness.option(parser, "failovers", 5, type=int, help="kills of the storage leader")
    harness.option(parser, "pause", 2.0, type=float, help="the most seconds between two faults")
    harness.option(parser, "seed", 1, type=int, help="of the faults, and of the statements of `shuffled`")
    harness.option(parser, "rate", 100, type=int, help="pgbench's transactions a second")
    harness.option(parser, "batch", 50_000, type=int, help="rows of each bulk load, and of each large update beside it")
    harness.option(parser, "stops", 5, type=int, help="of Debezium, each inside a transaction")
    harness.option(parser, "rows", 10_000_000, type=int, help="of the UPDATE of the part `large`")
    harness.option(parser, "copied", 1_000_000, type=int, help="accounts of the part `first_copy`, in steps of 100,000")
    harness.option(parser, "timeout", 300.0, type=float, help="seconds after which a wait has failed")
    parts.run(parser, subscribers, version_18, vectors, shuffled, debezium, migrate, way_back, first_copy, large, lost)
