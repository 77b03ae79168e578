"""What an operator does, in order, and what must hold. Each step returns a line about what it saw."""

import json
import os
import signal
import subprocess
import time

from clients.servers import Failed

from . import images
from .commands import PATIENCE_SECONDS, run, wait_until
from .control import kubectl, write
from .release import NAMESPACE, ROOT, Release

# The service sends half of them to the proxy that does not have the session.
CANCELS = 8
LINEITEMS = "600572"
COUNT = "SELECT count(*) FROM lineitem"
LARGE_QUERY = "SELECT count(DISTINCT l_comment) FROM lineitem"
DEFAULT_NODES = "FROM quire_nodes WHERE kind = 'compute' AND node_group = 'default'"


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failed(f"{what}: expected {expected!r}, found {found!r}")


def expect_refusal(release: Release, connection: str, message: str) -> None:
    try:
        release.sql("SELECT 1", connection)
    except Failed as error:
        if message in str(error):
            return
        raise
    raise Failed(f"a client with {connection} was let in")


def proxy_may(*request: str) -> bool:
    command = ["kubectl", "auth", "can-i", f"--as=system:serviceaccount:{NAMESPACE}:quire-proxy", *request]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def install(release: Release) -> str:
    release.install()
    wait_until("the service answers", lambda: release.sql("SELECT 1"))
    expect_refusal(release, "password=wrong", "password authentication failed")
    expect_refusal(release, "sslmode=disable", "no pg_hba.conf entry")
    expect("the proxy may scale its group", proxy_may("patch", "deployments/quire-compute", "--subresource=scale"), True)
    expect("the proxy may scale itself", proxy_may("patch", "deployments/quire-proxy", "--subresource=scale"), False)
    expect("the proxy may change its group's pods", proxy_may("patch", "deployments/quire-compute"), False)
    return "under Pod Security `restricted`; clients need TLS and the password"


def tpch(release: Release) -> str:
    release.sql(f"CREATE ROLE tpch LOGIN SUPERUSER PASSWORD '{release.password}'")
    url = f"postgres://tpch:{release.password}@{os.environ['PGHOSTADDR']}:5432/quire"
    run(release.quire, "tpch", "load", "--url", url, "--scale", "0.1")
    report = run(release.quire, "tpch", "run", "--url", url, "--warmup", "0", "--repeats", "1")
    (release.out / "tpch.log").write_text(report)
    return "the 22 answers at scale 0.1 are right"


def groups(release: Release) -> str:
    node = release.sql(f"SELECT node FROM quire_sessions, ({COUNT}) c WHERE pid = pg_backend_pid()", "options='-c quire.group=etl'")
    expect(f"{node} is of the group etl", node.startswith("quire-compute-etl-"), True)
    return f"a client of the group etl runs on {node}"


