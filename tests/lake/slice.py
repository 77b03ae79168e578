"""The parts of `make lake` that `make test` runs. They need no other packages than the benchmarks do."""

from harness import parts

from . import foreign, ingest
from .confinement import confinement

if __name__ == "__main__":
    parser = parts.parser("lake-slice", __doc__)
    foreign.add_options(parser)
    ingest.add_options(parser, files=40, kills=1, pauses=0)
    parts.run(parser, foreign.foreign, confinement, ingest.ingest)
