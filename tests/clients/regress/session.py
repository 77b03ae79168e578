"""A connection that runs the statements of a script, and gives each answer as a text that can be compared."""

import pathlib
import re
import select
import sys
import time
from collections.abc import Iterator

from psycopg import pq

from .script import Statement

# The slowest takes a second on PostgreSQL.
ANSWER_SECONDS_MAX = 30.0
# As pg_regress sets them. The server ends what takes too long before we give it up.
SETTINGS = {
    "PGTZ": "America/Los_Angeles",
    "PGDATESTYLE": "Postgres, MDY",
    "PGOPTIONS": "-c intervalstyle=postgres_verbose -c statement_timeout=20000",
}
# COPY with a file of the server: both servers get and give these rows through the client.
FILE = re.compile(r"(?P<copy>^copy\b.*?\b(?P<direction>from|to)\s+)'(?P<name>[^']*/(?:data|results)/[^']*)'", re.IGNORECASE | re.DOTALL)
Status = pq.ExecStatus


class Silent(Exception):
    """No answer in time."""


class Session:
    """A connection that is made anew when the server has ended it or does not answer. `files` is what COPY … TO has written."""

    def __init__(self, url: str = "") -> None:
        self.url = url
        self.files: dict[str, str] = {}
        self.connect()

    def connect(self) -> None:
        self.connection = pq.PGconn.connect(self.url.encode())
        if self.connection.status != pq.ConnStatus.OK:
            sys.exit(f"no connection: {self.connection.error_message.decode()}")
        self.connection.notice_handler = None

    def run(self, statement: Statement) -> tuple[str, str, dict[str, str]]:
        """The answer, the words of an error, and the last row by its columns' names."""
        text, rows, file = statement.text, list(statement.rows), FILE.search(statement.text)
        if file:
            text = f"{file['copy']}{'STDIN' if file['direction'].lower() == 'from' else 'STDOUT'}{text[file.end() :]}"
            rows.append(self.files.get(file["name"]) or read(file["name"]))
        answers, error, row = [], "", {}
        try:
            for result in self.results(text, rows):
                if result.status == Status.FATAL_ERROR:
                    code = (result.error_field(pq.DiagnosticField.SQLSTATE) or b"lost").decode()
                    error = f"error: {code} {result.error_message.decode(errors='replace').strip()}"
                    answers.append(f"SQLSTATE {code}")
                elif result.status == Status.TUPLES_OK:
                    answers.append(self.shown(result, text))
                    row = first_row(result)
                else:
                    answers.append((result.command_status or b"").decode())
        except Silent:
            answers, error = ["silence"], f"error: no answer after {ANSWER_SECONDS_MAX:.0f} s"
            self.connect()
        if self.connection.status != pq.ConnStatus.OK:
            self.connect()
        if self.copied:
            answers.append(self.copied)
            if file:
                self.files[file["name"]] = self.copied
        return "\n".join(answers), error, row

    def shown(self, result: pq.PGresult, query: str) -> str:
        return table(result, is_ordered(query))

    def results(self, text: str, rows: list[str]) -> Iterator[pq.PGresult]:
        """All but those that say that COPY begins."""
        self.copied = ""
        self.connection.send_query(text.encode())
        while result := self.next_result():
            if result.status == Status.COPY_IN:
                self.connection.put_copy_data((rows.pop(0) if rows else "").encode())
                self.connection.put_copy_end()
            elif result.status == Status.COPY_OUT:
                self.copied += "".join(self.copy_out())
            else:
                yield result

    def next_result(self) -> pq.PGresult | None:
        deadline = time.monotonic() + ANSWER_SECONDS_MAX
        self.connection.flush()
        while self.connection.is_busy():
            if not select.select([self.connection.socket], [], [], max(deadline - time.monotonic(), 0))[0]:
                raise Silent
            self.connection.consume_input()
        return self.connection.get_result()

    def copy_out(self) -> Iterator[str]:
        while True:
            length, data = self.connection.get_copy_data(0)
            if length < 0:
                return
            yield bytes(data).decode(errors="replace")


def read(name: str) -> str:
    path = pathlib.Path(name)
    return path.read_text(encoding="utf-8") if path.is_file() else ""


def is_ordered(query: str) -> bool:
    """Whether its own ORDER BY, and not one in parentheses, says how its rows come."""
    text = re.sub(r"'(?:[^']|'')*'|\"[^\"]*\"", "", query.lower())
    while (outer := re.sub(r"\([^()]*\)", "", text)) != text:
        text = outer
    return re.search(r"\border\s+by\b", text) is not None


def cells(result: pq.PGresult, row: int) -> list[str]:
    values = (result.get_value(row, column) for column in range(result.nfields))
    return ["NULL" if value is None else value.decode(errors="replace") for value in values]


def names(result: pq.PGresult) -> list[str]:
    return [(result.fname(column) or b"").decode() for column in range(result.nfields)]


def first_row(result: pq.PGresult) -> dict[str, str]:
    return dict(zip(names(result), cells(result, 0), strict=True)) if result.ntuples else {}


def table(result: pq.PGresult, is_ordered: bool) -> str:
    """Rows in any order where the statement asks for none."""
    rows = [" | ".join(cells(result, row)) for row in range(result.ntuples)]
    return "\n".join([" | ".join(names(result)), *(rows if is_ordered else sorted(rows))])
