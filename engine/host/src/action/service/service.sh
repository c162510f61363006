# Reads a unit's state into LOAD, ACTIVE, SUB, RESTARTS, TYPE and CAN_START.
unit_state() {
  LOAD= ACTIVE= SUB= RESTARTS=0 TYPE= CAN_START=
  shown=$(systemctl show -p LoadState -p ActiveState -p SubState -p NRestarts -p Type -p CanStart -- "$1") ||
    fail 'systemd does not answer' $?
  while IFS= read -r shown_line; do
    case $shown_line in
      LoadState=*) LOAD=${shown_line#*=} ;;
      ActiveState=*) ACTIVE=${shown_line#*=} ;;
      SubState=*) SUB=${shown_line#*=} ;;
      NRestarts=*) RESTARTS=${shown_line#*=} ;;
      Type=*) TYPE=${shown_line#*=} ;;
      CanStart=*) CAN_START=${shown_line#*=} ;;
    esac
  done <<STATE
$shown
STATE
}

# unit_failed UNIT REASON STATUS: ends the action with the output of systemctl and the journal.
unit_failed() {
  unit_state "$1"
  # The arguments of the unit's commands and processes may have secrets.
  systemctl status --no-pager --full --lines=0 -- "$1" 2>&1 |
    sed -E -e '/^ *CGroup:/,$d' -e 's/^( *Process: [0-9]+ [^ ]+) .*( [(]code=)/\1 ...\2/'
  journalctl --unit="$1" --lines=30 --no-pager --output=cat 2>&1
  fail "\`$1\` $2; it is $ACTIVE ($SUB), restarted $RESTARTS times" "$3"
}

needs_systemd() {
  [ -d /run/systemd/system ] || fail 'systemd is not running on this host'
  command -v systemctl >/dev/null || fail 'this host has no `systemctl`'
}

# can_change_unit UNIT STATE ENABLED: reads the unit's state, and with ENABLED, its boot state into FILE.
can_change_unit() {
  unit_state "$1"
  FILE=
  [ -z "$3" ] || FILE=$(boot_state "$1")
  [ "$2" != stopped ] || return 0
  case $LOAD in
    not-found) fail "there is no unit \`$1\`" ;;
    masked) fail "\`$1\` is masked" ;;
  esac
  case $CAN_START.$2.$ACTIVE in
    no.running.active | no.reloaded.active) ;;
    no.*) fail "systemd refuses to start \`$1\` (it is $LOAD): \`systemd-analyze verify $1\` or its \`RefuseManualStart\` shows why" ;;
  esac
  [ "$3.$FILE" != yes.disabled ] || can_enable_unit "$1"
}

# service_systemd UNIT STATE ENABLED WAIT, with the unit's full name
service_systemd() {
  needs_systemd
  finish_disabling "$1"
  can_change_unit "$@"
  case $LOAD in not-found | masked) [ "$ACTIVE" = active ] || return 0 ;; esac
  at_boot=
  case $3.$FILE in
    # An earlier attempt, or `systemctl enable`, may have brought back only some of its links.
    yes.enabled | yes.generated | yes.alias) [ ! -e "$LINKS" ] || restore_boot "$1" ;;
    # Without its links, a unit that has no [Install] section counts as static.
    yes.static) [ ! -e "$LINKS" ] || at_boot=enable_unit ;;
    no.alias) [ -e "$LINKS" ] || at_boot=disable_unit ;;
    no.disabled | no.linked | no.linked-runtime | no.static | no.not-found | no. | .*) ;;
    yes.*) at_boot=enable_unit ;;
    no.*) at_boot=disable_unit ;;
  esac
  if [ -n "$at_boot" ]; then
    "$at_boot" "$1"
    changed
  fi
  case $2 in
    stopped) unit_stop "$1" "$4" ;;
    running) [ "$ACTIVE" = active ] || unit_start start "$1" "$4" ;;
    restarted) unit_start restart "$1" "$4" ;;
    reloaded)
      case $ACTIVE in
        active | reloading) unit_reload "$1" "$4" ;;
        *) unit_start start "$1" "$4" ;;
      esac
      ;;
  esac
  [ -z "$at_boot" ] || tell_systemd
}

