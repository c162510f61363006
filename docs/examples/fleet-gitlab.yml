# Upgrades a fleet whose regions have separate networks. Copy it to .gitlab-ci.yml, and run a
# pipeline on the default branch with the variable VERSION.
# The inventories must keep `backup_store` outside of the checkout: an upgrade saves a backup.
#
# It needs protected runners with `runbook`, `jq`, an SSH key and the clusters' `pki_dir`: one with
# the tag `etcd-planner`, which reaches all clusters, and one in each region. Protect the environment
# `etcd-production`.
stages: [check, plan, wave-1, wave-2, wave-3]

# A merge request can contain any code, so this job has no keys, and reaches no cluster.
check:
  stage: check
  image: registry.example.com/runbook:latest
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script:
    - runbook check playbooks/*.etcdrb
    - runbook test playbooks/*.etcdrb
    - for file in playbooks/*.etcdrb; do runbook simulate "$file"; done

.upgrade:
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH && $VERSION

plan:
  extends: .upgrade
  stage: plan
  tags: [etcd-planner]
  script:
    - >-
      runbook plan upgrade.etcdrb --fleet 'inventory/*' -e "version=$VERSION"
      --waves 1,10%,rest --bake 2h -o upgrade.plan --format html >review.html
    # There is a stage for each wave. Inventories with `etcd_stage` add waves.
    - head -n 1 upgrade.plan | jq -e 'all(.content.clusters[]; .wave <= 3)'
    - echo "DIGEST=$(head -n 1 upgrade.plan | jq -r .sha256)" >plan.env
  artifacts:
    paths: [upgrade.plan, review.html]
    reports:
      dotenv: plan.env
    expire_in: 1 week

# Each job ends once its clusters have baked. After a failure, retry the failed jobs.
.wave:
  extends: .upgrade
  environment: etcd-production
  timeout: 12h
  parallel:
    matrix:
      - REGION: [eu, us, ap]
  variables:
    # One pattern for each region above. The jobs fail if a cluster matches no pattern.
    WORKERS: eu-*,us-*,ap-*
  tags: [$REGION]
  script:
    - |
      patterns=$(echo "$WORKERS" | tr , '\n')
      if [ "$(echo "$patterns" | wc -l)" -ne "$CI_NODE_TOTAL" ] || ! echo "$patterns" | grep -qxF "$REGION-*"; then
        echo "WORKERS must have one pattern for each REGION" >&2
        exit 1
      fi
      # Exit code 11 means that another region goes first.
      until runbook exec upgrade.plan --digest "$DIGEST" --cluster "$REGION-*" --workers "$WORKERS" --wave "$WAVE" --yes; do
        code=$?
        [ "$code" = 11 ] || exit "$code"
        sleep 30
      done

wave-1:
  extends: .wave
  stage: wave-1
  variables: {WAVE: "1"}
  # Someone reads review.html, and then starts these jobs.
  when: manual
  allow_failure: false

wave-2:
  extends: .wave
  stage: wave-2
  variables: {WAVE: "2"}

wave-3:
  extends: .wave
  stage: wave-3
  variables: {WAVE: "3"}
