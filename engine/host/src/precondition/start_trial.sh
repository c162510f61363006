# shellcheck shell=sh disable=SC2154
# Starts a host's etcd once, as a cluster of its own. That shows whatever keeps the binary from running as
# the member's user, or from creating a database and a WAL on the member's disk.

# try_etcd ETCD USER HAS_WAL LACKS_VERSION DIR...: the directories are those of the data and of the WAL.
try_etcd() {
  t_etcd=$1 t_user=$2 t_has_wal=$3
  check_binary "$1" "$4"
  shift 4
  # Without these, the trial still shows everything but the user's permissions.
  { [ "$WHO" = 0 ] && command -v setpriv; } || t_user=
  for t_dir; do try_on_disk_of "$t_dir"; done
}

# check_binary ETCD LACKS_VERSION: a wrapper may ignore the trial's settings, and start the real member.
check_binary() {
  launcher_of "$1" || fail "there is no program \`$1\`"
  case $1 in /*) ;; *) return 0 ;; esac
  real_path "$1"
  if [ "$(head -c 2 -- "$1" | tr -d '\0')" = '#!' ] || [ "${REAL_PATH##*/}" = snap ]; then
    [ -z "$2" ] || fail "\`$1\` is a wrapper, and runbook finds no working binary of etcd that it calls"
    untestable "etcd wasn't tried, because \`$1\` is a wrapper that may start the real member"
  fi
}

# try_on_disk_of DIR
try_on_disk_of() {
  protected "$1"
  # A directory with data makes way for a new one beside it, unless it can't be renamed.
  if [ -d "$1" ] && { in_place "$1" || is_bare "$REAL"; }; then NEAREST=$REAL; else nearest_dir "${REAL%/*}"; fi
  t_scratch=${NEAREST%/}/.runbook-start-$CLUSTER-$HOST
  can_create "$t_scratch"
  remove_copy "$t_scratch"
  if [ -n "$t_has_wal" ] && ! leaves_room 67108864 "${t_scratch%/*}/"; then
    untestable "etcd wasn't tried, because the disk of \`$1\` has too little room for another WAL"
  fi

  PID=
  trap end_trial EXIT
  trap 'exit 143' TERM INT HUP
  mkdir -m 711 -- "$t_scratch" || fail "no directory can be created on the disk of \`$1\` (is it full?)"
  make_copy_dir "$t_scratch" "$t_user"
  # The data's path is relative, because the run may still have to give the directory above it to the user.
  launch_apart "$t_scratch" "$t_etcd" "$t_user" 30 '' ETCD_NAME=trial ETCD_DATA_DIR=data \
    ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:0 ETCD_LISTEN_PEER_URLS=http://127.0.0.1:0 \
    ETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:1 ETCD_INITIAL_CLUSTER=trial=http://127.0.0.1:1 \
    ETCD_HEARTBEAT_INTERVAL=10 ETCD_ELECTION_TIMEOUT=100 3>&-
  await_trial "$1"
  end_trial
}

# await_trial DIR
await_trial() {
  t_log=$t_scratch/etcd.log t_until=$(($(date +%s) + 12)) t_looks=0
  until grep -qs 'ready to serve client requests' "$t_log"; do
    if ! alive "$PID" "$PSTART"; then
      ! grep -qs UNSUPPORTED_ARCH "$t_log" || untestable "etcd only starts on this processor with a setting of its unit"
      fail "etcd exited when it was tried on the disk of \`$1\`$NL$(tail -n 20 -- "$t_log")"
    fi
    # etcd is usually ready within the first second, so the clock isn't read until then.
    t_looks=$((t_looks + 1))
    [ "$t_looks" -lt 20 ] || [ "$(date +%s)" -lt "$t_until" ] || untestable "etcd was tried, but wasn't ready within 12 s"
    sleep 0.05
  done
}

end_trial() {
  trap - EXIT
  if [ -n "$PID" ]; then
    kill "$PID"
    wait "$PID"
    # PID may be an engine's client, whose container can outlive it.
    end_copy "$t_scratch"
  fi
  rm -rf -- "$t_scratch"
}
