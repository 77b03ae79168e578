"""Zero, a sync engine: zero-cache copies tables that clients are changing, and follows their rows and their schema into SQLite.

As a superuser it learns of the schema from its event triggers. As another role it is refused them, and follows only the rows: through
the proxy, across a failover, and without a new copy.
"""

import pathlib
import platform
from dataclasses import dataclass

from clients import node
from harness import HOST, Failed, Process, Shelf, expect, free_ports, output, wait_until

from . import shop
from .deployment import Application, Deployment, Scenario

PACKAGE = "@rocicorp/zero@1.14.0"
# Its own, that of its change streamer, and one for backups.
PORTS = 3
SCHEMA_CHANGES = [
    "ALTER TABLE customers ADD COLUMN town text DEFAULT 'Oslo', ADD COLUMN fax text",
    "ALTER TABLE customers RENAME COLUMN town TO city",
    "UPDATE customers SET city = 'Bergen' WHERE id = 1",
    "ALTER TABLE customers DROP COLUMN fax",
    # Zero must read the values of this default from the table.
    "ALTER TABLE customers ADD COLUMN code text DEFAULT md5(random()::text)",
    "CREATE INDEX orders_by_state ON orders (state)",
    "DROP INDEX orders_customer_id_placed_at_idx",
    "CREATE TABLE refunds (id int PRIMARY KEY, reason text); INSERT INTO refunds VALUES (1, 'late'), (2, NULL)",
]
NEW_VALUES = "SELECT id, city, code FROM customers ORDER BY id"
REFUNDS = "SELECT id, reason FROM refunds ORDER BY id"
# Each query of the source, with the query of the replica that gives the same lines.
LINES = {
    shop.CUSTOMER_LINES: "SELECT id, name, CAST(round(balance * 100) AS int), is_active FROM customers ORDER BY id",
    shop.ORDER_LINES: "SELECT id, customer_id, state, note, details ->> 'items', CAST(placed_at / 1000 AS int) FROM orders ORDER BY id",
}
CHANGED_SCHEMA_LINES = {
    NEW_VALUES: NEW_VALUES,
    REFUNDS: REFUNDS,
    "SELECT attname FROM pg_attribute WHERE attrelid = 'customers'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY 1": (
        "SELECT name FROM pragma_table_info('customers') WHERE name <> '_0_version' ORDER BY 1"
    ),
    "SELECT indexname FROM pg_indexes WHERE tablename = 'orders' ORDER BY 1": (
        "SELECT name FROM sqlite_master WHERE type = 'index' AND tbl_name = 'orders' ORDER BY 1"
    ),
}


@dataclass(frozen=True)
class Zero:
    deployment: Deployment
    packages: pathlib.Path

    @property
    def replica(self) -> pathlib.Path:
        return self.deployment.work / "replica.db"

    def start(self, user: str, **settings: str) -> Process:
        port = free_ports(PORTS)
        env = {
            "ZERO_UPSTREAM_DB": self.deployment.url(user=user),
            "ZERO_REPLICA_FILE": str(self.replica),
            "ZERO_PORT": str(port),
            "ZERO_ADMIN_PASSWORD": "unused",
            "ZERO_NUM_SYNC_WORKERS": "1",
            "ZERO_ENABLE_TELEMETRY": "false",
        }
        return self.deployment.start("zero-cache", ["node", self.packages / ".bin" / "zero-cache"], env | settings, f"http://{HOST}:{port}/")

    def read(self, query: str) -> list[str]:
        """Only Zero's own build of SQLite reads the replica's journal."""
        system = {"x86_64": "linux-x64", "aarch64": "linux-arm64"}[platform.machine()]
        shell = self.packages / "@rocicorp" / "zero-sqlite3" / "prebuilds" / system / "zero_sqlite3"
        return output(shell, "-readonly", "-list", "-noheader", self.replica, query).splitlines()

    def expect_replica(self, cache: Process, queries: dict[str, str]) -> None:
        """Waits until the replica equals the source, which no longer changes."""
        sources = {query: self.deployment.sql(source_query) for source_query, query in queries.items()}

        def is_equal_or_ended() -> bool:
            if cache.runs():
                for query, lines in sources.items():
                    shop.expect_same_lines(query, self.read(query), lines)
            return True

        wait_until("the replica equals the source", is_equal_or_ended, pause_seconds=1, tolerated=(Failed,))
        cache.require_running()
        expect("the copies that Zero has made", self.deployment.sql("SELECT count(*), max(rank) FROM zero_0.replicas"), ["1|1"])

    def has_event_triggers(self) -> bool:
        return self.deployment.sql('SELECT "ddlDetection" FROM zero_0."shardConfig"') == ["t"]


def packages(shelf: Shelf) -> pathlib.Path:
    return node.install(shelf, "zero", [PACKAGE]) / "node_modules"


def install(shelf: Shelf) -> Scenario:
    installed = packages(shelf)

    def scenario(deployment: Deployment) -> None:
        zero = Zero(deployment, installed)
        shop.create(deployment)
        with shop.changing(deployment) as clients:
            cache = zero.start(deployment.user)
            expect("whether Zero has event triggers", zero.has_event_triggers(), True)
            for change in SCHEMA_CHANGES:
                deployment.sql(change)
                clients.wait_for_commits()
        zero.expect_replica(cache, LINES | CHANGED_SCHEMA_LINES)

    return scenario


def install_for_failover(shelf: Shelf) -> Scenario:
    installed = packages(shelf)

    def scenario(deployment: Deployment) -> None:
        zero = Zero(deployment, installed)
        shop.create(deployment)
        # Only a superuser may publish a whole schema, as Zero does by default.
        deployment.sql(f"SET ROLE {shop.OWNER}; CREATE PUBLICATION shop FOR TABLE customers, orders")
        with shop.changing(deployment) as clients:
            cache = zero.start(shop.OWNER, ZERO_APP_PUBLICATIONS="shop")
            expect("whether Zero has event triggers", zero.has_event_triggers(), False)
            clients.wait_for_commits()
            deployment.fail_over()
        zero.expect_replica(cache, LINES)

    return scenario


# Zero ends the session by which it has held its slot during the copy, and may leave a stream by CopyFail.
OWN_ERRORS = '57P01|08P01 invalid standby message type "f"'
APPLICATION = Application(install, handled_errors=OWN_ERRORS)
ACROSS_FAILOVER = Application(
    install_for_failover,
    # A slot is in use until the cluster has noticed that its node is gone.
    handled_errors=f"42501 permission denied to create event trigger|55006 replication slot|{OWN_ERRORS}|{shop.FAILOVER_ERRORS}",
    # Such lines quote the database's errors, with their severities.
    harmless_log='"name":"PostgresError"',
    is_behind_proxy=True,
)
