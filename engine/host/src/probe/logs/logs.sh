# Part of the probe: what the logs say about a member that doesn't answer.

# Matches the lines about an election that failed or succeeded.
ELECTIONS='starting a new election|lost leader|publish error|failed to publish local member|elected leader|changed leader|became leader|published |ready to serve'
# Matches warnings and errors: in JSON, in zap's console format, and in etcd 3.4's own.
COMPLAINTS='"level":"(warn|error|fatal|panic)"|[0-9Z][[:cntrl:]](warn|error|fatal|panic)[[:cntrl:]]| [WEC] [|] '
# Matches systemd's own lines in a unit's journal.
BY_SYSTEMD='^[^ ]* [^ ]* (systemd|[(][^ ]*[)])\['

# find_log PID OUTPUT: sets log_file if the member logs to a file. PID is empty if it is down. OUTPUT is
# `stdout`, `stderr`, or the file that its settings name.
find_log() {
  member_pid=$1 log_file='' log_stream=/proc/${1:-0}/fd/2 unread=''
  case $2 in
    stdout) log_stream=/proc/${1:-0}/fd/1 ;;
    stderr) ;;
    *)
      # The open file is the right one in a container, too, and after logrotate has renamed it.
      log_file=$(find "/proc/${1:-0}/fd/" \( -lname "$2" -o -lname "${2}[-. ]*" \) -print -quit 2>/dev/null)
      case $2 in /*) : "${log_file:=$2}" ;; *) log_file=/proc/${1:-0}/cwd/$2 ;; esac
      [ -f "$log_file" ] && [ -r "$log_file" ] || log_file='' unread="its file $2 can't be read"
      return
      ;;
  esac
  [ ! -f "$log_stream" ] || [ ! -r "$log_stream" ] || log_file=$log_stream
}

# logs UNIT: systemd's last messages about the unit, and for each etcd that `etcds` found, the last
# line of its log about an election.
# Frames: `unit-starts NANOSECONDS`, with entries of the journal; `election NANOSECONDS PID`, with a line of the log.
logs() {
  starts=
  [ "$systemd" = 0 ] ||
    starts=$(journalctl --quiet --no-pager --boot --lines=40 --output=json _PID=1 UNIT="$1" 2>/dev/null)
  frame unit-starts "$(date +%s%N)"
  printf '%s' "$starts"
  for pid in $etcd_pids; do
    line=$(log_of "$pid" 2>/dev/null | grep -aE "$ELECTIONS" | tail -n 1)
    frame election "$(date +%s%N)" "$pid"
    printf '%.65536s' "$line"
  done
}

# log_of PID: the end of the log of a process: in a file, in the kubelet's directory, or in the journal.
log_of() {
  if [ -n "$log_file" ] && [ "$1" = "$member_pid" ]; then
    tail -c 262144 -- "$log_file"
  elif [ -n "$container_log" ]; then
    printf '%s\n' "$container_log"
  elif [ -f "/proc/$1/fd/2" ]; then
    tail -c 262144 -- "/proc/$1/fd/2"
  elif grep -qE 'kubepods|/dev/termination-log' "/proc/$1/cgroup" "/proc/$1/mountinfo"; then
    # Without `cgroupsPerQOS`, only the mounts show the pod's UID.
    uid=$(sed -n -e 's/.*kubepods.*[/-]pod\([0-9a-f_-]*\)[/.].*/\1/p' -e 's|.*/pods/\([0-9a-f-]*\)/containers/.*|\1|p' \
      "/proc/$1/cgroup" "/proc/$1/mountinfo" | head -n 1 | tr _ -)
    # shellcheck disable=SC2012 # The kubelet chooses these names.
    log=$(ls -t -- /var/log/pods/*_"$uid"/etcd/*.log | head -n 1)
    [ -z "$log" ] || tail -c 262144 -- "$log"
  else
    journalctl --quiet --no-pager --boot --lines=500 --all --output=json _PID="$1"
  fi
}

# pod_log: the end of the log of the pod that `identify_pod` has found, with the time of each line. The
# newest start may not have got far yet, so it includes the one before.
pod_log() {
  pod_logs etcd | sed -n '1{$p;h;};2{G;p;}' | while IFS= read -r log; do
    tail -n 3000 -- "$log" | cut -d ' ' -f 1,4-
  done
}

# evidence NAME UNIT OUTPUT_FILE DATA_DIR USER PATTERNS IS_POD: the last lines of a member's log that have
# one of the patterns, which are on a line each; its very last lines; a file of another user; and what
# the programs around it say. OUTPUT_FILE has the output of a plain process. IS_POD is empty unless the
# member is a static pod. `find_log` has run.
# Frames: `notable-lines` and `last-lines`, with lines of the log; `foreign-file`, with a path;
# `inodes TOTAL FREE`; `no-journal`.
evidence() {
  timed=$container_log is_pod=''
  if [ -n "$7" ] && find_manifest "$1"; then
    is_pod=1
    identify_pod "$1" "$manifest"
    timed=$(pod_log 2>/dev/null)
  elif [ "$1" = rke2-server ]; then
    identify_pod etcd /dev/null
  fi
  recent=$(
    {
      # shellcheck disable=SC3013 # dash and BusyBox have it.
      [ -z "$log_file" ] || [ "$log_file" -ef "$3" ] || tail -n 3000 -- "$log_file"
      # Even an etcd with a log file prints its panics.
      if [ -n "$3" ]; then
        tail -n 3000 -- "$3"
      elif [ -n "$timed$is_pod" ]; then
        printf '%s\n' "$timed" | cut -d ' ' -f 2-
      else
        journalctl --quiet --no-pager --lines=3000 --all --output=cat --unit="$2" ${log_file:+"--since=@$(stat -L -c %Y -- "$log_file")"}
        [ "$1" != rke2-server ] || tail -n 3000 -- "$(pod_logs etcd | head -n 1)" | cut -d ' ' -f 4-
      fi
    } 2>/dev/null | cut -c 1-4000
  )
  frame notable-lines
  printf '%s\n' "$recent" | grep -aF -e "$6" | tail -n 100
  frame last-lines
  printf '%s\n' "$recent" | tail -n 12
  frame foreign-file
  [ -n "$3" ] || [ "$5" = root ] || find -H "$4" -maxdepth 3 \( -name '.runbook-*' -o -name lost+found \) -prune \
    -o ! -user "$5" -printf '%p belongs to %u' -quit 2>/dev/null
  frame inodes "$(stat -f -c '%c %d' -- "$4" 2>/dev/null)"
  for pid in $etcd_pids; do process_state "$pid" 2>/dev/null; done
  etcd_complaints "$1" "$2" "$3" 2>/dev/null
  [ -z "$3" ] || return 0
  if [ -n "$is_pod" ]; then
    kubelet_complaints
    paused_supervisor 2>/dev/null
    own_group=$(pod_logs etcd | sed 's/.*_\([0-9a-f]*\)\/etcd\/.*/pod\1/' | sort -u)
  else
    timed_journal 200 --unit="$2" | said systemd "$BY_SYSTEMD"
    own_group=/$2
    [ -z "$container_log" ] || own_group=$own_group${NL}docker${NL}libpod
    [ "$1" != rke2-server ] || own_group=kubepods
  fi
  kernel_complaints "${own_group:-kubepods}"
  [ -n "$(timed_journal 1 _PID=1)" ] || frame no-journal
  [ -n "$member_pid$is_pod" ] || etcd_units "$2" 2>/dev/null
}

