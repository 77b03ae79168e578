"""pgAdmin 4, an administration tool: each tab of each object in its tree is opened; then four query tools read and change rows."""

import dataclasses
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from harness import HOST, Failed, Shelf, expect, free_ports, wait_until

from .api import Api, cookie_opener
from .deployment import CLIENTS, DATABASE, PROGRAMS, STEP_SECONDS_MAX, Application, Deployment, Scenario, each_client

PACKAGE = "pgadmin4==9.18"
CONFIGURATION = """
SERVER_MODE = False
DATA_DIR = {data!r}
DEFAULT_SERVER = {host!r}
DEFAULT_SERVER_PORT = {port}
MASTER_PASSWORD_REQUIRED = False
USE_OS_SECRET_STORAGE = False
UPGRADE_CHECK_ENABLED = False
AUTO_DISCOVER_SERVERS = False
LLM_ENABLED = False
"""
# By kind and label, objects that the tree must have, with a part of what their SQL tab must show.
OBJECTS = {
    ("database", DATABASE): f"CREATE DATABASE {DATABASE}",
    ("role", "clerk"): "NOLOGIN",
    ("tablespace", "pg_default"): "ALTER TABLESPACE pg_default",
    ("extension", "citext"): "CREATE EXTENSION IF NOT EXISTS citext",
    ("language", "plpgsql"): "LANGUAGE plpgsql",
    ("schema", "shop"): "CREATE SCHEMA IF NOT EXISTS shop",
    ("collation", "bytewise"): "LC_COLLATE = 'C'",
    ("fts_dictionary", "words"): "TEMPLATE = simple",
    ("fts_configuration", "prose"): "ADD MAPPING FOR asciiword WITH english_stem",
    ("type", "state"): "('open', 'paid')",
    ("type", "address"): "zip integer",
    ("type", "span"): "SUBTYPE=float8",
    ("domain", "price"): "AS numeric(10,2)",
    ("domain_constraints", "not_negative"): "CHECK (VALUE >= 0::numeric)",
    ("sequence", "tickets"): "INCREMENT 5",
    ("table", "customers"): "id integer NOT NULL GENERATED ALWAYS AS IDENTITY",
    ("table", "orders"): "GRANT SELECT ON TABLE shop.orders TO clerk",
    ("table", "visits"): "PARTITION BY RANGE (day)",
    ("partition", "visits_2030"): "FOR VALUES FROM ('2030-01-01') TO ('2031-01-01')",
    ("column", "weight"): "GENERATED ALWAYS AS ((items * 2)) STORED",
    ("primary_key", "orders_pkey"): "PRIMARY KEY (id)",
    ("unique_constraint", "one_name"): "UNIQUE (name)",
    ("foreign_key", "of_customer"): "ON DELETE CASCADE",
    ("check_constraint", "some_items"): "CHECK (items > 0)",
    ("exclusion_constraint", "one_van"): "delivery WITH &&",
    ("index", "open_orders"): "(customer DESC NULLS FIRST)",
    ("row_security_policy", "small_orders"): "USING ((items < 10))",
    ("trigger", "touched"): "EXECUTE FUNCTION shop.touch()",
    ("view", "names"): "FROM shop.customers",
    ("rule", "_RETURN"): "ON SELECT TO shop.names",
    ("mview", "totals"): "GROUP BY",
    ("function", "add(a integer, b integer)"): "b integer DEFAULT 1",
    ("aggregate", "add_all(integer)"): "SFUNC = shop.add",
    ("procedure", "pay(IN wanted integer)"): "SET state = 'paid'",
    ("trigger_function", "touch()"): "NEW.changed = now()",
}
# The kinds that have the tab Statistics.
WITH_STATISTICS = {
    *("database", "tablespace", "table", "partition", "column", "index", "primary_key", "unique_constraint", "exclusion_constraint"),
    *("mview", "sequence", "function", "procedure", "trigger_function"),
}
# Of these kinds only one object is opened. The others are the server's own, and have thousands of objects below them.
OPENED = {"database": DATABASE, "schema": "shop", "role": "clerk", "catalog": None}
DASHBOARDS = ["activity", "locks", "prepared"]
CHARTS = "session_stats,tps_stats,ti_stats,to_stats,bio_stats"


