# shellcheck shell=sh disable=SC2154
# Asks for the preconditions of later actions, mostly with those actions' own functions. This file takes
# the place of action.sh, so that `fail` gives an answer instead of ending an order.

# check INDEX FUNCTION ARGUMENT...: the status is 0 if the action may work, 3 if it is certain to fail,
# and anything else if that can't be tried.
# Frames: `checked`, with the reason on its first line, and then any output.
check() {
  I=check-$1 c_index=$1
  shift
  c_said=$(
    exec 3>&1 >/dev/null 2>&1 </dev/null
    "$@"
    exit 0
  )
  frame checked "$c_index" "$?"
  printf '%s' "$c_said"
  [ ! -e "$D/$I.asked" ] || rm -f -- "$D/$I.asked"
}

fail() { printf '%s' "$1" >&3 && exit 3; }
untestable() { printf '%s' "$1" >&3 && exit 2; }
must() { "$@" || fail "\`$1\` failed on this host"; }
changed() { :; }

# can_write FILE SHA256
can_write() {
  if [ -n "$2" ] && [ -f "$1" ] && [ "$(digest <"$1")" = "$2" ]; then return 0; fi
  can_replace "$1"
}

# has_room FILE: root may still write where df shows nothing, so only a write decides.
has_room() {
  nearest_dir "${1%/*}"
  [ "$(stat -f -c %a -- "$NEAREST")" = 0 ] || return 0
  h_file=$NEAREST/.runbook-$RUN-$HOST.try
  head -c 4096 /dev/zero >"$h_file" && sync -- "$h_file"
  h_status=$?
  rm -f -- "$h_file"
  [ "$h_status" = 0 ] || fail "\`$1\` cannot be written, because its disk is full"
}

has_no_data() { [ ! -d "$1/member" ] || fail "\`$1\` has a member's data, so etcd would start with it instead of joining"; }

# can_use_container ENGINE NAME UNIT
can_use_container() {
  ENGINE=$1 CONTAINER=$2 OWNER_UNIT=$3
  [ -z "$OWNER_UNIT" ] || needs_systemd
  read_container
}

# has_first_command UNIT WRITTEN...: the trial only runs etcd itself. Nothing is certain about the unit's later
# commands, which the first one may create, or about a place that the unit mounts or fills when it starts.
has_first_command() {
  f_unit=$1
  shift
  [ -z "$(systemctl show --value -p ExecCondition -p RootDirectory -p RootImage -p BindPaths -p BindReadOnlyPaths -- "$f_unit")" ] || return 0
  [ "$(systemctl show --value -p NeedDaemonReload -- "$f_unit")" = no ] || return 0
  f_first=$(for f_kind in ExecStartPre ExecStart; do systemctl show --value -p "$f_kind" -- "$f_unit"; done | grep -m 1 .)
  case $f_first in '{ path=/run/'*) return 0 ;; '{ path=/'*'; ignore_errors=no ;'*) ;; *) return 0 ;; esac
  f_path=${f_first#*=}
  f_path=${f_path%% ;*}
  for f_written; do [ "$f_written" != "$f_path" ] || return 0; done
  [ "$WHO" != 0 ] || [ -x "$f_path" ] || [ -z "$(ls -A -- "${f_path%/*}/")" ] ||
    fail "\`$f_unit\` starts with \`$f_path\`, which is missing or not executable"
}

# A kubelet that systemd keeps restarting may still come up in time.
kubelet_runs() {
  ! grep -qsx kubelet /proc/[0-9]*/comm || return 0
  [ "$(systemctl show -p LoadState -- kubelet.service)" = LoadState=loaded ] || return 0
  case $(systemctl is-active -- kubelet.service) in
    inactive | failed) fail 'the kubelet does not run, so nothing would start the pod' ;;
  esac
}

# port_is_free ADDRESS PORT SPARES_ETCD
port_is_free() {
  grep -qs ":$(printf %04X "$2") [0-9A-F]*:0000 0A " /proc/net/tcp /proc/net/tcp6 || return 0
  if ! p_all=$(ss -Hltnp "sport = :$2"); then
    [ -n "$3" ] || untestable "something listens on port $2, but \`ss\` doesn't show where"
    return 0
  fi
  while read -r _ _ _ p_address _ p_users; do
    case $1/${p_address%:*} in
      */ | *:*/0.0.0.0) continue ;;
      0.0.0.0/* | ::/* | */'*' | */0.0.0.0 | "$1/$1" | "$1/[$1]") ;;
      *) continue ;;
    esac
    p_name=${p_users#*\"}
    p_name=${p_name%%\"*}
    # Only root sees the names of other users' processes.
    case $3.$p_name in 1.etcd* | 1.) continue ;; esac
    fail "${p_name:-another program} already listens on $p_address, which etcd needs"
  done <<LISTENERS
$p_all
LISTENERS
}
