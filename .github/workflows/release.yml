# For a tag such as v0.4.0: builds the tarball, the .deb, the wheel and the image, tries each, and attaches them to a draft release
# once `make test` and `make nightly` have passed. A maintainer publishes the draft. Nothing goes to a package index or an image registry.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - name: Compare the tag with the versions of the program and the chart
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "version: ${GITHUB_REF_NAME#v}" deploy/helm/quire/Chart.yaml
          grep -Fx "appVersion: \"${GITHUB_REF_NAME#v}\"" deploy/helm/quire/Chart.yaml

  test:
    needs: version
    uses: ./.github/workflows/test.yml

  nightly:
    needs: version
    uses: ./.github/workflows/nightly.yml

  packages:
    needs: version
    runs-on: ubuntu-24.04
    # The packages need at least the C and C++ libraries of the system that builds them.
    container: debian:bookworm
    timeout-minutes: 120
    steps:
      - name: Install what the checkout and make need
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
      - run: make package CARGO_TARGET_DIR="$PWD/target"
      - run: scripts/test-packages.sh target/package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/package/quire*
          if-no-files-found: error

  image:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - name: Build the image, run its demo, and save it for docker load
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build -f deploy/Dockerfile -t "quire:$version" .
          docker run --rm "quire:$version" demo --scale 0.01
          docker save "quire:$version" | gzip >"quire-$version-image-amd64.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: image
          path: quire-*-image-*.tar.gz
          if-no-files-found: error

  draft:
    needs: [test, nightly, packages, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: "{packages,image}"
          merge-multiple: true
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum quire* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Quire ${GITHUB_REF_NAME#v}" --notes "" quire* SHA256SUMS
