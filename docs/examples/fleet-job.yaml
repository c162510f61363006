# Runs one wave of a fleet's plan, with a pod for each part of the fleet. Needs Kubernetes 1.33.
# Set WAVE and the Job's name, apply it, and wait until it is complete. Then do the next wave.
#
# The image needs `runbook`, `ssh` and `sh`. The volume `infra` has the checkout with upgrade.plan.
# The secret `runbook-ssh` has the keys `id_ed25519` and `known_hosts`.
apiVersion: batch/v1
kind: Job
metadata:
  name: etcd-upgrade-wave-1
spec:
  completionMode: Indexed
  # The number of patterns in PARTS. With a lower one, the last parts would never run.
  completions: 3
  parallelism: 3
  backoffLimitPerIndex: 20
  # Ends the wait for a part that has failed.
  activeDeadlineSeconds: 43200
  podFailurePolicy:
    rules:
      # The next pod takes over the runs of one that was evicted.
      - action: Ignore
        onPodConditions:
          - {type: DisruptionTarget, status: "True"}
      # A part that waits for another one (11) is started again, however long that takes.
      - action: Ignore
        onExitCodes:
          containerName: runbook
          operator: In
          values: [11]
      # A part that was stopped (130, 137) is started again, too. Any other failure needs a
      # person: another attempt would retry the failed cluster.
      - action: FailIndex
        onExitCodes:
          containerName: runbook
          operator: NotIn
          values: [130, 137]
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      # After SIGTERM, runbook finishes the steps that are running.
      terminationGracePeriodSeconds: 900
      containers:
        - name: runbook
          image: registry.example.com/runbook:latest
          workingDir: /infra
          env:
            - {name: WAVE, value: "1"}
            - {name: DIGEST, value: the digest that was approved}
            # The pods fail if a cluster of the plan matches no pattern.
            - {name: PARTS, value: eu-* us-* ap-*}
          command:
            - sh
            - -efc
            - |
              set -- $PARTS
              workers=$(IFS=,; echo "$*")
              shift "$JOB_COMPLETION_INDEX"
              exec runbook exec upgrade.plan --digest "$DIGEST" --cluster "$1" --workers "$workers" --wave "$WAVE" --yes
          resources:
            requests: {cpu: 500m, memory: 512Mi}
          volumeMounts:
            - {name: infra, mountPath: /infra}
            - {name: ssh, mountPath: /root/.ssh, readOnly: true}
      volumes:
        - name: infra
          persistentVolumeClaim: {claimName: infra}
        - name: ssh
          secret: {secretName: runbook-ssh, defaultMode: 256}
