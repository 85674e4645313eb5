name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    # Above the limits of .ci/run, which names what overran.
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        # The oldest supported Node.js on Debian 12, and that of the image on Debian 13.
        image: ['node:20-bookworm', 'node:24-trixie']
        target: [lint, lint-python lint-go, test, test-stores, test-simulation, test-sweep, test-e2e,
                 test-console, test-sdks, test-robustness, test-packaging]
    container:
      image: ${{ matrix.image }}
      # The tests install Debian packages, mount small file systems and create namespaces.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v6
        with:
          # The compatibility checks and upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Cache the builds of releases
        if: contains(fromJSON('["test-stores", "test-e2e", "test-sdks"]'), matrix.target)
        uses: actions/cache@v5
        with:
          path: ~/.cache/holdfast/releases
          key: releases-merge-${{ hashFiles('scripts/releases/releases.txt') }}
      - run: .ci/run ${{ matrix.target }}
