name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    runs-on: ubuntu-24.04
    # Above the limits of .ci/nightly, which names what overran.
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        suite: [faults, mutants, seeds-0, seeds-1, seeds-2, seeds-3, seeds-4,
                random, upgrades, sdks, fuzz, soak, model, install, incidents, overload, failover,
                fencing, image-node, newest-node, newest-libraries, sentinel, sweep, audit]
    container:
      image: node:20-bookworm
      # The tests install Debian packages, mount small file systems and create namespaces.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v6
        with:
          # The installation tests clone the repository.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Cache the builds of releases
        if: contains(fromJSON('["upgrades", "overload", "failover"]'), matrix.suite)
        uses: actions/cache@v5
        with:
          path: ~/.cache/holdfast/releases
          key: releases-all-${{ hashFiles('scripts/releases/releases.txt') }}
          restore-keys: releases-all-
      - run: .ci/nightly ${{ matrix.suite }}
      - name: Keep the histories of failed runs
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: histories-${{ matrix.suite }}
          path: |
            build/faults
            build/soak
          if-no-files-found: ignore
