name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yml

  upgrades:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: node:20-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Cache the builds of releases
        uses: actions/cache@v5
        with:
          path: ~/.cache/holdfast/releases
          key: releases-all-${{ hashFiles('scripts/releases/releases.txt') }}
          restore-keys: releases-all-
      - run: .ci/nightly upgrades

  build:
    needs: [checks, upgrades]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          # The compatibility checks compare with the previous release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 24
          package-manager-cache: false
      - run: make release
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: build/release
          if-no-files-found: error

  # A job of its own, so that a second attempt uploads the same files, and the build cannot use the credentials.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
      # For the trusted publishing of npm and PyPI.
      id-token: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # Trusted publishing needs npm 11.5.1 or later.
      - uses: actions/setup-node@v6
        with:
          node-version: 24
          package-manager-cache: false
      - uses: actions/download-artifact@v6
        with:
          name: release
          path: build/release
      - run: scripts/releases/publish
        env:
          NPM_URL: https://registry.npmjs.org
          PYPI_URL: https://pypi.org
          PYPI_UPLOAD_URL: https://upload.pypi.org/legacy/
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
