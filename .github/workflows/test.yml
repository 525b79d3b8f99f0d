# The parts of `make test-all`, in parallel, and the long client suites.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0

jobs:
  linux:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: lint, make: lint docs }
          - { name: rust, make: test }
          - { name: rust-processes, make: test-processes test-proto }
          - { name: rust-ignored, make: test-ignored }
          - { name: clients, make: clients SUITES=server }
          - { name: sdks, make: sdk-build clients SUITES=sdks }
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.name }}
      - run: make --keep-going ${{ matrix.make }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      - run: make --keep-going test test-processes
