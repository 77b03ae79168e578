"""Stand-ins for what a cluster has beside Kubernetes: its DNS, an adapter that shows the autoscaler the pods' gauges, a store of logs."""

import contextlib
import datetime
import functools
import http.server
import json
import pathlib
import re
import socket
import socketserver
import ssl
import struct
import threading
import time
import urllib.parse
import urllib.request
from typing import Any, ClassVar

from .commands import POLL_SECONDS, certificate
from .control import API, API_CERTIFICATE, NODE_ADDRESS, STATE, TOKEN, create

METRICS_API = "custom.metrics.k8s.io/v1beta2"
METRICS_PORT = 6444
SERVICE = "kubernetes.io/service-name"
DNS_HEADER_BYTES = 12
DNS_TYPE_A = 1
DNS_FOUND, DNS_NO_SUCH_NAME = 0x8580, 0x8583


@functools.cache
def api_tls() -> ssl.SSLContext:
    return ssl.create_default_context(cafile=API_CERTIFICATE)


def ask(path: str) -> Any:
    """The open reply of the API server. kubectl would take too long to start for each question."""
    return urllib.request.urlopen(urllib.request.Request(API + path, headers={"Authorization": f"Bearer {TOKEN}"}), context=api_tls())


def follow_names() -> None:
    """Tells `Dns` the names of headless services' pods, which are all that the chart uses. Nodes do not wait long for an answer."""
    while True:
        with contextlib.suppress(OSError), ask("/apis/discovery.k8s.io/v1/endpointslices?resourceVersion=0") as reply:
            Dns.addresses = {
                f"{pod['hostname']}.{piece['metadata']['labels'][SERVICE]}.{piece['metadata']['namespace']}.svc.cluster.local": pod["addresses"][0]
                for piece in json.load(reply)["items"]
                for pod in piece["endpoints"] or []
                if "hostname" in pod and pod["conditions"]["ready"]
            }
        time.sleep(POLL_SECONDS)


class Dns(socketserver.DatagramRequestHandler):
    addresses: ClassVar[dict[str, str]] = {}

    def handle(self) -> None:
        header = self.rfile.read(DNS_HEADER_BYTES)
        labels = []
        while length := self.rfile.read(1)[0]:
            labels.append(self.rfile.read(length).decode())
        record_type, _ = struct.unpack("!HH", self.rfile.read(4))
        question = self.packet[DNS_HEADER_BYTES : self.rfile.tell()]
        address = self.addresses.get(".".join(labels))
        answer = b""
        if address and record_type == DNS_TYPE_A:
            # The question's name, type A, class IN, no time to live, four bytes.
            answer = struct.pack("!HHHIH", 0xC000 | DNS_HEADER_BYTES, DNS_TYPE_A, 1, 0, 4) + socket.inet_aton(address)
        flags = DNS_FOUND if address else DNS_NO_SUCH_NAME
        self.wfile.write(header[:2] + struct.pack("!5H", flags, 1, bool(answer), 0, 0) + question + answer)


def gauge(pod: Any, metric: str) -> int | None:
    """None while the pod does not answer."""
    if "podIP" not in pod["status"]:
        return None
    try:
        with urllib.request.urlopen(f"http://{pod['status']['podIP']}:8080/metrics", timeout=2) as reply:
            found = re.search(rf"^{metric} (\d+)", reply.read().decode(), re.MULTILINE)
    except OSError:
        return None
    return int(found[1]) if found else None


class Metrics(http.server.BaseHTTPRequestHandler):
    def handle(self) -> None:
        # On a busy machine the API server gives up waiting, and asks again.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            super().handle()

    def do_GET(self) -> None:
        url = urllib.parse.urlsplit(urllib.parse.unquote(self.path))
        if url.path == f"/apis/{METRICS_API}":
            resource = {"name": "pods/quire_sql_queries_queued", "namespaced": True, "kind": "MetricValueList", "verbs": ["get"]}
            self.reply({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": METRICS_API, "resources": [resource]})
        elif asked := re.fullmatch(rf"/apis/{METRICS_API}/namespaces/([^/]+)/pods/\*/(\w+)", url.path):
            namespace, metric = asked.groups()
            with ask(f"/api/v1/namespaces/{namespace}/pods?{url.query}") as reply:
                pods = json.load(reply)["items"]
            values = [
                {
                    "describedObject": {"kind": "Pod", "apiVersion": "v1", "namespace": namespace, "name": pod["metadata"]["name"]},
                    "metric": {"name": metric},
                    "timestamp": datetime.datetime.now(datetime.UTC).isoformat(),
                    "value": str(value),
                }
                for pod in pods
                if (value := gauge(pod, metric)) is not None
            ]
            self.reply({"kind": "MetricValueList", "apiVersion": METRICS_API, "metadata": {}, "items": values})
        else:
            self.send_error(404)

    def reply(self, body: dict[str, object]) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, format: str, *args: object) -> None:
        """The autoscaler asks every few seconds."""


def keep_logs(folder: pathlib.Path) -> None:
    """Copies the logs of containers as they grow, since the kubelet removes them with their pod."""
    copies = {}
    while True:
        with contextlib.suppress(FileNotFoundError):
            for log in pathlib.Path("/var/log/pods").glob("*/*/*.log"):
                if log not in copies:
                    _, pod, uid = log.parts[-3].split("_")
                    copies[log] = (log.open("rb"), (folder / f"pod-{pod}-{uid[:4]}-{log.name}").open("wb", buffering=0))
        for source, copy in copies.values():
            copy.write(source.read())
        time.sleep(POLL_SECONDS)


def start(logs: pathlib.Path) -> None:
    dns = socketserver.UDPServer((NODE_ADDRESS, 53), Dns)
    metrics = http.server.ThreadingHTTPServer(("127.0.0.1", METRICS_PORT), Metrics)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*certificate(STATE / "metrics", "DNS:localhost"))
    metrics.socket = tls.wrap_socket(metrics.socket, server_side=True)
    for work in (dns.serve_forever, metrics.serve_forever, follow_names, lambda: keep_logs(logs)):
        threading.Thread(target=work, daemon=True).start()

    create("Service", "metrics", {"type": "ExternalName", "externalName": "localhost"})
    group, version = METRICS_API.split("/")
    spec = {
        "group": group,
        "version": version,
        "service": {"namespace": "default", "name": "metrics", "port": METRICS_PORT},
        "insecureSkipTLSVerify": True,
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
    }
    create("APIService", f"{version}.{group}", spec, "apiregistration.k8s.io/v1")
