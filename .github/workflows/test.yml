# Runs `.ci/run` for every change, and before a release.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/as-root
        with:
          command: .ci/run

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - id: oldest
        run: sed -n 's/^rust-version = "\(.*\)"/version=\1/p' Cargo.toml >>"$GITHUB_OUTPUT"
      - uses: ./.github/actions/rust
        with:
          version: ${{ steps.oldest.outputs.version }}
      - run: tests/setup/install.sh build
      - run: cargo test --locked --workspace
        env:
          PROPTEST_RNG_SEED: "1"

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/rust
      - run: tests/macos
