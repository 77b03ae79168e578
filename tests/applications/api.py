"""A client of an HTTP API. It never retries, and any status but success is a failure."""

import json
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from harness import Failed

from .deployment import STEP_SECONDS_MAX

# An application's page for an error can be long.
ERROR_BYTES_MAX = 2000


def cookie_opener() -> urllib.request.OpenerDirector:
    """An opener for one session, which keeps its cookies as a browser does."""
    return urllib.request.build_opener(urllib.request.HTTPCookieProcessor())


@dataclass(frozen=True)
class Api:
    url: str
    token: str | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    opener: urllib.request.OpenerDirector = field(default_factory=urllib.request.build_opener)

    def send(self, method: str, path: str, data: str | None = None, headers: Mapping[str, str] | None = None) -> str:
        """Returns the text of the response."""
        authorization = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        body = None if data is None else data.encode()
        request = urllib.request.Request(self.url + path, body, {**self.headers, **authorization, **(headers or {})}, method=method)
        try:
            with self.opener.open(request, timeout=STEP_SECONDS_MAX) as response:
                return str(response.read(), "utf-8")
        except urllib.error.HTTPError as error:
            raise Failed(f"{method} {path}: HTTP {error.code}: {error.read(ERROR_BYTES_MAX).decode(errors='replace')}") from None
        except OSError as error:
            raise Failed(f"{method} {path}: {error}") from None

    def call(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        return json.loads(self.send(method, path, None if body is None else json.dumps(body), headers) or "null")

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def post(self, path: str, body: object) -> Any:
        return self.call("POST", path, body)

    def submit(self, path: str, form: Mapping[str, object]) -> Any:
        """Posts a form, and reads the response as JSON."""
        return json.loads(self.send("POST", path, urllib.parse.urlencode(form)))
