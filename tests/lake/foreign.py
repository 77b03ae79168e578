"""The part `foreign`: checks of foreign tables on one server, each in a bucket and in a folder."""

import argparse
from collections.abc import Callable
from functools import partial

import harness
from harness import Dev, parts, require

from .foreign_changes import damaged_files, found_keys, missing_files, new_files, one_partition, replaced_files
from .foreign_exports import exported_partitions, exported_rows
from .foreign_sessions import copies, other_database, other_role, time_zones
from .foreign_values import all_types, key_folders, large_row_groups, lying_bounds, other_columns
from .places import Place, Places, Visit, connect, places

Check = Callable[[Visit], None]
CHECKS: tuple[Check, ...] = (
    *(all_types, large_row_groups, other_columns, key_folders, lying_bounds),
    *(one_partition, new_files, found_keys, replaced_files, damaged_files, missing_files),
    *(other_role, other_database, time_zones, copies),
    *(exported_rows, exported_partitions),
)
PLACES = ("bucket", "folder")


def add_options(parser: argparse.ArgumentParser) -> None:
    names = [check.__name__ for check in CHECKS]
    harness.option(parser, "checks", names, nargs="+", choices=names, metavar="CHECK", help="of the part foreign")
    harness.option(parser, "places", list(PLACES), nargs="+", choices=PLACES, help="where these checks have their files")


def run_check(server: Dev, lake: Places, place: Place, check: Check) -> None:
    schema = f"{check.__name__}_in_{place.name}"
    with connect(server.url) as quire:
        quire.execute(f"CREATE SCHEMA {schema}; SET search_path = {schema}")
        check(Visit(server.url, quire, place, lake.store))
    server.require_running()


def foreign(args: argparse.Namespace) -> str:
    with places(args) as lake:
        flags = harness.lake_flags(args.work / "lake.toml", lake.locations())
        server = Dev(args.quire, args.work / "data", args.logs / "quire.log", *flags)
        server.env |= lake.store.env
        chosen = [place for place in (lake.bucket, lake.folder) if place.name in args.places]
        runs = {
            f"{check.__name__} in the {place.name}": partial(run_check, server, lake, place, check)
            for check in CHECKS
            for place in chosen
            if check.__name__ in args.checks
        }
        with server:
            with connect(server.url) as quire:
                for place in chosen:
                    harness.create_server(quire, place.name)
            failed = [name for name, run in runs.items() if not parts.passes(f"  {name}", run)]
    require(not failed, ", ".join(failed))
    require("panicked" not in server.said(), f"a panic is in {server.log}")
    return f"{len(runs)} checks"
