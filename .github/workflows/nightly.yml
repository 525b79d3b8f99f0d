# Runs the parts of `make test-long` in parallel and checks for security advisories. The release
# workflow runs this too.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0

jobs:
  # The tests haven't passed on macOS yet, so they don't block pull requests or releases.
  macos-tests:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      # With CI set, the tests that need Linux namespaces would fail instead of being skipped.
      - run: env -u CI scripts/gate.sh test test-simulation test-processes

  test-long:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        campaign:
          - long-clients
          - macos
          - upgrade
          - round-trip
          - conformance
          - keycloak
          - deployments
          - kubernetes
          - scenarios
          - crashes
          - fleet
          - routine
          - faults
          - kills
          - overload
          - memory
          - soak
          - age
          - wan
          - fuzz
          - sim
          - sim-validated
          - bugs
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.campaign }}
      - name: Fetch the previous release, which the checkout leaves out
        if: matrix.campaign == 'upgrade'
        run: git fetch --depth=1 origin "$(cat tests/upgrade/baseline)"
      - run: make test-long CAMPAIGNS=${{ matrix.campaign }}

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install
      - run: make advisories
