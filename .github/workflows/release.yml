# Builds the files of a release for a tag such as v0.2.0, and attaches them to a draft. Both commands also work by hand.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - run: tests/release --reproduce
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes-file CHANGELOG.md target/release-files/*
        env:
          GH_TOKEN: ${{ github.token }}
