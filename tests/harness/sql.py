"""Sessions and statements, by psycopg and by psql."""

import time
from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

import psycopg

from .checks import Failed
from .processes import OUTPUT_SECONDS_MAX, output

Connection: TypeAlias = psycopg.Connection[tuple[Any, ...]]


def row(connection: Connection, query: str, *parameters: object) -> tuple[Any, ...]:
    found = connection.execute(query, parameters or None).fetchone()
    if found is None:
        raise Failed(f"no row: {query} {parameters}")
    return found


def psql(url: str, *statements: str, env: Mapping[str, str] | None = None, timeout: float = OUTPUT_SECONDS_MAX) -> list[str]:
    """Runs each text in a transaction of its own. Returns the rows of all, with | between their columns."""
    commands = [word for statement in statements for word in ("-c", statement)]
    return output("psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", url, *commands, env=env, timeout=timeout).splitlines()


def milliseconds(work: Callable[..., object], *arguments: object) -> float:
    began = time.perf_counter()
    work(*arguments)
    return (time.perf_counter() - began) * 1e3
