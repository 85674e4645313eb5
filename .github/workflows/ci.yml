name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  merge:
    strategy:
      fail-fast: false
      matrix:
        # The oldest supported Node.js on Debian 12, and that of the image on Debian 13.
        image: ['node:20-bookworm', 'node:24-trixie']
    uses: ./.github/workflows/list.yml
    with:
      list: merge
      image: ${{ matrix.image }}
