# Runs `make test` for each pull request and each push to main. The workflow `release` calls it too.
name: test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: rust:1-bookworm
      # Reaps the servers whose parents a test has killed.
      options: --init
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        with:
          name: manual
          path: reports/book
          if-no-files-found: error
