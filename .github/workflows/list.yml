# Runs each suite of a list in test/queue/lists.ts as a job.
name: List

on:
  workflow_call:
    inputs:
      list: { type: string, required: true }
      image: { type: string, default: 'node:26-bookworm' }

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    container: ${{ inputs.image }}
    outputs:
      suites: ${{ steps.names.outputs.suites }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: names
        shell: bash
        run: .ci/list ${{ inputs.list }} --names | sed 's/ /","/g; s/.*/suites=["&"]/' >>"$GITHUB_OUTPUT"

  suite:
    needs: plan
    runs-on: ubuntu-24.04
    # Above the limit of .ci/list, which names what overran.
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.plan.outputs.suites) }}
    container:
      image: ${{ inputs.image }}
      # The tests install Debian packages, mount small file systems and create namespaces.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility checks and upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Debian's Python and Java are too old.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Cache the builds of Go and of releases, and Maven's downloads
        uses: actions/cache@v6
        with:
          path: |
            ~/.cache/go-build
            ~/go/pkg/mod
            ~/.m2/repository
            ~/.cache/holdfast/releases
          key: ${{ matrix.suite }}-${{ inputs.image }}-${{ hashFiles('scripts/releases/releases.txt', 'scripts/tools/*', '**/go.sum', '**/pom.xml') }}
      - run: .ci/list ${{ inputs.list }} ${{ matrix.suite }}
      - name: Keep the histories of failed runs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: histories-${{ matrix.suite }}
          path: |
            build/faults
            build/soak
          if-no-files-found: ignore
