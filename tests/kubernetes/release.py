"""An installation of the chart, and its clients."""

import contextlib
import json
import os
import pathlib
import re
import secrets
import signal
import subprocess
from collections.abc import Iterator
from typing import Any

from harness import Failed

from .commands import PATIENCE_SECONDS, Word, certificate, run, start
from .control import STATE, add_volume, create, kubectl

ROOT = pathlib.Path(__file__).parents[2]
NAMESPACE = "database"


class Release:
    def __init__(self, before: pathlib.Path, quire: pathlib.Path, out: pathlib.Path) -> None:
        self.begins_older = before != quire
        self.quire = quire
        self.out = out
        self.password = secrets.token_hex()
        self.settings: list[str] = []

    def install(self) -> None:
        """Installs as the manual says. From then on psql and pgbench connect to the service, and verify its certificate."""
        kubectl("create", "namespace", NAMESPACE)
        kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        kubectl("config", "set-context", "--current", f"--namespace={NAMESPACE}")
        self.add_storage_volumes("first")
        add_volume("objects", "ReadWriteMany")
        create("PersistentVolumeClaim", "objects", {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}})

        certs = STATE / "quire-certs"
        run(self.quire, "admin", "certs", "--dir", certs)
        for role in ("storage", "compute", "pages", "admin"):
            files = [certs / "ca.crt", *certs.glob(f"{role}*")]
            kubectl("create", "secret", "generic", f"quire-{role}-certs", *(f"--from-file={file}" for file in files))
        kubectl("create", "secret", "generic", "quire-password", f"--from-literal=password={self.password}")
        crt, key = certificate(STATE / "quire", "DNS:quire")
        kubectl("create", "secret", "tls", "quire-tls", f"--cert={crt}", f"--key={key}")
        self.helm("install")

        address = kubectl("get", "service", "quire", "-o", "jsonpath={.spec.clusterIP}")
        os.environ.update(PGHOST="quire", PGHOSTADDR=address, PGUSER="quire", PGDATABASE="quire", PGPASSWORD=self.password)
        os.environ.update(PGSSLMODE="verify-full", PGSSLROOTCERT=str(crt), PGCONNECT_TIMEOUT="30")

    def add_storage_volumes(self, prefix: str) -> None:
        for number in range(3):
            add_volume(f"{prefix}-{number}", "ReadWriteOnce")

    def helm(self, verb: str, *settings: str) -> None:
        """Settings stay in force for later calls, as those of an operator's file do."""
        self.settings += settings
        options: list[Word] = ["--values", ROOT / "tests/kubernetes/values.yaml", "--wait", f"--timeout={PATIENCE_SECONDS}s"]
        run("helm", verb, "quire", ROOT / "deploy/helm/quire", *options, *(f"--set={setting}" for setting in self.settings))

    def follow_manual(self, heading: str) -> str:
        """Runs the first block of commands in a section of the manual, and returns its output."""
        page = (ROOT / "docs/operating/kubernetes.md").read_text()
        commands = page.split(f"## {heading}\n")[1].split("```sh\n")[1].split("```")[0]
        return run("env", f"--chdir={ROOT}", "bash", "-euo", "pipefail", "-c", commands)

    def pods(self, component: str) -> list[Any]:
        """Also those that are stopping."""
        return json.loads(kubectl("get", "pods", "-l", f"app.kubernetes.io/component={component}", "-o", "json"))["items"]

    def sql(self, statement: str, connection: str = "") -> str:
        return run("psql", "-XAtq", "--dbname", connection, "--command", statement)

    @contextlib.contextmanager
    def pgbench(self, name: str, *options: Word) -> Iterator["Load"]:
        """Runs pgbench for as long as the block does. No client may fail."""
        log = self.out / f"pgbench-{name}.log"
        load = Load(start(log, "pgbench", "--no-vacuum", "--time=3600", *options), log)
        yield load
        load.finish()


class Load:
    """A running pgbench. After `finish`, `transactions` is how many it has committed, and `retried` how many of these it has repeated."""

    def __init__(self, process: subprocess.Popen[bytes], log: pathlib.Path) -> None:
        self.process = process
        self.log = log
        self.transactions = 0
        self.retried = 0

    def finish(self) -> None:
        # pgbench takes this signal for the end of its time, and prints its summary.
        self.process.send_signal(signal.SIGALRM)
        status = self.process.wait(PATIENCE_SECONDS)
        output = self.log.read_text()
        processed = re.search(r"actually processed: ([1-9]\d*)", output)
        if status != 0 or not processed or "number of failed transactions: 0 " not in output:
            raise Failed(f"pgbench failed: {output}")
        self.transactions = int(processed[1])
        if retried := re.search(r"transactions retried: (\d+)", output):
            self.retried = int(retried[1])
