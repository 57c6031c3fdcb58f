# What takes too long for every change, or can fail without a change: see CONTRIBUTING.md.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  suites:
    strategy:
      fail-fast: false
      # A test of xtask compares this list with interop/suites.toml.
      matrix:
        suite:
          - clients
          - server
          - clusters
          - failing-stores
          - commands
          - changes
          - history
          - pinned
          - busy
          - fixes
          - monitoring
          - live
          - older-kafka
          - systems
          - pulsar
          - other-systems
          - library
          - test-mode
          - frameworks
          - examples
          - sweep-on-kafka
          - packages
          - kubernetes
          - kerberos
          - bench
          - features
          - platforms
          - release
        # The gate has more seeds and cycles here than for each change. They are fixed, so only a change can make it fail.
        include:
          - suite: gate
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    env:
      PROPTEST_RNG_SEED: "1"
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          # The suite `clusters` builds the previous release from its commit.
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - if: matrix.suite == 'platforms'
        run: rustup target add aarch64-apple-darwin aarch64-unknown-linux-gnu x86_64-pc-windows-msvc
      - name: Install Helm and the API server of Kubernetes
        if: matrix.suite == 'kubernetes'
        run: |
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/kubernetes" --override-channels --channel conda-forge \
            etcd kubernetes-client kubernetes-helm kubernetes-server
          echo "$RUNNER_TEMP/kubernetes/bin" >> "$GITHUB_PATH"
      # Some stories mount file systems and create networks, so they need root.
      - run: sudo --preserve-env env "PATH=$PATH" cargo xtask test ${{ matrix.suite }} --length long

  # A fresh seed can find a rare fault of any age. Its output has the variables that play it again.
  fresh-seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: SIM_SEEDS=fresh cargo test --locked -p milepost-tools-sim seeds -- --nocapture
      - name: Find the planted bugs
        if: ${{ !cancelled() }}
        run: SIM_SEEDS=fresh cargo test --locked -p milepost-tools-sim planted -- --nocapture
      - name: Draw new cases in the property tests
        if: ${{ !cancelled() }}
        run: cargo test --locked --no-fail-fast

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The newest version, because the format of the advisories changes.
      - run: cargo install --locked --debug cargo-deny
      - run: cargo deny --workspace --locked check advisories
