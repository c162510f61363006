# Builds the files of a release for a tag such as v0.3.0, and attaches them to a draft. Both commands also work by hand.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  release:
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      # The passes in tests/lab/ledger.txt refer to earlier commits.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      # A release contains nothing that another run has built.
      - uses: ./.github/actions/rust
        with:
          cache: "false"
      - run: .tools/release --reproduce
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes-file CHANGELOG.md target/release-files/*
        env:
          GH_TOKEN: ${{ github.token }}
