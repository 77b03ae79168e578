"""Gitea, a Git forge: four users open issues, comment and commit in one repository; then a pull request is merged."""

import base64
import os

from harness import HOST, Shelf, expect, free_ports, wait_until

from .api import Api
from .deployment import CLIENTS, DATABASE, STEP_SECONDS_MAX, Application, Deployment, Scenario, each_client

VERSION = "1.25.5"
ISSUES_PER_CLIENT = 4
REPOSITORY = "/repos/user0/shared"
CONFIGURATION = """
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = {is_root}
[server]
HTTP_ADDR = {host}
HTTP_PORT = {port}
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = postgres
HOST = {host}:{database_port}
NAME = {database}
USER = {user}
SSL_MODE = disable
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[federation]
ENABLED = false
[log]
LEVEL = Warn
"""


def collaborate(api: Api, client: int) -> list[int]:
    """Returns the numbers of the issues that the client opened."""
    api.call("PUT", "/user/starred/user0/shared")
    numbers = []
    for issue in range(ISSUES_PER_CLIENT):
        numbers.append(api.post(f"{REPOSITORY}/issues", {"title": f"issue {issue} of user{client}"})["number"])
        api.post(f"{REPOSITORY}/issues/1/comments", {"body": f"comment {issue} of user{client}"})
    api.call("PATCH", f"{REPOSITORY}/issues/{numbers[0]}", {"state": "closed"})
    content = base64.b64encode(f"by user{client}".encode()).decode()
    api.post(f"{REPOSITORY}/contents/file{client}", {"content": content, "new_branch": f"branch{client}"})
    return numbers


def exercise(users: list[Api]) -> None:
    owner = users[0]
    owner.post("/user/repos", {"name": "shared", "auto_init": True})
    for client in CLIENTS[1:]:
        owner.call("PUT", f"{REPOSITORY}/collaborators/user{client}", {"permission": "write"})
    owner.post(f"{REPOSITORY}/issues", {"title": "discussion"})

    numbers = [number for numbers in each_client(lambda client: collaborate(users[client], client)) for number in numbers]
    expect("the numbers of new issues", sorted(numbers), list(range(2, len(CLIENTS) * ISSUES_PER_CLIENT + 2)))
    comments = sorted(comment["body"] for comment in owner.get(f"{REPOSITORY}/issues/1/comments"))
    expect("the comments", comments, [f"comment {issue} of user{client}" for issue in range(ISSUES_PER_CLIENT) for client in CLIENTS])
    expect("the closed issues", len(owner.get(f"{REPOSITORY}/issues?state=closed")), len(CLIENTS))
    expect("the stars", owner.get(REPOSITORY)["stars_count"], len(CLIENTS))

    number = users[1].post(f"{REPOSITORY}/pulls", {"title": "a file", "head": "branch1", "base": "main"})["number"]
    wait_until("Gitea has checked the pull request", lambda: owner.get(f"{REPOSITORY}/pulls/{number}")["mergeable"], STEP_SECONDS_MAX, 0.5)
    owner.post(f"{REPOSITORY}/pulls/{number}/merge", {"Do": "merge"})
    expect("the merged file", base64.b64decode(owner.get(f"{REPOSITORY}/contents/file1")["content"]), b"by user1")


def install(shelf: Shelf) -> Scenario:
    programs = shelf.conda("gitea", VERSION)

    def scenario(deployment: Deployment) -> None:
        port, configuration = free_ports(1), deployment.work / "app.ini"
        database = {"database_port": deployment.port, "database": DATABASE, "user": deployment.user}
        configuration.write_text(CONFIGURATION.format(is_root=os.geteuid() == 0, host=HOST, port=port, **database))
        gitea = [programs / "gitea", "--work-path", deployment.work / "gitea", "--config", configuration]
        deployment.run("migrate", [*gitea, "migrate"])
        users = []
        for client in CLIENTS:
            account = ["--username", f"user{client}", "--email", f"user{client}@example.com", "--random-password"]
            options = ["--must-change-password=false", "--access-token", "--access-token-scopes", "all"]
            output = deployment.run(f"user{client}", [*gitea, "admin", "user", "create", *account, *options])
            token = next(line.split()[-1] for line in output.splitlines() if line.startswith("Access token"))
            users.append(Api(f"http://{HOST}:{port}/api/v1", token))
        deployment.serve([*gitea, "web"], f"http://{HOST}:{port}/api/healthz")
        exercise(users)

    return scenario


APPLICATION = Application(install, harmless_log="You are running Gitea using the root user")