def cancel(release: Release) -> str:
    sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    for _ in range(CANCELS):
        with subprocess.Popen(["psql", "-Xc", "SELECT pg_sleep(30)"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as psql:
            wait_until("the statement runs", lambda: release.sql(sleepers) == "1")
            psql.send_signal(signal.SIGINT)
            _, errors = psql.communicate()
        expect(f"the statement is cancelled ({errors})", "due to user request" in errors, True)
    return f"{CANCELS} of {CANCELS} requests reached their statement, through whichever proxy"


def console(release: Release) -> str:
    address = release.pods("proxy")[0]["status"]["podIP"]
    login = json.dumps({"user": "quire", "password": release.password, "database": "quire"})
    verified = ["--cacert", os.environ["PGSSLROOTCERT"], "--resolve", f"quire:8080:{address}"]
    answer = run("curl", "-sS", *verified, "--json", "@-", "https://quire:8080/console/api/login", stdin=login)
    expect(f"the login gives a token ({answer})", "token" in json.loads(answer), True)
    return "a login over HTTPS succeeds"


def scale_up(release: Release) -> str:
    started = time.monotonic()
    with release.pgbench("large", "--client=9", "--file", write("large.sql", LARGE_QUERY)) as load:
        wait_until("three pods have sessions", lambda: release.sql(f"SELECT count(*) {DEFAULT_NODES} AND sessions >= 2") == "3")
        seconds = time.monotonic() - started
    with release.pgbench("small", "--client=6", "--rate=20", "--file", write("small.sql", "SELECT * FROM nation WHERE n_nationkey = 1")):
        wait_until("one pod is left", lambda: len(release.pods("compute")) == 1)
    return f"the queue took compute from 1 pod to 3 in {seconds:.0f} s ({load.transactions} queries), and back to 1, without an error"


def zero(release: Release) -> str:
    psql = ["psql", "-XAtq", "--set=ON_ERROR_STOP=1"]
    with subprocess.Popen(psql, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as session:
        print(f"SET application_name = 'parked'; PREPARE lines AS {COUNT};", file=session.stdin, flush=True)
        wait_until("no compute pod is left", lambda: not release.pods("compute") and not release.pods("compute-etl"))
        release.sql("SELECT 1")
        expect("replicas after SELECT 1", kubectl("get", "deployment", "quire-compute", "-o", "jsonpath={.spec.replicas}"), "0")
        started = time.monotonic()
        output, _ = session.communicate("EXECUTE lines; SHOW application_name;", PATIENCE_SECONDS)
    seconds = time.monotonic() - started
    expect("the answers of the parked session", output.split(), [LINEITEMS, "parked"])
    expect("pods of the other group", release.pods("compute-etl"), [])
    return f"the proxies scaled to zero; an open session's next statement took {seconds:.1f} s"


def upgrade(release: Release) -> str:
    def images_of(component: str) -> set[str]:
        return {pod["spec"]["containers"][0]["image"] for pod in release.pods(component)}

    run("pgbench", "--initialize", "--scale=2")
    with (
        release.pgbench("open", "--client=4", "--rate=40", "--protocol=prepared") as staying,
        release.pgbench("new", "--rate=2", "--connect") as connecting,
    ):
        release.helm("upgrade", f"storage.image={images.QUIRE_NEXT}")
        expect("images of storage", images_of("storage"), {images.QUIRE_NEXT})
        # Harder than the manual's second step: storage restarts again, together with compute and proxies.
        release.helm("upgrade", f"image={images.QUIRE_NEXT}", "storage.podAnnotations.restart=again")
        wait_until("the old compute pods are gone", lambda: images_of("compute") == {images.QUIRE_NEXT})
        expect("images of the proxies, while the old ones linger", images_of("proxy"), {images.QUIRE, images.QUIRE_NEXT})
    transactions = staying.transactions + connecting.transactions
    expect("rows of pgbench_history", release.sql("SELECT count(*) FROM pgbench_history"), str(transactions))
    wait_until("the old proxies have left with their clients", lambda: images_of("proxy") == {images.QUIRE_NEXT})
    restarts = kubectl("get", "pods", "-o", "jsonpath={..restartCount}")
    expect("restarts of containers", set(restarts.split()), {"0"})
    return f"every pod was replaced under {transactions} transactions of TPC-B, and none failed"


def restore(release: Release) -> str:
    history = "SELECT count(*), sum(delta) FROM pgbench_history"
    before = release.sql(history)
    wait_until("all is archived", lambda: release.sql("SELECT max(archive_lag_ms) = 0 FROM quire_storage_nodes") == "t")
    release.add_storage_volumes("second")
    page = (ROOT / "docs/operating/kubernetes.md").read_text()
    commands = page.split("## Restore\n")[1].split("```sh\n")[1].split("```")[0]
    run("env", f"--chdir={ROOT}", "bash", "-euo", "pipefail", "-c", commands)
    wait_until("the service answers", lambda: release.sql("SELECT 1"))
    expect("pgbench_history", release.sql(history), before)
    expect("rows of lineitem", release.sql(COUNT), LINEITEMS)
    return "the manual's commands brought the database back on empty volumes"


ALL = [install, tpch, groups, cancel, console, scale_up, zero, upgrade, restore]
