#!/usr/bin/env bash
# test-packages.sh QUIRE|DIR: tries the packages as a user would, outside the checkout. Given a program, it packs that program first, without
# compression; given a directory, it takes the packages there. Nothing is installed on the machine.
set -euo pipefail

given=$(realpath "${1:?usage: test-packages.sh QUIRE|DIR}")
scripts=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
unset "${!QUIRE_@}"
# Not /tmp, which is memory on many machines.
scratch=$(mktemp -d -p "${TMPDIR:-/var/tmp}")
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"

packages=$given
if [ ! -d "$given" ]; then
    packages=$scratch/packages
    "$scripts/package.sh" --quick "$given" "$packages" >/dev/null
fi

# demo NAME PROGRAM: runs the program's demo in an empty directory.
demo() {
    mkdir "demo-$1"
    if ! (cd "demo-$1" && "$2" demo --scale 0.01 >output 2>&1 && grep -q '^22 of 22 answers right' output && [ -s quire-demo/report.html ]); then
        cat "demo-$1/output" >&2
        echo "packages: the demo of the $1 has failed" >&2
        exit 1
    fi
    echo "$1: quire demo has 22 right answers"
}

python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check --no-index "$packages"/quire-*-manylinux*.whl
demo wheel "$scratch/venv/bin/quire"

mkdir tarball
tar -xzf "$packages"/quire-*.tar.gz -C tarball --strip-components 1
cmp tarball/quire venv/bin/quire
echo "tarball: has the same program"

if command -v dpkg-deb >/dev/null; then
    dpkg-deb --extract "$packages"/quire_*.deb deb
    demo deb "$scratch/deb/usr/bin/quire"
    for unit in deb/usr/lib/systemd/system/*.service; do
        config=$(sed -n 's/^ExecStart=.* --config \([^ ]*\).*/\1/p' "$unit")
        if [ ! -f "deb$config" ]; then
            echo "packages: the deb lacks the settings of ${unit##*/}" >&2
            exit 1
        fi
    done
    echo "deb: has the settings of each unit"
else
    echo "deb: skipped, there is no dpkg-deb"
fi
