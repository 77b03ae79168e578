"""migra, which compares schemas: its statements turn one schema into another and back, and the rows stay."""

from harness import Shelf, expect, output, psql, require

from .deployment import PROGRAMS, Application, Deployment, Scenario

# migra imports pkg_resources, which later versions of setuptools lack.
PACKAGES = ["migra[pg]==3.0.1663481299", "setuptools==80.9.0"]
SCHEME = "postgresql+psycopg2"
# The exit status if the schemas differ.
DIFFERS = 2
ROWS = """
INSERT INTO shop.customers (name) VALUES ('Ada'), ('Bo');
INSERT INTO shop.orders (customer_id, total) VALUES (1, 10), (1, 20), (2, 5);
"""


def dump(url: str) -> list[str]:
    """A second opinion on whether two schemas are equal. The lines are sorted, because a new column comes last in its table."""
    lines = output("pg_dump", "--schema-only", "--dbname", url).splitlines()
    return sorted(line.rstrip(",") for line in lines if not line.startswith(("--", "\\")))


def install(shelf: Shelf) -> Scenario:
    program = [shelf.python("migra", ["--no-compile", *PACKAGES]).with_name("migra"), "--unsafe", "--with-privileges"]
    env = {"PYTHONWARNINGS": "ignore"}

    def scenario(deployment: Deployment) -> None:
        deployment.sql("CREATE ROLE analyst")
        for version in ("old", "new"):
            deployment.sql(f"CREATE DATABASE {version}_schema")
            psql(deployment.url(database=f"{version}_schema"), (PROGRAMS / f"migra_{version}.sql").read_text())
        deployment.sql((PROGRAMS / "migra_old.sql").read_text() + ROWS)

        for version in ("new", "old"):
            command = [*program, deployment.url(SCHEME), deployment.url(SCHEME, database=f"{version}_schema")]
            deployment.sql(deployment.start(f"to-{version}", command, env).ends(DIFFERS))
            expect(f"what still differs from the {version} schema", deployment.run(f"at-{version}", command, env), "")
            found, wanted = dump(deployment.url()), dump(deployment.url(database=f"{version}_schema"))
            require(found == wanted, f"the dump differs from that of the {version} schema: {sorted({*found} ^ {*wanted})}")
            expect("the rows", deployment.sql("SELECT name, spent::int FROM shop.spending ORDER BY 1"), ["Ada|30", "Bo|5"])

    return scenario


APPLICATION = Application(install)
