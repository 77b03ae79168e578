"""Single files of the package benchbox, which has queries and schemas of public benchmarks. Importing it would need all of its dependencies."""

import pathlib
import runpy
import sys
from types import SimpleNamespace
from typing import Any
from unittest import mock

from .workload import installed

PACKAGE = "benchbox==0.4.2"
# What the files of queries import from the package, and can do without.
STAND_INS = {
    "benchbox.core.query_manager": SimpleNamespace(ParameterizedQueryManager=object),
    "benchbox.utils.printing": SimpleNamespace(emit=print),
}


def file(path: str) -> pathlib.Path:
    return installed(PACKAGE) / "benchbox/core" / path


def module(path: str) -> dict[str, Any]:
    with mock.patch.dict(sys.modules, STAND_INS):
        return runpy.run_path(str(file(path)))
