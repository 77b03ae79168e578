"""The parts of `make compatibility`. Each flag can be a variable of the environment, too, as FILES=merge is --files merge."""

import pathlib
import sys

import harness
from clients.servers import Failed
from harness import parts

from .dumps import pagila
from .migrations import FEATURES, adventureworks, features
from .regress import FILES, regress


def path(text: str) -> pathlib.Path:
    return pathlib.Path(text).resolve()


def main() -> None:
    parser = parts.parser("compatibility", __doc__)
    parser.add_argument("--packages", type=path, required=True, help="where PostgreSQL's source package is unpacked")
    harness.option(parser, "pg18", None, type=path, help="the folder above bin/ of PostgreSQL 18, instead of conda-forge's package")
    harness.option(parser, "regress", None, type=path, help="src/test/regress of PostgreSQL 18, instead of Debian's source package")
    harness.option(parser, "files", FILES, nargs="+", help="the regression files to run")
    harness.option(parser, "strict-sql", "off", choices=["on", "off"], help="quire.strict_sql for the regression files")
    harness.option(parser, "features", sorted(FEATURES), nargs="+", choices=sorted(FEATURES), help="the schemas to migrate")
    harness.option(parser, "pagila", [], type=path, nargs="+", help="Pagila's scripts for psql: the schema, then the data")
    harness.option(parser, "adventureworks", [], type=path, nargs="+", help="the scripts for psql that load AdventureWorks")
    harness.option(parser, "skip-unsupported", "off", choices=["on", "off"], help="whether AdventureWorks may lose views and functions")
    harness.option(parser, "timeout", 600.0, type=float, help="seconds after which a wait has failed")
    parts.run(parser, regress, features, pagila, adventureworks)


if __name__ == "__main__":
    try:
        main()
    except Failed as error:
        sys.exit(f"compatibility: {error}")
