# Upgrades a fleet whose regions have separate networks. Copy it to .github/workflows/.
# The inventories must keep `backup_store` outside of the checkout: an upgrade saves a backup.
#
# It needs self-hosted runners with `runbook`, `jq`, an SSH key and the clusters' `pki_dir`: one with
# the label `etcd-planner`, which reaches all clusters, and one in each region. Give the environment
# `etcd-production` required reviewers.
name: Upgrade etcd

on:
  pull_request:
  workflow_dispatch:
    inputs:
      version:
        description: The version of etcd to upgrade to
        required: true

permissions:
  contents: read

env:
  # The runner with the label `eu` runs the clusters `eu-*`.
  REGIONS: '["eu", "us", "ap"]'

jobs:
  # A pull request can contain any code, so this job has no keys, and reaches no cluster.
  check:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    container: registry.example.com/runbook:latest
    steps:
      - uses: actions/checkout@v4
      - run: runbook check playbooks/*.etcdrb
      - run: runbook test playbooks/*.etcdrb
      - run: for file in playbooks/*.etcdrb; do runbook simulate "$file"; done

  plan:
    if: github.event_name == 'workflow_dispatch' && github.ref == 'refs/heads/main'
    runs-on: [self-hosted, etcd-planner]
    outputs:
      digest: ${{ steps.plan.outputs.digest }}
      regions: ${{ steps.plan.outputs.regions }}
      workers: ${{ steps.plan.outputs.workers }}
    steps:
      - uses: actions/checkout@v4
      - id: plan
        env:
          VERSION: ${{ inputs.version }}
        run: |
          runbook plan upgrade.etcdrb --fleet 'inventory/*' -e "version=$VERSION" \
            --waves 1,10%,rest --bake 2h -o upgrade.plan --format markdown >>"$GITHUB_STEP_SUMMARY"
          # There is a job for each wave below. Stages add waves.
          head -n 1 upgrade.plan | jq -e 'all(.content.clusters[]; .wave <= 3)'
          {
            echo "digest=$(head -n 1 upgrade.plan | jq -r .sha256)"
            echo "regions=$REGIONS"
            echo "workers=$(echo "$REGIONS" | jq -r 'map(. + "-*") | join(",")')"
          } >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v4
        with:
          name: plan
          path: upgrade.plan
          retention-days: 7

  # Each job ends once its clusters have baked. After a failure, rerun the failed jobs.
  # --workers fails if a cluster is in no region. Exit code 11 means that another region goes first.
  wave-1:
    needs: plan
    environment: etcd-production
    timeout-minutes: 720
    strategy:
      # A job that is cancelled leaves its clusters half done until it runs again.
      fail-fast: false
      matrix:
        region: ${{ fromJSON(needs.plan.outputs.regions) }}
    runs-on: [self-hosted, "${{ matrix.region }}"]
    env:
      CLUSTERS: ${{ matrix.region }}-*
      DIGEST: ${{ needs.plan.outputs.digest }}
      WORKERS: ${{ needs.plan.outputs.workers }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: {name: plan}
      - run: |
          until runbook exec upgrade.plan --digest "$DIGEST" --cluster "$CLUSTERS" --workers "$WORKERS" --wave 1 --yes; do
            code=$?
            [ "$code" = 11 ] || exit "$code"
            sleep 30
          done

  wave-2:
    needs: [plan, wave-1]
    environment: etcd-production
    timeout-minutes: 720
    strategy: {fail-fast: false, matrix: {region: "${{ fromJSON(needs.plan.outputs.regions) }}"}}
    runs-on: [self-hosted, "${{ matrix.region }}"]
    env:
      CLUSTERS: ${{ matrix.region }}-*
      DIGEST: ${{ needs.plan.outputs.digest }}
      WORKERS: ${{ needs.plan.outputs.workers }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: {name: plan}
      - run: |
          until runbook exec upgrade.plan --digest "$DIGEST" --cluster "$CLUSTERS" --workers "$WORKERS" --wave 2 --yes; do
            code=$?
            [ "$code" = 11 ] || exit "$code"
            sleep 30
          done

  wave-3:
    needs: [plan, wave-2]
    environment: etcd-production
    timeout-minutes: 720
    strategy: {fail-fast: false, matrix: {region: "${{ fromJSON(needs.plan.outputs.regions) }}"}}
    runs-on: [self-hosted, "${{ matrix.region }}"]
    env:
      CLUSTERS: ${{ matrix.region }}-*
      DIGEST: ${{ needs.plan.outputs.digest }}
      WORKERS: ${{ needs.plan.outputs.workers }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: {name: plan}
      - run: |
          until runbook exec upgrade.plan --digest "$DIGEST" --cluster "$CLUSTERS" --workers "$WORKERS" --wave 3 --yes; do
            code=$?
            [ "$code" = 11 ] || exit "$code"
            sleep 30
          done
