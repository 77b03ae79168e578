"""PostgREST, a REST server: what it asks the catalogs when it starts, and what it sends for requests, on a schema with views.

No registry has the program. The statements are ours, and use the catalogs, functions and types that its own do.
"""

from harness import Shelf, expect

from .deployment import CLIENTS, PROGRAMS, Application, Deployment, Scenario, each_client

PACKAGE = "psycopg[binary]==3.3.11"
FILMS_PER_CLIENT = 5


def install(shelf: Shelf) -> Scenario:
    python = shelf.python("postgrest", ["--no-compile", PACKAGE])

    def scenario(deployment: Deployment) -> None:
        deployment.sql((PROGRAMS / "postgrest_schema.sql").read_text())
        url = f"{deployment.url()}?user=authenticator"
        deployment.run("start", [python, PROGRAMS / "postgrest_start.py", url])
        each_client(lambda client: deployment.run(f"client-{client}", [python, PROGRAMS / "postgrest_requests.py", url, client, FILMS_PER_CLIENT]))
        films = deployment.sql("SELECT owner, count(*) FROM store.films GROUP BY 1 ORDER BY 1")
        expect("the films of each user", films, [f"user{client}|{FILMS_PER_CLIENT - 1}" for client in CLIENTS])

    return scenario


APPLICATION = Application(install)
