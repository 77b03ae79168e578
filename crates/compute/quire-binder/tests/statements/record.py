#!/usr/bin/env python3
"""Writes PostgreSQL's answers into statements.txt: record.py postgres://… (needs psycopg 3; leaves the database as it was)."""

import sys
from pathlib import Path

import psycopg
from psycopg import pq

FILE = Path(__file__).with_name("statements.txt")
ANSWER = "    "


def answer(connection: psycopg.Connection, sql: str) -> str:
    """The error of a statement, or its result columns and parameters."""

    def type_name(oid: int, modifier: int) -> str:
        return str(connection.execute("SELECT format_type(%s::oid, %s)", (oid, modifier)).fetchall()[0][0])

    prepared = connection.pgconn.prepare(b"", sql.encode())
    if prepared.status != pq.ExecStatus.COMMAND_OK:
        fields = (pq.DiagnosticField.SQLSTATE, pq.DiagnosticField.STATEMENT_POSITION, pq.DiagnosticField.MESSAGE_PRIMARY)
        code, position, message = ((prepared.error_field(field) or b"0").decode() for field in fields)
        return f"{code} at {position}: {message}"
    found = connection.pgconn.describe_prepared(b"")
    columns = [f"{(found.fname(i) or b'').decode()} {type_name(found.ftype(i), found.fmod(i))}" for i in range(found.nfields)]
    parameters = [f"${i + 1} {type_name(found.param_type(i), -1)}" for i in range(found.nparams)]
    return "; ".join(columns + parameters)


def main() -> None:
    lines = []
    with psycopg.connect(sys.argv[1]) as connection, connection.transaction(force_rollback=True):
        for line in FILE.read_text().splitlines():
            if line.startswith(ANSWER):
                continue
            lines.append(line)
            if line.startswith("CREATE"):
                connection.execute(line.encode())
            elif line and not line.startswith("#"):
                with connection.transaction(force_rollback=True):
                    lines.append(ANSWER + answer(connection, line))
    FILE.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
