# Part of the probe: what the logs say about a member that doesn't answer.

# Matches the lines about an election that failed or succeeded.
ELECTIONS='starting a new election|lost leader|publish error|failed to publish local member|elected leader|changed leader|became leader|published |ready to serve'

# logs UNIT: systemd's last messages about the unit, and for each etcd that `etcds` found, the last
# line of its log about an election.
logs() {
  starts=
  [ "$systemd" = 0 ] ||
    starts=$(journalctl --quiet --no-pager --boot --lines=40 --output=json _PID=1 UNIT="$1" 2>/dev/null)
  frame unit-starts "$(date +%s%N)"
  printf '%s' "$starts"
  for pid in $etcd_pids; do
    line=$(log_of "$pid" 2>/dev/null | grep -aE "$ELECTIONS" | tail -n 1 | head -c 65536)
    frame election "$(date +%s%N)" "$pid"
    printf '%s' "$line"
  done
}

# log_of PID: the end of the log of a process: in a file, in the kubelet's directory, or in the journal.
log_of() {
  if [ -f "/proc/$1/fd/2" ]; then
    tail -c 262144 -- "/proc/$1/fd/2"
  elif grep -q kubepods "/proc/$1/cgroup"; then
    # shellcheck disable=SC2012 # The kubelet chooses these names.
    log=$(ls -t -- /var/log/pods/*/etcd/*.log | head -n 1)
    [ -z "$log" ] || tail -c 262144 -- "$log"
  else
    journalctl --quiet --no-pager --boot --lines=500 --all --output=json _PID="$1"
  fi
}
