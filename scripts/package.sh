#!/usr/bin/env bash
# package.sh [--quick] QUIRE DIR: puts a tarball, a .deb and a wheel of the program QUIRE into DIR. --quick compresses them little or not at all.
#
# All have the program and the licences of what it is linked with. The tarball and the .deb also have man pages, completions for shells and systemd
# units. The sources of the crates must be where cargo keeps them, as they are after a build. Needs no root; the .deb needs Debian's dpkg-deb.
# auditwheel is installed beside the user's other caches.
set -euo pipefail

gzip_level=6 zip_level=6 deb_compression=(-Zxz -z2)
if [ "${1:-}" = --quick ]; then
    gzip_level=1 zip_level=0 deb_compression=(-Znone)
    shift
fi
quire=$(realpath "${1:?usage: package.sh [--quick] QUIRE DIR}")
out=$(realpath --canonicalize-missing "${2:?usage: package.sh [--quick] QUIRE DIR}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
umask 022
# Settings of the person who builds.
unset "${!QUIRE_@}"
# The same commit makes the same packages.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}

mkdir -p "$out"
rm -f "$out"/quire[-_]*.{tar.gz,deb,whl}
work=$(mktemp -d "$out/work.XXXXXX")
trap 'rm -rf "$work"' EXIT

version=$("$quire" --version | cut -d' ' -f2)
name=quire-$version-linux-$(uname -m)
tree=$work/$name

# --- what all have ---

mkdir -p "$tree"/{man,completions}
install --strip "$quire" "$tree/quire"
"$tree/quire" generate man "$tree/man"
"$tree/quire" generate completions bash >"$tree/completions/quire.bash"
"$tree/quire" generate completions zsh >"$tree/completions/_quire"
"$tree/quire" generate completions fish >"$tree/completions/quire.fish"
cp -r deploy/systemd "$tree/systemd"
cp deploy/package/README.md LICENSE "$tree"
target=$(rustc -vV | sed -n 's/^host: //p')
cargo metadata --locked --format-version 1 --filter-platform "$target" | scripts/licenses.py >"$tree/LICENSES-OF-CRATES.txt"
# Not every installation of Rust has it.
rust_licences=$(rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html
[ ! -e "$rust_licences" ] || cp "$rust_licences" "$tree/LICENSES-OF-RUST.html"

# In the background: compression uses one processor.
tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -C "$work" -c "$name" | gzip -n "-$gzip_level" >"$out/$name.tar.gz" &
tarball=$!

# --- the .deb ---

# depends PROGRAM: the packages that have the libraries it is linked to, as a control file names them.
depends() {
    if command -v dpkg-shlibdeps >/dev/null; then
        mkdir -p "$work/shlibdeps/debian"
        touch "$work/shlibdeps/debian/control" # it looks for one
        (cd "$work/shlibdeps" && dpkg-shlibdeps -O "$1") | sed -n 's/^shlibs:Depends=//p'
    else
        # dpkg knows a library by its path with or without /usr
        ldd "$1" | sed -n 's|.* => \(/usr\)\?\(/[^ ]*\) .*|\2|p' | while read -r library; do
            dpkg -S "$library" 2>/dev/null || dpkg -S "/usr$library"
        done | cut -d: -f1 | sort -u | paste -sd, | sed 's/,/, /g'
    fi
}

if command -v dpkg-deb >/dev/null; then
    root=$work/deb
    architecture=$(dpkg --print-architecture)
    put() { install -D -m "${3:-644}" "$1" "$root/$2"; }

    put "$tree/quire" usr/bin/quire 755
    for page in "$tree"/man/*; do put "$page" "usr/share/man/man1/${page##*/}"; done
    put "$tree/completions/quire.bash" usr/share/bash-completion/completions/quire
    put "$tree/completions/_quire" usr/share/zsh/vendor-completions/_quire
    put "$tree/completions/quire.fish" usr/share/fish/vendor_completions.d/quire.fish
    for unit in "$tree"/systemd/*.service; do put "$unit" "usr/lib/systemd/system/${unit##*/}"; done
    sed -i 's|/usr/local/bin/quire|/usr/bin/quire|' "$root"/usr/lib/systemd/system/*
    put "$tree/systemd/sysusers.conf" usr/lib/sysusers.d/quire.conf
    put "$tree/systemd/storage.toml" etc/quire/storage.toml
    put "$tree/systemd/pages.toml" etc/quire/pages.toml
    put "$tree/systemd/compute.toml" etc/quire/compute.toml
    put "$tree/systemd/proxy.toml" etc/quire/proxy.toml
    put "$tree/systemd/quire-proxy.rules" usr/share/quire/quire-proxy.rules # a right that the operator grants
    put "$tree/systemd/object-store.env" etc/quire/object-store.env 600 # for secrets
    put "$tree/README.md" usr/share/doc/quire/README.md
    put "$tree/LICENSE" usr/share/doc/quire/copyright
    put "$tree/LICENSES-OF-CRATES.txt" usr/share/doc/quire/LICENSES-OF-CRATES.txt
    [ ! -e "$tree/LICENSES-OF-RUST.html" ] || put "$tree/LICENSES-OF-RUST.html" usr/share/doc/quire/LICENSES-OF-RUST.html
    gzip -9n "$root"/usr/share/man/man1/* "$root"/usr/share/doc/quire/LICENSES-*

    size=$(du -sk "$root" | cut -f1)
    mkdir "$root/DEBIAN"
    libraries=$(depends "$root/usr/bin/quire")
    (cd "$root" && find etc -type f -printf '/%p\n' | sort) >"$root/DEBIAN/conffiles"
    sed -e "s/@VERSION@/$version/" -e "s/@ARCHITECTURE@/$architecture/" -e "s/@SIZE@/$size/" -e "s/@LIBRARIES@/$libraries/" \
        deploy/package/control >"$root/DEBIAN/control"
    install -m 755 deploy/package/{postinst,prerm,postrm} "$root/DEBIAN"
    dpkg-deb --root-owner-group "${deb_compression[@]}" --build "$root" "$out/quire_${version}_$architecture.deb" >/dev/null
else
    echo "no .deb: there is no dpkg-deb" >&2
fi

# --- the wheel ---

wheel_tools=(auditwheel==6.8.2 patchelf==0.19.3.0)
venv=${XDG_CACHE_HOME:-$HOME/.cache}/quire/wheel-venv
if [ "$(cat "$venv/installed" 2>/dev/null)" != "${wheel_tools[*]}" ]; then
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check "${wheel_tools[@]}"
    echo "${wheel_tools[*]}" >"$venv/installed"
fi

# The wheel has no Python code. Installers copy the files of .data/scripts into the environment's bin directory.
tag=py3-none-linux_$(uname -m)
info=$work/wheel/quire-$version.dist-info
mkdir -p "$info/licenses" "$work/wheel/quire-$version.data/scripts"
cp "$tree/quire" "$work/wheel/quire-$version.data/scripts"
cp "$tree"/LICENSE* "$info/licenses"
sed "s/@VERSION@/$version/" deploy/package/METADATA | cat - "$tree/README.md" >"$info/METADATA"
printf 'Wheel-Version: 1.0\nGenerator: package.sh\nRoot-Is-Purelib: false\nTag: %s\n' "$tag" >"$info/WHEEL"
(cd "$work/wheel" && touch "$info/RECORD" && find . -type f -printf '%P,,\n' | sort >"$info/RECORD")
(cd "$work/wheel" && python3 -c '
import sys, zipfile

with zipfile.ZipFile(sys.argv[1], "w") as wheel:
    for line in sys.stdin:
        wheel.write(line.split(",")[0])' "$work/quire-$version-$tag.whl" <"$info/RECORD")
# auditwheel adds the hashes, and replaces the tag with the oldest manylinux platform that has every library and symbol version the program needs.
if ! PATH=$venv/bin:$PATH auditwheel repair --zip-compression-level "$zip_level" --wheel-dir "$out" "$work"/*.whl 2>"$work/auditwheel.log"; then
    cat "$work/auditwheel.log" >&2
    exit 1
fi

wait "$tarball"
du -h "$out"/quire[-_]*
