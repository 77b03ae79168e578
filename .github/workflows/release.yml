# For a tag such as v0.4.0: builds the tarball, the .deb, the wheel and the image, tries each, and attaches them to a draft release
# once `make test` and `make nightly` have passed. A maintainer publishes the draft. The image and the chart also go to the repository's
# own container registry, whose host is the repository's variable REGISTRY. Nothing goes to a package index.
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
          # The label ties the image in the registry to this repository.
          docker build -f deploy/Dockerfile --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" -t "quire:$version" .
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

  publish:
    needs: draft
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          name: image
      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          : "${REGISTRY:?set this variable of the repository to the host of its container registry, and run the job again}"
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - name: Push the image that was tried, and a chart that has it as its default
        run: |
          version=${GITHUB_REF_NAME#v}
          # Names in a registry are lower case.
          repository=$REGISTRY/${GITHUB_REPOSITORY,,}
          docker load --input "quire-$version-image-amd64.tar.gz"
          docker tag "quire:$version" "$repository:$version"
          docker push "$repository:$version"
          sed -i "s|^image: \"\"$|image: $repository:$version|" deploy/helm/quire/values.yaml
          helm lint --strict deploy/helm/quire --set objectStore.url=s3://bucket/prefix
          helm package deploy/helm/quire
          helm push "quire-$version.tgz" "oci://$repository/charts"
