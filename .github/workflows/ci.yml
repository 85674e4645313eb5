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
        image: ['node:26-bookworm', 'node:26-trixie']
    uses: ./.github/workflows/list.yml
    with:
      list: merge
      image: ${{ matrix.image }}
