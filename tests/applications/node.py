"""Node.js for the applications from npm, which need a newer one than Debian 12 has."""

import pathlib

from harness import Shelf


def install(shelf: Shelf) -> pathlib.Path:
    return shelf.conda("nodejs", "22.22.3") / "node"
