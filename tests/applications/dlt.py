"""dlt with its source pg_replication: as a role that is no superuser, it copies two tables into DuckDB and follows them across a failover."""

from harness import Failed, Shelf, expect

from . import shop
from .deployment import PROGRAMS, Application, Deployment, Scenario

# The source needs psycopg2, which is no longer the default driver of SQLAlchemy 2.1.
PACKAGES = ["dlt[postgres,duckdb]==1.31.0", "sqlalchemy==2.0.59"]
SOURCE = "pg_replication"
SOURCE_NEEDED = f"no registry has its source {SOURCE}; give the folder of that name from a dlt project as PG_REPLICATION"
# Two ways to make the first copy: by tables that keep the slot's snapshot, and by reading under that snapshot.
SNAPSHOTS = ("table", "direct")


def install(shelf: Shelf) -> Scenario:
    source = shelf.sources.get(SOURCE)
    if not source or source.name != SOURCE or not (source / "__init__.py").exists():
        raise Failed(f"dlt: {SOURCE_NEEDED}")
    python = shelf.python("dlt", ["--no-compile", *PACKAGES])

    def scenario(deployment: Deployment) -> None:
        env = {
            "PYTHONPATH": str(source.parent),
            "DLT_DATA_DIR": str(deployment.work / "dlt"),
            "RUNTIME__DLTHUB_TELEMETRY": "false",
            # dlt asks for a password also where the server does not.
            "SOURCES__PG_REPLICATION__CREDENTIALS": deployment.url(user=f"{shop.OWNER}:unused"),
        }

        def run_pipelines(name: str, *arguments: str) -> None:
            deployment.run(name, [python, PROGRAMS / "dlt_pipelines.py", deployment.work, *arguments], env)

        shop.create(deployment)
        with shop.changing(deployment) as clients:
            run_pipelines("copy", "copy", *SNAPSHOTS)
            clients.wait_for_commits()
            run_pipelines("follow", "follow", *SNAPSHOTS)
            deployment.fail_over()
        run_pipelines("follow-again", "follow", *SNAPSHOTS)

        source_lines = deployment.sql(shop.CUSTOMER_LINES) + deployment.sql(shop.ORDER_LINES)
        for snapshot in SNAPSHOTS:
            lines = deployment.run(f"read-{snapshot}", [python, PROGRAMS / "dlt_destination.py", deployment.work / f"{snapshot}.duckdb"])
            shop.expect_same_lines(f"after a first copy by {snapshot}", lines.splitlines(), source_lines)
        expect("the slots", deployment.sql("SELECT slot_name FROM pg_replication_slots ORDER BY 1"), sorted(SNAPSHOTS))

    return scenario


APPLICATION = Application(install, handled_errors=shop.FAILOVER_ERRORS, is_behind_proxy=True)
