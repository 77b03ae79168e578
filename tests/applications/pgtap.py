"""pgTAP, a test framework in SQL, run by pg_prove: true assertions of each family pass, and false ones are reported with their reasons."""

import re

from harness import HOST, Shelf, expect

from .deployment import DATABASE, PROGRAMS, Application, Deployment, Scenario

PACKAGES = ["postgresql-15-pgtap", "libtap-parser-sourcehandler-pgtap-perl"]
# Quire installs no extensions from files, so the script is run as pgTAP's manual says for such servers.
SCRIPT = "usr/share/postgresql/15/extension/pgtap.sql"
REASONS = [
    "have: 2",
    "want: 3",
    "have: (1,Ada)",
    "want: (1,Eve)",
    "Missing columns:",
    "caught: 22012: division by zero",
    "Failed 4/5 subtests",
]


def install(shelf: Shelf) -> Scenario:
    files = shelf.debian_files(PACKAGES)

    def scenario(deployment: Deployment) -> None:
        deployment.run("install", ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", deployment.url(), "-f", files / SCRIPT])
        deployment.sql((PROGRAMS / "pgtap_schema.sql").read_text())
        prove = ["perl", "-I", files / "usr/share/perl5", files / "usr/bin/pg_prove", "--norc", "--verbose"]
        prove += ["--host", HOST, "--port", deployment.port, "--username", deployment.user, "--dbname", DATABASE]

        assertions = PROGRAMS / "pgtap_true.sql"
        [planned] = re.findall(r"plan\((\d+)\)", assertions.read_text())
        said = deployment.start("true", [*prove, assertions])
        said.until("its end", lambda: not said.runs())
        expect("the assertions that failed", re.findall(r"^not ok(?!.*# TODO).*(?:\n#.*)*", said.said(), re.MULTILINE), [])
        said.ends(0, f"Tests={planned},", "Result: PASS")

        deployment.start("functions", [*prove, "--runtests", "--schema", "tests"]).ends(0, "Tests=2,", "Result: PASS")
        expect("the customers after the tests' rollbacks", deployment.sql("SELECT name FROM shop.customers ORDER BY 1"), ["Ada", "Bo"])
        deployment.start("false", [*prove, PROGRAMS / "pgtap_false.sql"]).ends(1, *REASONS, "Result: FAIL")

    return scenario


APPLICATION = Application(install)
