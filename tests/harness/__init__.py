"""What suites and benchmarks share: servers, other processes, waiting, failures, options and parts. It imports neither of them."""

from .checks import PATIENCE_SECONDS, POLL_SECONDS, Failed, expect, logged_errors, require, summary, wait_until
from .lakes import Locations, create_server, lake_flags
from .machine import machine
from .metrics import GAUGE_SECONDS, Metrics, page, since
from .options import conditions, conduct, option, parser, path, save
from .packages import Shelf, conda_postgres, debian_version, postgres_15, postgres_programs
from .processes import CACHE, HOST, Process, certificate, folder, free_ports, in_thread, output, running, tool
from .relay import Relay
from .servers import (
    COLD,
    QUIET,
    STORAGE_NODES,
    UNMETERED,
    Cluster,
    Compute,
    Dev,
    Node,
    PageServer,
    Postgres,
    Proxy,
    Replicated,
    Serve,
    Voter,
    start_together,
    with_pgvector,
)
from .sql import Connection, milliseconds, psql, row
