"""Redmine, an issue tracker: four users split issues of one project into subtasks, comment and log time; then searches and reports are read."""

import csv
import json
import os
import pathlib
import shutil

from harness import HOST, Shelf, expect, free_ports

from . import debian
from .api import Api
from .deployment import CLIENTS, DATABASE, Application, Deployment, Scenario, each_client

PACKAGES = ["redmine", "redmine-pgsql", "puma", "dbconfig-no-thanks"]
SUBTASKS_PER_CLIENT = 4
PROJECT = "/projects/shared"
# An administrator takes these steps in the browser, because the REST API is off at first.
ENABLE_API = """
Setting.rest_api_enabled = '1'
admin = User.find_by_login('admin')
admin.update!(must_change_passwd: false)
puts "key #{admin.api_key}"
"""


def with_key(url: str, key: str) -> Api:
    return Api(url, headers={"X-Redmine-API-Key": key})


def add_member(admin: Api, client: int) -> Api:
    account = {"login": f"user{client}", "firstname": "User", "lastname": str(client), "mail": f"user{client}@example.com"}
    user = admin.post("/users.json", {"user": {**account, "generate_password": True}})["user"]
    [manager] = (role["id"] for role in admin.get("/roles.json")["roles"] if role["name"] == "Manager")
    admin.post(f"{PROJECT}/memberships.json", {"membership": {"user_id": user["id"], "role_ids": [manager]}})
    return with_key(admin.url, user["api_key"])


def work(api: Api, client: int, activity: int) -> None:
    # Each client has a tree of its own: two changes in one tree can deadlock, also on PostgreSQL.
    parent = api.post(f"{PROJECT}/issues.json", {"issue": {"subject": f"task {client}"}})["issue"]["id"]
    subjects = [f"subtask {number} of user{client}" for number in range(SUBTASKS_PER_CLIENT)]
    for number, subject in enumerate(subjects):
        issue = api.post(f"{PROJECT}/issues.json", {"issue": {"subject": subject, "parent_issue_id": parent, "estimated_hours": 2}})["issue"]["id"]
        api.post("/time_entries.json", {"time_entry": {"issue_id": issue, "hours": 1.5, "activity_id": activity}})
        api.call("PUT", f"/issues/{issue}.json", {"issue": {"notes": f"note{number} of user{client}", "done_ratio": 50}})
    task = api.get(f"/issues/{parent}.json?include=children,journals")["issue"]
    expect("the subtasks", [child["subject"] for child in task["children"]], subjects)
    totals = (task["total_estimated_hours"], task["total_spent_hours"], task["done_ratio"])
    expect("a task's hours and progress", totals, (2 * len(subjects), 1.5 * len(subjects), 50))


def exercise(deployment: Deployment, admin: Api) -> None:
    admin.post("/projects.json", {"project": {"name": "Shared", "identifier": "shared"}})
    users = [add_member(admin, client) for client in CLIENTS]
    activity = admin.get("/enumerations/time_entry_activities.json")["time_entry_activities"][0]["id"]
    each_client(lambda client: work(users[client], client, activity))

    # Redmine keeps each tree as nested sets, whose bounds a new subtask moves.
    bounds = deployment.sql("SELECT array_agg(bound ORDER BY bound) FROM issues, unnest(ARRAY[lft, rgt]) bound GROUP BY root_id")
    whole = ",".join(str(bound + 1) for bound in range(2 * (SUBTASKS_PER_CLIENT + 1)))
    expect("the bounds in the trees of issues", bounds, [f"{{{whole}}}"] * len(CLIENTS))
    subjects = [f"subtask {number} of user{client}" for number in range(SUBTASKS_PER_CLIENT) for client in CLIENTS]
    expect("the hits of a search in notes", admin.get("/search.json?q=note1&issues=1")["total_count"], len(CLIENTS))
    found = admin.get(f"{PROJECT}/issues.json?subject=~user2&sort=subject:desc")["issues"]
    expect("the issues of a filter", [issue["subject"] for issue in found], [subject for subject in subjects[::-1] if "user2" in subject])

    report = admin.send("GET", f"{PROJECT}/time_entries/report.csv?criteria[]=user&columns=year")
    hours = [float(row[-1]) for row in list(csv.reader(report.splitlines()))[1:]]
    expect("the hours of each user, and their total", hours, [1.5 * SUBTASKS_PER_CLIENT] * len(CLIENTS) + [1.5 * len(subjects)])
    for page in ("activity", "issues/gantt", "issues?set_filter=1&group_by=author&t[]=spent_hours"):
        expect(f"the page {page} shows a subtask", subjects[-1] in Api(admin.url).send("GET", f"{PROJECT}/{page}"), True)


def copy_site(deployment: Deployment, tree: pathlib.Path) -> pathlib.Path:
    """Redmine writes into its own folder, so each run has a copy."""

    def left_out(folder: str, names: list[str]) -> list[str]:
        # These links lead to what the package's scripts would make.
        return [name for name in names if name == "instances" or not os.path.exists(os.path.join(folder, name))]

    root = deployment.work / "redmine"
    shutil.copytree(tree / "usr/share/redmine", root, ignore=left_out)
    for folder in ("config", "log", "tmp", "files"):
        (root / "instances/default" / folder).mkdir(parents=True)
    connection = {"adapter": "postgresql", "host": HOST, "port": deployment.port, "username": deployment.user, "database": DATABASE}
    (root / "instances/default/config/database.yml").write_text(json.dumps({"production": {**connection, "pool": 4 * len(CLIENTS)}}))
    (root / "instances/default/config/secret_key.txt").write_text("only for this test")
    (root / "instances/default/log/production.log").symlink_to(deployment.logs / "production.log")
    (root / "Gemfile.local").write_text("gem 'pg'\ngem 'puma'\n")
    return root


def install(shelf: Shelf) -> Scenario:
    tree = shelf.debian_tree(PACKAGES)
    env = {**debian.ruby_environment(tree), "RAILS_ENV": "production", "REDMINE_LANG": "en"}

    def scenario(deployment: Deployment) -> None:
        ruby = ["env", "-C", copy_site(deployment, tree), tree / "usr/bin/ruby"]
        deployment.run("bundle", [*ruby, tree / "usr/bin/bundle", "lock", "--local"], env)
        deployment.run("migrate", [*ruby, "bin/rails", "db:migrate"], env)
        deployment.run("defaults", [*ruby, "bin/rails", "redmine:load_default_data"], env)
        output = deployment.run("admin", [*ruby, "bin/rails", "runner", ENABLE_API], env)
        key = next(line.split()[1] for line in output.splitlines() if line.startswith("key "))
        port = free_ports(1)
        url = f"http://{HOST}:{port}"
        deployment.serve([*ruby, "bin/rails", "server", "--using", "puma", "--binding", HOST, "--port", port], f"{url}/robots.txt", env)
        exercise(deployment, with_key(url, key))

    return scenario


APPLICATION = Application(install)
