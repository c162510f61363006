# Runs `./test` for every change.
name: test

on:
  push:
    branches: [main]
  pull_request:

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
      # Without micromamba, the lab would build Kubernetes from source.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The lab's hosts and some versions of etcd come from Debian.
      - run: sudo apt-get update && sudo apt-get install -y debian-archive-keyring
      # The lab needs root.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" RUNBOOK_LAB_MIRROR=http://deb.debian.org/debian .ci/run
