# The lock is a file with the run on the first line, and JSON after it. It's created with a hard
# link, so that it always appears complete.
#
# $S/journals/$RUN has two files for each process of the run: `turn.N` is its lock, and `journal.N`
# is its journal. TURN is this process's number. RECORDS belong at OFFSET in its journal.

# refuse_for LOCK: exits after printing the lock, which may not exist.
refuse_for() {
  frame fenced
  [ ! -e "$1" ] || cat -- "$1"
  frame end
  exit 0
}

cannot_write() {
  frame error
  printf '%s' "cannot write in $1"
  existing=$1
  while [ -n "$existing" ] && [ ! -d "$existing" ]; do existing=${existing%/*}; done
  [ "$(stat -f -c %a -- "$existing/")" != 0 ] || printf ', because that disk is full: free a megabyte there by hand'
  frame end
  exit 0
}

holds_lock() {
  owner=
  [ ! -e "$1/lock" ] || IFS= read -r owner <"$1/lock"
  [ "$owner" = "$RUN" ]
}

# Exits if a later process has taken the run over.
check_turn() {
  K=$S/journals/$RUN
  for claim in "$K"/turn.*; do
    case ${claim##*.} in '' | *[!0-9]*) continue ;; esac
    [ "${claim##*.}" -le "$TURN" ] || refuse_for "$claim"
  done
}

# keep_summary DIR
keep_summary() {
  [ -n "$SUMMARY" ] || return 0
  printf '%s\n' "$SUMMARY" >>"$1/history" && printf '%s\n' "$SUMMARY" >"$1/last"
}

# Two connections may send the same records at once. Both write them to the same place.
keep_records() {
  [ -d "$K" ] || return 0
  [ -z "$RECORDS" ] || printf '%s' "$RECORDS" | (
    umask 077
    exec dd of="$K/journal.$TURN" bs=65536 seek="$OFFSET" oflag=seek_bytes conv=notrunc,fdatasync 2>/dev/null
  ) || return
  keep_summary "$S"
}

# Stores the records, and exits unless this process holds the lock. A successor claims its turn and
# then reads the journal. So either it sees these records, or the second check sees its turn.
fence() {
  check_turn
  keep_records || cannot_write "$K"
  check_turn
  holds_lock "$S" || refuse_for "$S/lock"
}

# Exits if a newer runbook keeps its records here. Without the file, their format is 1.
check_format() {
  format=1
  [ ! -s "$BOOKS/.format" ] || read -r format <"$BOOKS/.format"
  case $format in '' | *[!0-9]*) format=1 ;; esac
  [ "$format" -gt "$FORMAT" ] || return 0
  frame newer "$format"
  frame end
  exit 0
}

# delete_set_aside RUN_DIR: deletes the files that a run has renamed because their undo copies didn't fit.
delete_set_aside() {
  [ ! -f "$1/set-aside" ] || while IFS= read -r aside; do
    case ${aside##*/} in .*".before-run-${1##*/}."*) rm -rf --one-file-system -- "$aside" ;; esac
  done <"$1/set-aside"
}