# etcd_units UNIT: the loaded services with `etcd` in their name, of which one may start the member.
# Frames: `etcd-units UNIT`, with the output of `systemctl show`.
etcd_units() {
  frame etcd-units "$1"
  systemctl show --all -p Id -p LoadState -p ActiveState -p Type -- '*etcd*.service'
}

# kubelet_complaints: what the kubelet says about the member's pod, about the container runtime, and as
# it exits. `identify_pod` has run.
kubelet_complaints() {
  pod=$(printf %s "$POD_NAMESPACE/$POD_NAME" | sed 's/\*/[a-z0-9.-]*/g')
  runtime='container runtime is down|pleg was last seen active'
  recent=$(timed_journal 3000 --unit=kubelet)
  printf '%s\n' "$recent" | said kubelet "(Error syncing pod|Probe failed|admit pod).*[\" =]$pod(\"| |\$)|process manifest file.*/${manifest##*/}|$runtime"
  printf '%s\n' "$recent" | said kubelet-exit 'ain process exited|command failed|Failed at step|\]: (F[0-9]{4} |Error: )'
}

# paused_supervisor: the first unit that static pods depend on and whose process is paused.
# Frames: `paused-supervisor`, with the unit.
paused_supervisor() {
  for unit in kubelet containerd crio; do
    pid=$(systemctl show -p MainPID "$unit")
    is_paused "${pid#*=}" || continue
    frame paused-supervisor
    printf %s "$unit"
    return 0
  done
}

