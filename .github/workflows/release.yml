name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  merge:
    uses: ./.github/workflows/ci.yml

  nightly:
    uses: ./.github/workflows/list.yml
    with:
      list: nightly

  release:
    uses: ./.github/workflows/list.yml
    with:
      list: release

  build:
    needs: [merge, nightly, release]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility checks compare with the previous release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - run: make release
      - uses: actions/upload-artifact@v7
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
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # Trusted publishing needs npm 11.5.1 or later.
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@v8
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
