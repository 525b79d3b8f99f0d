# Runs the parts of `make test-all` in parallel, along with the long client suites.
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
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: lint, stages: lint docs }
          - { name: rust, stages: test test-ignored test-kit-docs test-proto }
          - { name: rust-processes, stages: test-processes test-simulation }
          - { name: clients, stages: clients, suites: server }
          - { name: sdks, stages: sdk-build clients, suites: sdks }
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.name }}
      - run: scripts/gate.sh ${{ matrix.stages }}
        env:
          SUITES: ${{ matrix.suites }}
