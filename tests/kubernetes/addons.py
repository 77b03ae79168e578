"""Stand-ins for what a cluster has beside Kubernetes: its DNS, and an adapter that shows the autoscaler the pods' gauges."""

import datetime
import http.server
import json
import re
import socket
import socketserver
import ssl
import struct
import threading
import urllib.parse
import urllib.request
from typing import Any

from .commands import certificate
from .control import API, API_CERTIFICATE, NODE_ADDRESS, STATE, TOKEN, create

METRICS_API = "custom.metrics.k8s.io/v1beta2"
METRICS_PORT = 6444
DNS_HEADER_BYTES = 12
DNS_TYPE_A = 1
DNS_FOUND, DNS_NO_SUCH_NAME = 0x8580, 0x8583


def items(path: str) -> list[Any]:
    """A list of the API server. kubectl would take too long to start for each question."""
    request = urllib.request.Request(API + path, headers={"Authorization": f"Bearer {TOKEN}"})
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=API_CERTIFICATE)) as reply:
        return json.load(reply)["items"]


def address_of(name: str) -> str | None:
    """Knows the names of a headless service's pods, which are all that the chart uses."""
    if not (parts := re.fullmatch(r"([^.]+)\.([^.]+)\.([^.]+)\.svc\.cluster\.local", name)):
        return None
    host, service, namespace = parts.groups()
    for piece in items(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=kubernetes.io/service-name={service}"):
        for endpoint in piece["endpoints"] or []:
            if endpoint.get("hostname") == host and endpoint["conditions"]["ready"]:
                return endpoint["addresses"][0]
    return None


class Dns(socketserver.DatagramRequestHandler):
    def handle(self) -> None:
        header = self.rfile.read(DNS_HEADER_BYTES)
        labels = []
        while length := self.rfile.read(1)[0]:
            labels.append(self.rfile.read(length).decode())
        record_type, _ = struct.unpack("!HH", self.rfile.read(4))
        question = self.packet[DNS_HEADER_BYTES : self.rfile.tell()]
        address = address_of(".".join(labels))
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
    def do_GET(self) -> None:
        url = urllib.parse.urlsplit(urllib.parse.unquote(self.path))
        if url.path == f"/apis/{METRICS_API}":
            resource = {"name": "pods/quire_sql_queries_queued", "namespaced": True, "kind": "MetricValueList", "verbs": ["get"]}
            self.reply({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": METRICS_API, "resources": [resource]})
        elif asked := re.fullmatch(rf"/apis/{METRICS_API}/namespaces/([^/]+)/pods/\*/(\w+)", url.path):
            namespace, metric = asked.groups()
            values = [
                {
                    "describedObject": {"kind": "Pod", "apiVersion": "v1", "namespace": namespace, "name": pod["metadata"]["name"]},
                    "metric": {"name": metric},
                    "timestamp": datetime.datetime.now(datetime.UTC).isoformat(),
                    "value": str(value),
                }
                for pod in items(f"/api/v1/namespaces/{namespace}/pods?{url.query}")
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


def start() -> None:
    dns = socketserver.ThreadingUDPServer((NODE_ADDRESS, 53), Dns)
    metrics = http.server.ThreadingHTTPServer(("127.0.0.1", METRICS_PORT), Metrics)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*certificate(STATE / "metrics", "DNS:localhost"))
    metrics.socket = tls.wrap_socket(metrics.socket, server_side=True)
    for server in (dns, metrics):
        threading.Thread(target=server.serve_forever, daemon=True).start()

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
