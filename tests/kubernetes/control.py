"""Starts the cluster. Its state is in memory, below the /var/lib that enter.sh mounts."""

import json
import os
import pathlib
import secrets
import shutil

from . import images
from .commands import Word, await_cluster, certificate, run, start

STATE = pathlib.Path("/var/lib/cluster")
KUBECONFIG = STATE / "kubeconfig"
# As in enter.sh.
NODE_ADDRESS = "10.244.0.1"
PODS = "10.244.0.0/24"
SERVICES = "10.96.0.0/24"
# Certificate and token of the API server, for those who call it without kubectl.
API = f"https://{NODE_ADDRESS}:6443"
API_CERTIFICATE = STATE / "api.crt"
TOKEN = secrets.token_hex()


def kubectl(*words: Word, stdin: str = "") -> str:
    return run("kubectl", *words, stdin=stdin)


def create(kind: str, name: str, spec: dict[str, object], api_version: str = "v1") -> None:
    kubectl("create", "-f", "-", stdin=json.dumps({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}))


def write(name: str, text: str) -> pathlib.Path:
    path = STATE / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def start_control_plane(logs: pathlib.Path) -> None:
    STATE.mkdir()
    os.environ.update(KUBECONFIG=str(KUBECONFIG), KUBECACHEDIR=str(STATE / "kubectl"), HELM_CACHE_HOME=str(STATE / "helm"))
    crt, key = certificate(STATE / "api", f"IP:{NODE_ADDRESS},IP:10.96.0.1,DNS:kubernetes.default.svc")
    accounts_crt, accounts_key = certificate(STATE / "accounts", "DNS:accounts")
    kubectl("config", "set-cluster", "test", f"--server={API}", f"--certificate-authority={crt}")
    kubectl("config", "set-credentials", "admin", f"--token={TOKEN}")
    kubectl("config", "set-context", "test", "--cluster=test", "--user=admin")
    kubectl("config", "use-context", "test")

    start(logs / "etcd.log", "etcd", "--data-dir", STATE / "etcd")
    start(
        logs / "kube-apiserver.log",
        "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        f"--bind-address={NODE_ADDRESS}",
        f"--advertise-address={NODE_ADDRESS}",
        f"--service-cluster-ip-range={SERVICES}",
        f"--tls-cert-file={crt}",
        f"--tls-private-key-file={key}",
        f"--token-auth-file={write('tokens', f'{TOKEN},admin,admin,system:masters')}",
        "--authorization-mode=RBAC",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={accounts_crt}",
        f"--service-account-signing-key-file={accounts_key}",
        "--kubelet-preferred-address-types=InternalIP",
    )
    await_cluster("the API server is ready", lambda: kubectl("get", "--raw", "/readyz"))
    common = [f"--kubeconfig={KUBECONFIG}", "--secure-port=0", "--leader-elect=false"]
    start(logs / "kube-scheduler.log", "kube-scheduler", *common)
    start(
        logs / "kube-controller-manager.log",
        "kube-controller-manager",
        *common,
        f"--root-ca-file={crt}",
        f"--flex-volume-plugin-dir={STATE / 'plugins'}",
        "--horizontal-pod-autoscaler-sync-period=3s",
        "--pvclaimbinder-sync-period=2s",
    )


def start_containerd(debian: pathlib.Path, logs: pathlib.Path) -> None:
    # As a rootless runtime, runc does without the cgroups that it may not write to.
    runc = write("runc", f'#!/bin/sh\nexec {shutil.which("runc")} --rootless=true "$@"\n')
    runc.chmod(0o755)
    ipam = {"type": "host-local", "subnet": PODS, "gateway": NODE_ADDRESS, "routes": [{"dst": SERVICES, "gw": NODE_ADDRESS}]}
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "ipam": ipam}]}
    config = f"""
        version = 2
        disabled_plugins = ["io.containerd.internal.v1.opt"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{images.PAUSE}"
        disable_cgroup = true
        disable_apparmor = true
        restrict_oom_score_adj = true
        cni.bin_dir = "{debian / "usr/lib/cni"}"
        cni.conf_dir = "{write("cni/pods.conflist", json.dumps(network)).parent}"
        containerd.runtimes.runc.runtime_type = "io.containerd.runc.v2"
        containerd.runtimes.runc.options.BinaryName = "{runc}"
    """
    start(logs / "containerd.log", "containerd", "--config", write("containerd.toml", config))
    await_cluster("containerd answers", lambda: run("ctr", "version"))


def start_node(logs: pathlib.Path) -> None:
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": NODE_ADDRESS,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [NODE_ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "volumePluginDir": str(STATE / "plugins"),
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "localStorageCapacityIsolation": False,
        "protectKernelDefaults": True,
        "failSwapOn": False,
        "oomScoreAdj": 0,
    }
    config = write("kubelet.json", json.dumps(kubelet))
    start(logs / "kubelet.log", "kubelet", f"--kubeconfig={KUBECONFIG}", f"--config={config}", f"--node-ip={NODE_ADDRESS}")
    await_cluster("the node is ready", lambda: kubectl("wait", "--for=condition=Ready", "node/node", "--timeout=5s"))
    start(
        logs / "kube-proxy.log",
        "kube-proxy",
        f"--kubeconfig={KUBECONFIG}",
        f"--cluster-cidr={PODS}",
        "--masquerade-all",
        "--oom-score-adj=0",
        # The size of this table is the machine's.
        "--conntrack-max-per-core=0",
    )


def add_volume(name: str, access_mode: str) -> None:
    """An empty volume, which the next claim with this access mode gets."""
    folder = STATE / "volumes" / name
    folder.mkdir(parents=True)
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}]}
    spec: dict[str, object] = {
        "accessModes": [access_mode],
        "capacity": {"storage": "1Ti"},
        "local": {"path": str(folder)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
    }
    create("PersistentVolume", name, spec)
