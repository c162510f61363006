# shellcheck shell=sh disable=SC2154
# Fails with the reason if a path can't be changed. `test -w` may be wrong on network file systems, so a
# refusal always comes from a real attempt.

# nearest_dir PATH: sets NEAREST to the path if it is a directory, or else to the closest one above it.
nearest_dir() {
  NEAREST=$1
  while [ -n "$NEAREST" ] && [ ! -d "$NEAREST" ]; do NEAREST=${NEAREST%/*}; done
  NEAREST=${NEAREST:-/}
}

# can_create PATH: whether its directory takes new entries, or can be created.
can_create() {
  nearest_dir "${1%/*}"
  [ ! -w "$NEAREST" ] || return 0
  w_try=$NEAREST/.runbook-$RUN-$HOST.try
  w_said=$(mkdir -- "$w_try" 2>&1) || fail "nothing can be written in \`$NEAREST\`: ${w_said##*: }"
  rmdir -- "$w_try"
}

# can_rename PATH: for root, only an attribute or a mount protects a single file or directory.
can_rename() {
  can_create "$1"
  [ "$WHO" = 0 ] && [ -e "$1" ] && [ ! -L "$1" ] && [ ! -w "$1" ] || return 0
  w_said=$(touch -c -r "$1" -- "$1" 2>&1) || fail "\`$1\` is immutable or read-only: ${w_said##*: }"
}

# is_open_data FILE: whether it's a database or WAL that an etcd has open, or a `.snap` file next to such
# a database. Inodes are compared, because the path differs in a container and behind a link.
is_open_data() {
  case ${1##*/} in
    db | ????????????????-????????????????.wal) ;;
    ????????????????-????????????????.snap) set -- "${1%/*}/db" ;;
    *) return 1 ;;
  esac
  # The database's lock also shows an etcd whose process or open files this user can't see.
  case ${1%/*} in */snap | */wal) ! is_locked "${1%/*}/../.." || return 0 ;; esac
  find_etcds
  for w_pid in $FOUND_PIDS; do
    for w_fd in "/proc/$w_pid"/fd/*; do
      # shellcheck disable=SC3013 # dash, bash and BusyBox all have it.
      [ ! "$w_fd" -ef "$1" ] || return 0
    done
  done
  return 1
}

# spare_open_data FILE: etcd would go on serving from the old file, so the loss would only show at its
# next start.
spare_open_data() {
  ! is_open_data "$1" || fail "a running etcd would lose its data in \`$1\`: stop the member first"
}

can_replace() {
  [ -L "$1" ] || [ ! -d "$1" ] || fail "\`$1\` is a directory"
  can_rename "$1"
}

can_make_dir() {
  [ ! -d "$1" ] || return 0
  [ ! -e "$1" ] || fail "\`$1\` exists and is not a directory"
  can_create "$1"
}
