"""The parts of `make lake`. Each flag can be a variable of the environment, too, as SCALE=1 is --scale 1."""

import harness
import parts

from .files import files
from .numerics import numerics
from .tables import freshness, released, tpch, types
from .vectors import vectors

if __name__ == "__main__":
    parser = parts.parser("lake", __doc__)
    harness.option(parser, "scale", 0.1, type=float, help="of TPC-H")
    parts.run(parser, types, numerics, vectors, tpch, released, freshness, files)
