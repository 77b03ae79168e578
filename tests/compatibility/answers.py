"""The answers of PostgreSQL and of Quire to the same statement."""

import contextlib
import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass

from clients.regress.script import Statement
from clients.regress.session import Session
from psycopg import pq

EXPLAIN = re.compile(r"explain\b", re.IGNORECASE)
# The server's own notices in the files whose notices are compared.
SERVER_NOTICE = re.compile(r"^drop cascades to|, skipping$|has no indexes")


class TaggedSession(Session):
    """Its answers have the command tag after the rows. A plan is a matter of each server, so EXPLAIN answers only with its tag."""

    def collect_raised(self) -> list[str]:
        """Gives a list that grows by the text of each notice that a function raises from now on."""
        raised: list[str] = []

        def collect(notice: pq.PGresult) -> None:
            text = (notice.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or b"").decode()
            if not SERVER_NOTICE.search(text):
                raised.append(text)

        self.connection.notice_handler = collect
        return raised

    def shown(self, result: pq.PGresult, query: str) -> str:
        tag = (result.command_status or b"").decode()
        return tag if EXPLAIN.match(query) else f"{super().shown(result, query)}\n{tag}"


@dataclass(frozen=True)
class Answer:
    compared: str
    # The text of an error is shown, but not compared.
    error: str

    def __str__(self) -> str:
        return textwrap.indent(self.error or self.compared, "    ")


@dataclass(frozen=True)
class Answers:
    statement: Statement
    postgres: Answer
    quire: Answer

    @property
    def match(self) -> bool:
        return self.postgres.compared == self.quire.compared

    def __str__(self) -> str:
        return f"{self.statement.text};\n  PostgreSQL:\n{self.postgres}\n  Quire:\n{self.quire}"


class Pair:
    def __init__(self, postgres_url: str, quire_url: str) -> None:
        self.sessions = TaggedSession(postgres_url), TaggedSession(quire_url)
        # Whether the notices that functions raise count, in any order.
        self.compares_notices = False

    def run(self, statement: Statement) -> Answers:
        postgres, quire = (self.answer(session, statement) for session in self.sessions)
        return Answers(statement, postgres, quire)

    def answer(self, session: TaggedSession, statement: Statement) -> Answer:
        raised = session.collect_raised() if self.compares_notices else []
        compared, error, _ = session.run(statement)
        return Answer("\n".join([*sorted(raised), compared]), error)


@contextlib.contextmanager
def connected(postgres_url: str, quire_url: str) -> Iterator[Pair]:
    pair = Pair(postgres_url, quire_url)
    try:
        yield pair
    finally:
        for session in pair.sessions:
            session.connection.finish()
