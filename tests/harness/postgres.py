"""PostgreSQL servers that a benchmark starts itself."""

import contextlib
import itertools
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Mapping

from harness.servers import READY_SECONDS_MAX, Process, Unfit, free_ports

PROGRAMS = ("initdb", "postgres", "pg_isready")


def programs(*others: str) -> pathlib.Path:
    """Where the server's programs are, and these: Debian keeps them out of PATH. PG_BIN says otherwise."""
    given = [pathlib.Path(os.environ["PG_BIN"])] if os.environ.get("PG_BIN") else []
    in_path = [pathlib.Path(found).parent for found in [shutil.which("initdb")] if found]
    debian = sorted(pathlib.Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    for directory in itertools.chain(given, in_path, debian):
        if all(os.access(directory / program, os.X_OK) for program in (*PROGRAMS, *others)):
            return directory
    raise Unfit("there is no PostgreSQL server: apt-get install postgresql")


def called(command: list[object]) -> None:
    done = subprocess.run([str(word) for word in command], check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise Unfit(f"{command[0]} ended with status {done.returncode}:\n{done.stderr}")


class Postgres:
    """One server with its data in `work`. It refuses to run as root: there it runs as the user postgres."""

    def __init__(
        self,
        work: pathlib.Path,
        logs: pathlib.Path,
        name: str = "postgres",
        settings: Mapping[str, object] | None = None,
        copy_of: "Postgres | None" = None,
        bin: pathlib.Path | None = None,
    ) -> None:
        self.bin, self.port, self.data = bin or programs(), free_ports(1), work / name
        self.data.mkdir()
        self.user: list[str] = []
        if os.geteuid() == 0:
            shutil.chown(self.data, "postgres", "postgres")
            work.chmod(0o711)
            self.user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
        # It stays in the directory where it was called.
        self.within = ["env", "-C", self.data, *self.user]
        if copy_of:
            called([*self.within, "cp", "-a", copy_of.data / "data", self.data / "data"])
        else:
            called([*self.within, self.bin / "initdb", "-D", self.data / "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C"])
        given = {"port": self.port, "listen_addresses": "127.0.0.1", "unix_socket_directories": ""} | dict(settings or {})
        options = [word for key, value in given.items() for word in ("-c", f"{key}={value}")]
        self.process = Process(name, logs / f"{name}.log", [*self.within, self.bin / "postgres", "-D", self.data / "data", *options])

    @property
    def url(self) -> str:
        return f"postgres://postgres@127.0.0.1:{self.port}/postgres"

    def start(self) -> None:
        self.process.start()
        ready = [str(self.bin / "pg_isready"), "-q", "-h", "127.0.0.1", "-p", str(self.port)]
        end = time.monotonic() + READY_SECONDS_MAX
        while subprocess.run(ready, check=False).returncode:
            if time.monotonic() > end or not self.process.runs():
                raise Unfit(f"postgres is not ready:\n{self.process.last_words()}")
            time.sleep(0.05)

    def stop(self) -> None:
        self.process.stop()


class Replicated:
    """A primary and two standbys: a commit is on the disk of the primary and of one standby before it is acknowledged, two of three as in Quire."""

    STANDBYS = (1, 2)
    FOLLOWING = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'"

    def __init__(self, work: pathlib.Path, logs: pathlib.Path, settings: Mapping[str, object], tls: bool) -> None:
        names = ", ".join(f"standby_{n}" for n in self.STANDBYS)
        given = dict(settings) | {"synchronous_standby_names": f"ANY 1 ({names})", "ssl": "on" if tls else "off"}
        self.primary = Postgres(work, logs, "primary", given)
        folder = self.primary.data / "data"
        self.certificate, self.key = folder / "server.crt", folder / "server.key"
        if tls:
            files = ["-keyout", self.key, "-out", self.certificate]
            called([*self.primary.within, "openssl", "req", "-new", "-x509", "-nodes", "-days", "2", "-subj", "/CN=127.0.0.1", *files])
        self.standbys = [self.standby(work, logs, settings, number) for number in self.STANDBYS]

    def standby(self, work: pathlib.Path, logs: pathlib.Path, settings: Mapping[str, object], number: int) -> Postgres:
        """A copy of the new, stopped primary."""
        primary = f"host=127.0.0.1 port={self.primary.port} user=postgres sslmode=disable application_name=standby_{number}"
        made = Postgres(work, logs, f"standby-{number}", dict(settings) | {"primary_conninfo": primary}, copy_of=self.primary)
        called([*made.within, "touch", made.data / "data/standby.signal"])
        return made

    @property
    def url(self) -> str:
        return self.primary.url

    def following(self) -> int:
        """Standbys that follow the primary without a break: those on whose disk a commit can be."""
        command = [str(self.primary.bin / "psql"), "-XAtq", "-d", self.url, "-c", self.FOLLOWING]
        return int(subprocess.run(command, check=False, capture_output=True, text=True).stdout or 0)

    def start(self) -> None:
        """The standbys first, hence they are stopped last: a commit that waits for one ends."""
        for standby in self.standbys:
            standby.process.start()
        self.primary.start()
        end = time.monotonic() + READY_SECONDS_MAX
        while self.following() < len(self.STANDBYS):
            if time.monotonic() > end:
                raise Unfit(f"only {self.following()} standbys follow the primary:\n{self.primary.process.last_words()}")
            time.sleep(0.2)

    def stop(self) -> None:
        with contextlib.ExitStack() as stack:
            for server in [*self.standbys, self.primary]:
                stack.callback(server.stop)
