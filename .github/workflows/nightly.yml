# What takes too long for every change, or can fail without a change: see CONTRIBUTING.md.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full-tier:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      # The slow stories mount file systems and create networks, so they need root.
      - run: sudo --preserve-env env "PATH=$PATH" cargo xtask test --tier full

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # The newest version, because the format of the advisories changes.
      - run: cargo install --locked --debug cargo-deny
      - run: cargo deny --workspace --locked check advisories
