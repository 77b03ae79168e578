"""The parts of `make compatibility`."""

import harness
from harness import parts

from .dumps import pagila
from .migrations import FEATURES, adventureworks, features
from .regress import FILES, regress

if __name__ == "__main__":
    parser = parts.parser("compatibility", __doc__)
    harness.option(parser, "pg18", None, type=harness.path, help="the folder above bin/ of PostgreSQL 18, instead of conda-forge's package")
    harness.option(parser, "regress", None, type=harness.path, help="src/test/regress of PostgreSQL 18, instead of Debian's source package")
    harness.option(parser, "files", FILES, nargs="+", help="the regression files to run")
    harness.option(parser, "strict-sql", "off", choices=["on", "off"], help="quire.strict_sql for the regression files")
    harness.option(parser, "features", sorted(FEATURES), nargs="+", choices=sorted(FEATURES), help="the schemas to migrate")
    harness.option(parser, "pagila", [], type=harness.path, nargs="+", help="Pagila's scripts for psql: the schema, then the data")
    harness.option(parser, "adventureworks", [], type=harness.path, nargs="+", help="the scripts for psql that load AdventureWorks")
    harness.option(parser, "skip-unsupported", "off", choices=["on", "off"], help="whether AdventureWorks may lose views and functions")
    harness.option(parser, "timeout", 600.0, type=float, help="seconds after which a wait has failed")
    parts.run(parser, regress, features, pagila, adventureworks)
