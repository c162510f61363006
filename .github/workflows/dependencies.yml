# Checks the dependencies for every change, and every week: advisories appear without a change.
name: dependencies

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "43 3 * * 1"

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/rust
        with:
          cache: "false"
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny@0.19.0,cargo-machete@0.9.1
      - run: cargo machete
      - run: cargo deny --locked check
