"""The parts of `make lake`."""

import pathlib

import harness
from harness import parts

from . import foreign, foreign_iceberg, ingest
from .buckets import buckets
from .catalog import catalog
from .confinement import confinement
from .encryption import encryption
from .files import files
from .foreign_cluster import foreign_cluster
from .foreign_memory import foreign_memory
from .frames import frames
from .numerics import numerics
from .partitions import partitions
from .snapshots import expiry, many_tables, snapshots
from .spark import RUNTIME, spark
from .tables import freshness, released, tpch, types
from .vectors import vectors

if __name__ == "__main__":
    parser = parts.parser("lake", __doc__)
    harness.option(parser, "scale", 0.1, type=float, help="of TPC-H")
    harness.option(parser, "iceberg-jar", None, type=pathlib.Path, help=f"a copy of {RUNTIME}, which Spark otherwise downloads")
    foreign.add_options(parser)
    ingest.add_options(parser, files=1000, kills=20, pauses=4)
    from_sql = (foreign.foreign, foreign_memory, foreign_cluster, confinement, ingest.ingest)
    tables = (types, numerics, vectors, partitions, tpch, released, freshness, snapshots, expiry, many_tables)
    parts.run(parser, *tables, catalog, files, frames, buckets, encryption, spark, *from_sql, *foreign_iceberg.PARTS)
