"""Prometheus' postgres_exporter, as a member of pg_monitor: its counters rise by the transactions of four clients."""

import math

import psycopg
from harness import HOST, Metrics, Shelf, expect, free_ports, page, require, since, wait_until

from .deployment import CLIENTS, DATABASE, STEP_SECONDS_MAX, Application, Deployment, Scenario, each_client

PACKAGE = "prometheus-postgres-exporter"
COMMITS_PER_CLIENT = 50
ROLLBACKS_PER_CLIENT = 20
# PostgreSQL also counts a commit for each login and each visit of autovacuum, and counts those of the setup late.
OTHER_COMMITS_MAX = 20
# A new PostgreSQL without checksums has no values for these.
UNSET = {"pg_stat_database_checksum_failures", "pg_stat_database_checksum_last_failure", "pg_stat_database_stats_reset"}
# A session of PostgreSQL reports its counts when it ends; Quire's nodes tell each other within seconds.
COUNTING_SECONDS_MAX = 60


def transact(deployment: Deployment, client: int) -> None:
    with psycopg.connect(deployment.url()) as connection:
        for number in range(COMMITS_PER_CLIENT + ROLLBACKS_PER_CLIENT):
            # psycopg would follow the rollback of a prepared statement with DEALLOCATE, which is a transaction too.
            connection.execute("INSERT INTO visits VALUES (%s, %s)", [client, number], prepare=False)
            if number < COMMITS_PER_CLIENT:
                connection.commit()
            else:
                connection.rollback()


def scrape(url: str) -> Metrics:
    metrics = Metrics.of([page(url, STEP_SECONDS_MAX)])
    expect("pg_up", metrics.values("pg_up"), [1])
    expect("errors of the scrape", metrics.values("pg_exporter_last_scrape_error"), [0])
    expect("collectors that failed", [labels for name, labels, value in metrics.samples if name == "pg_scrape_collector_success" and not value], [])
    ours = [(name, value) for name, labels, value in metrics.samples if labels.get("datname") == DATABASE]
    expect("metrics of the database without a value", [name for name, value in ours if math.isnan(value) and name not in UNSET], [])
    return metrics


def install(shelf: Shelf) -> Scenario:
    program = shelf.debian_files([PACKAGE]) / "usr" / "bin" / PACKAGE

    def scenario(deployment: Deployment) -> None:
        deployment.sql("CREATE TABLE visits (client int, number int); CREATE ROLE prometheus LOGIN IN ROLE pg_monitor")
        # There the exporter's own transactions are counted.
        deployment.sql("CREATE DATABASE monitoring")
        address = f"{HOST}:{free_ports(1)}"
        env = {"DATA_SOURCE_NAME": deployment.url(user="prometheus", database="monitoring") + "?sslmode=disable"}
        exporter = deployment.start("exporter", [program, f"--web.listen-address={address}"], env, f"http://{address}/")
        url = f"http://{address}/metrics"
        before = scrape(url)

        each_client(lambda client: transact(deployment, client))
        commits, rollbacks = len(CLIENTS) * COMMITS_PER_CLIENT, len(CLIENTS) * ROLLBACKS_PER_CLIENT

        def counted() -> list[int]:
            now = scrape(url)
            return [since(before, now, f"pg_stat_database_xact_{end}", datname=DATABASE) for end in ("commit", "rollback")]

        def has_counted_all() -> bool:
            return all(map(int.__ge__, counted(), [commits, rollbacks]))

        wait_until("the counters show all transactions", has_counted_all, COUNTING_SECONDS_MAX, 1, details=counted)
        counted_commits, counted_rollbacks = counted()
        require(counted_commits <= commits + OTHER_COMMITS_MAX, f"{commits} commits were counted as {counted_commits}")
        expect("the rollbacks", counted_rollbacks, rollbacks)

        metrics = scrape(url)
        require(metrics.total("pg_database_size_bytes", datname=DATABASE) > 0, "the database has no size")
        expect("max_connections", metrics.values("pg_settings_max_connections"), [float(*deployment.sql("SHOW max_connections"))])
        expect("the exporter's complaints", [line for line in exporter.said().splitlines() if "level=error" in line], [])

    return scenario


APPLICATION = Application(install)
