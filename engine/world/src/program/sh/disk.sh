# Sends a member's files to the control host. Each one is a frame with its size, and then its bytes.

refuse() {
  frame error "$1"
  exit 0
}

# send KIND FILE: the name comes last, so that it may have spaces.
send() {
  { [ -r "$2" ] && size=$(stat -L -c %s -- "$2"); } || refuse "$2 can't be read"
  frame "$1" "$size" "${2##*/}"
  head -c "$size" -- "$2" || exit 0
}

# send_data DATABASE WAL_DIR: only reads. DATABASE may be empty.
send_data() {
  for dir in "${2%/*}" "$2"; do
    if [ -d "$dir" ] && ! { [ -r "$dir" ] && [ -x "$dir" ]; }; then refuse "$dir can't be read"; fi
  done
  [ ! -f "$1" ] || send database "$1"
  set -- "$2"/*.wal
  while [ -f "${1:-}" ]; do
    if [ $# = 1 ]; then send last-log "$1"; else send log "$1"; fi
    shift
  done
  frame end
}

send_upload() {
  send database "$1"
  frame end
}

# replay DATA_DIR WAL_DIR ETCD LAST_FILE LENGTH RECORD SECONDS: lets etcd apply the log to a copy of
# the database, and sends that. The copy's log ends after LENGTH bytes of LAST_FILE with RECORD, which
# is a format for printf. The member's own files don't change.
replay() {
  umask 077
  copy=$1/.runbook-replay-$RUN pid=
  trap '[ -z "$pid" ] || kill "$pid" 2>/dev/null; cd / && rm -rf -- "$copy"' EXIT
  trap 'exit 0' HUP INT PIPE TERM
  rm -rf -- "$copy"
  { mkdir -p -- "$copy/member/wal" && cp -R -- "$1/member/snap" "$copy/member/" && cd "$copy"; } ||
    refuse "the database can't be copied to $copy (is the disk full?)"
  for file in "$2"/*.wal; do
    [ "${file##*/}" != "$4" ] || break
    cp -- "$file" member/wal/ || refuse "the log can't be copied to $copy (is the disk full?)"
  done
  # shellcheck disable=SC2059 # The format has only octal escapes.
  { head -c "$5" -- "$2/$4" && printf "$6"; } >"member/wal/$4" || refuse "the log can't be copied to $copy (is the disk full?)"
  # The copy listens only on sockets in its directory. Without a network, it can't call the others either.
  alone='unshare --net'
  $alone true 2>/dev/null || alone=
  # shellcheck disable=SC2086 # These words are ours.
  timeout -k 10 "$7" $alone env -i ETCD_DATA_DIR="$copy" ETCD_FORCE_NEW_CLUSTER=true ETCD_QUOTA_BACKEND_BYTES=-1 \
    ETCD_HEARTBEAT_INTERVAL=10 ETCD_ELECTION_TIMEOUT=100 ETCD_LISTEN_PEER_URLS=unix://peer:1 ETCD_LISTEN_CLIENT_URLS=unix://client:1 \
    ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:1 ETCD_ENABLE_GRPC_GATEWAY=false "$3" </dev/null >etcd.log 2>&1 &
  pid=$!
  start_of "$pid"
  started=$START
  until grep -q 'ready to serve client requests' etcd.log; do
    if ! alive "$pid" "$started"; then
      grep -aE 'fatal|panic|"error"| C \| ' etcd.log | head -n 20 >last-words
      send failed last-words
      exit 0
    fi
    frame waiting
    sleep 0.1
  done
  # It writes its last changes to the database when it stops.
  kill "$pid"
  wait "$pid"
  pid=
  send database member/snap/db
  cd / && rm -rf -- "$copy"
  frame end
}
