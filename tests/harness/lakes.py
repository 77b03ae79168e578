"""The locations of a lake: the operator's file that names them, and the foreign servers by which SQL reaches them."""

import json
import pathlib
from collections.abc import Mapping

import psycopg

from .checks import wait_until
from .sql import Connection

Locations = Mapping[str, Mapping[str, str | bool]]


def lake_flags(file: pathlib.Path, locations: Locations) -> list[str]:
    """Writes the file, and returns the flags that give it to a node."""
    lines = []
    for name, settings in locations.items():
        lines += [f"[{name}]", *(f"{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in settings.items())]
    file.write_text("\n".join(lines) + "\n")
    return ["--lake-file", str(file)]


def create_server(connection: Connection, location: str) -> None:
    """The server gets the location's name. A new log may take some seconds to reach the level that has servers."""
    statement = f"CREATE SERVER {location} FOREIGN DATA WRAPPER lake OPTIONS (location '{location}')"
    wait_until("the level rises", lambda: connection.execute(statement), tolerated=(psycopg.errors.ObjectNotInPrerequisiteState,))
