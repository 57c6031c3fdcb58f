# Runs the gate for every change: see CONTRIBUTING.md.
name: ci

on:
  push:
    branches: [main]
  pull_request:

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
      # The slow stories mount file systems and create networks, so they need root.
      - run: sudo --preserve-env env "PATH=$PATH" bash .ci/run
