#!/usr/bin/env bash
# chart.sh check|write: checks the Helm chart without a cluster, or writes the plain manifests from it. Helm (from conda-forge) and
# kubernetes-validate are installed beside the user's other caches.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
chart=deploy/helm/quire
# tests/kubernetes has the same Helm, in the same folder.
helm_version=4.2.0
validator=kubernetes-validate==1.37.0
# The oldest that Chart.yaml admits, and that of `make kubernetes`.
kubernetes_versions=(1.27 1.34)
required=(--set image=test.invalid/quire:1 --set objectStore.url=s3://bucket/prefix)

cache=${XDG_CACHE_HOME:-$HOME/.cache}/quire
conda=$cache/clients/conda-kubernetes-helm-$helm_version
venv=$cache/chart-venv
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

fail() {
    echo "chart: $*" >&2
    exit 1
}

install_helm() {
    [ ! -x "$conda/bin/helm" ] || return 0
    command -v micromamba >/dev/null || fail "Helm comes from conda-forge: install micromamba"
    rm -rf "$conda"
    micromamba create --quiet --yes --prefix "$conda" --override-channels --channel conda-forge "kubernetes-helm==$helm_version"
}

install_validator() {
    [ "$(cat "$venv/installed" 2>/dev/null)" != "$validator" ] || return 0
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check "$validator"
    echo "$validator" >"$venv/installed"
}

# Without the user's cluster, whose namespace would go into the manifests.
helm() { KUBECONFIG=$scratch/none "$conda/bin/helm" "$@"; }

render() { helm template quire "$chart" --namespace default "$@"; }

# plain TEMPLATE [FLAG…]: one of the plain manifests.
plain() {
    echo "# Written by \`make manifests\` from deploy/helm. The steps are in docs/operating/kubernetes.md, \"Without Helm\"."
    render --values deploy/helm/plain.yaml --show-only "templates/$1.yaml" "${@:2}" | sed '/^# Source: /d; /^$/d'
}

# write FOLDER. What is optional is not in kubernetes/, so that `kubectl apply -f deploy/kubernetes` does not run it.
write() {
    mkdir -p "$1/kubernetes"
    for template in storage compute proxy; do
        plain "$template" >"$1/kubernetes/$template.yaml"
    done
    plain pages --set pages.enabled=true >"$1/page-servers.yaml"
    plain restore --set restore.enabled=true >"$1/restore-job.yaml"
    plain backup-checks >"$1/backup-checks.yaml"
    plain admin --set admin.pod.enabled=true >"$1/admin-pod.yaml"
}

# Helm reads no file outside the chart, so the chart has a copy.
rules() {
    echo "# Written by \`make manifests\` from deploy/prometheus/rules.yaml."
    sed '/^ *#/d; /^$/d' deploy/prometheus/rules.yaml
}

# refused MESSAGE FLAG…: these values must be refused, with these words.
refused() {
    if render "${required[@]}" "${@:2}" >"$scratch/refusal" 2>&1; then fail "not refused: ${*:2}"; fi
    grep -qF -- "$1" "$scratch/refusal" || fail "${*:2} is refused without '$1': $(cat "$scratch/refusal")"
}

check_refusals() {
    refused "'/image'" --set image=
    refused "'/image'" --set image=quire
    refused "'/objectStore/url'" --set objectStore.url=
    refused "'/objectStore/url'" --set objectStore.url=file:///tmp
    refused "'/objectStore/claim'" --set objectStore.url=file:///objects
    refused "'replicaCount'" --set replicaCount=3
    refused "'/storage/replicas'" --set storage.replicas=2
    refused "'/compute/minReplicas'" --set compute.minReplicas=0
    refused "'Big_One'" --set groups.Big_One.maxReplicas=2
    refused "'maxReplica'" --set groups.etl.maxReplica=2
    refused "'/proxy/sleepAfter'" --set proxy.sleepAfter=soon
    refused "'/tls/enabled'" --set tls.enabled=no
    refused "'/networkPolicy/clients/0'" --set-json 'networkPolicy.clients=[{}]'
    refused "minReplicas is above maxReplicas" --set groups.etl.minReplicas=9
    refused "all targets are 0" --set compute.targets.queuedQueries=0,compute.targets.runningQueries=0
    refused "the chart sets hba-file itself" --set proxy.settings.hba-file=/dev/null
    refused "'/pages/maxReplicas'" --set pages.maxReplicas=257
    refused "pages: minReplicas is above maxReplicas" --set pages.enabled=true,pages.minReplicas=9
    refused "the chart sets node-name itself" --set pages.enabled=true,pages.settings.node-name=one
    refused "has no setting histroy" --set storage.settings.histroy=7d
    refused "has no setting history" --set groups.etl.settings.history=7d
    refused "has no setting histroy" --set-json 'storage.env=[{"name": "QUIRE_HISTROY", "value": "7d"}]'
    refused "the chart sets listen itself" --set-json 'proxy.env=[{"name": "QUIRE_LISTEN", "value": "0.0.0.0:1"}]'
    refused "given twice" --set-json 'storage.env=[{"name": "QUIRE_CACHE_DISK", "value": "1GiB"}]'
    refused "the chart sets app.kubernetes.io/name itself" --set-json 'proxy.podLabels={"app.kubernetes.io/name": "other"}'
    refused "--from=cronjob/quire-drill" --set restore.enabled=true --set-json 'restore.args=["--dry-run"]'
}

# metrics KINDS FLAG…: with these values, the autoscaler has these kinds of metrics.
metrics() {
    local kinds
    kinds=$(render "${required[@]}" "${@:2}" | sed -En 's/^    - type: (Pods|Resource)$/\1/p' | xargs)
    [ "$kinds" = "$1" ] || fail "${*:2} gives the metrics '$kinds', not '$1'"
}

check_autoscaler() {
    local cpu=(--set compute.targets.cpuPercent=70) server=(--api-versions metrics.k8s.io/v1beta1)
    metrics "Resource" "${cpu[@]}" "${server[@]}"
    metrics "Pods Pods Resource" "${cpu[@]}" "${server[@]}" --api-versions custom.metrics.k8s.io/v1beta1
    metrics "Pods Pods Resource" "${cpu[@]}"
    metrics "Pods Pods" "${server[@]}"
    metrics "Pods Pods Resource" "${server[@]}" --set pages.enabled=true
    metrics "Pods Pods Pods" --set compute.targets.sessionsPercent=80
    metrics "Resource" "${cpu[@]}" "${server[@]}" --set compute.targets.sessionsPercent=80
    has 'averageValue: "400"' --set compute.targets.sessionsPercent=80 || fail "80% of the default connections are not 400"
    has 'averageValue: "50"' --set compute.targets.sessionsPercent=50,compute.settings.max-connections=100 ||
        fail "the target of sessions ignores max-connections"
    has 'value: "default=8,etl=3"' --set groups.etl.maxReplicas=3 || fail "the proxies may wake more pods than maxReplicas"
}

# has TEXT FLAG…: with these values, the manifests contain this text.
has() {
    render "${required[@]}" "${@:2}" >"$scratch/has.yaml"
    grep -qF -- "$1" "$scratch/has.yaml"
}

check_page_servers() {
    local on=(--set pages.enabled=true) managed=(--set certManager.enabled=true)
    if has pages "${managed[@]}"; then fail "a release without page servers needs something of theirs"; fi
    has 'secretName: "quire-pages-certs"' "${on[@]}" || fail "page servers lack their secret"
    has 'secretName: "own"' "${on[@]}" --set nodeCertificates.pagesSecret=own || fail "page servers ignore pagesSecret"
    has 'quire://main/pages' "${on[@]}" "${managed[@]}" || fail "cert-manager makes no certificate for page servers"
    has 'serviceAccountName: "bucket"' "${on[@]}" --set storage.serviceAccount=bucket --show-only templates/pages.yaml ||
        fail "page servers lack the storage nodes' identity"
}

check_spill_limit() {
    local sizes
    for sizes in 50Gi=45000MiB 500M=450000KB 2Ti=1800GiB; do
        render "${required[@]}" --set "compute.spillVolumeSize=${sizes%=*}" >"$scratch/spill.yaml"
        grep -A1 QUIRE_SPILL_LIMIT "$scratch/spill.yaml" | grep -qF "\"${sizes#*=}\"" || fail "a volume of ${sizes%=*} has no limit of ${sizes#*=}"
    done
    refused "the chart sets spill-limit itself" --set compute.settings.spill-limit=1TiB
}

check_sizes() {
    local strict=(--set strictSizes=true) small=(--set compute.cacheVolumeSize=5Gi)
    render "${required[@]}" "${strict[@]}" --set pages.enabled=true >/dev/null
    refused "storage: cache-disk (60GiB) must be below volume.size (64G)" "${strict[@]}" --set storage.volume.size=64G
    refused "group etl: memory-limit (16.5 GiB)" "${strict[@]}" --set 'groups.etl.settings.memory-limit=16.5 GiB'
    refused "pages: job-memory (2GiB)" "${strict[@]}" --set pages.enabled=true,pages.resources.limits.memory=2000Mi
    helm install quire "$chart" --dry-run=client "${required[@]}" "${small[@]}" >"$scratch/notes"
    grep -qF "WARNING: group default: cache-disk (40GiB)" "$scratch/notes" || fail "a cache above its volume gets no warning"
    has "ephemeral-storage: 10Gi" || fail "compute pods request no ephemeral storage"
    has "ephemeral-storage: 5Gi" "${small[@]}" || fail "a pod requests more ephemeral storage than its cache has"
    if has "ephemeral-storage: 10Gi" --set compute.resources.limits.ephemeral-storage=1Gi; then fail "a request is above its limit"; fi
}

check_pods() {
    local template text
    for template in storage pages compute proxy restore; do
        for text in '"team": "data"' 'priorityClassName: "high"' 'nodeAffinity:' SSL_CERT_FILE 'mountPath: /authorities' 'configMap:'; do
            has "$text" --values tests/kubernetes/every-option.yaml --show-only "templates/$template.yaml" || fail "$template lacks $text"
        done
    done
    for text in 'topologyKey: rack' 'topologyKey: kubernetes.io/hostname'; do
        has "$text" --values tests/kubernetes/every-option.yaml --show-only templates/storage.yaml || fail "storage lacks $text"
    done
    has QUIRE_LOG --set storage.settings.log=debug || fail "the log's filter cannot be set"
}

check_admin() {
    local text checks=(--show-only templates/backup-checks.yaml)
    if has admin.key; then fail "a pod has the admin certificate by default"; fi
    has 'secretName: "quire-admin-certs"' --set admin.pod.enabled=true || fail "the admin pod lacks its certificate"
    has 'suspend: false' "${checks[@]}" --set admin.drill.schedule=@daily || fail "the drill ignores its schedule"
    for text in 'suspend: false' old-is-gone data-quire-storage /certs; do
        if has "$text" "${checks[@]}"; then fail "the checks of the backup have $text"; fi
    done
}

check_serve() {
    local text on=(--set serve.enabled=true)
    for text in StatefulSet persistentVolumeClaim PodDisruptionBudget /certs quire://main quire-proxy quire-compute; do
        if has "$text" "${on[@]}" --set certManager.enabled=true; then fail "quire serve comes with $text"; fi
    done
    for text in 'replicas: 2' 'maxUnavailable: 100%' progressDeadlineSeconds; do
        has "$text" "${on[@]}" --set serve.spare=true || fail "a release with a spare lacks $text"
    done
    for text in serve backup-checks; do
        has 'value: "s3://fast/log"' "${on[@]}" --set serve.logStore=s3://fast/log --show-only "templates/$text.yaml" ||
            fail "$text ignores logStore"
    done
    refused "pages.enabled needs storage pods" "${on[@]}" --set pages.enabled=true
    refused "'/serve/logStore'" "${on[@]}" --set serve.logStore=file:///tmp
    refused "needs objectStore.claim" "${on[@]}" --set serve.logStore=file:///objects/log
    refused "has no setting peers" "${on[@]}" --set serve.settings.peers=1=a:1
    refused "serve: cache-disk" "${on[@]}" --set strictSizes=true,serve.cacheVolumeSize=30Gi
}

check_production() {
    local text profile=(--values "$chart/values-production.yaml")
    for text in 'minReplicas: 2' topology.kubernetes.io/zone 'value: "sampled"'; do
        has "$text" "${profile[@]}" --show-only templates/compute.yaml || fail "compute pods in production lack $text"
    done
    if has QUIRE_SLEEP_AFTER "${profile[@]}"; then fail "a group sleeps in production"; fi
    for text in storage pages backup-checks; do
        has 'serviceAccountName: "quire-objects"' "${profile[@]}" --set pages.enabled=true --show-only "templates/$text.yaml" ||
            fail "$text lacks the service account"
    done
}

# What `helm upgrade` from a released chart needs.
check_upgrade() {
    render "${required[@]}" --values tests/kubernetes/every-option.yaml >"$scratch/upgrade.yaml"
    if grep -A3 -E '^ *(selector|matchLabels):' "$scratch/upgrade.yaml" | grep -F app.kubernetes.io/instance; then
        fail "a selector has changed"
    fi
    has '"app.kubernetes.io/instance": "own"' --set-json 'proxy.podLabels={"app.kubernetes.io/instance": "own"}' ||
        fail "podLabels cannot set the instance"
    # With --reuse-values, the values that a released chart lacks have no defaults.
    render "${required[@]}" --set serve=null,serviceAccount=null,spreadByZone=null >/dev/null
}

check_manifests() {
    mkdir "$scratch/rendered"
    render "${required[@]}" >"$scratch/rendered/default.yaml"
    render "${required[@]}" --values "$chart/values-production.yaml" >"$scratch/rendered/production.yaml"
    render "${required[@]}" --set serve.enabled=true,serve.spare=true,objectStore.claim=objects >"$scratch/rendered/serve.yaml"
    render --values tests/kubernetes/values.yaml >"$scratch/rendered/test.yaml"
    render "${required[@]}" --values tests/kubernetes/every-option.yaml >"$scratch/every-option.yaml"
    # An empty list of names, or of peers, would mean all of them.
    grep -qF 'resourceNames: ["quire-compute-etl"]' "$scratch/every-option.yaml" || fail "the proxy may scale other groups than those that sleep"
    if grep -q '^kind: Role' deploy/kubernetes/proxy.yaml; then fail "the proxy has a role although no group sleeps"; fi
    if grep -A1 -e '- from:$' "$scratch/every-option.yaml" | grep -q -e '\[\]' -e null; then fail "a network policy has a rule without peers"; fi
    # The validator knows no custom resources.
    awk 'BEGIN { RS = "---\n" } !/apiVersion: (cert-manager|monitoring)/ { printf "---\n%s", $0 }' \
        "$scratch/every-option.yaml" >"$scratch/rendered/options.yaml"
    for version in "${kubernetes_versions[@]}"; do
        "$venv/bin/kubernetes-validate" --strict --quiet -k "$version" "$scratch"/rendered/*.yaml deploy/kubernetes/*.yaml \
            deploy/{page-servers,restore-job,backup-checks,admin-pod}.yaml
    done
}

case ${1:-} in
write)
    install_helm
    write deploy
    rules >"$chart/files/rules.yaml"
    ;;
check)
    install_helm
    install_validator
    helm lint --strict --quiet "$chart" "${required[@]}"
    check_refusals
    check_autoscaler
    check_page_servers
    check_spill_limit
    check_sizes
    check_pods
    check_admin
    check_serve
    check_production
    check_upgrade
    write "$scratch"
    for written in kubernetes {page-servers,restore-job,backup-checks,admin-pod}.yaml; do
        diff -ru "deploy/$written" "$scratch/$written" || fail "the plain manifests are not current: make manifests"
    done
    rules | diff -u "$chart/files/rules.yaml" - || fail "the chart's alerts are not current: make manifests"
    check_manifests
    ;;
*) fail "usage: chart.sh check|write" ;;
esac
