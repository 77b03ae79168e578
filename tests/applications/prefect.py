"""Prefect, a workflow server: four processes run flows whose tasks share a concurrency limit."""

import pathlib

from harness import HOST, Shelf, expect, free_ports, wait_until

from .api import Api
from .deployment import CLIENTS, PROGRAMS, STEP_SECONDS_MAX, Application, Deployment, Scenario, each_client

PACKAGE = "prefect==3.9.9"
FLOWS_PER_CLIENT = 2
TASKS_PER_FLOW = 2


def settings(home: pathlib.Path, url: str) -> dict[str, str]:
    return {
        "PREFECT_HOME": str(home),
        "PREFECT_API_URL": url,
        "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
        "PREFECT_CLOUD_ENABLE_ORCHESTRATION_TELEMETRY": "false",
        "PREFECT_SERVER_UI_ENABLED": "false",
        # A client would hide an HTTP 503 by a retry.
        "PREFECT_CLIENT_MAX_RETRIES": "0",
        # The defaults are too short for a busy machine.
        "PREFECT_SERVER_DATABASE_TIMEOUT": "120",
        "PREFECT_SERVER_DATABASE_CONNECTION_TIMEOUT": "120",
    }


def check(api: Api) -> None:
    flows = len(CLIENTS) * FLOWS_PER_CLIENT
    expect("the flow runs", [run["state_type"] for run in api.post("/flow_runs/filter", {})], ["COMPLETED"] * flows)
    # The server records task runs from events, a little later.
    completed = {"task_runs": {"state": {"type": {"any_": ["COMPLETED"]}}}}
    wait_until("all task runs are recorded", lambda: api.post("/task_runs/count", completed) >= flows * TASKS_PER_FLOW, STEP_SECONDS_MAX, 0.5)
    expect("the task runs", api.post("/task_runs/count", {}), flows * TASKS_PER_FLOW)
    expect("the slots in use", api.get("/v2/concurrency_limits/shared")["active_slots"], 0)


def install(shelf: Shelf) -> Scenario:
    python = shelf.python("prefect", ["--no-compile", PACKAGE])

    def scenario(deployment: Deployment) -> None:
        port = free_ports(1)
        api = Api(f"http://{HOST}:{port}/api")
        env = settings(deployment.work / "prefect", api.url)
        server_env = {**env, "PREFECT_SERVER_DATABASE_CONNECTION_URL": deployment.url("postgresql+asyncpg")}
        server = [python, "-m", "prefect", "server"]
        deployment.run("migrate", [*server, "database", "upgrade", "--yes"], server_env)
        deployment.serve([*server, "start", "--host", HOST, "--port", port], f"{api.url}/health", server_env)

        api.post("/v2/concurrency_limits/", {"name": "shared", "limit": len(CLIENTS)})
        flows = [python, PROGRAMS / "prefect_flows.py", FLOWS_PER_CLIENT, TASKS_PER_FLOW]
        each_client(lambda client: deployment.run(f"client-{client}", flows, env))
        check(api)

    return scenario


APPLICATION = Application(install)
