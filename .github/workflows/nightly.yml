# Runs `make nightly` each night, with an upgrade from the last published release. The workflow `release` calls it too.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a run to repeat
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  nightly:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      # A job may take six hours, which is less than the limits of all suites.
      matrix:
        share: [1/2, 2/2]
    container:
      image: rust:1-bookworm
      # Some suites make network namespaces, and one runs Kubernetes.
      options: --init --privileged
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
      - name: Install what only long suites need
        run: |
          apt-get update
          apt-get install -y --no-install-recommends default-jdk-headless gh iproute2 iptables pgbouncer
      - name: Download the last release, if there is one
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tag=$(gh api 'repos/{owner}/{repo}/releases' --jq 'map(select((.draft or .prerelease) | not))[0].tag_name // ""')
          [ -n "$tag" ] || exit 0
          gh release download "$tag" --pattern 'quire-*-linux-x86_64.tar.gz' --dir "$RUNNER_TEMP"
          tar -xzf "$RUNNER_TEMP"/quire-*.tar.gz -C "$RUNNER_TEMP" --strip-components 1
          echo "FROM=$RUNNER_TEMP/quire" >>"$GITHUB_ENV"
      - run: make nightly
        env:
          SEED: ${{ inputs.seed }}
          SHARE: ${{ matrix.share }}
      - if: ${{ !cancelled() }}
        run: cat reports/nightly/table.md >>"$GITHUB_STEP_SUMMARY"
      - if: ${{ failure() }}
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ strategy.job-index }}
          path: reports
