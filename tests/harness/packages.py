"""Suites and what they need, from PyPI, npm, conda-forge and Debian's source packages into one folder. What is there is not fetched again."""

import contextlib
import fcntl
import os
import pathlib
import re
import shutil
import sys
import tarfile
import tempfile
from collections.abc import Iterator, Sequence

from .checks import Failed
from .processes import output

# Debian 12 has only PostgreSQL 15.
POSTGRES_18 = "18.6"
PGVECTOR = "pgvector==0.8.1"


class Shelf:
    """The folder. `sources` has checkouts that the user has given instead of a package: name to folder."""

    def __init__(self, folder: pathlib.Path, sources: dict[str, pathlib.Path] | None = None) -> None:
        self.folder = folder
        self.sources = sources or {}
        folder.mkdir(parents=True, exist_ok=True)

    def python(self, name: str, requirements: Sequence[str]) -> pathlib.Path:
        """The interpreter of a virtual environment with these packages."""
        venv = self.folder / f"python-{name}"
        python = venv / "bin" / "python"
        wanted = " ".join(requirements)
        # Suites that run side by side may need the same environment.
        with (self.folder / f"python-{name}.installed").open("a+") as stamp:
            fcntl.flock(stamp, fcntl.LOCK_EX)
            stamp.seek(0)
            if stamp.read() != wanted or not python.exists():
                stamp.truncate(0)
                output(sys.executable, "-m", "venv", venv)
                output(python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *requirements)
                stamp.write(wanted)
        return python

    def sdist(self, python: pathlib.Path, package: str) -> pathlib.Path:
        """The source of the version that is installed beside `python`."""
        version = output(python, "-c", "import importlib.metadata as m, sys; print(m.version(sys.argv[1]))", package).strip()
        source = self.folder / f"{package}-{version}"
        if not source.exists():
            with tempfile.TemporaryDirectory(dir=self.folder) as scratch:
                options = ["--no-deps", "--no-binary", package, "--dest", scratch]
                output(python, "-m", "pip", "download", "--quiet", "--disable-pip-version-check", *options, f"{package}=={version}")
                [archive] = pathlib.Path(scratch).glob("*.tar.gz")
                with tarfile.open(archive) as packed:
                    packed.extractall(scratch, filter="data")
                [unpacked] = (path for path in pathlib.Path(scratch).iterdir() if path.is_dir())
                unpacked.rename(source)
        return source

    def npm(self, name: str, packages: Sequence[str]) -> pathlib.Path:
        """A folder whose node_modules has these packages."""
        folder = self.folder / f"npm-{name}"
        folder.mkdir(exist_ok=True)
        (folder / "package.json").write_text('{"private": true}\n')
        # Scripts of packages would fetch programs from elsewhere.
        output("npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", *packages, cwd=folder)
        return folder

    def conda(self, package: str, version: str, *others: str) -> pathlib.Path:
        """The folder with the programs of a package of conda-forge, and of others beside it. It needs micromamba."""
        prefix = self.folder / f"conda-{package}-{version}"
        if not any(prefix.glob(f"conda-meta/{package}-{version}-*.json")):
            shutil.rmtree(prefix, ignore_errors=True)
            channel = ["--override-channels", "--channel", "conda-forge"]
            output("micromamba", "create", "--quiet", "--yes", "--prefix", prefix, *channel, f"{package}=={version}", *others)
        return prefix / "bin"

    def debian_source(self, package: str, version: str | None = None, release: str | None = None) -> pathlib.Path:
        """What Debian builds the package from, for suites that are in no other package. The newest, if no version is asked for.

        It comes from the machine's own release of Debian, unless another is named.
        """
        if package in self.sources:
            return self.sources[package]
        folder = self.folder / f"debian-{package}"
        if not (found := unpacked(folder)):
            apt = self.apt(release)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            output("apt-get", "source", "-qq", f"{package}={version}" if version else package, cwd=folder, env=apt)
            found = unpacked(folder)
        if not found:
            raise Failed(f"apt-get source {package} brought no folder")
        return found[0]

    def debian_files(self, packages: Sequence[str]) -> pathlib.Path:
        """A folder with the files of these packages, which are not installed."""
        folder = self.folder / f"debian-{packages[0]}"
        if not folder.exists():
            with tempfile.TemporaryDirectory(dir=self.folder) as scratch:
                output("apt-get", "download", "-qq", *packages, cwd=pathlib.Path(scratch))
                for package in pathlib.Path(scratch).glob("*.deb"):
                    output("dpkg-deb", "-x", package, pathlib.Path(scratch) / "unpacked")
                (pathlib.Path(scratch) / "unpacked").rename(folder)
        return folder

    def debian_tree(self, packages: Sequence[str]) -> pathlib.Path:
        """A folder with the files of these packages and of all that they depend on, except the C library.

        Nothing is installed, so no package's script runs, and no service is started or enabled.
        """
        plan = output("apt-get", "install", "--simulate", "--no-install-recommends", "-o", "Dir::State::status=/dev/null", *packages)
        needed = {line.split()[1] for line in plan.splitlines() if line.startswith("Inst ")}
        folder = self.debian_files([*packages, *sorted(needed - {*packages, "libc6"})])
        for link in filter(pathlib.Path.is_symlink, list(folder.rglob("*"))):
            # An absolute link would lead to the machine's own files.
            if (target := link.readlink()).is_absolute():
                link.unlink()
                link.symlink_to(os.path.relpath(folder / target.relative_to("/"), link.parent))
        return folder

    def debian_jars(self, packages: Sequence[str]) -> list[pathlib.Path]:
        return sorted((self.debian_files(packages) / "usr" / "share" / "java").glob("*.jar"))

    def apt(self, release: str | None = None) -> dict[str, str]:
        """The machine's package lists with their sources, in a folder of ours: its own settings stay as they are."""
        folder = self.folder / (f"apt-{release}" if release else "apt")
        for part in ("lists/partial", "cache/archives/partial", "parts"):
            (folder / part).mkdir(parents=True, exist_ok=True)
        etc = pathlib.Path("/etc/apt")
        for path in [etc / "sources.list", *(etc / "sources.list.d").glob("*")]:
            if path.suffix in (".list", ".sources") and path.exists() and "debian" in (text := path.read_text()):
                lines = (
                    f"deb-src{line[3:]}" if line.startswith("deb ") else line.replace("Types: deb", "Types: deb-src") for line in text.splitlines()
                )
                (folder / "parts" / path.name).write_text("\n".join(lines) + "\n")
        if release:
            choose_release(folder / "parts", release)
        places = {"Dir::Etc::SourceList": "/dev/null", "Dir::Etc::SourceParts": "parts", "Dir::State::Lists": "lists", "Dir::Cache": "cache"}
        settings = (f'{name} "{place if place.startswith("/") else folder / place}";\n' for name, place in places.items())
        (folder / "apt.conf").write_text("".join(settings))
        environment = {"APT_CONFIG": str(folder / "apt.conf")}
        output("apt-get", "update", "-qq", env=environment)
        return environment


