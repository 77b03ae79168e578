"""What an operator does, in order, and what must hold. Each step returns a line about what it saw."""

import json
import os
import signal
import subprocess
import time

from harness import Failed, expect

from . import addons, images
from .commands import PATIENCE_SECONDS, await_cluster, run
from .control import kubectl, write
from .release import NAMESPACE, Release

# The service sends half of them to the proxy that does not have the session.
CANCELS = 8
LINEITEMS = "600572"
COUNT = "SELECT count(*) FROM lineitem"
LARGE_QUERY = "SELECT count(DISTINCT l_comment) FROM lineitem"
SMALL_QUERY = "SELECT * FROM nation WHERE n_nationkey = 1"
PAGE_SERVERS = "SELECT count(*) FROM quire_nodes WHERE kind = 'pages'"
DEFAULT_NODES = "FROM quire_nodes WHERE kind = 'compute' AND node_group = 'default'"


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


def tpch_url(release: Release) -> str:
    return f"postgres://tpch:{release.password}@{os.environ['PGHOSTADDR']}:5432/quire"


def run_tpch(release: Release, log: str) -> None:
    """Runs the 22 queries. A wrong answer is a failure."""
    report = run(release.quire, "tpch", "run", "--url", tpch_url(release), "--warmup", "0", "--repeats", "1")
    (release.out / log).write_text(report)


def wait_for_archive(release: Release) -> None:
    await_cluster("all is archived", lambda: release.sql("SELECT max(archive_lag_ms) = 0 FROM quire_storage_nodes") == "t")


def install(release: Release) -> str:
    release.install()
    await_cluster("the service answers", lambda: release.sql("SELECT 1"))
    expect_refusal(release, "password=wrong", "password authentication failed")
    expect_refusal(release, "sslmode=disable", "no pg_hba.conf entry")
    expect("the proxy may scale its group", proxy_may("patch", "deployments/quire-compute", "--subresource=scale"), True)
    expect("the proxy may scale itself", proxy_may("patch", "deployments/quire-proxy", "--subresource=scale"), False)
    expect("the proxy may change its group's pods", proxy_may("patch", "deployments/quire-compute"), False)
    return "under Pod Security `restricted`; clients need TLS and the password"


def tpch(release: Release) -> str:
    release.sql(f"CREATE ROLE tpch LOGIN SUPERUSER PASSWORD '{release.password}'")
    run(release.quire, "tpch", "load", "--url", tpch_url(release), "--scale", "0.1")
    run_tpch(release, "tpch.log")
    return "the 22 answers at scale 0.1 are right"


def groups(release: Release) -> str:
    node = release.sql(f"SELECT node FROM quire_sessions, ({COUNT}) c WHERE pid = pg_backend_pid()", "options='-c quire.group=etl'")
    expect(f"{node} is of the group etl", node.startswith("quire-compute-etl-"), True)
    return f"a client of the group etl runs on {node}"


