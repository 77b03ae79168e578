"""What the proxy costs of pgbench's rate, beside PgBouncer before the same compute node."""

import os
import shutil
import statistics

import pgbench
from harness import Failed, Process, free_ports
from pairs import alternately

from .stage import NODES, Stage, url

CLIENTS = 32
SCRIPTS = ("tpcb-like", "select-only")
# The aim. A miss is reported and fails nothing, like one of benches/pgbench.py.
COST_MAX = 0.15

# A connection to the node for each client, as the proxy has. Only in this mode does PgBouncer 1.18 allow prepared statements.
PGBOUNCER = """\
[databases]
quire = host=127.0.0.1 port={node_port} user=quire
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = any
pool_mode = session
default_pool_size = {clients}
log_connections = 0
log_disconnections = 0
"""


def pgbouncer(stage: Stage, port: int) -> Process:
    program = shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin")
    if not program:
        raise Failed("there is no PgBouncer: apt-get install pgbouncer; its service is not needed")
    settings = stage.work / "pgbouncer.ini"
    settings.write_text(PGBOUNCER.format(node_port=stage.compute.port, port=port, clients=CLIENTS))
    # It refuses to run as root.
    user = ["--user", "nobody"] if os.geteuid() == 0 else []
    return Process("PgBouncer", stage.args.logs / "pgbouncer.log", [program, *user, settings])


def rate(system: pgbench.System, script: str, seconds: int) -> float:
    # The other two write to the same tables.
    system.sums = system.read_sums()
    return system.rate(script, CLIENTS, seconds)


def compare(stage: Stage, systems: list[pgbench.System], script: str) -> str:
    rates = list(alternately(stage.args.rounds, systems, lambda system: rate(system, script, stage.args.seconds)).values())
    parts, medians = [f"directly {statistics.median(rates[0]):,.0f} tps"], []
    for system, through in zip(systems[1:], rates[1:], strict=True):
        costs = [1 - one / direct for one, direct in zip(through, rates[0], strict=True)]
        medians.append(statistics.median(costs))
        parts.append(f"{system.name} costs {medians[-1]:.0%} ({min(costs):.0%} to {max(costs):.0%})")
    ours, theirs = medians
    return f"{script}: {', '.join(parts)}: aim {'met' if ours <= min(COST_MAX, theirs) else 'MISSED'}"


def cost(stage: Stage) -> str:
    with stage.serving(NODES[0]):
        port = free_ports(1)
        with pgbouncer(stage, port) as bouncer:
            bouncer.says("process up")
            ways = {"the proxy": stage.proxy_url, "PgBouncer": url(port)}
            systems = [stage.bank, *(pgbench.System(way, at) for way, at in ways.items())]
            lines = [compare(stage, systems, script) for script in SCRIPTS]
    return "\n".join([f"{CLIENTS} clients, medians of {stage.args.rounds} rounds of {stage.args.seconds} s", *lines])