@dataclass(frozen=True)
class Node:
    """An object or a folder of the tree. `parents` has the ids of the objects above it, as pgAdmin's URLs take them."""

    kind: str
    label: str
    id: int
    parents: tuple[int, ...]
    has_children: bool = True

    @property
    def is_folder(self) -> bool:
        return self.kind.startswith("coll-")

    def path(self, tab: str) -> str:
        if self.kind == "partition" and tab in ("stats", "dependency", "dependent"):
            return Node("table", self.label, self.id, self.parents[:-1]).path(tab)
        ids = [*self.parents, "" if self.is_folder else self.id]
        return f"/browser/{self.kind.removeprefix('coll-')}/{tab}/{'/'.join(map(str, ids))}"

    def child(self, data: dict[str, Any]) -> "Node":
        parents = self.parents if self.is_folder else (*self.parents, self.id)
        if self.kind == "partition":
            # Below a partition, the partition stands in the place of its table.
            parents = (*self.parents[:-1], self.id)
        elif self.kind == "trigger":
            # Its function belongs to the schema.
            parents = self.parents[:-1]
        return Node(data["_type"], data["label"], data["_id"], parents, data["inode"])


def open_session(url: str) -> Api:
    api = Api(url, opener=cookie_opener())
    api.send("GET", "/browser/")
    [token] = re.findall(r"\['csrf_token'\] = '(.+?)'", api.send("GET", "/browser/js/utils.js"))
    return dataclasses.replace(api, headers={"X-pgA-CSRFToken": token})


def register(api: Api, deployment: Deployment) -> Node:
    [group] = api.get("/browser/nodes/")["data"]
    server = {"name": "server", "gid": group["_id"], "host": HOST, "port": deployment.port, "db": DATABASE, "username": deployment.user}
    node = api.post(f"/browser/server/obj/{group['_id']}/", {**server, "role": None, "connect_now": False, "connection_params": []})["node"]
    return Node("server", "server", node["_id"], (group["_id"],))


def connect(api: Api, node: Node) -> None:
    expect(f"the connection to the {node.kind}", api.post(node.path("connect"), {"password": "the server asks for none"})["data"]["connected"], True)


class Browser:
    """Opens the tree. It goes on after a failed request, so that one run names all of them."""

    def __init__(self, api: Api) -> None:
        self.api = api
        self.failures: list[str] = []
        self.sql: dict[tuple[str, str], str] = {}

    def show(self, node: Node, tab: str) -> Any:
        try:
            return self.api.get(node.path(tab))
        except Failed as error:
            self.failures.append(f"{node.kind} {node.label}: {error}")
            return None

    def below(self, node: Node) -> Iterator[Node]:
        response = self.show(node, "nodes" if node.is_folder else "children")
        for child in map(node.child, response["data"] if response else []):
            if OPENED.get(child.kind, child.label) == child.label:
                yield child
                if child.has_children:
                    yield from self.below(child)

    def open_tabs(self, node: Node) -> None:
        self.show(node, "obj")
        if node.is_folder:
            return
        self.sql[node.kind, node.label] = self.show(node, "sql") or ""
        if node.kind in WITH_STATISTICS:
            self.show(node, "stats")
        if node.kind != "aggregate":
            self.show(node, "dependency")
            self.show(node, "dependent")