# kernel_complaints GROUPS: GROUPS has a part of the member's control group on each line. An etcd that was
# killed in another unit, pod or container is left out.
kernel_complaints() {
  recent=$(timed_journal 2000 --dmesg)
  others=$(printf '%s\n' "$recent" | sed -nE 's/.*task_memcg=([^,]*(\.service|\.scope|kubepods|docker)[^,]*),task=etcd,pid=([0-9]+).*/\3 \1/p' |
    grep -vF -e "$1" | sed 's/\([0-9]*\) .*/process \1 (etcd)/')
  printf '%s\n' "$recent" | grep -avF -e "${others:-$N}" | said kernel \
    '[ ("]etcd[ :)"[]|I/O error|EXT4-fs error|XFS.*([Cc]orrupt|[Ss]hut)|filesystem read-only|table full|Link is Down|soft lockup'
}

# etcd_complaints NAME UNIT OUTPUT_FILE: etcd's last warnings and errors, or why those of a running member
# can't be read. `evidence` has set `timed`.
# Frames: `no-log`, with the reason, if the log can't be read.
etcd_complaints() {
  file=${log_file:-$3}
  if [ -z "$file$timed" ] && [ "$1" = rke2-server ]; then timed=$(pod_log); fi
  if [ -n "$file" ]; then
    tail -n 3000 -- "$file" | said etcd "$COMPLAINTS"
    [ -r "$file" ] || : "${unread:="its file $file can't be read"}"
  elif [ -n "$timed" ]; then
    printf '%s\n' "$timed" | sed 's/ / - etcd: /' | said etcd "$COMPLAINTS"
  else
    journal=$(timed_journal 1000 --unit="$2" | grep -avE "$BY_SYSTEMD")
    printf '%s\n' "$journal" | said etcd "$COMPLAINTS"
    # Under systemd, etcd 3.4 gives a line's level only to the journal.
    timed_journal 1000 --unit="$2" --priority=warning | grep -avE "$BY_SYSTEMD|$COMPLAINTS" | said etcd .
    if [ -z "$journal" ]; then
      : "${unread:="the journal of $2 has no line of etcd"}"
    elif [ -c "$log_stream" ] && ! printf '%s\n' "$journal" | grep -aqF "[$member_pid]: "; then
      : "${unread:="etcd writes it to $(readlink "$log_stream")"}"
    fi
  fi
  [ -n "$member_pid" ] && [ -n "$unread" ] || return 0
  frame no-log
  printf %s "$unread"
}

# timed_journal LINES MATCH...: the end of this boot's journal, with times.
timed_journal() {
  count=$1
  shift
  journalctl --quiet --no-pager --boot --all --output=short-iso --lines="$count" "$@" 2>/dev/null
}

# said SPEAKER PATTERN: the last lines of the input that match. etcd 3.4 logs the local time, without its
# offset.
# Frames: `said NANOSECONDS SPEAKER ZONE`.
said() {
  frame said "$(date "+%s%N $1 %z")"
  grep -aE -e "$2" | tail -n 100 | cut -c 1-2000
}

# process_state PID: whether it is paused, its open files, and its limit on them.
# Frames: `process-state PID IS_PAUSED OPEN_FILES MAX_FILES`.
process_state() {
  paused=0
  ! is_paused "$1" || paused=1
  frame process-state "$1" "$paused" "$(find "/proc/$1/fd/" -mindepth 1 | grep -c .)" \
    "$(sed -n 's/^Max open files *\([0-9]*\).*/\1/p' "/proc/$1/limits")"
}

# is_paused PID: by a signal, or with its control group.
is_paused() {
  grep -q '^State:.T' "/proc/$1/status" ||
    grep -q '^frozen 1' "/sys/fs/cgroup$(sed -n 's/^0:://p' "/proc/$1/cgroup")/cgroup.events"
}

# file_ages PATH...: when the content, owner or mode of each file was last changed.
# Frames: `file-ages NANOSECONDS`, with a line `CHANGED PATH` for each file.
file_ages() {
  frame file-ages "$(date +%s%N)"
  stat -L -c '%Z %n' -- "$@" 2>/dev/null
}

# peer_callers PORT: the open and just closed connections to this port. etcd logs no address of a
# peer that it rejects.
# Frames: `peer-callers`, with lines of `ss`.
peer_callers() {
  frame peer-callers
  ss -tn state connected "sport = :$1" 2>/dev/null | head -n 5000
}
