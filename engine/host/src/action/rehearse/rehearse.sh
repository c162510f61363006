# Runs a copy of a member next to the running one. The copy's processes work in `run` in its
# directory, and are found by that, even if the program that started them is gone. It listens only
# on sockets in that directory, so it takes no port, and no other host can reach it.

# copy_processes DIR: sets PIDS to the processes of the copy in that directory.
copy_processes() {
  PIDS='' cp_dir=$1/run
  set --
  for comm in /proc/[0-9]*/comm; do
    read -r name 2>/dev/null <"$comm" || continue
    # etcd, and the programs that start it.
    case $name in etcd | sh | dash | bash | busybox | setsid | timeout | nice | ionice | setpriv | env) ;; *) continue ;; esac
    set -- "$@" "${comm%/comm}/cwd"
  done
  # Usually there is no copy, and one program shows that. uutils stops at a link that it can't read, so
  # the last link, whose target is known, proves that all were read.
  case $(readlink -- "$@" /proc/mounts 2>/dev/null) in *"$cp_dir"*) ;; *"${NL}self/mounts") return 0 ;; esac
  for link; do
    pid=${link#/proc/}
    case $(readlink -- "$link" 2>/dev/null) in "$cp_dir" | "$cp_dir (deleted)") PIDS="$PIDS ${pid%/cwd}" ;; esac
  done
}

# end_copy DIR: kills the copy, which has no data worth a clean shutdown.
end_copy() {
  looks=100
  copy_processes "$1"
  while [ -n "$PIDS" ]; do
    changed
    [ "$looks" -gt 0 ] || fail "processes of the copy in \`$1\` do not exit:$PIDS"
    looks=$((looks - 1))
    kill -s KILL $PIDS 2>/dev/null
    sleep 0.1
    copy_processes "$1"
  done
}