def browse(api: Api, server: Node) -> dict[tuple[str, str], Node]:
    browser, nodes = Browser(api), {}
    for node in browser.below(server):
        nodes[node.kind, node.label] = node
        browser.open_tabs(node)
    for key, part in OBJECTS.items():
        if part not in browser.sql.get(key, ""):
            browser.failures.append(f"the SQL of {key}: expected {part!r} in {browser.sql.get(key)!r}")
    if browser.failures:
        raise Failed("\n".join(browser.failures))
    return nodes


def watch(api: Api, server: Node, database: Node) -> None:
    for ids in (server.id, f"{server.id}/{database.id}"):
        expect("the charts", sorted(api.get(f"/dashboard/dashboard_stats/{ids}?chart_names={CHARTS}")), sorted(CHARTS.split(",")))
        for dashboard in DASHBOARDS:
            api.get(f"/dashboard/{dashboard}/{ids}")
    expect("the settings have work_mem", "work_mem" in [row["name"] for row in api.get(f"/dashboard/config/{server.id}")], True)
    found = api.get(f"/search_objects/search/{server.id}/{database.id}?text=one_&type=all")["data"]
    hits = sorted((hit["type"], hit["name"]) for hit in found if hit["name"].startswith("one_"))
    expect("the hits of a search", hits, [("exclusion_constraint", "one_van"), ("unique_constraint", "one_name")])


def result(api: Api, tool: int) -> dict[str, Any]:
    """Waits for the statement that runs in a query tool."""
    response: dict[str, Any] = {}

    def has_ended() -> bool:
        response.update(api.get(f"/sqleditor/poll/{tool}")["data"])
        return response["status"] != "Busy"

    wait_until("the end of a query", has_ended, STEP_SECONDS_MAX, 0.5)
    expect(f"the status of the result {response['result']}", response["status"], "Success")
    return response


def query(url: str, server: Node, database: Node, client: int) -> None:
    api, tool = open_session(url), client + 1
    connect(api, server)
    api.post(f"/sqleditor/initialize/sqleditor/{tool}/{server.parents[0]}/{server.id}/{database.id}", {"dbname": DATABASE})

    def run(sql: str) -> dict[str, Any]:
        api.post(f"/sqleditor/query_tool/start/{tool}", {"sql": sql, "explain_plan": None})
        return result(api, tool)

    expect("the message of an INSERT", run(f"INSERT INTO shop.customers (name) VALUES ('client {client}')")["result"], "INSERT 0 1")
    totals = run("SELECT name, sum(total) FROM shop.customers c JOIN shop.orders o ON o.customer = c.id GROUP BY 1 ORDER BY 1")
    expect("the rows of a query", totals["result"], [["Ada", "14.75"], ["Bob", "7.00"]])
    # A result can be edited if pgAdmin finds the table and the key behind its columns.
    own = run(f"SELECT id, name FROM shop.customers WHERE name = 'client {client}'")
    expect("the key of a result", list(own["primary_keys"] or []), ["id"])
    api.call("DELETE", f"/sqleditor/close/{tool}")


def install(shelf: Shelf) -> Scenario:
    python = shelf.python("pgadmin", ["--no-compile", PACKAGE])

    def scenario(deployment: Deployment) -> None:
        deployment.sql((PROGRAMS / "pgadmin_schema.sql").read_text())
        port, configuration = free_ports(1), deployment.work / "pgadmin_configuration.py"
        configuration.write_text(CONFIGURATION.format(data=str(deployment.work / "pgadmin"), host=HOST, port=port))
        url = f"http://{HOST}:{port}"
        deployment.serve([python.with_name("pgadmin4")], f"{url}/misc/ping", {"CONFIG_DISTRO_FILE_PATH": str(configuration)})

        api = open_session(url)
        server = register(api, deployment)
        connect(api, server)
        database = browse(api, server)["database", DATABASE]
        watch(api, server, database)
        each_client(lambda client: query(url, server, database, client))
        expect("the customers", deployment.sql("SELECT count(*) FROM shop.customers"), [str(2 + len(CLIENTS))])

    return scenario


APPLICATION = Application(install)
