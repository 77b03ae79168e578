"""The Helm chart on a real Kubernetes cluster of one node, in namespaces of its own. `make kubernetes` calls it, as root.

Top down: `__main__` (tools, then the namespaces of `enter.sh`) → `steps` (what an operator does, and what must hold) → `release`
(Helm and clients) → `control` (etcd, Kubernetes and containerd), `addons` (stand-ins for cluster DNS and a metrics adapter), `images`
and `commands`.
Pods have addresses and services work. There are no cgroups, so limits have no effect, and nothing enforces network policies.
"""
