# Runs the gate for every change: see CONTRIBUTING.md.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/milepost-gate
            ~/.cache/go-build
            ~/.cargo/registry
            ~/go/pkg/mod
          key: gate-${{ hashFiles('Cargo.*', '.ci/*', '.github/actions/**', 'interop/**/pom.xml', 'interop/go/go.sum', 'interop/js/*.json', 'interop/requirements.txt') }}
      # Some stories mount file systems and create networks, so they need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/run
      - name: Let the cache read what root has written
        run: sudo chown --recursive "$USER" ~/.cache ~/.cargo ~/go