# remove_copy DIR
remove_copy() {
  protected "$1"
  end_copy "$REAL"
  [ -e "$1" ] || [ -L "$1" ] || return 0
  # The directory may have been created just before it was marked. It's still empty then.
  if [ ! -L "$1" ] && rmdir -- "$1" 2>/dev/null; then
    changed
    return 0
  fi
  [ -d "$1" ] && [ ! -L "$1" ] && [ -e "$1/.runbook-scratch" ] || fail "\`$1\` exists, but was not created by a rehearsal"
  must rm -rf -- "$1"
  changed
  # If there is no member on this host, the parent directories may have been created for the copy.
  remove_made "$(readlink -f -- "${1%/*}/")"
}

# prepare_copy DIR USER
prepare_copy() {
  dir=$1 user=$2
  # Give way to the running member, also during the restore.
  renice -n 19 -g 0 >/dev/null 2>&1
  ! command -v ionice >/dev/null || ionice -c 3 -P 0 2>/dev/null
  # This run holds the lock for rehearsals, so other copies are leftovers.
  for old in "${dir%"$RUN"}"*; do
    [ ! -e "$old/.runbook-scratch" ] || remove_copy "$old"
  done
  remove_copy "$dir"
  make_dir_above "$dir"
  # Owned by root, so that no one else can replace the files in it.
  must mkdir -m 711 -- "$dir"
  make_copy_dir "$dir" "$user"
  changed
}

# make_copy_dir DIR USER: marks DIR, and creates the copy's working directory in it.
make_copy_dir() {
  must touch -- "$1/.runbook-scratch"
  must mkdir -m 700 -- "$1/run"
  if [ -n "$2" ] && [ "$(id -un)" != "$2" ]; then ids_of "$2" && give "$1/run" "$IDS"; fi
}

# ask_copy DIR ETCDCTL ARGUMENTS...: runs etcdctl against the copy. Sets SAID to its output.
ask_copy() {
  a_dir=$1 a_tool=$2
  shift 2
  launcher_of "$a_tool"
  SAID=$(cd "$a_dir/run" && env -i PATH="$PATH" ETCDCTL_API=3 TOOL_DIR="$a_dir" TOOL_CWD="$a_dir/run" \
    timeout 30 /bin/sh -c "$LAUNCHER" "$a_tool" --endpoints=unix://client:1 "$@" 2>"$D/$I.asked")
}

# Whether the copy refused the last question because its snapshot has authentication enabled. No
# password is sent to hosts.
needs_login() { grep -q 'user name is empty' "$D/$I.asked"; }

# number_of NAME: sets NUMBER to the first number of that name in etcd's JSON. It stays text,
# because ids are too large for the shell's numbers.
number_of() {
  NUMBER=
  case $SAID in *"\"$1\":"[0-9]*) NUMBER=${SAID#*"\"$1\":"} NUMBER=${NUMBER%%[!0-9]*} ;; esac
}

# launch_copy DIR ETCD NAME USER QUOTA LIFE: the copy yields processor and disk to the member.
launch_copy() {
  yield='nice -n 19'
  ! command -v ionice >/dev/null || yield="$yield ionice -c 3"
  launch_apart "$1" "$2" "$4" "$6" "$yield" "ETCD_NAME=$3" "ETCD_DATA_DIR=$(readlink -f -- "$1")/data" \
    "ETCD_QUOTA_BACKEND_BYTES=$5" ETCD_LISTEN_CLIENT_URLS=unix://client:1 ETCD_LISTEN_PEER_URLS=unix://peer:1
}

# launch_apart DIR ETCD USER LIFE PREFIX SETTING...: starts etcd with only these settings, for at most LIFE
# seconds. PREFIX is a command that runs it, or empty. Sets PID and PSTART.
launch_apart() {
  umask 077
  dir=$1 etcd=$2 life=$4 prefix=$5
  log=$dir/etcd.log
  other=
  if [ -n "$3" ] && [ "$(id -un)" != "$3" ]; then
    ids_of "$3"
    other=--init-groups
    id -u -- "$3" >/dev/null 2>&1 || other=--clear-groups
  fi
  shift 5
  (
    cd "$dir/run" || exit 126
    # If memory gets short, the copy is killed, and not the member.
    printf '1000\n' >/proc/self/oom_score_adj
    launcher_of "$etcd"
    real=$(readlink -f -- "$dir")
    set -- env -i PATH="$PATH" "$@" ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:1 ETCD_ENABLE_GRPC_GATEWAY=false \
      TOOL_DIR="$real" TOOL_CWD="$real/run" /bin/sh -c "$LAUNCHER" "$etcd"
    [ -z "$other" ] || set -- setpriv --reuid "${IDS%:*}" --regid "${IDS#*:}" "$other" --inh-caps=-all --no-new-privs "$@"
    # An engine's client can't pass SIGKILL on.
    exec setsid timeout -k 5 "$life" $prefix "$@"
  ) </dev/null >"$log" 2>&1 &
  PID=$!
  start_of "$PID"
  PSTART=$START
  changed
}

# A container's process doesn't inherit this program's priority.
lower_copy() {
  copy_processes "$REAL"
  for pid in $PIDS; do
    for thread in "/proc/$pid/task"/*; do renice -n 19 -p "${thread##*/}" && ionice -c 3 -p "${thread##*/}"; done
  done >/dev/null 2>&1
}

# start_copy DIR ETCD ETCDCTL NAME USER QUOTA WAIT LIFE
start_copy() {
  dir=$1 etcdctl=$3 wait=$7
  protected "$dir"
  [ -d "$dir/data/member" ] || fail "\`$dir\` contains no copy"
  launcher_of "$2" || fail "there is no program \`$2\`"
  launcher_of "$3" || fail "there is no tool \`$3\`"
  copy_processes "$REAL"
  if [ -n "$PIDS" ]; then
    PID=${PIDS# }
    PID=${PID%% *}
    start_of "$PID"
    PSTART=$START
  else
    launch_copy "$dir" "$2" "$4" "$5" "$6" "$8"
  fi
  until=$(($(date +%s) + wait))
  while :; do
    case $2 in /*) ;; *) lower_copy ;; esac
    if [ ! -S "$dir/run/client:1" ]; then
      :
    elif ask_copy "$dir" "$etcdctl" endpoint status -w json; then
      number_of leader
      case $NUMBER in '' | 0) ;; *) return 0 ;; esac
    elif needs_login; then
      # Whether it has a leader: it refuses this read only after the leader has confirmed it.
      ask_copy "$dir" "$etcdctl" get / || ! needs_login || return 0
    fi
    if ! alive "$PID" "$PSTART"; then
      tail -n 20 -- "$dir/etcd.log"
      fail 'the copy exited before it was ready'
    fi
    if [ "$(date +%s)" -ge "$until" ]; then
      tail -n 20 -- "$dir/etcd.log"
      fail "the copy was not ready within $wait s"
    fi
    sleep 0.1
  done
}

asked() {
  ask_copy "$@" || no_answer $?
}

# no_answer STATUS
no_answer() {
  status=$1
  cat -- "$D/$I.asked"
  fail 'the copy does not answer' "$status"
}

# read_copy DIR ETCDCTL CLUSTER_ID REVISION KEYS
read_copy() {
  if ! ask_copy "$1" "$2" endpoint status -w json; then
    needs_login || no_answer 1
    printf 'it runs; the rest needs a login\n'
    return 0
  fi
  number_of cluster_id
  [ "$NUMBER" = "$3" ] || fail "cluster ${NUMBER:-unknown} answered instead of the copy ($3)"
  number_of revision
  # Expired leases increase the revision.
  [ "${NUMBER:-0}" -ge "$4" ] || fail "the copy is at revision ${NUMBER:-0}, but the snapshot is at $4"
  [ -n "$5" ] || return 0
  # This read goes through raft, which proves that the copy can commit.
  asked "$1" "$2" get '' --prefix --limit=1 --keys-only --rev="$4" -w json
  number_of count
  [ "${NUMBER:-0}" = "$5" ] || fail "the copy has ${NUMBER:-0} keys at revision $4, but the snapshot has $5"
  printf 'revision %s, %s keys\n' "$4" "$5"
}
