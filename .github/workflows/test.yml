name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * 1'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  part:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part == 'release' && 240 || 60 }}
    strategy:
      fail-fast: false
      matrix:
        # The part `release` runs once a week, and on request.
        part: >-
          ${{ fromJSON(contains(fromJSON('["schedule", "workflow_dispatch"]'), github.event_name)
          && '["release"]' || '["lint", "unit", "cluster", "clients", "deploy", "kubernetes"]') }}
    env:
      PART: ${{ matrix.part }}
      # These parts create namespaces or mount file systems. Without root they would skip those tests.
      AS_ROOT: ${{ contains(fromJSON('["cluster", "deploy", "kubernetes", "release"]'), matrix.part) }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Install the pinned Rust
        run: |
          version=$(cat .ci/rust-version)
          rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
          echo "RUSTUP_TOOLCHAIN=$version" >> "$GITHUB_ENV"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/setup-python@v6
        with:
          python-version: '3.11'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
          cache-directories: ~/.cache/carillon-tests
      - name: Test
        if: env.AS_ROOT == 'false'
        run: ./test.sh "$PART"
      - name: Test as root
        if: env.AS_ROOT == 'true'
        run: |
          sudo modprobe br_netfilter
          # The step that saves the cache runs without root.
          trap 'sudo chown --recursive "$USER" . ~/.cargo ~/.cache' EXIT
          mkdir -p ~/.cache
          sudo --preserve-env env PATH="$PATH" ./test.sh "$PART"
