#!/usr/bin/env bash
# restore-once.sh SSH_CONFIG HOST...: the fastest restore that we could write as a script. It sends only the pages in use,
# compressed, and restores them before it stops a member. `etcdutl` checks the hash on each host.
#
# No tool of etcd's removes free pages from a snapshot, so $RUNBOOK does: it cuts the latest backup before its last write.
set -euo pipefail
config=$1 token=once-$(date +%s%N)
shift

on() { ssh -T -F "$config" "$1" sudo -n "sh -ec '$2'"; }

# in_parallel FUNCTION HOST...
in_parallel() {
  local host pid pids=()
  for host in "${@:2}"; do
    "$1" "$host" &
    pids+=($!)
  done
  for pid in "${pids[@]}"; do wait "$pid"; done
}

prepare() {
  on "$1" "gzip -d >/var/tmp/once.db
    . /etc/etcd/etcd.conf
    etcdutl snapshot restore /var/tmp/once.db --data-dir /var/lib/etcd.new --bump-revision 1000000000 --mark-compacted \
      --name \$ETCD_NAME --initial-cluster \$ETCD_INITIAL_CLUSTER --initial-cluster-token $token \
      --initial-advertise-peer-urls \$ETCD_INITIAL_ADVERTISE_PEER_URLS
    rm /var/tmp/once.db
    chown -R etcd: /var/lib/etcd.new
    sync /var/lib/etcd.new/member/snap/db" <once.db.gz >/dev/null 2>&1
}
stop() { on "$1" "systemctl stop etcd"; }
start() { on "$1" "mv /var/lib/etcd /var/lib/etcd.before-$token; mv /var/lib/etcd.new /var/lib/etcd; systemctl start etcd"; }

revision=$(find backups -name manifest.json | sort | sed -n '$s/.*-r\([0-9]*\).*/\1/p')
rm -f once.db
"$RUNBOOK" backups get latest -i prod.inv -o once.db --revision $((revision - 1))
igzip -1 -c once.db >once.db.gz
in_parallel prepare "$@"

leader=$("$RUNBOOK" status -i prod.inv | awk '$4 == "leader" { print $1 }')
mapfile -t followers < <(printf '%s\n' "$@" | grep -vxF "$leader")
in_parallel stop "${followers[@]}"
stop "$leader"
in_parallel start "$@"
