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

# compressed COMMAND...: compresses all further output. The command has to end the program.
compressed() {
  if [ -z "$IS_LOCAL" ]; then
    for codec in zstd gzip; do
      command -v "$codec" >/dev/null || continue
      frame packed "$codec"
      "$@" | "$codec" -1 -c
      exit 0
    done
  fi
  "$@"
}

# packed BYTES COMMAND...: the same, unless that takes longer than sending BYTES.
packed() {
  packed_bytes=$1
  shift
  if [ "$packed_bytes" -ge 4194304 ]; then compressed "$@"; else "$@"; fi
}

# send_part FILE OFFSET LENGTH
send_part() {
  [ -r "$1" ] || refuse "$1 can't be read"
  frame part "$3"
  dd if="$1" bs=1M iflag=skip_bytes,count_bytes skip="$2" count="$3" 2>/dev/null || exit 0
  frame end
}

# send_data SNAP_DIR PART WAL_DIR INDEX KNOWN: only reads. PART is `stamp`, SIZE:NUMBER for a block of the
# database, or empty. The WAL is sent from the file with the entry INDEX on, unless that is empty. KNOWN has
# a word for each thing that the control node has already: `db:STAMP`, or NAME:CKSUM-LENGTH for the beginning
# of a WAL file.
send_data() {
  known=" $5 "
  # A copy may be the directory `member` itself, under another name.
  top=${1%/member/snap}
  if [ ! -e "$top/member" ] && { [ -f "$top/snap/db" ] || [ -d "$top/wal" ]; }; then
    if [ -d "$3" ]; then set -- "$top/snap" "$2" "$3" "$4"; else set -- "$top/snap" "$2" "$top/wal" "$4"; fi
  fi
  for dir in "${1%/*/*}" "${1%/*}" "$1" "$3"; do
    if [ -d "$dir" ] && ! { [ -x "$dir" ] && ls -- "$dir" >/dev/null 2>&1; }; then refuse "$dir can't be read"; fi
  done
  if [ "$2$4" = stamp ]; then send_member "$@"; else compressed send_member "$@"; fi
}

send_member() {
  if [ -n "$2" ] && [ -f "$1/db" ]; then
    send_size "$1/db"
    stamp=
    case $2 in stamp | *:0)
      stamp=$(stamp_of "$1/db")
      frame stamp "$(nproc)" "$stamp" "$1/db"
      ;;
    esac
    case $2$known in stamp* | *" db:$stamp "*) ;; *) send_one_block "$1/db" "$2" ;; esac
  fi
  [ -z "$4" ] || send_log "$4" "$3"/????????????????-????????????????.wal
  frame end
}

# send_size FILE: sets `facts`.
send_size() {
  { [ -r "$1" ] && facts=$(stat -L -c '%s %Y' -- "$1"); } || refuse "$1 can't be read"
  frame stat "$facts"
}

