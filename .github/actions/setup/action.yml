name: setup
description: Prepares a container with Debian 12 and Rust for the checks. They install everything else themselves.

runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: taiki-e/install-action@v2
      with:
        tool: cargo-nextest,cargo-deny
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - uses: actions/cache@v4
      with:
        path: ~/.cache/quire/target
        key: target-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
        restore-keys: target-
