# shellcheck shell=sh disable=SC2154
# Reads what the running etcds depend on. It follows `etcds`, which finds them.

# real_paths PATH...: where these paths lead, and those in the etcds' settings. Prints them as
# `targets` does.
# Frames: `real-paths COUNT`.
real_paths() {
  [ -n "$etcd_pids" ] || return 0
  (
    set -f
    IFS=$NL
    # shellcheck disable=SC2086 # One path per line.
    [ -z "$etcd_configs" ] || etcd_words=$etcd_words$NL$(cat -- $etcd_configs)
    for path; do
      shift
      is_real "$path" || set -- "$@" "$path"
    done
    IFS="$NL =,\"'"
    for word in $etcd_words; do
      case $word in *://*) ;; */*) is_real "/${word#*/}" || set -- "$@" "/${word#*/}" ;; esac
    done
    [ $# -gt 0 ] || exit 0
    IFS=' '
    frame real-paths "$#"
    printf '%s\0' "$@"
    readlink -mz -- "$@"
  )
}

# Prints the programs of the etcds, and the programs and files that their units name.
# Frames: `start-files`, with one path on each line.
start_files() {
  last_exe=
  for pid in $etcd_pids; do
    frame start-files
    # shellcheck disable=SC3013 # dash, bash and BusyBox all have it.
    [ "/proc/$pid/exe" -ef "$last_exe" ] || readlink -- "/proc/$pid/exe"
    last_exe=/proc/$pid/exe
    unit=
    while IFS= read -r line; do
      case $line in *.service) unit=${line##*/} ;; esac
    done <"/proc/$pid/cgroup"
    [ -z "$unit" ] || systemctl show -p FragmentPath -p EnvironmentFiles -p ExecStart -- "$unit" |
      sed -n 's/^[A-Za-z]*=\({ path=\)\{0,1\}\(\/[^ ]*\).*/\2/p'
  done 2>/dev/null
}

# For each etcd, prints its user's name and number on one line, and those of its groups on the next.
# Frames: `account PID CAPABILITIES`.
accounts() {
  last_ids=
  for pid in $etcd_pids; do
    uid='' gids='' capabilities=''
    while read -r key first rest; do
      case $key in
        Uid:) uid=$first ;;
        Gid:) gids=$first ;;
        Groups:) gids="$gids $first $rest" ;;
        CapEff:) capabilities=$first ;;
      esac
    done 2>/dev/null <"/proc/$pid/status"
    [ -n "$uid" ] || continue
    frame account "$pid" "$capabilities"
    [ "$uid $gids" = "$last_ids" ] || account=$(
      printf '%s %s\n' "$(id -nu -- "$uid" 2>/dev/null)" "$uid"
      # shellcheck disable=SC2086 # Numbers of the kernel's.
      getent group $gids 2>/dev/null | while IFS=: read -r name _; do printf '%s ' "$name"; done
      printf '%s\n' "$gids"
    )
    last_ids="$uid $gids"
    printf '%s\n' "$account"
  done
}

# dependents INDEX UNIT: the units that stop with it, those that stop when it starts, and those that
# start after it.
# Frames: `stop-with INDEX`, `stop-at-start INDEX` and `start-after INDEX`, each with units.
dependents() {
  [ "$systemd" = 1 ] && [ -n "$etcd_pids" ] || return 0
  stops=RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo
  frame stop-with "$1"
  related_units "$stops" "$2"
  frame stop-at-start "$1"
  related_units "$stops" "$(named_units Conflicts,ConflictedBy "$2")"
  frame start-after "$1"
  related_units "$stops,WantedBy,Before" "$2"
}

# related_units PROPERTIES UNITS: prints these units, and all that the properties lead to from them.
related_units() {
  (
    set -f
    found=' ' next=$2
    while :; do
      new=''
      for unit in $next; do
        case $found in *" $unit "*) ;; *) found="$found$unit " new="$new $unit" ;; esac
      done
      [ -n "$new" ] || break
      # shellcheck disable=SC2086 # Names of units have no spaces.
      next=$(named_units "$1" $new)
    done
    printf '%s' "$found"
  )
}

# named_units PROPERTIES UNIT...: systemd quotes a name that has a backslash.
named_units() {
  properties=$1
  shift
  systemctl show -p "$properties" -- "$@" 2>/dev/null | sed -e 's/^[A-Za-z]*=//' -e 's/"//g' -e 's/\\\\/\\/g'
}
