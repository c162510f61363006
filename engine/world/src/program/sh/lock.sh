# The lock is a file with the run on the first line, and JSON after it. It's created with a hard
# link, so that it always appears complete.

# Exits after printing the lock, unless this run holds it.
fence() {
  owner=
  [ ! -e "$S/lock" ] || IFS= read -r owner <"$S/lock"
  [ "$owner" = "$RUN" ] && return
  frame fenced
  [ ! -e "$S/lock" ] || cat "$S/lock"
  frame end
  exit 0
}

# Exits if a newer runbook keeps its records here. Without the file, their format is 1.
check_format() {
  format=1
  [ ! -s "$BOOKS/.format" ] || read -r format <"$BOOKS/.format"
  case $format in '' | *[!0-9]*) return ;; esac
  [ "$format" -gt "$FORMAT" ] || return 0
  frame newer "$format"
  frame end
  exit 0
}

take_lock() {
  umask 077
  check_format
  [ -d "$S" ] || mkdir -p "$S" || { frame error; printf '%s' "cannot make $S"; frame end; exit 0; }
  [ -s "$BOOKS/.format" ] || printf '%s\n' "$FORMAT" >"$BOOKS/.format"
  mine=$S/lock.$$
  printf '%s\n%s\n' "$RUN" "$1" >"$mine" && sync "$mine" && ln "$mine" "$S/lock" 2>/dev/null && sync "$S"
  rm -f "$mine"
  owner=
  [ ! -e "$S/lock" ] || IFS= read -r owner <"$S/lock"
  if [ "$owner" = "$RUN" ]; then frame locked; else frame fenced; [ ! -e "$S/lock" ] || cat "$S/lock"; fi
}

release_lock() {
  check_format
  owner=
  [ ! -e "$S/lock" ] || IFS= read -r owner <"$S/lock"
  [ "$owner" != "$RUN" ] || rm -f "$S/lock"
  frame unlocked
}
