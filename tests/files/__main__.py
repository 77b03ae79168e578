"""The parts of `make files`."""

import harness
from harness import parts

from .columnar import arrow, parquet
from .containers import archives, folders, limits
from .delta import delta
from .growth import growth
from .json_shapes import shapes
from .text import arrays, rejects, text
from .workbooks import workbooks

if __name__ == "__main__":
    parser = parts.parser("files", __doc__)
    harness.option(parser, "rows", 20_000, type=int, help="of the smaller files of the part growth")
    parts.run(parser, text, rejects, arrays, shapes, workbooks, parquet, arrow, folders, delta, archives, limits, growth)
