"""SIGKILL of one of three compute nodes, under sessions that are idle, in a transaction, or writing all the time."""

import contextlib
import itertools
import time
from collections import Counter

import psycopg
from harness import Connection, Failed, row, summary, wait_until

from .stage import NODES, Stage, name
from .traffic import Repeated, node_of, repeated, seconds_until_even

WRITERS = 6
QUIET = 12
ROLLED_BACK = "40001"
UNKNOWN = "08007"
# How often the table may have a row, by what its client was told.
COPIES = {"acknowledged": (1,), ROLLED_BACK: (0,), UNKNOWN: (0, 1)}
INSERT = "INSERT INTO written VALUES (%s, %s)"
LISTED = "SELECT count(*) FROM quire_nodes WHERE kind = 'compute'"


class Session:
    """Numbers its writes, and keeps what it was told of each."""

    def __init__(self, number: int, connection: Connection) -> None:
        self.number, self.connection = number, connection
        self.node = ""
        self.outcomes: list[str] = []
        self.errors: list[str] = []

    def insert(self) -> None:
        self.connection.execute(INSERT, (self.number, len(self.outcomes)), prepare=True)

    def finish(self, *statements: str) -> None:
        """Runs these, of which one may be INSERT, and so ends a transaction."""
        try:
            for statement in statements:
                if statement == INSERT:
                    self.insert()
                else:
                    self.connection.execute(statement, prepare=False)
            self.outcomes.append("acknowledged")
        except psycopg.Error as error:
            if error.sqlstate not in (ROLLED_BACK, UNKNOWN):
                raise Failed(f"session {self.number} gets {error.sqlstate or 'no SQLSTATE'}: {error}") from error
            self.outcomes.append(str(error.sqlstate))
            self.errors.append(str(error.sqlstate))
            if self.connection.info.transaction_status != psycopg.pq.TransactionStatus.IDLE:
                # Not by `execute`, after which psycopg would drop its prepared statements.
                self.connection.pgconn.exec_(b"ROLLBACK")

    def write(self) -> None:
        self.finish(*(("BEGIN", INSERT, "COMMIT") if self.number % 2 else (INSERT,)))

    def set_state(self, turn: int) -> None:
        """A setting, a statement prepared in SQL, and one prepared by the protocol, which are new in each round."""
        self.connection.execute(f"SET lock_timeout = '{turn + 1}h'")
        self.connection.execute(f"PREPARE mine_{turn} AS SELECT {self.number}")
        self.check_state(turn)

    def check_state(self, turn: int) -> None:
        setting = self.connection.execute(f"SELECT current_setting('lock_timeout'), {turn}", prepare=True).fetchone()
        found = (setting, row(self.connection, f"EXECUTE mine_{turn}"))
        if found != ((f"{turn + 1}h", turn), (self.number,)):
            raise Failed(f"session {self.number}, which was on {self.node}, has {found}")


def kill_one(stage: Stage, turn: int, writers: list[Session], quiet: list[Session]) -> int:
    """Returns the node that it has killed."""
    for session in [*writers, *quiet]:
        session.node, session.errors = node_of(session.connection), []
    on = {node: [session for session in quiet if session.node == name(node)] for node in NODES}
    # One with writers, if it also has a session to stay idle and one to be in a transaction.
    node = max(NODES, key=lambda one: (len(on[one]) >= 2, sum(writer.node == name(one) for writer in writers)))
    in_transaction = [session for sessions in on.values() for session in sessions[::2]]
    with contextlib.ExitStack() as stack:
        threads: list[Repeated] = [stack.enter_context(repeated(f"writer {w.number}", w.write)) for w in writers]
        for thread in threads:
            thread.wait_for_step()
        time.sleep(stage.args.seconds / 5)
        for session in quiet:
            session.set_state(turn)
        for session in in_transaction:
            session.connection.execute("BEGIN")
            session.insert()
        stage.computes[node].kill()
        for session in in_transaction:
            session.finish("SELECT count(*) FROM written", "COMMIT")
        for session in quiet:
            session.check_state(turn)
        for thread in threads:
            thread.wait_for_step()
    for session in [*writers, *quiet]:
        allowed: list[list[str]] = [[]]
        if session.node == name(node) and session in in_transaction:
            allowed = [[ROLLED_BACK]]
        elif session.node == name(node) and session in writers:
            allowed = [[], [ROLLED_BACK], [UNKNOWN]]
        if session.errors not in allowed:
            where = f"session {session.number} on {session.node}, with {name(node)} killed"
            raise Failed(f"{where}, gets the errors {session.errors}; right would be one of {allowed}")
    return node


def check_rows(observer: Connection, sessions: list[Session]) -> None:
    """The table has no key, so a write that was repeated is there twice."""
    found = Counter(observer.execute("SELECT session, number FROM written"))
    for session in sessions:
        for number, outcome in enumerate(session.outcomes):
            if (copies := found.pop((session.number, number), 0)) not in COPIES[outcome]:
                raise Failed(f"write {number} of session {session.number} ({outcome}) is there {copies} times")
    if found:
        raise Failed(f"rows that nobody has written: {found}")


def kill(stage: Stage) -> str:
    with stage.serving(*NODES), contextlib.ExitStack() as stack:
        observer = stack.enter_context(stage.connect())
        observer.execute("CREATE TABLE written (session int, number int)")
        sessions = [Session(number, stack.enter_context(stage.connect())) for number in range(WRITERS + QUIET)]

        def use_all() -> None:
            """A session that has lost its node may get the next one only with a statement."""
            for session in sessions:
                session.connection.execute("SELECT count(*) FROM written WHERE false", prepare=False)

        for turn in range(stage.args.rounds):
            # While a killed node is listed, sessions try to move to it, and others take their places.
            wait_until("the killed node is no longer listed", lambda: row(observer, LISTED) == (len(NODES),))
            seconds_until_even(stage, observer, len(sessions) + 1, use_all)
            node = kill_one(stage, turn, sessions[:WRITERS], sessions[WRITERS:])
            check_rows(observer, sessions)
            stage.add(node)
    outcomes = Counter(itertools.chain.from_iterable(session.outcomes for session in sessions))
    return f"writes: {summary(outcomes)}; none lost, none doubled; idle sessions have kept their state"