# What starts at boot depends only on files. While systemd reloads them, it answers no one for
# tenths of a second. So it reloads once for all changes, when the run has ended or after 30 seconds.
tell_systemd() {
  pending=${D%/*}/reload-pending
  [ ! -e "$pending" ] || return 0
  : >"$pending"
  (
    looks=15
    while sleep 2 && [ -e "$S/lock" ] && [ "$looks" -gt 1 ]; do looks=$((looks - 1)); done
    rm -f -- "$pending"
    systemctl daemon-reload
  ) >/dev/null 2>&1 &
}

unit_stop() {
  case $ACTIVE in inactive | failed) return ;; esac
  [ "$ACTIVE" = deactivating ] || changed
  if [ "$2" = 0 ]; then
    systemctl --no-block stop -- "$1" || unit_failed "$1" 'did not stop' $?
    return
  fi
  timeout "$2" systemctl stop -- "$1" || unit_failed "$1" "did not stop within $2 s" $?
  unit_state "$1"
  case $ACTIVE in inactive | failed) ;; *) unit_failed "$1" 'did not stop' ;; esac
}

unit_start() {
  changed
  allow_start "$2"
  allow_empty_start "$2"
  # After an earlier crash loop, systemd would refuse to start the unit.
  systemctl reset-failed -- "$2" 2>/dev/null
  # With WAIT 0, don't wait: a member without a leader is running, but never reports that it's
  # ready.
  if [ "$3" = 0 ]; then
    systemctl --no-block "$1" -- "$2" || unit_failed "$2" 'did not start' $?
    return
  fi
  timeout "$3" systemctl "$1" -- "$2"
  status=$?
  case $status in
    0) ;;
    124) unit_failed "$2" "was not active within $3 s" $status ;;
    *) unit_failed "$2" 'did not start' $status ;;
  esac
  unit_state "$2"
  before=$RESTARTS
  # A service that reports its readiness is running, and timers have no type. Watch any other for a
  # second.
  case $TYPE in
    '' | notify | notify-reload | dbus | oneshot) unit_watch "$2" 1 ;;
    *) unit_watch "$2" 10 ;;
  esac
}

unit_reload() {
  changed
  timeout "$2" systemctl reload -- "$1" || unit_failed "$1" 'did not reload' $?
  # Most reloads only send a signal, and a service may exit when it reads the new configuration.
  before=$RESTARTS
  unit_state "$1"
  unit_watch "$1" 10
}

# unit_watch UNIT LOOKS: fails if it exits, or has restarted more often than $before. The first look
# is the state that was just read, and the others are a tenth of a second apart.
unit_watch() {
  looks=$2
  while :; do
    case $ACTIVE.$TYPE in active.* | reloading.* | inactive.oneshot) ;; *) unit_failed "$1" 'did not stay active' ;; esac
    [ "$RESTARTS" = "$before" ] || unit_failed "$1" 'restarts in a loop'
    looks=$((looks - 1))
    [ "$looks" -gt 0 ] || return 0
    sleep 0.1
    unit_state "$1"
  done
}

# Services without systemd: the process id and its start time are in UNIT.pid in the run directory.

# process_alive PID_FILE: whether the process is running. Sets PID and PSTART.
process_alive() {
  PID= PSTART=
  [ -r "$1" ] && read -r PID PSTART <"$1" && [ -n "$PSTART" ] && alive "$PID" "$PSTART"
}

# service_process UNIT STATE WAIT BINARY CONFIG RUN_DIR
service_process() {
  pid_file=$6/$1.pid
  case $2 in
    stopped) process_stop "$pid_file" "$3" "$1" ;;
    running) process_alive "$pid_file" || process_start "$@" ;;
    restarted)
      process_stop "$pid_file" "$3" "$1"
      process_start "$@"
      ;;
  esac
}

process_stop() {
  process_alive "$1" || { rm -f -- "$1"; return 0; }
  changed
  kill -TERM "$PID"
  process_gone $(($2 * 20)) || { kill -KILL "$PID"; process_gone 100 || fail "process $PID of \`$3\` does not exit"; }
  rm -f -- "$1"
}

# process_gone LOOKS: waits for the process to exit, for at most LOOKS twentieths of a second.
process_gone() {
  looks=$1
  while alive "$PID" "$PSTART"; do
    [ "$looks" -gt 0 ] || return 1
    looks=$((looks - 1))
    sleep 0.05
  done
}

process_start() {
  [ -x "$4" ] || fail "there is no program \`$4\`"
  [ -r "$5" ] || fail "there is no settings file \`$5\`"
  make_dir "$6"
  log=$6/$1.log
  (
    cd / || exit 126
    read_settings "$5"
    exec setsid "$4" </dev/null >>"$log" 2>&1
  ) &
  PID=$!
  # The start time stays the same when the shell becomes the program.
  start_of "$PID"
  PSTART=$START
  printf '%s %s\n' "$PID" "$PSTART" >"$6/.$1.pid" && mv -fT -- "$6/.$1.pid" "$6/$1.pid" || fail "\`$6/$1.pid\` cannot be written"
  changed
  # With invalid settings, etcd exits within a few hundredths of a second.
  sleep 0.3
  ! alive "$PID" "$PSTART" || return 0
  tail -n 20 -- "$log"
  rm -f -- "$6/$1.pid"
  fail "\`$1\` exited right after it started"
}

# Reads a file like systemd's EnvironmentFile: KEY=VALUE lines, comments, and quotes around values.
# In double quotes, \ escapes \ " $ and `. Nothing is expanded.
read_settings() {
  while IFS= read -r setting || [ -n "$setting" ]; do
    while :; do case $setting in ' '* | '	'*) setting=${setting#?} ;; *) break ;; esac; done
    case $setting in
      '' | '#'* | ';'*) continue ;;
      *=*) ;;
      *) continue ;;
    esac
    key=${setting%%=*} value=${setting#*=}
    case $key in '' | [0-9]* | *[!A-Za-z0-9_]*) continue ;; esac
    while :; do case $value in *' ' | *'	') value=${value%?} ;; *) break ;; esac; done
    case $value in
      \"*\") value=${value#\"} value=${value%\"} && unescape ;;
      \'*\') value=${value#\'} value=${value%\'} ;;
    esac
    export "$key=$value"
  done <"$1"
}

unescape() {
  plain=
  while :; do
    case $value in
      *\\*) ;;
      *) break ;;
    esac
    plain=$plain${value%%\\*}
    value=${value#*\\}
    case $value in
      [\\\"\$\`]*)
        after=${value#?}
        plain=$plain${value%"$after"}
        value=$after
        ;;
      *) plain=$plain\\ ;;
    esac
  done
  value=$plain$value
}