# send_one_block FILE SIZE:NUMBER: follows send_size.
send_one_block() {
  block=${2%:*} number=${2#*:}
  left=$((${facts% *} - block * number))
  frame block $((left > block ? block : left > 0 ? left : 0))
  dd if="$1" bs="$block" skip="$number" count=1 iflag=fullblock 2>/dev/null || exit 0
}

# first_entry_of FILE: sets `first`. The name of a WAL file ends with the index of its first entry.
first_entry_of() {
  first=${1##*-}
  first=$((0x${first%.wal}))
}

# starts_by FILE INDEX
starts_by() {
  first_entry_of "$1"
  [ "$first" -le "$2" ]
}

# search_log DIR INDEX PATTERN: says so if the log has all entries after INDEX, and none of them matches.
search_log() {
  index=$(($2 + 1)) pattern=$3
  set -- "$1"/????????????????-????????????????.wal
  while [ $# -gt 1 ] && starts_by "$2" "$index"; do shift; done
  if [ -f "$1" ] && starts_by "$1" "$index"; then
    # Without -z, the zeros at the end of a file would be one line of 64 MB.
    LC_ALL=C grep -qazE -e "$pattern" -- "$@" 2>/dev/null
    [ $? != 1 ] || frame no-match
  fi
  frame end
}

# send_log INDEX FILE...
send_log() {
  index=$1 oldest=$2
  shift
  while [ $# -gt 1 ] && starts_by "$2" "$index"; do shift; done
  if [ "$1" != "$oldest" ]; then
    first_entry_of "$oldest"
    oldest=$first
    first_entry_of "$1"
    frame skipped-entries "$oldest" "$first"
  fi
  while [ $# -gt 1 ]; do
    send_log_file log "$1"
    shift
  done
  [ ! -f "$1" ] || send_log_file last-log "$1"
}

# send_log_file KIND FILE: sends the bytes after those that the control node has, up to the zeros at the end.
send_log_file() {
  { [ -r "$2" ] && size=$(stat -L -c %s -- "$2"); } || refuse "$2 can't be read"
  name=${2##*/} from=0 end=$size
  case $known in *" $name:"*)
    sum=${known#*" $name:"}
    sum=${sum%% *}
    [ "$(head -c "${sum#*-}" -- "$2" | cksum)" != "${sum%-*} ${sum#*-}" ] || from=${sum#*-}
    ;;
  esac
  if [ "$1" = last-log ]; then
    step=32768
    end=$(((from / step + 1) * step))
    until [ "$end" -ge "$size" ] || is_zero_from "$2" "$end"; do end=$((end + step)) step=$((step * 2)); done
    [ "$end" -le "$size" ] || end=$size
  fi
  frame "$1" "$size" "$from" "$end" "$name"
  dd if="$2" bs=1M iflag=skip_bytes,count_bytes skip="$from" count=$((end - from)) 2>/dev/null || exit 0
}

# is_zero_from FILE OFFSET: false if that can't be told. With -z, zeros are empty lines, which grep skips fast.
is_zero_from() {
  { dd bs=4096 skip=$(($2 / 4096)) count=0 || return 1; grep -qaz .; } <"$1" 2>/dev/null
  [ $? = 1 ]
}

# send_upload FILE
send_upload() {
  case $1 in *.gz | *.tgz | *.zst | *.zip | *.xz | *.bz2 | *.age) bytes=0 ;; *) bytes=$(stat -L -c %s -- "$1") ;; esac
  packed "${bytes:-0}" send_last "$1"
}

# send_raft_snapshot DIR: sends the newest file, if there is one. Their names sort by term and index.
send_raft_snapshot() {
  for newest in "$1"/????????????????-????????????????.snap; do :; done
  if [ -f "$newest" ]; then send_last "$newest"; else frame end; fi
}

send_last() {
  send database "$1"
  frame end
}

send_block() {
  [ -f "$1" ] || refuse "$1 can't be read"
  send_size "$1"
  send_one_block "$1" "$2"
  frame end
}

# check_database TOOL FILE SECONDS: has etcd's tool walk all pages and hash all records. It only reads.
check_database() {
  launcher_of "$1"
  report=$(ETCDCTL_API=3 TOOL_FILE=$2 timeout -k 5 "$3" /bin/sh -c "$LAUNCHER" "$1" snapshot status "$2" </dev/null 2>/dev/null) ||
    refuse "etcd's check of $2 has failed"
  report=${report##*"$NL"}
  case ${report%%,*} in '' | *[!0-9a-f]*) refuse "etcd's check of $2 has printed no hash" ;; esac
  frame checked "${report%%,*}"
  frame end
}

# list_files PATH LIMIT: the path may continue into an archive.
list_files() {
  top=$1 left=$2
  until [ -e "${top:-/}" ]; do top=${top%/*}; done
  if [ -d "${top:=/}" ]; then
    [ -x "$top" ] || refuse "$top can't be read"
    [ "$top" = "$1" ] || refuse "there is no such file or directory"
  fi
  list_below "$top"
  frame end
}

# A directory that can't be read is listed like a file, so that it gets reported.
list_below() {
  if [ -d "$1" ] && [ -r "$1" ] && [ -x "$1" ]; then
    for file in "$1"/* "$1"/.[!.]*; do
      [ "$left" -ge 0 ] || break
      if [ -f "$file" ] || { [ -d "$file" ] && [ ! -L "$file" ] && [ "${file##*/}" != lost+found ]; }; then list_below "$file"; fi
    done
  else
    left=$((left - 1))
    frame file "$(stat -L -c '%s %Y' -- "$1")" "$1"
  fi
}

# replay DATA_DIR ETCD TOOL NAME PEER_URL LOG_BYTES DATABASE_BYTES SECONDS OWN SHA256 ROOM: reads a log and a
# database from standard input, restores the database as a cluster of one, and lets etcd apply the log to
# it. OWN is empty, or the path of that database on this host. Sends what has changed. The member's own
# files don't change. It needs ROOM free bytes.
replay() {
  if [ "${11}" -gt 0 ]; then
    free=$(df -B1 --output=avail -- "$1") ||
      refuse "the free space of $1 is unknown, so its WAL can't be replayed beside a running etcd: stop etcd there"
    free=${free##*[!0-9]}
    [ "$free" -ge "${11}" ] ||
      refuse "the disk of $1 has $((free >> 20)) MiB free, but the WAL can only be replayed beside a running etcd with $((${11} >> 20)) MiB: free some space, or stop etcd there"
  fi
  frame ready
  umask 077
  copy=$1/.runbook-replay-$RUN known=base pid=
  trap '[ -z "$pid" ] || kill "$pid" 2>/dev/null; cd / && rm -rf -- "$copy"' EXIT
  trap 'exit 0' HUP INT PIPE TERM
  rm -rf -- "$copy"
  { mkdir -p -- "$copy" && cd "$copy" && head -c $(($6 + $7)) >log && [ "$(stat -c %s log)" = $(($6 + $7)) ] &&
    tail -c +$(($6 + 1)) log >base && truncate -s "$6" log; } || refuse "the data can't be copied to $copy (is the disk full?)"
  if [ -n "$9" ]; then
    cp --reflink=auto -- "$9" base || refuse "the data can't be copied to $copy (is the disk full?)"
    [ "$(digest <base)" = "${10}" ] || refuse "$9 has changed while it was read"
  elif [ "$7" = 0 ]; then
    run_alone "$2" "$4" "$8"
    mv data/member/snap/db base && rm -rf data
    known=/dev/null
  fi
  launcher_of "$3"
  ETCDCTL_API=3 TOOL_DIR=$copy TOOL_CWD=$copy /bin/sh -c "$LAUNCHER" "$3" \
    snapshot restore base --skip-hash-check --data-dir=data --name="$4" --initial-cluster="$4=$5" \
    --initial-cluster-token="$4" --initial-advertise-peer-urls="$5" </dev/null >etcd.log 2>&1 || give_up
  mv log data/member/wal/*.wal || refuse "the log in $copy can't be replaced"
  run_alone "$2" "$4" "$8"
  packed "$(stat -c %s data/member/snap/db)" send_replayed
}

send_replayed() {
  send_changes "$known" data/member/snap/db
  cd / && rm -rf -- "$copy"
  frame end
}

# send_changes OLD NEW: sends the blocks of NEW that differ from OLD, or all of them if there is no cmp.
send_changes() {
  size=$(stat -c %s -- "$2") common=$(stat -c %s -- "$1") at=0
  [ "$common" -le "$size" ] || common=$size
  # Each block costs two processes.
  block=$((16384 + size / 2048))
  frame changes "$size" "$(digest <"$2")"
  while [ "$at" -lt "$common" ]; do
    if found=$(LC_ALL=C cmp -i "$at" -n $((common - at)) -- "$1" "$2" 2>/dev/null); then at=$common; fi
    case $found in *' differ: '*,*) found=${found%,*} ;; *) break ;; esac
    at=$((at + ${found##* } - 1))
    send_changed "$2" $((size - at < block ? size - at : block))
  done
  send_changed "$2" $((size - at))
}

# send_changed FILE LENGTH: sends from the offset `at` on, and advances it.
send_changed() {
  frame changed "$2" "$at"
  dd if="$1" bs=1M iflag=skip_bytes,count_bytes skip="$at" count="$2" 2>/dev/null || exit 0
  at=$((at + $2))
}

give_up() {
  grep -aE 'fatal|panic|"error"|^Error| C \| ' etcd.log | head -n 20 >last-words
  send failed last-words
  exit 0
}

# run_alone ETCD NAME SECONDS: runs etcd on the directory `data` until it has applied its log.
run_alone() {
  # etcd says that it is ready before it handles signals. Stopped in between, it doesn't write its last
  # changes to the database. Its next start applies them again.
  for delay in 0 1 5 15; do
    run_until_ready "$@" "$delay"
    ! grep -q 'signal[;,] shutting down' etcd.log || return 0
  done
  refuse "etcd doesn't shut down cleanly after it has applied the log to a copy"
}

# run_until_ready ETCD NAME SECONDS DELAY
run_until_ready() {
  : >etcd.log
  launcher_of "$1"
  # The copy listens only on sockets in its directory. Where possible, it has no network at all.
  alone='unshare --net'
  $alone true 2>/dev/null || alone=
  # shellcheck disable=SC2086 # These words are ours.
  timeout -k 10 "$3" $alone env -i ETCD_DATA_DIR="$copy/data" ETCD_NAME="$2" ETCD_QUOTA_BACKEND_BYTES=-1 \
    ETCD_HEARTBEAT_INTERVAL=10 ETCD_ELECTION_TIMEOUT=100 ETCD_LISTEN_PEER_URLS=unix://peer:1 ETCD_LISTEN_CLIENT_URLS=unix://client:1 \
    ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:1 ETCD_ENABLE_GRPC_GATEWAY=false \
    PATH="$PATH" TOOL_DIR="$copy" TOOL_CWD="$copy" /bin/sh -c "$LAUNCHER" "$1" </dev/null >etcd.log 2>&1 &
  pid=$!
  start_of "$pid"
  started=$START
  until grep -q 'ready to serve client requests' etcd.log; do
    alive "$pid" "$started" || give_up
    frame waiting
    sleep 0.1
  done
  sleep "$4"
  kill "$pid"
  wait "$pid"
  pid=
}
