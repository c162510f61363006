# shellcheck shell=sh disable=SC2154
# Reads what the running etcds depend on. It follows `etcds`, which finds them.

# real_paths PATH...: where these paths lead, and those in the etcds' settings. Prints them as
# `targets` does.
real_paths() {
  [ -n "$etcd_pids" ] || return 0
  (
    set -f
    IFS=$NL
    # shellcheck disable=SC2046,SC2086 # One path per line.
    set -- "$@" $({ printf '%s\n' "$etcd_words"; cat -- /dev/null $etcd_configs; } | grep -o "/[^ =,\"']*")
    frame real-paths "$#"
    printf '%s\0' "$@"
    readlink -mz -- "$@"
  )
}

# Prints the programs of the etcds, and the programs and files that their units name.
start_files() {
  for pid in $etcd_pids; do
    frame start-files
    readlink -- "/proc/$pid/exe"
    unit=
    while IFS= read -r line; do
      case $line in *.service) unit=${line##*/} ;; esac
    done <"/proc/$pid/cgroup"
    [ -z "$unit" ] || systemctl show -p FragmentPath -p EnvironmentFiles -p ExecStart -- "$unit" |
      sed -n 's/^[A-Za-z]*=\({ path=\)\{0,1\}\(\/[^ ]*\).*/\2/p'
  done 2>/dev/null
}

# For each etcd, prints its user's name and number on one line, and those of its groups on the next.
accounts() {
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
    printf '%s %s\n' "$(id -nu -- "$uid" 2>/dev/null)" "$uid"
    # shellcheck disable=SC2086 # Numbers of the kernel's.
    getent group $gids 2>/dev/null | while IFS=: read -r name _; do printf '%s ' "$name"; done
    printf '%s\n' "$gids"
  done
}

# dependents INDEX UNIT: the units that stop with it, those that stop when it starts, and those that
# start after it.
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
