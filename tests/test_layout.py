"""The rules by which the Python of tests/ and benches/ is laid out."""

import ast
import pathlib
import re
import unittest

ROOT = pathlib.Path(__file__).parents[1]
SOURCES = {str(file.relative_to(ROOT)): file.read_text() for top in ("tests", "benches") for file in (ROOT / top).rglob("*.py")}
# The program initdb, a subcommand that starts a node, and the flags with which a node listens.
SERVER_COMMAND = r'["/]initdb"|pg_ctl|\bquire\)?, "(dev|serve|storage|compute|proxy|pages)"|"--(listen|storage-listen|http)"'


def modules(top: str) -> set[str]:
    return {name.split("/")[1].removesuffix(".py") for name in SOURCES if name.startswith(f"{top}/")}


def imports(folder: str) -> set[str]:
    """The top-level modules that the files below a folder import."""
    nodes = [node for name, text in SOURCES.items() if name.startswith(f"{folder}/") for node in ast.walk(ast.parse(text))]
    names = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    names += [node.module or "" for node in nodes if isinstance(node, ast.ImportFrom) and not node.level]
    return {name.partition(".")[0] for name in names}


def files_with(pattern: str) -> list[str]:
    return [name for name, text in SOURCES.items() if name != "tests/test_layout.py" and re.search(pattern, text)]


class Layout(unittest.TestCase):
    def test_the_harness_imports_no_suite_and_no_benchmark(self) -> None:
        self.assertEqual(imports("tests/harness") & (modules("tests") | modules("benches")), set())

    def test_benchmarks_import_no_suite(self) -> None:
        self.assertEqual(imports("benches") & modules("tests"), {"harness"})

    def test_one_module_starts_quire_and_postgresql(self) -> None:
        self.assertEqual(files_with(SERVER_COMMAND), ["tests/harness/servers.py"])

    def test_there_is_one_way_to_wait_and_one_to_fail(self) -> None:
        self.assertEqual(files_with(r"def wait_until\(|class (Failed|Failure|Unfit)\b"), ["tests/harness/checks.py"])
