# shellcheck shell=sh disable=SC2154,SC3013
# Part of the probe: the running etcds. dash, bash and BusyBox all have `-ef`.

# Reports every running etcd: its working directory, control group, variables and command line.
etcds() {
  etcd_pids='' etcd_words='' etcd_configs=''
  find_etcds
  [ -n "$FOUND_PIDS" ] || return 0
  read_arguments
  # A new process starts now, by the same clock as the others. In LXC, /proc/uptime counts from another time.
  now=$(start_of self && echo "$START")
  for found_pid in $FOUND_PIDS; do tell_etcd "$found_pid"; done
}

# Sets words_PID and variables_PID, with one entry on each line. Two programs read all processes.
read_arguments() {
  set --
  for pid in $FOUND_PIDS; do
    set -- "$@" "/proc/$pid/cmdline" "/proc/$pid/environ"
    eval "words_$pid='' variables_$pid=''"
  done
  entries=$(grep -azH -m 20000 '' "$@" 2>/dev/null | tr '\0\n' '\n ')
  # Only GNU's grep is sure to have these options.
  [ -n "$entries" ] || entries=$(for file; do tr '\0\n' '\n ' <"$file" | sed "s|^|$file:|" && echo; done 2>/dev/null)
  set -f
  old_ifs=$IFS IFS=$NL
  for entry in $entries; do
    file=${entry%%:*} entry=${entry#*:}
    case ${file##*/}:$entry in
      cmdline:*) list=words ;;
      *PASSWORD*) continue ;;
      environ:ETCD_*) list=variables ;;
      *) continue ;;
    esac
    pid=${file#/proc/}
    pid=${pid%/*}
    case $pid in '' | *[!0-9]*) continue ;; esac
    eval "${list}_$pid=\$${list}_$pid\$NL\$entry"
  done
  IFS=$old_ifs
  set +f
}

# tell_etcd PID
# Frames: `etcd PID HIDES_VARIABLES IS_ROOTLESS NOW STARTED`, in ticks since boot. The frames `etcd-network`,
# `etcd-mounts` and `etcd-config` belong to the process before them.
tell_etcd() {
  dir=/proc/$1 cwd=/ apart=''
  read -r name 2>/dev/null <"$dir/comm" || return 0
  eval "words=\${words_$1#?} variables=\${variables_$1#?}"
  [ "$dir/cwd" -ef / ] || cwd=$(readlink "$dir/cwd" 2>/dev/null)
  # The links of another user's process can't be read.
  [ ! -e "$dir/ns/net" ] || [ "$dir/ns/net" -ef /proc/self/ns/net ] || apart=1
  if [ "$name" = k3s-server ]; then
    # k3s runs etcd in its own process, unless it uses another database. It works in its server
    # directory.
    [ -n "$cwd" ] || tell_denied "$dir/cwd"
    [ -r "$cwd/db/etcd/config" ] || return 0
    words="k3s$NL--config-file=$cwd/db/etcd/config"
  fi
  # An etcd that only prints its version or flags, perhaps for another probe, has no data. One that
  # has just exited has no command line.
  case $NL$words$NL in "$NL$NL" | *"$NL--version$NL"* | *"$NL--help$NL"*) return 0 ;; esac
  group=
  [ ! -r "$dir/cgroup" ] || while IFS= read -r line; do
    case $line in 0::* | *:name=systemd:*) group=${line#*:*:} ;; esac
  done <"$dir/cgroup"
  # A pod with a network of its own is no member of this host.
  case $apart:$group in 1:*kubepods*) return 0 ;; esac
  rootless=0 root_here='' root_there=''
  [ "$dir/root" -ef / ] || { read -r _ root_here _ </proc/self/uid_map && read -r _ root_there _ <"$dir/uid_map"; } 2>/dev/null
  case $root_there in '' | 0 | "$root_here") ;; *) rootless=1 ;; esac
  # If it exited while it was examined, what was read of it may be incomplete.
  still=
  read -r still 2>/dev/null <"$dir/cmdline"
  [ -n "$still" ] || return 0
  etcd_pids="$etcd_pids $1" etcd_words=$etcd_words$NL$words$NL$variables
  hidden=0
  [ -r "$dir/environ" ] || hidden=1
  start_of "$1" 2>/dev/null
  frame etcd "$1" "$hidden" "$rootless" "${now:--}" "${START:--}"
  printf '%.65536s\n' "$cwd" "$group" "$variables" = "$words"
  tell_namespaces "$1"
  case $words$variables in *-config-file* | *ETCD_CONFIG_FILE=*) tell_config "$1" ;; esac
}

# Frames: `etcd-network`, with lines of /proc/net/tcp; `etcd-mounts PID`, with its mounts, a line `=`, and
# those of the host.
tell_namespaces() {
  if [ -n "$apart" ]; then
    frame etcd-network
    grep -hs ' 0A ' "$dir/net/tcp" "$dir/net/tcp6"
  fi
  case $apart$rootless$group in
    *kubepods*) ;;
    1* | *docker* | *containerd* | *libpod* | *crio* | *lxc* | *machine.slice*)
      frame etcd-mounts "$1"
      cat -- "$dir/mountinfo"
      echo '='
      cat /proc/self/mountinfo
      ;;
  esac
}

# Frames: `etcd-config PID`, with the text.
tell_config() {
  config=$(printf '%s\n' "$words" "$variables" |
    sed -n -e 's/^--\{0,1\}config-file=//p' -e '/^--\{0,1\}config-file$/{n;p;}' -e 's/^ETCD_CONFIG_FILE=//p')
  config=${config%%"$NL"*}
  case $config in '') return 0 ;; /*) ;; *) config=$cwd/$config ;; esac
  # Read the file as the process sees it, which may have another root directory.
  [ -r "$dir/root$config" ] || return 0
  etcd_configs=$etcd_configs$NL$dir/root$config
  frame etcd-config "$1"
  head -c 65536 -- "$dir/root$config"
}