def cancel(release: Release) -> str:
    sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    for _ in range(CANCELS):
        with subprocess.Popen(["psql", "-Xc", "SELECT pg_sleep(30)"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as psql:
            await_cluster("the statement runs", lambda: release.sql(sleepers) == "1")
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
        await_cluster("three pods have sessions", lambda: release.sql(f"SELECT count(*) {DEFAULT_NODES} AND sessions >= 2") == "3")
        seconds = time.monotonic() - started
    with release.pgbench("small", "--client=6", "--rate=20", "--file", write("small.sql", SMALL_QUERY)):
        await_cluster("one pod is left", lambda: len(release.pods("compute")) == 1)
    return f"the queue took compute from 1 pod to 3 in {seconds:.0f} s ({load.transactions} queries), and back to 1, without an error"


def sessions(release: Release) -> str:
    # Five sessions a pod, of the default 500.
    release.helm("upgrade", "compute.targets.sessionsPercent=1")
    with release.pgbench("sessions", "--client=14", "--rate=20", "--file", write("small.sql", SMALL_QUERY)):
        await_cluster("three pods have sessions", lambda: release.sql(f"SELECT count(*) {DEFAULT_NODES} AND sessions >= 2") == "3")
    release.helm("upgrade", "compute.targets.sessionsPercent=0")
    return "14 sessions without a large query took compute to 3 pods"


def zero(release: Release) -> str:
    psql = ["psql", "-XAtq", "--set=ON_ERROR_STOP=1"]
    with subprocess.Popen(psql, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as session:
        print(f"SET application_name = 'parked'; PREPARE lines AS {COUNT};", file=session.stdin, flush=True)
        await_cluster("no compute pod is left", lambda: not release.pods("compute") and not release.pods("compute-etl"))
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
    # The locks of older releases do not survive a failover, so the manual tells clients to keep their retry loops.
    tries = f"--max-tries={10 if release.begins_older else 1}"
    with (
        release.pgbench("open", "--client=4", "--rate=40", "--protocol=prepared", tries) as staying,
        release.pgbench("new", "--rate=2", "--connect", tries) as connecting,
    ):
        release.helm("upgrade", f"storage.image={images.QUIRE_NEXT}")
        expect("images of storage", images_of("storage"), {images.QUIRE_NEXT})
        # Harder than the manual's second step: storage restarts again, together with compute and proxies.
        release.helm("upgrade", f"image={images.QUIRE_NEXT}", "storage.podAnnotations.restart=again")
        await_cluster("the old compute pods are gone", lambda: images_of("compute") == {images.QUIRE_NEXT})
        expect("images of the proxies, while the old ones linger", images_of("proxy"), {images.QUIRE, images.QUIRE_NEXT})
    transactions = staying.transactions + connecting.transactions
    expect("rows of pgbench_history", release.sql("SELECT count(*) FROM pgbench_history"), str(transactions))
    sums = (f"(SELECT sum({table[0]}balance) FROM pgbench_{table})" for table in ("accounts", "branches", "tellers"))
    deltas = release.sql("SELECT sum(delta) FROM pgbench_history")
    expect("sums of the balances", release.sql(f"SELECT {', '.join(sums)}").split("|"), [deltas] * 3)
    await_cluster("the old proxies have left with their clients", lambda: images_of("proxy") == {images.QUIRE_NEXT})
    restarts = kubectl("get", "pods", "-o", "jsonpath={..restartCount}")
    expect("restarts of containers", set(restarts.split()), {"0"})
    retried = staying.retried + connecting.retried
    return f"every pod was replaced under {transactions} transactions of TPC-B; {retried} were retried, and none failed"


def pages(release: Release) -> str:
    release.helm("upgrade", "pages.enabled=true")
    await_cluster("two page servers are listed", lambda: release.sql(PAGE_SERVERS) == "2")
    # Their successors have empty caches.
    kubectl("delete", "pods", "-l", "app.kubernetes.io/component=compute")
    run_tpch(release, "tpch-pages.log")
    served = [addons.gauge(pod, "quire_storage_page_bytes_total") or 0 for pod in release.pods("pages")]
    expect(f"both page servers have served pages ({served} bytes)", [size > 0 for size in served], [True, True])

    kubectl("delete", "pods", "-l", "app.kubernetes.io/component=compute")
    kubectl("delete", "pod", "quire-pages-0", "--now", "--wait=false")
    run_tpch(release, "tpch-pages-replaced.log")
    kubectl("rollout", "status", "statefulset/quire-pages", f"--timeout={PATIENCE_SECONDS}s")
    await_cluster("two page servers are listed again", lambda: release.sql(PAGE_SERVERS) == "2")
    return f"two page servers served {sum(served) >> 20} MiB; the 22 answers are right, also when one is replaced"


def admin(release: Release) -> str:
    release.helm("upgrade", "admin.pod.enabled=true")
    output = release.follow_manual("Admin commands")
    expect(f"the status shows a leader and the page servers ({output})", "leader" in output and "quire-pages-1" in output, True)
    expect(f"a node is left to upgrade ({output})", "upgrade node" in output, False)
    return "the manual's commands work in the admin pod"


def drill(release: Release) -> str:
    def succeeded_checks() -> list[str]:
        return [pod["metadata"]["name"] for pod in release.pods("verify") if pod["status"]["phase"] == "Succeeded"]

    wait_for_archive(release)
    storage = [pod["metadata"]["uid"] for pod in release.pods("storage")]
    in_job = release.follow_manual("Check the backup")
    in_storage_pod = kubectl("exec", "quire-storage-0", "--", "quire", "restore", "--dry-run")
    for output in (in_job, in_storage_pod):
        expect(f"the dry run has restored ({output})", "would have restored" in output and " 0 rows" not in output, True)

    release.helm("upgrade", "admin.verify.schedule=* * * * *")
    await_cluster("the scheduled check has succeeded", succeeded_checks)
    report = kubectl("logs", succeeded_checks()[0])
    expect(f"the check has read the archive ({report})", "a restore leads to any LSN" in report, True)
    release.helm("upgrade", "admin.verify.schedule=")
    expect("the storage pods", [pod["metadata"]["uid"] for pod in release.pods("storage")], storage)
    expect("rows of lineitem", release.sql(COUNT), LINEITEMS)
    return "a dry run works as a job and in a storage pod, and `admin verify` on a schedule"


def restore(release: Release) -> str:
    history = "SELECT count(*), sum(delta) FROM pgbench_history"
    before = release.sql(history)
    wait_for_archive(release)
    release.add_storage_volumes("second")
    release.follow_manual("Restore")
    await_cluster("the service answers", lambda: release.sql("SELECT 1"))
    expect("pgbench_history", release.sql(history), before)
    expect("rows of lineitem", release.sql(COUNT), LINEITEMS)
    return "the manual's commands brought the database back on empty volumes"


# The upgrade comes first, so that the other steps test the new program.
ALL = [install, upgrade, tpch, groups, cancel, console, scale_up, sessions, zero, pages, admin, drill, restore]
