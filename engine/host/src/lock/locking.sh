# Takes, touches and releases the lock. See lock.sh for the files.

# is_mine FILE: whether it is this process's lock.
is_mine() { [ "$(cat -- "$1")" = "$(cat -- "$mine")" ]; }

# give_up COMMAND...: removes what this attempt has created, and runs the command, which exits.
give_up() {
  rm -f -- "$mine" ${is_new:+"$S/lock"}
  "$@"
}

# take_lock JSON
take_lock() {
  umask 077
  check_format
  check_turn
  [ -d "$S" ] || mkdir -p "$S" || cannot_write "$S"
  [ "$format" = "$FORMAT" ] || printf '%s\n' "$FORMAT" >"$BOOKS/.format"
  mine=$S/lock.$$ is_new=
  { printf '%s\n%s\n' "$RUN" "$1" >"$mine" && sync "$mine"; } || give_up cannot_write "$S"
  if ln "$mine" "$S/lock" 2>/dev/null; then is_new=1; fi
  holds_lock "$S" || give_up refuse_for "$S/lock"
  # The same saved plan, started from another machine.
  [ -n "$is_new" ] || [ "$TURN" != 0 ] || is_mine "$S/lock" || give_up refuse_for "$S/lock"
  # Of two runs with different names for this member, the later one to get here sees the other.
  [ -z "$DATA_DIR" ] || { resolve_data_dir && printf '%s\n' "$RESOLVED" >"$S/member"; }
  note_container
  ! find_other_lock || give_up refuse_for "$OTHER"
  [ -d "$K" ] || { prune_journals; mkdir -p "$K"; } || give_up cannot_write "$S"
  claim=$K/turn.$TURN
  ln "$mine" "$claim" 2>/dev/null || is_mine "$claim" || give_up refuse_for "$claim"
  keep_records || give_up cannot_write "$K"
  share_summary
  if [ -n "$is_new" ]; then rm -f -- "$mine"; else mv -f -- "$mine" "$S/lock"; fi
  sync "$S" "$K"
  frame locked
}

# Once this container is gone, later runs don't take another one for the member.
note_container() {
  [ -n "$MEMBER_CONTAINER" ] || return 0
  umask 077
  mkdir -p "$S" && printf '%s\n' "$MEMBER_CONTAINER" "$DATA_DIR" >"$S/container"
}

# Adds the line to the member's histories under other names, too. Only the order within one file
# shows which of two runs was later.
share_summary() {
  [ -n "$SUMMARY" ] || return 0
  for named in "$BOOKS"/*/*/member; do
    if [ "$named" != "$S/member" ] && [ -f "$named" ] && is_same_member "${named%/member}"; then
      printf '%s\n' "$SUMMARY" >>"${named%/member}/history"
    fi
  done
}

# Leaves room for the journal of this run, which is the 20th.
prune_journals() {
  set -- "$S/journals"/*
  [ $# -ge 20 ] || return 0
  # shellcheck disable=SC2012 # The names of runs are plain, and only `ls` sorts by time.
  ls -1t "$S/journals" | tail -n +20 | while IFS= read -r old; do
    case $old in */* | .* | '') continue ;; esac
    rm -rf -- "$S/journals/$old"
  done
}

touch_lock() {
  umask 077
  fence
  share_summary
  touch -c -- "$S/lock"
  frame locked
}

release_lock() {
  check_format
  check_turn
  ! holds_lock "$S" || rm -f "$S/lock"
  frame unlocked
}

# show_set_aside RUN_DIR
show_set_aside() {
  [ ! -f "$1/set-aside" ] || while IFS= read -r aside; do
    [ -e "$aside" ] || continue
    frame left
    printf '%s' "$aside"
  done <"$1/set-aside"
}

# is_of_host DIR: on the control host, other inventory hosts have directories, too.
is_of_host() {
  [ -z "$IS_LOCAL" ] || [ "${1##*/}" = "$HOST" ] || is_same_member "$1"
}

# break_lock PATH...: releases the run's locks under any names, and reports which of the paths exist.
break_lock() {
  umask 077
  check_format
  for dir in "$BOOKS"/*/*; do
    is_of_host "$dir" || continue
    show_set_aside "$dir/runs/$RUN"
    if holds_lock "$dir"; then
      rm -f -- "$dir/lock" || cannot_write "$dir"
      frame unlocked
      keep_summary "$dir"
    elif grep -qsF -- "\"run\":\"$RUN\"" "$dir/last"; then
      keep_summary "$dir"
    elif grep -qsF -- "\"run\":\"$RUN\"" "$dir/history"; then
      printf '%s\n' "$SUMMARY" >>"$dir/history"
    fi
  done
  if find_other_lock; then
    frame fenced
    head -c 65536 -- "$OTHER"
  fi
  for path in "$@" "/var/tmp/runbook-$RUN-$HOST"/*; do
    [ -e "$path" ] || path=${path%.trial-*}/.runbook-trial-${path##*.trial-}
    [ -e "$path" ] || continue
    frame left
    printf '%s' "$path"
  done
}

show_run() {
  check_format
  frame now "$(date +%s)"
  for dir in "$BOOKS"/*/*; do
    is_of_host "$dir" || continue
    if holds_lock "$dir"; then
      frame lock "$(stat -c %Y -- "$dir/lock")"
      head -c 65536 -- "$dir/lock"
    fi
    for file in "$dir/journals/$RUN"/*; do
      case ${file##*.} in '' | *[!0-9]*) continue ;; esac
      case ${file##*/} in
      turn.*) frame turn "${file##*.}" ;;
      journal.*) show_file "$file" ;;
      esac
    done
  done
}

show_history() {
  check_format
  for file in "$BOOKS"/*/*/history; do
    ! is_same_member "${file%/history}" || show_file "$file"
  done
}

# show_file PATH: in pieces, because the size of a frame is limited.
show_file() {
  [ -f "$1" ] || return 0
  frame file
  printf '%s' "$1"
  size=$(stat -c %s -- "$1") piece=0
  while [ $((piece * 4194304)) -lt "$size" ]; do
    frame piece
    dd if="$1" bs=4194304 skip="$piece" count=1 2>/dev/null
    piece=$((piece + 1))
  done
}