def choose_release(parts: pathlib.Path, release: str) -> None:
    """Replaces apt's sources in the folder with one release from the same mirror of Debian."""
    files = sorted(parts.iterdir())
    lines = (line for file in files for line in file.read_text().splitlines() if line.startswith(("deb-src ", "URIs:")))
    mirrors = [found[0] for line in lines if (found := re.search(r"\w+://\S+/debian/?(?!\S)", line))]
    if not mirrors:
        raise Failed("apt's sources name no mirror of Debian")
    for file in files:
        file.unlink()
    (parts / "release.list").write_text(f"deb-src {mirrors[0]} {release} main\n")


def unpacked(folder: pathlib.Path) -> list[pathlib.Path]:
    return [path for path in folder.glob("*") if path.is_dir()]


def postgres_programs(*others: str) -> pathlib.Path:
    """Where the newest server's programs are, and these: Debian keeps them out of PATH. PG_BIN says otherwise."""
    given = [pathlib.Path(os.environ["PG_BIN"])] if os.environ.get("PG_BIN") else []
    in_path = [pathlib.Path(found).parent for found in [shutil.which("postgres")] if found]
    debian = sorted(pathlib.Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    for directory in [*given, *in_path, *debian]:
        if all(os.access(directory / program, os.X_OK) for program in ("postgres", "pg_isready", *others)):
            return directory
    raise Failed("there is no PostgreSQL server: apt-get install postgresql")


def postgres_15() -> pathlib.Path:
    """The programs of version 15 where Debian has it, or else those of any version."""
    debian = pathlib.Path("/usr/lib/postgresql/15/bin")
    return debian if (debian / "postgres").exists() else postgres_programs()


def debian_version() -> str | None:
    """Of the package of PostgreSQL 15, where it is Debian's."""
    found = re.search(r"\(Debian (\S+)\)", output(postgres_15() / "postgres", "--version"))
    return found[1] if found else None


@contextlib.contextmanager
def conda_postgres(*extensions: str) -> Iterator[pathlib.Path]:
    """Installs PostgreSQL 18 into a temporary folder, and gives the folder with its programs. micromamba keeps the downloads."""
    # Root runs the server as the user postgres, who cannot read root's cache.
    with tempfile.TemporaryDirectory(prefix="quire-postgres-", dir=os.environ.get("TMPDIR", "/var/tmp")) as scratch:
        os.chmod(scratch, 0o755)
        yield Shelf(pathlib.Path(scratch)).conda("postgresql", POSTGRES_18, *extensions)
