"""More sessions than one node takes wake a sleeping group at once. Each has to get its answer, whether more nodes come or not."""

import contextlib
import math
import resource
import selectors
import shlex
import statistics
import time
from collections import Counter

from harness import PATIENCE_SECONDS, Connection, require, row, running, summary
from psycopg import pq
from scaling.team import member

from .stage import NODES, Stage
from .traffic import repeated

# In the second, the sessions that were parked to make room need a node again.
ROUNDS = 2
ANSWERED = "answered"
LOOK_SECONDS = 0.05


class Orchestrator:
    """Starts as many nodes as the wake command has asked for, up to `nodes_max`. The command only writes QUIRE_NODES to a file."""

    def __init__(self, stage: Stage, nodes_max: int, cleanup: contextlib.ExitStack) -> None:
        self.requests = stage.work / "requests"
        self.requests.write_text("")
        flags = ["--max-connections", stage.args.max_connections]
        self.nodes = [member(stage, "default", f"crowd-{node + 1}-of-{nodes_max}", *flags) for node in range(nodes_max)]
        cleanup.enter_context(running(*self.nodes))

    def proxy_flags(self) -> tuple[str, ...]:
        wake = f'echo "$QUIRE_NODES" >>{shlex.quote(str(self.requests))}'
        return ("--wake-command", wake, "--sleep-command", "true", "--sleep-after", "0s")

    def wanted(self) -> int:
        return max(map(int, self.requests.read_text().split()), default=0)

    def start_wanted(self) -> None:
        for node in self.nodes[: self.wanted()]:
            if not node.child:
                node.launch()
            node.require_running()


def outcome(result: pq.abc.PGresult, number: int) -> str:
    if result.status != pq.ExecStatus.TUPLES_OK:
        fields = (result.error_field(field) or b"" for field in (pq.DiagnosticField.SQLSTATE, pq.DiagnosticField.MESSAGE_PRIMARY))
        return b" ".join(fields).decode()
    return ANSWERED if result.ntuples == 1 and result.get_value(0, 0) == str(number).encode() else "wrong answers"


def ask_all(sessions: list[Connection]) -> list[float]:
    """Sends a statement in each session before it reads any answer. Returns the seconds until each answer."""
    began, seconds, outcomes = time.monotonic(), list[float](), Counter[str]()
    with selectors.DefaultSelector() as selector:
        for number, session in enumerate(sessions):
            session.pgconn.send_query(f"UPDATE crowd SET n = n + 1 WHERE id = {number} RETURNING id".encode())
            selector.register(session.pgconn.socket, selectors.EVENT_READ, number)
        while selector.get_map() and (ready := selector.select(began + PATIENCE_SECONDS - time.monotonic())):
            for key, _ in ready:
                connection = sessions[key.data].pgconn
                connection.consume_input()
                while not connection.is_busy():
                    if (result := connection.get_result()) is None:
                        selector.unregister(key.fd)
                        seconds.append(time.monotonic() - began)
                        break
                    outcomes[outcome(result, key.data)] += 1
        outcomes += Counter({f"without an answer after {PATIENCE_SECONDS} s": len(selector.get_map())})
    require(outcomes == {ANSWERED: len(sessions)}, f"of {len(sessions):,} sessions: {summary(outcomes)}")
    return seconds


def wake_by_crowd(stage: Stage, nodes_max: int, nodes_needed: int) -> str:
    with contextlib.ExitStack() as stack:
        orchestrator = Orchestrator(stage, nodes_max, stack)
        stack.enter_context(stage.serving(proxy_flags=orchestrator.proxy_flags()))
        sessions = [stack.enter_context(contextlib.closing(stage.connect())) for _ in range(stage.args.sessions)]
        require(not orchestrator.wanted(), "connecting has woken the group")
        with repeated("the orchestrator", orchestrator.start_wanted, LOOK_SECONDS):
            rounds = [ask_all(sessions) for _ in range(ROUNDS)]
        wanted = orchestrator.wanted()
    require(wanted >= nodes_needed, f"the proxy has asked for {wanted} nodes, and its sessions need {nodes_needed}")
    times = "; then ".join(f"median {statistics.median(seconds):.1f} s, last {max(seconds):.1f} s" for seconds in rounds)
    return f"{wanted} nodes asked for, {min(wanted, nodes_max)} started: {times}"


def crowd(stage: Stage) -> str:
    # The proxy inherits the limit, and has two sockets for each session.
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    count = stage.args.sessions
    needed = math.ceil(count / stage.args.max_connections)

    with stage.serving(NODES[0]), stage.connect() as connection:
        connection.execute("CREATE TABLE crowd (id int PRIMARY KEY, n int)")
        connection.execute(f"INSERT INTO crowd SELECT i, 0 FROM generate_series(0, {count - 1}) i")
    # Twice what is needed leaves the proxy room to ask for more.
    lines = [wake_by_crowd(stage, nodes_max, needed) for nodes_max in (2 * needed, 1)]
    with stage.serving(NODES[0]), stage.connect() as connection:
        found, expected = row(connection, "SELECT min(n), max(n) FROM crowd"), ROUNDS * len(lines)
    require(found == (expected, expected), f"each row should have been updated {expected} times; the least and most are {found}")
    return "\n".join([f"each of {count:,} sessions has got its answers from nodes with {stage.args.max_connections} connections", *lines])
