"""The REST catalog answers as Iceberg's OpenAPI description and OAuth (RFC 6749 and 8693) say."""

import argparse
import base64
import json
import ssl
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

from harness import require
from psycopg import sql

from .server import Lake, serving
from .tables import wait_published

ROLE, SECRET = "an analyst", "a+b c:d%41&é"
ACCESS_TOKEN = "urn:ietf:params:oauth:token-type:access_token"
TABLES = """
    CREATE SCHEMA "odd schema"; CREATE TABLE "odd schema"."Odd Name" (spaced int); CREATE TABLE "a+b" (plus int);
    CREATE TABLE hidden (a int); GRANT USAGE ON SCHEMA "odd schema" TO PUBLIC; GRANT SELECT ON "odd schema"."Odd Name", "a+b" TO PUBLIC
"""
# Java's client writes a space as a plus sign, and others as %20.
COLUMN_BY_PATH = {
    "odd%20schema/tables/Odd%20Name": "spaced",
    "odd+schema/tables/Odd+Name": "spaced",
    "public/tables/a%2Bb": "plus",
    "public/tables/a+b": "plus",
}


def ask(lake: Lake, path: str, authorization: str, form: dict[str, str] | None = None) -> tuple[int, Any]:
    """Returns the status and the JSON of the answer to a GET, or to a POST of `form`."""
    body = urllib.parse.urlencode(form).encode() if form else None
    request = urllib.request.Request(f"{lake.catalog}/v1/{path}", body, {"Authorization": authorization} if authorization else {})
    try:
        with urllib.request.urlopen(request, timeout=30, context=ssl.create_default_context(cafile=lake.certificate)) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def basic(*words: str) -> str:
    return "Basic " + base64.b64encode(":".join(words).encode()).decode()


def encoded_basic(*words: str) -> str:
    return basic(*map(urllib.parse.quote_plus, words))


def exchange(token: str) -> dict[str, str]:
    grant = "urn:ietf:params:oauth:grant-type:token-exchange"
    return {"grant_type": grant, "subject_token": token, "subject_token_type": ACCESS_TOKEN, "scope": "catalog"}


def granted(lake: Lake, authorization: str, form: dict[str, str]) -> str:
    """Returns a new token, after checking that it has the rights of ROLE."""
    status, answer = ask(lake, "oauth/tokens", authorization, form)
    require(status == 200, f"{form['grant_type']} with {authorization}: {status} {answer}")
    require(answer["issued_token_type"] == ACCESS_TOKEN and answer["expires_in"] > 0, f"the token comes as {answer}")
    listed = ask(lake, "namespaces/public/tables", f"Bearer {answer['access_token']}")
    require(listed == (200, {"identifiers": [{"namespace": ["public"], "name": "a+b"}]}), f"the token lists {listed}")
    return str(answer["access_token"])


def refused(lake: Lake, what: str, authorization: str, form: dict[str, str]) -> None:
    status, answer = ask(lake, "oauth/tokens", authorization, form)
    require(status in (400, 401) and "access_token" not in answer, f"{what}: {status} {answer}")


def catalog(args: argparse.Namespace) -> str:
    with serving(args) as lake, lake.connect() as quire:
        quire.execute(sql.SQL("CREATE ROLE {} LOGIN PASSWORD {}").format(sql.Identifier(ROLE), SECRET))
        quire.execute(TABLES)
        wait_published(quire)

        credentials = {"grant_type": "client_credentials"}
        granted(lake, "", credentials | {"client_id": ROLE, "client_secret": SECRET})
        granted(lake, basic(ROLE, SECRET), credentials)
        token = granted(lake, encoded_basic(ROLE, SECRET), credentials)
        refused(lake, "a wrong password", encoded_basic(ROLE, "wrong"), credentials)
        # Java's client renews with the token in the header, and with its credentials if that fails.
        token = granted(lake, f"Bearer {token}", exchange(token))
        token = granted(lake, basic(ROLE, SECRET), exchange(token))
        refused(lake, "an unknown token", "Bearer unknown", exchange("unknown"))

        bearer = f"Bearer {token}"
        status, answer = ask(lake, "namespaces?parent=absent", bearer)
        require(status == 404 and answer["error"]["type"] == "NoSuchNamespaceException", f"an unknown parent: {status} {answer}")
        for parent in ("public", "odd+schema"):
            children = ask(lake, f"namespaces?parent={parent}", bearer)
            require(children == (200, {"namespaces": []}), f"below {parent}: {children}")
        for path, column in COLUMN_BY_PATH.items():
            status, answer = ask(lake, f"namespaces/{path}", bearer)
            require(status == 200 and answer["metadata"]["schemas"][-1]["fields"][0]["name"] == column, f"{path}: {status} {answer}")

        quire.execute(sql.SQL("ALTER ROLE {} PASSWORD 'another'").format(sql.Identifier(ROLE)))
        refused(lake, "a token from before the change of the password", bearer, exchange(token))
    return "tokens are issued and renewed with their role's rights, an unknown parent is 404, and names with spaces are found"
