# The kubelet runs a static pod while its manifest is in the manifest directory. pod_stopped,
# pod_running and pod_restarted take the arguments NAME MANIFEST BACKUP_DIR WAIT FILE. FILE is empty
# unless a person has moved the manifest there.

pod_restarted() {
  pod_port "$1" "$2"
  was_ready=
  [ "$1" != kube-apiserver ] || ! is_ready || was_ready=1
  pod_stopped "$@"
  # The manifest returns before the kubelet deletes the mirror pod, which can block it.
  if [ -n "$visible" ] && [ -n "$moved" ]; then
    return_to_kubelet "$2" "$5"
    pod_appears "$1" 15
  fi
  pod_running "$@"
  # Otherwise a rolling restart would go on to break the other API servers.
  [ -z "$was_ready" ] || is_ready || fail "\`$1\` was ready before its restart, and isn't now: see its log in /var/log/pods"
}

pod_stopped() {
  kept=${5:-$3/${2##*/}}
  pod_port "$1" "$2" "$kept"
  visible= moved= waited=0
  ! pod_runs "$1" || visible=1
  grace=$(sed -n 's/^ *terminationGracePeriodSeconds: *\([1-9][0-9]*\).*/\1/p' -- "$2" "$kept" 2>/dev/null | head -n 1)
  : "${grace:=30}"
  # An API server that isn't ready serves no one, but its watches would keep it alive to the end.
  [ "$1" != kube-apiserver ] || is_ready || grace=0
  if [ -e "$2" ]; then
    [ ! -e "$kept" ] || fail "both \`$2\` and \`$kept\` exist: move one of them away by hand"
    changed
    [ -d "$3" ] || must mkdir -m 700 -- "$3"
    # A rename on one file system: the manifest is always complete in one of the two places.
    must mv -T -- "$2" "$kept"
    must sync -- "$3" "${2%/*}" "${3%/*}"
    moved=1
  fi
  # With WAIT 0, only wait until it accepts no more connections.
  if [ "$4" = 0 ]; then
    while [ "$waited" -lt 150 ] && pod_listens; do hurry_pod "$1"; done
    # An API server would keep its watches for 30 s, and etcd would wait for them when it stops.
    if [ "$1" = kube-apiserver ] && pod_runs "$1"; then sleep 1 && signal_pod "$1" KILL; fi
    return 0
  fi
  quiet=0
  # If the pod wasn't running, the kubelet may be starting it just now, as it does again and again
  # with one that crashes. Such a pod has to stay away for 5 s.
  [ -n "$visible" ] || [ -z "$moved" ] || quiet=25
  still=$quiet
  while :; do
    # If the process isn't visible from here (as with runtimes that use virtual machines), check the
    # port instead.
    if pod_runs "$1" || { [ -z "$visible" ] && pod_listens; }; then
      [ "$waited" -lt $(($4 * 5)) ] || fail "\`$1\` is still running $4 s after its manifest was moved away: is the kubelet running?"
      still=$quiet
    else
      [ "$still" -gt 0 ] || break
      still=$((still - 1))
    fi
    hurry_pod "$1"
  done
}

# hurry_pod NAME: waits for 0.2 s, and sends the signals that the kubelet should have sent by now.
hurry_pod() {
  if [ "$waited" -ge $((grace * 5)) ]; then
    signal_pod "$1" KILL
  elif [ $((waited % 10)) = 9 ]; then
    # A second signal would cut an API server's shutdown short. After the first, it isn't ready.
    if [ "$1" != kube-apiserver ] || is_ready; then signal_pod "$1" TERM; fi
  fi
  waited=$((waited + 1))
  sleep 0.2
}

# signal_pod NAME SIGNAL: only reaches a static pod on the host's network. Other pods and nested
# clusters may run the same program with the same arguments. Only a static pod's UID has no dashes.
signal_pod() {
  for pid in $(pod_processes "$1"); do
    [ "$(readlink "/proc/$pid/ns/net")" = "$(readlink /proc/self/ns/net)" ] || continue
    grep -qsE '/pods/[0-9a-f]{32}/containers/' "/proc/$pid/mountinfo" || continue
    changed
    kill -s "$2" "$pid" 2>/dev/null
  done
}

# pod_appears NAME SECONDS
pod_appears() {
  looks=$(($2 * 5))
  until pod_runs "$1" || pod_listens; do
    [ "$looks" -gt 0 ] || return 1
    looks=$((looks - 1))
    sleep 0.2
  done
}

# is_forgotten NAME DIRECTORY: waits until the kubelet has removed its files of a stopped pod, for up to
# 10 s after the manifest left DIRECTORY and the pod wrote its last line.
is_forgotten() {
  root=$(kubelet_flag root-dir 2>/dev/null) looks=50
  # shellcheck disable=SC2086 # The variables are patterns.
  for logs in /var/log/pods/${POD_NAMESPACE}_${POD_NAME}_*; do
    case ${logs##*_} in *-*) continue ;; esac
    while [ -e "${root:-/var/lib/kubelet}/pods/${logs##*_}" ]; do
      since=$(($(date +%s) - 10))000000000
      is_written_since "$2" "$since" || is_written_since "$(pod_logs "$1" | head -n 1)" "$since" || return 1
      [ "$looks" -gt 0 ] || return 1
      looks=$((looks - 1))
      sleep 0.2
    done
  done
}

# release_pod NAME MANIFEST BACKUP_DIR WAIT FILE
release_pod() {
  # Look for the copy of an earlier run. Run names start with the time, so the last one is the newest.
  [ -e "$kept" ] || for found in "${2%/*}".runbook-*/"${2##*/}"; do
    [ ! -e "$found" ] || kept=$found
  done
  [ -e "$kept" ] || fail "\`$2\` does not exist, and no run has a copy next to its directory"
  pod_port "$1" "$kept"
  identify_pod "$1" "$kept"
  is_held=
  is_forgotten "$1" "${2%/*}" || is_held=1

  began=$(date +%s%N)
  return_to_kubelet "$2" "$5"
  [ -n "$is_held" ] || return 0
  patience=4
  ! may_block_kubelet || patience=45
  pod_appears "$1" "$patience" || must systemctl try-restart kubelet
}

# return_to_kubelet MANIFEST FILE
return_to_kubelet() {
  changed
  if [ -n "$2" ]; then return_manifest "$kept" "$1"; else must mv -T -- "$kept" "$1"; fi
  must sync -- "${1%/*}" "${kept%/*}"
}

# Whether an API server on this host has reached etcd: one that doesn't exits after 20 s.
may_block_kubelet() {
  read -r uptime _ </proc/uptime
  for pid in $(DATA='' pod_processes kube-apiserver); do
    if start_of "$pid" && [ $((${uptime%.*} - START / 100)) -gt 25 ]; then return 0; fi
  done
  return 1
}

pod_running() {
  kept=${5:-$3/${2##*/}}
  began=$(date +%s%N) starts=0 counted= before=
  if [ -e "$2" ]; then
    pod_port "$1" "$2"
    identify_pod "$1" "$2"
    # A pod that has a log but no process waits for the kubelet's back-off, which only a stop ends.
    pod_runs "$1" || [ -z "$(pod_logs "$1")" ] || pod_appears "$1" 2 || pod_stopped "$1" "$2" "$3" 40 "$5"
  fi
  [ -e "$2" ] || release_pod "$@"
  # Remove the directory, unless it still contains another pod's manifest.
  [ -n "$5" ] || rmdir -- "${kept%/*}" 2>/dev/null
  # With WAIT 0, don't wait: the pod may have been crashing before it was stopped.
  [ "$4" != 0 ] || return 0
  looks=$(($4 * 5))
  until pod_is_up "$1"; do
    [ "$looks" -gt 0 ] || fail "\`$1\` is not running $4 s after its manifest was put back: is the kubelet running?"
    looks=$((looks - 1))
    sleep 0.2
    # The kubelet may only now have started its first pod.
    case $POD_NAME in *\*) identify_pod "$1" "$2" ;; esac
    LOG=$(pod_logs "$1" | head -n 1)
    # The kubelet removes the logs of earlier pods one by one, so an old one may be the newest.
    case $counted in *" $LOG "*) continue ;; esac
    is_written_since "$LOG" "$began" || continue
    counted="$counted $LOG " starts=$((starts + 1))
    # The kubelet waits longer before each restart: the third start is after 30 s.
    if [ "$starts" -ge 3 ]; then
      tail -n 5 -- "$before" 2>/dev/null
      fail "\`$1\` exits soon after each start"
    fi
    before=$LOG
  done
  # An API server listens long before it serves. Don't fail if it never gets ready: after an undo,
  # etcd may be down.
  [ "$1" = kube-apiserver ] || return 0
  ends=$(($(date +%s) + ($4 < 60 ? $4 : 60)))
  while pod_listens && is_starting && [ "$(date +%s)" -lt "$ends" ]; do sleep 0.2; done
}

# return_manifest FILE MANIFEST: FILE may be on another file system, or in a directory where other
# users can replace it. So it is checked under a name that the kubelet ignores.
return_manifest() {
  staged=${2%/*}/.runbook-${2##*/}
  must mkdir -p -- "${2%/*}"
  must cp -PpT --remove-destination -- "$1" "$staged"
  if [ -z "$(find "$staged" -type f -user root ! -perm -o+w)" ]; then
    rm -f -- "$staged"
    fail "\`$1\` is no longer a file that only root can change: check it, and move it to \`$2\` yourself"
  fi
  must sync -- "$staged"
  must mv -T -- "$staged" "$2"
  must rm -- "$1"
}

is_ready() { pod_listens && ! is_starting; }

# Whether an API server is known not to be ready yet. It answers 403 until it has
# read its roles, and 401 if it accepts no anonymous requests.
is_starting() {
  set -- "127.0.0.1:$((0x$PORT))"
  if command -v curl >/dev/null; then
    answer=$(timeout 2 curl -qski --http1.1 --noproxy '*' "https://$1/readyz")
  else
    answer=$(printf 'GET /readyz HTTP/1.0\r\n\r\n' | timeout 2 openssl s_client -quiet -connect "$1" 2>/dev/null)
  fi
  case $?:$answer in 124:* | *:HTTP/1.?' 5'* | *:HTTP/1.?' 403'*) return 0 ;; esac
  return 1
}

# is_written_since FILE NANOSECONDS
is_written_since() {
  written=$(date -r "$1" +%s%N 2>/dev/null) && [ "$written" -gt "$2" ]
}

# If the port is known, the pod is up once it listens.
pod_is_up() { if [ -n "$PORT" ]; then pod_listens; else pod_runs "$1"; fi; }

# pod_port NAME MANIFEST...: sets PORT to the pod's port in hexadecimal, as the kernel lists it, or
# to nothing if it's unknown. Sets DATA to the argument of etcd that names its data directory.
pod_port() {
  pod=$1 PORT= DATA=
  shift
  for manifest do
    [ -r "$manifest" ] || continue
    PORT=$(sed -n -e 's/^.*--secure-port=\([0-9]\{1,5\}\).*$/\1/p' \
      -e 's/^.*--listen-client-urls=[^,]*:\([0-9]\{1,5\}\).*$/\1/p' -- "$manifest" | head -n 1)
    DATA=$(sed -n 's/^.*\(--data-dir=[^ "]*\).*$/\1/p' -- "$manifest" | head -n 1)
    break
  done
  case $pod.$PORT in kube-apiserver.) PORT=6443 ;; esac
  [ -z "$PORT" ] || PORT=$(printf '%04X' "$PORT")
}

pod_listens() { [ -n "$PORT" ] && grep -q ":$PORT [0-9A-F]*:0000 0A " /proc/net/tcp /proc/net/tcp6 2>/dev/null; }

pod_runs() { [ -n "$(pod_processes "$1")" ]; }

# pod_processes NAME: prints the IDs of the processes of this name, in any container. The kernel keeps
# only 15 characters of the name. A host may run several etcds, each with its own data.
pod_processes() {
  # shellcheck disable=SC2013 # These paths have no spaces.
  for comm in $(grep -lsxF -e "$(printf '%.15s' "$1")" /proc/[0-9]*/comm); do
    comm=${comm%/comm}
    [ -z "$DATA" ] || tr '\0' '\n' 2>/dev/null <"$comm/cmdline" | grep -qxF -e "$DATA" || continue
    start_of "${comm#/proc/}" || continue
    case ${START_LINE##*) } in Z* | X*) ;; *) echo "${comm#/proc/}" ;; esac
  done
}
