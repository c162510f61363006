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

# evidence NAME UNIT LOG_FILE DATA_DIR USER PATTERNS: the last lines of a member's log that have one
# of the patterns, which are on a line each; its very last lines; and a file of another user.
evidence() {
  recent=$(
    if [ -n "$3" ]; then
      tail -n 3000 -- "$3"
    elif find_manifest "$1"; then
      # The newest start may not have got far yet.
      # shellcheck disable=SC2012 # The kubelet chooses these names.
      ls -tr -- /var/log/pods/*_"$1"-*/etcd/*.log | tail -n 2 | while IFS= read -r log; do
        tail -n 3000 -- "$log" | cut -d ' ' -f 4-
      done
    else
      journalctl --quiet --no-pager --lines=3000 --all --output=cat --unit="$2"
    fi 2>/dev/null | cut -c 1-4000
  )
  frame notable-lines
  printf '%s\n' "$recent" | grep -aF -e "$6" | tail -n 100
  frame last-lines
  printf '%s\n' "$recent" | tail -n 12
  frame foreign-file
  [ -n "$3" ] || [ "$5" = root ] || find -H "$4" -maxdepth 3 \( -name '.runbook-*' -o -name lost+found \) -prune \
    -o ! -user "$5" -printf '%p belongs to %u' -quit 2>/dev/null
}
