# Common parts of actions. D is the receipt's directory, I the index of the current action, and C is
# 1 once the action has changed something.

UNFINISHED=

# Syncs the directories noted by settle_later.
settle() {
  [ -s "$D/settle" ] || return 0
  set --
  last=
  while IFS= read -r dir; do
    # A later action may have removed the directory.
    [ "$dir" = "$last" ] || [ ! -d "$dir" ] || set -- "$@" "$dir"
    last=$dir
  done <"$D/settle"
  [ $# = 0 ] || sync -- "$@"
}

# sync_receipt PATH...: syncs the receipt as it is now, the lists that an undo reads, and these paths.
sync_receipt() {
  for record in "$D/started" "$D/nonce" "$D/live" "$D/exit" "${D%/*}/made" "${D%/*}/labels" "${S%/*/*}/written" "${S%/*/*}/secret-files"; do
    [ ! -s "$record" ] || set -- "$@" "$record"
  done
  sync -- "$@" "$D" "${D%/*}"
}

# end_receipt STATUS: readers ignore `exit` while it is empty.
end_receipt() {
  printf '%s\n' "$1" >"$D/exit"
  sync_receipt
}

# run INDEX FUNCTION [ON_SUCCESS]: runs an action in a subshell. Its exit status is 0 for unchanged, 10
# for changed, and anything else for failed.
run() {
  I=$1
  frame begin "$I"
  ( C=0; "$2"; exit $((C * 10)) )
  rc=$?
  case $rc in 0 | 10) "${3:-:}" ;; esac
  ended "$rc"
  case $rc in 0 | 10) ;; *) stop_here ;; esac
}

# Reports the end of an action, and why it failed.
ended() {
  frame 'end' "$I" "$1"
  case $1 in 0 | 10) return ;; esac
  status=
  [ ! -s "$D/$I.status" ] || read -r status <"$D/$I.status"
  frame reason "$I" "${status:-$1}"
  [ ! -e "$D/$I.reason" ] || cat "$D/$I.reason"
}

# Ends the order after a failure.
stop_here() {
  settle
  frame stopped
  exit 0
}

changed() { C=1; }

# fail REASON [STATUS]: ends the action. STATUS is the exit status of the command that failed.
fail() {
  remove_unfinished
  printf '%s' "$1" >"$D/$I.reason"
  printf '%s\n' "${2:-}" >"$D/$I.status"
  exit 3
}

# remove_on_failure PATH: for a temporary file, which the action renames once it is complete. TERM means
# that the step's time is up.
remove_on_failure() {
  UNFINISHED="$1$NL$UNFINISHED"
  trap 'remove_unfinished; exit 143' TERM
}

remove_unfinished() {
  while [ -n "$UNFINISHED" ]; do
    rm -rf -- "${UNFINISHED%%"$NL"*}"
    UNFINISHED=${UNFINISHED#*"$NL"}
  done
}

must() { "$@" || fail "\`$1\` failed on this host" $?; }

# Runs a command with any amount of output. Keeps the first and last 64 KiB, and counts the bytes in
# between.
bounded() {
  unbuffered=
  ! command -v stdbuf >/dev/null || unbuffered='stdbuf -o0'
  [ ! -e "$D/$I.rc" ] || rm -f "$D/$I.rc"
  { "$@"; printf '%s\n' $? >"$D/$I.rc"; } 2>&1 | {
    $unbuffered head -c 65536
    mkfifo "$D/$I.fifo"
    wc -c <"$D/$I.fifo" >"$D/$I.count" &
    tee "$D/$I.fifo" | tail -c 65536 >"$D/$I.tail"
    wait
    if [ -s "$D/$I.tail" ]; then
      read -r more <"$D/$I.count"
      frame more "$I" "$more"
      cat "$D/$I.tail"
    fi
    rm -f "$D/$I.fifo" "$D/$I.tail" "$D/$I.count"
  }
  BOUNDED=255
  [ ! -s "$D/$I.rc" ] || read -r BOUNDED <"$D/$I.rc"
  return "$BOUNDED"
}

sha256() {
  sum=$(sha256sum <"$1") || return 1
  printf '%s' "${sum%% *}"
}
