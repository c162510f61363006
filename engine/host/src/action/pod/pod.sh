# Lets a member without data join its cluster from the maintenance pod.

# join_from_pod DATA_DIR joined|promoted FLAG...: runs etcd until the cluster has accepted its name,
# or until the control node has also promoted it.
join_from_pod() {
  data=$1 goal=$2 log=$D/$I.log
  shift 2
  # An interrupted attempt may still be running.
  if [ -s /runbook/joining ] && read -r pid since </runbook/joining; then
    while alive "$pid" "$since"; do kill "$pid"; sleep 0.2; done
  fi
  [ -e "$data/.runbook-joining" ] || [ ! -d "$data/member" ] || return 0
  make_dir_above "$data"
  [ -d "$data" ] || must mkdir -m 700 -- "$data"
  must touch -- "$data/.runbook-joining"
  changed
  attempts=0 since=
  until grep -qs 'ready to serve client requests' "$log"; do
    if [ -z "$since" ] || ! alive "$pid" "$since"; then start_joining "$@"; fi
    restart_if_stalled "$@"
    sleep 0.2
  done
  # The control node may be gone, so the wait ends after a minute.
  polls=0
  while [ "$goal" = promoted ] && [ ! -e /runbook/promoted ] && [ $((polls += 1)) -le 300 ]; do sleep 0.2; done
  kill "$pid"
  wait "$pid"
  must rm -f -- "$data/.runbook-joining" "$log" /runbook/promoted
}

# If the leader's snapshot already has the member's name, etcd never applies the entry that it waits for,
# and only sends the name again after seven seconds. A restart sends it at once. That saves nothing if the
# snapshot has taken more than three seconds.
restart_if_stalled() {
  [ $((polls += 1)) -le 15 ] && grep -qs '"applied snapshot"' "$log" && [ $((stalled += 1)) = 3 ] || return 0
  kill "$pid"
  wait "$pid"
  attempts=0
  start_joining "$@"
}

# etcd exits if it can't resolve the members' names, and the name of this pod is new to DNS.
start_joining() {
  if [ "$attempts" != 0 ]; then
    if [ "$attempts" = 30 ] || ! grep -qE 'no such host|failed to resolve|cannot fetch cluster info' "$log"; then
      tail -n 20 -- "$log"
      fail 'etcd exited before it had joined the cluster'
    fi
    sleep 2
  fi
  attempts=$((attempts + 1)) polls=0 stalled=0
  (cd /tmp && exec env -i /runbook/bin/etcd "$@") >"$log" 2>&1 &
  pid=$!
  start_of "$pid"
  since=$START
  printf '%s %s\n' "$pid" "$since" >/runbook/joining
}
