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
  # The number of patterns in PARTS.
  completions: 3
  parallelism: 3
  backoffLimitPerIndex: 20
  podFailurePolicy:
    rules:
      # The next pod takes over the runs of one that was evicted.
      - action: Ignore
        onPodConditions:
          - {type: DisruptionTarget, status: "True"}
      # A part that has to wait (11) or was stopped (130, 137) is started again. Any other
      # failure needs a person: another attempt would retry the failed cluster.
      - action: FailIndex
        onExitCodes:
          containerName: runbook
          operator: NotIn
          values: [11, 130, 137]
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
            - {name: PARTS, value: eu-* us-* ap-*}
          command:
            - sh
            - -efc
            - |
              set -- $PARTS
              shift "$JOB_COMPLETION_INDEX"
              exec runbook exec upgrade.plan --digest "$DIGEST" --cluster "$1" --wave "$WAVE" --yes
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
