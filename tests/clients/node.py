"""Node.js, for the clients and the applications from npm."""

import os
import pathlib
import shutil
from collections.abc import Sequence

from harness import CACHE, Failed, Shelf

# scripts/setup.sh installs Node.js here, unless PATH has one that is new enough.
PROGRAMS = CACHE / "node" / "bin"


def install(shelf: Shelf, name: str, packages: Sequence[str]) -> pathlib.Path:
    """A folder whose node_modules has these packages. From here on, `node` and `npm` are those that scripts/setup.sh has chosen."""
    if str(PROGRAMS) not in os.get_exec_path():
        os.environ["PATH"] = os.pathsep.join([str(PROGRAMS), *os.get_exec_path()])
    if not shutil.which("npm"):
        raise Failed("there is no Node.js: run `make setup-tests`")
    return shelf.npm(name, packages)
