#!/usr/bin/env bash
# Checks deploy/prometheus/rules.yaml with promtool and its unit tests, and the queries of the dashboard. Without a promtool on the PATH,
# Debian 12's is unpacked beside the user's other caches. Elsewhere the check is skipped, but never in CI.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
rules=deploy/prometheus/rules.yaml
tests=deploy/prometheus/tests.yaml
dashboard=deploy/grafana/quire.json
unpacked=${XDG_CACHE_HOME:-$HOME/.cache}/quire/clients/debian-promtool
PATH=$PATH:$unpacked
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

fail() {
    echo "alerts: $*" >&2
    exit 1
}

if ! command -v promtool >/dev/null; then
    if ! grep -qs '^VERSION_CODENAME=bookworm' /etc/os-release; then
        [ "${CI:-}" != true ] || fail "install promtool"
        echo "alerts: skipped, promtool is not installed"
        exit 0
    fi
    # Not installed: the package would start a server.
    (cd "$scratch" && apt-get download -qq prometheus 2>apt.log) || fail "cannot download promtool: $(cat "$scratch/apt.log")"
    dpkg-deb --extract "$scratch"/prometheus_*.deb "$scratch/prometheus"
    install -D "$scratch/prometheus/usr/bin/promtool" "$unpacked/promtool"
fi

# The dashboard's queries as recording rules, so that promtool parses them.
python3 - "$dashboard" >"$scratch/dashboard.yaml" <<'END'
import json, sys

queries = [target["expr"] for panel in json.load(open(sys.argv[1]))["panels"] for target in panel["targets"]]
rules = [{"record": f"query{number}", "expr": query.replace("$__rate_interval", "1m")} for number, query in enumerate(queries)]
print(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
END
promtool check rules "$rules" "$scratch/dashboard.yaml" >"$scratch/output" 2>&1 || fail "$(cat "$scratch/output")"
promtool test rules "$tests" >"$scratch/output" 2>&1 || fail "$(cat "$scratch/output")"

awk '/- alert:/ { if (alert) print alert; alert = $3 }
    /^ +page: docs/ { print alert, $2; alert = "" } END { if (alert) print alert }' "$rules" |
    while read -r alert page; do
        [ -f "${page%#*}" ] || fail "$alert names no page of the manual"
        grep -qw "$alert" "$tests" || fail "$alert has no test"
    done

# A mistyped metric would pass its unit test, and never fire.
grep -ohE '\bquire_[a-z_]+' "$rules" "$dashboard" | sed -E 's/_(sum|count)$//' | sort -u | grep -vx quire_holds | while read -r metric; do
    grep -qw "$metric" docs/reference/metrics.md || fail "docs/reference/metrics.md has no $metric"
done
echo "alerts: $(grep -c -e '- alert:' "$rules") pass their tests"
