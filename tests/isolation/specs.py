"""The specs with their expected outputs, from Debian's source package, and the list of known differences."""

import pathlib
import subprocess
from dataclasses import dataclass

from harness import Failed, Shelf, debian_version

SOURCE_PACKAGE = "postgresql-15"
KNOWN_DIFFERENCES = pathlib.Path(__file__).with_name("known_differences.txt")
# This spec tests the cumulative statistics of PostgreSQL's server, not transactions.
LEFT_OUT = {"stats"}


@dataclass(frozen=True)
class Spec:
    folder: pathlib.Path
    name: str

    @property
    def path(self) -> pathlib.Path:
        return self.folder / "specs" / f"{self.name}.spec"

    def difference(self, output: pathlib.Path) -> str:
        """The shortest diff to an expected file; empty if one is equal. As in pg_regress, NAME_0 to NAME_9 count too."""
        expected = self.folder / "expected"
        files = [expected / f"{self.name}.out", *sorted(expected.glob(f"{self.name}_[0-9].out"))]
        return min((diff(file, output) for file in files), key=len)


def diff(expected: pathlib.Path, output: pathlib.Path) -> str:
    """Each hunk names its permutation. Python's difflib aligns outputs with so many equal lines badly."""
    command = ["diff", "--unified", "--show-function-line=^starting permutation", str(expected), str(output)]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode > 1:
        raise Failed(done.stderr.strip())
    return done.stdout


def source(packages: pathlib.Path) -> pathlib.Path:
    """The source of the installed PostgreSQL. Debian withdraws a version after an update; the newest serves then."""
    shelf, version = Shelf(packages), debian_version()
    try:
        return shelf.debian_source(SOURCE_PACKAGE, version)
    except Failed as error:
        print(f"no source of {SOURCE_PACKAGE} {version}, trying the newest: {error}", flush=True)
        return shelf.debian_source(SOURCE_PACKAGE)


def scheduled(packages: pathlib.Path) -> dict[str, Spec]:
    """The specs that PostgreSQL's own `make check` runs, in its order."""
    folder = source(packages) / "src" / "test" / "isolation"
    lines = (folder / "isolation_schedule").read_text().splitlines()
    names = (name for line in lines if line.startswith("test:") for name in line.split()[1:])
    return {name: Spec(folder, name) for name in names if name not in LEFT_OUT}


def known_differences() -> dict[str, str]:
    """The cause for each spec that does not match on Quire."""
    causes = {}
    for line in KNOWN_DIFFERENCES.read_text().splitlines():
        if line and not line.startswith("#"):
            name, _, cause = line.partition(": ")
            if not cause or name in causes:
                raise Failed(f"{KNOWN_DIFFERENCES.name}: expected a new spec and its cause, found: {line}")
            causes[name] = cause
    return causes
