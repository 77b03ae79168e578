#!/usr/bin/env bash
# setup.sh [tests]: installs what building and running need, and with `tests` what only tests and pgbench's bench do; silent
# when all of it is there. Debian 12 and its kin.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
node_major_min=26
node_folder=${XDG_CACHE_HOME:-$HOME/.cache}/quire/node
export PATH="$node_folder/bin:$HOME/.cargo/bin:$PATH"

has() { command -v "$1" >/dev/null 2>&1; }

libclang() {
    [ -n "${LIBCLANG_PATH:-}" ] || compgen -G '/usr/lib/llvm*/lib/libclang*.so*' >/dev/null ||
        compgen -G '/usr/lib/*/libclang*.so*' >/dev/null || compgen -G '/usr/lib*/libclang*.so*' >/dev/null
}

has_node() {
    local version
    has npm && version=$(node --version 2>/dev/null) && [[ $version =~ ^v([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge "$node_major_min" ]
}

# Debian 12 has only Node.js 18. The official build needs libatomic, which comes with the C compiler.
install_node() (
    case $(uname -sm) in
    "Linux x86_64") platform=linux-x64 ;;
    "Linux aarch64") platform=linux-arm64 ;;
    *) exit 1 ;;
    esac
    # Beside its place, so that a download that breaks off leaves no half of Node.js there.
    mkdir -p "$(dirname "$node_folder")" && scratch=$(mktemp -d "$node_folder.XXXXXX") || exit
    trap 'rm -rf "$scratch"' EXIT
    download=(curl --proto '=https' --tlsv1.2 -sSfL --retry 3 --connect-timeout 30)
    release=https://nodejs.org/dist/latest-v$node_major_min.x
    sum=$("${download[@]}" "$release/SHASUMS256.txt" | grep -E "  node-v[0-9.]+-$platform\.tar\.gz$") &&
        tarball=${sum##* } &&
        "${download[@]}" -o "$scratch/$tarball" "$release/$tarball" &&
        (cd "$scratch" && sha256sum --check --quiet <<<"$sum") &&
        tar -xzf "$scratch/$tarball" -C "$scratch" --no-same-owner &&
        rm -rf "$node_folder" &&
        mv "$scratch/${tarball%.tar.gz}" "$node_folder"
)

packages=()
has cc && has c++ || packages+=(build-essential) # RocksDB is C++
has clang || packages+=(clang)
libclang || packages+=(libclang-dev) # bindgen reads RocksDB's headers with it
has make || packages+=(make)
has git || packages+=(git)
has curl || packages+=(curl)
[ -e /etc/ssl/certs/ca-certificates.crt ] || packages+=(ca-certificates)
has psql || packages+=(postgresql-client)
{ has python3 && python3 -c 'import ensurepip, venv' 2>/dev/null; } || packages+=(python3-venv)

# Tests start a server, and pgbench comes with it. Debian keeps its programs out of PATH; the pgbench that is there comes with psql, and only calls it.
if [ "${1:-}" = tests ]; then
    has initdb || compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || packages+=(postgresql-contrib)
    has sysbench || packages+=(sysbench)
    # The isolation specs are in PostgreSQL's source package, which dpkg-source unpacks. isolationtester comes with the server.
    ! has apt-get || has dpkg-source || packages+=(dpkg-dev)
    has "${CHROMIUM:-chromium}" || packages+=(chromium) # for the console's tests
fi

if [ ${#packages[@]} -gt 0 ]; then
    if ! has apt-get; then
        echo "setup: install the equivalents of these Debian packages: ${packages[*]}" >&2
        exit 1
    fi
    as_root=()
    if [ "$(id -u)" -ne 0 ]; then
        if ! has sudo || ! { [ -t 0 ] || sudo -n true 2>/dev/null; }; then
            echo "setup: run this as root: apt-get install ${packages[*]}" >&2
            exit 1
        fi
        as_root=(sudo)
    fi
    echo "setup: installing ${packages[*]}"
    apt_get=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300)
    "${apt_get[@]}" update
    "${apt_get[@]}" install -y --no-install-recommends "${packages[@]}" >/dev/null
fi

if [ "${1:-}" = tests ] && ! has_node; then
    echo "setup: installing Node.js $node_major_min into $node_folder"
    # The shell may remember where the older one is.
    if ! { install_node && hash -r && has_node; }; then
        echo "setup: cannot install Node.js: put version $node_major_min or later on PATH, with npm (https://nodejs.org), and try again" >&2
        exit 1
    fi
fi

if ! has cargo; then
    if ! has rustup; then
        echo "setup: installing Rust"
        if ! curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs |
            sh -s -- -y -q --profile minimal --default-toolchain stable --component rustfmt,clippy; then
            echo "setup: there is no cargo, and rustup's installer cannot be had: install Rust (https://rustup.rs) and try again" >&2
            exit 1
        fi
    fi
fi

# In this directory rust-toolchain.toml says which toolchain: it may be another than the user's own.
if ! cargo --version >/dev/null 2>&1 && has rustup; then
    echo "setup: installing the Rust toolchain of rust-toolchain.toml"
    rustup toolchain install stable --profile minimal --component rustfmt --component clippy
fi
for tool in fmt clippy; do
    cargo "$tool" --version >/dev/null 2>&1 && continue
    component=${tool/fmt/rustfmt}
    if ! has rustup || ! rustup component add "$component"; then
        echo "setup: cargo $tool is missing: install Rust's component $component" >&2
        exit 1
    fi
done

needed=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
version=$(rustc --version | cut -d' ' -f2)
if [ "$(printf '%s\n' "$needed" "$version" | sort -V | head -n 1)" != "$needed" ]; then
    echo "setup: Rust $version is older than $needed: rustup update stable" >&2
    exit 1
fi
