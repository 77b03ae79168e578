"""A client of a JSON API. It never retries, and any status but success is a failure."""

import json
import urllib.error
import urllib.request
from dataclasses import dataclass
from typing import Any

from clients.servers import Failed

from .deployment import STEP_SECONDS_MAX


@dataclass(frozen=True)
class Api:
    url: str
    token: str | None = None

    def call(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=STEP_SECONDS_MAX) as response:
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            raise Failed(f"{method} {path}: HTTP {error.code}: {error.read().decode(errors='replace')}") from None
        except OSError as error:
            raise Failed(f"{method} {path}: {error}") from None

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def post(self, path: str, body: object) -> Any:
        return self.call("POST", path, body)
