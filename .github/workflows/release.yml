# Builds the packages for all platforms when somebody pushes a tag such as v0.1.0, and drafts a release with them. A person
# publishes it, and uploads the packages to the registries: see CONTRIBUTING.md. A manual run on a branch drafts nothing.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  packages:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - name: Check that the tag is the version
        if: github.ref_type == 'tag'
        run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Update the package lists, from which the container image gets its shells
        if: runner.os == 'Linux'
        run: sudo apt-get update
      - run: cargo xtask package
      - uses: Homebrew/actions/setup-homebrew@main
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14"
      - name: Install and use the formula, the wheel and the installer
        working-directory: interop
        run: |
          brew=$(command -v brew)
          # Only the schema stories need these three, and cryptography has no wheel for Intel Macs.
          grep -Ev '^(Authlib|cryptography|joserfc)==' requirements.txt > "$RUNNER_TEMP/requirements.txt"
          python -m pip install --requirement "$RUNNER_TEMP/requirements.txt"
          python -m pytest -c pytest.ini stories/test_packages.py -k "homebrew or wheel_brings or installer" --packages=../target/packages --brew="$brew"
      - name: Keep one copy of the files that every platform writes, because all go into one folder
        if: matrix.runner != 'ubuntu-24.04'
        working-directory: target/packages
        run: rm SHA256SUMS install.sh milepost.rb milepost-flake.tar milepost-[0-9]*.tgz milepost-*-chart.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.runner }}
          path: target/packages

  gate:
    uses: ./.github/workflows/ci.yml
    with:
      only-gate: true

  # A change runs only the suites that it calls for, so the draft waits for all of them.
  suites-and-advisories:
    if: github.ref_type == 'tag'
    uses: ./.github/workflows/nightly.yml

  draft:
    if: github.ref_type == 'tag'
    needs: [packages, gate, suites-and-advisories]
    runs-on: ubuntu-24.04
    permissions:
      attestations: write
      contents: write
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
      URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - uses: actions/download-artifact@v8
        with:
          path: target/packages
          pattern: packages-*
          merge-multiple: true
      - run: cargo xtask package --finish --url "$URL"
      # GitHub refuses this in a private repository on an ordinary plan, and the draft must not depend on it there.
      - name: Sign a statement that this workflow has built the files
        if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@v4
        with:
          subject-path: target/packages/*
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag target/packages/*
