"""Synapse, a Matrix homeserver: four users talk in one room, while Synapse finishes its migrations in the background."""

import json
import urllib.parse

from harness import HOST, Shelf, expect, free_ports, wait_until

from .api import Api
from .deployment import CLIENTS, DATABASE, STEP_SECONDS_MAX, Application, Deployment, Scenario, each_client

PACKAGES = ["matrix-synapse==1.163.2", "psycopg2-binary==2.9.13"]
MESSAGES_PER_CLIENT = 5
LONG_TIMELINE = json.dumps({"room": {"timeline": {"limit": 100}}})


def configuration(deployment: Deployment, port: int) -> dict[str, object]:
    unlimited = {"per_second": 1000, "burst_count": 1000}
    connection = {"host": HOST, "port": deployment.port, "user": deployment.user, "dbname": DATABASE}
    return {
        "server_name": "localhost",
        "listeners": [{"type": "http", "bind_addresses": [HOST], "port": port, "resources": [{"names": ["client"]}]}],
        "database": {"name": "psycopg2", "args": connection},
        "signing_key_path": str(deployment.work / "signing.key"),
        "media_store_path": str(deployment.work / "media"),
        "macaroon_secret_key": "only for this test",
        "report_stats": False,
        "federation_domain_whitelist": [],
        "trusted_key_servers": [],
        "enable_registration": True,
        "enable_registration_without_verification": True,
        "bcrypt_rounds": 4,
        "rc_registration": unlimited,
        "rc_message": unlimited,
        "background_updates": {"sleep_enabled": False},
    }


def register(url: str, client: int) -> Api:
    account = {"username": f"user{client}", "password": "only for this test", "auth": {"type": "m.login.dummy"}}
    return Api(url, Api(url).post("/register", account)["access_token"])


def talk(api: Api, client: int, room_id: str) -> None:
    room = f"/rooms/{urllib.parse.quote(room_id)}"
    api.post(f"{room}/join", {})
    position = api.get("/sync")["next_batch"]
    for number in range(MESSAGES_PER_CLIENT):
        sent = api.call("PUT", f"{room}/send/m.room.message/{number}", {"msgtype": "m.text", "body": f"message {number} of user{client}"})
        api.post(f"{room}/receipt/m.read/{urllib.parse.quote(sent['event_id'])}", {})
        # A client learns of its own message by a sync from its last position.
        bodies: list[str] = []
        while f"message {number} of user{client}" not in bodies:
            sync = api.get(f"/sync?since={position}&timeout=60000&filter={urllib.parse.quote(LONG_TIMELINE)}")
            expect(f"a sync after message {number} of user{client} has news", sync["next_batch"] != position, True)
            position = sync["next_batch"]
            events = sync.get("rooms", {}).get("join", {}).get(room_id, {}).get("timeline", {}).get("events", [])
            bodies += [event["content"].get("body") for event in events]


def exercise(deployment: Deployment, url: str) -> None:
    users = each_client(lambda client: register(url, client))
    room_id = users[0].post("/createRoom", {"preset": "public_chat"})["room_id"]
    each_client(lambda client: talk(users[client], client, room_id))

    room = f"/rooms/{urllib.parse.quote(room_id)}"
    expect("the members", sorted(users[0].get(f"{room}/joined_members")["joined"]), [f"@user{client}:localhost" for client in CLIENTS])
    events = users[0].get(f"{room}/messages?dir=f&limit=100")["chunk"]
    bodies = [event["content"]["body"] for event in events if event["type"] == "m.room.message"]
    for client in CLIENTS:
        sent = [f"message {number} of user{client}" for number in range(MESSAGES_PER_CLIENT)]
        expect("a user's messages", [body for body in bodies if body.endswith(f"user{client}")], sent)

    wait_until("the end of the background migrations", lambda: not deployment.sql("SELECT 1 FROM background_updates"), STEP_SECONDS_MAX, 0.5)
    found = users[0].post("/search", {"search_categories": {"room_events": {"search_term": "user1"}}})
    expect("the hits of a search", found["search_categories"]["room_events"]["count"], MESSAGES_PER_CLIENT)


def install(shelf: Shelf) -> Scenario:
    python = shelf.python("synapse", ["--no-compile", *PACKAGES])

    def scenario(deployment: Deployment) -> None:
        if deployment.is_quire:
            # Synapse orders events by a sequence, which it calls on any connection of its pool.
            deployment.sql(f"ALTER DATABASE {DATABASE} SET quire.ordered_sequences = on")
        port, path = free_ports(1), deployment.work / "homeserver.yaml"
        path.write_text(json.dumps(configuration(deployment, port)))
        synapse = [python, "-m", "synapse.app.homeserver", "--config-path", path]
        deployment.run("keys", [*synapse, "--generate-keys"])
        deployment.serve(synapse, f"http://{HOST}:{port}/health")
        exercise(deployment, f"http://{HOST}:{port}/_matrix/client/v3")

    return scenario


# Synapse runs at REPEATABLE READ and retries after a conflict. It also retries when two sessions take one of its own locks at once.
HANDLED_ERRORS = '40001|23505 .* "worker_read_write_locks_mode_type"'
APPLICATION = Application(install, "ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0", HANDLED_ERRORS)
