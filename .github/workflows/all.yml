# Runs `./test all` every week, with one job for each part. `./test PART` runs the same part on your machine.
# The lab gets as many parts as the times in tests/lab/ledger.txt need.
name: all

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
    inputs:
      parts:
        description: Names from `./test parts`, separated by spaces. Leave it empty to run all of them.

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "parts=$(jq -cRs '[scan("\\S+")]' <<<"${PARTS:-$(./test parts)}")" >>"$GITHUB_OUTPUT"
        env:
          PARTS: ${{ inputs.parts }}

  part:
    name: ${{ matrix.part }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/as-root
        with:
          command: ./test ${{ matrix.part }}
      # Lifetimes draw new seeds each time. `./test lifetimes FILE` replays a `.life` file from here.
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.part }}
          path: |
            target/lifetimes
            target/test-logs
