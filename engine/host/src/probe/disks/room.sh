# shellcheck shell=sh
# Decides how much of a file system has to stay free for etcd. The planner asks through a probe, and
# each action asks again before it writes a large file.

# Prints `DEVICE:SIZE` for each database that a running etcd has open, and `DEVICE:0` for each WAL file.
open_etcd_files() {
  set --
  find_etcds
  for pid in $FOUND_PIDS; do set -- "$@" "/proc/$pid/fd"; done
  [ $# = 0 ] || find "$@" -lname '*/member/snap/db' -exec stat -L -c %d:%s {} + -o -lname '*.wal' -exec stat -L -c %d:0 {} + 2>/dev/null
}

# room_in DIR...: prints `AVAILABLE RESERVED HAS_ETCD MOUNT` for each directory, or for its nearest
# existing parent. Call it in a subshell.
#
# etcd exits if it can't allocate its next WAL file of 64 MB, so room for two is reserved. That holds
# for every file system, because a stopped etcd has no open files to show where its data is. A running
# etcd also gets room for a second database, which it needs to defragment or to receive a snapshot.
room_in() {
  for dir; do
    while [ -n "$dir" ] && [ ! -d "$dir" ]; do dir=${dir%/*}; done
    shift
    set -- "$@" "${dir:-/}"
  done
  devices=$(stat -L -c %d -- "$@") && disks=$(df -B1 --output=avail,target -- "$@") || return
  in_use=$(open_etcd_files)
  printf '%s\n' "$disks" | {
    read -r _
    for device in $devices; do
      read -r available mount || exit
      reserved=$((128 * 1048576)) has_etcd=0
      for file in $in_use; do
        [ "${file%:*}" != "$device" ] || reserved=$((reserved + ${file#*:})) has_etcd=1
      done
      printf '%s %s %s %s\n' "$available" "$reserved" "$has_etcd" "$mount"
    done
  }
}

# rooms DIR...: the first line is about the directory for undo copies.
rooms() {
  state
  frame rooms
  (room_in "$S" "$@")
}

# is_large BYTES: smaller files are written without a check. The planner's `LARGE_FILE` is the same size.
is_large() { [ "$1" -ge 1048576 ]; }

# leaves_room BYTES DIR: fails if the free space is unknown, too. Sets AVAILABLE and HAS_ETCD.
leaves_room() {
  # shellcheck disable=SC2046 # Only the numbers are used.
  set -- "$1" $(room_in "$2")
  AVAILABLE=${2-} HAS_ETCD=${4-}
  [ $# -gt 4 ] && [ $(($2 - $1)) -ge "$3" ]
}

# check_room BYTES PATH: for a write that the runbook asks for. It only fails if that write would fill
# the disk of a running etcd completely, and otherwise warns.
# Frames: `little-room`.
check_room() {
  if ! is_large "$1" || leaves_room "$1" "${2%/*}"; then return 0; fi
  if [ "$HAS_ETCD" = 1 ] && [ "$1" -ge "$AVAILABLE" ]; then
    fail "\`$2\` needs $(($1 / 1048576)) MiB, but etcd's disk has only $((AVAILABLE / 1048576)) MiB free: make room there, or choose another disk"
  fi
  [ "$HAS_ETCD" != 1 ] || frame little-room
}

# size_of PATH: sets BYTES. A directory counts with everything in it.
size_of() {
  if [ -d "$1" ] && [ ! -L "$1" ]; then BYTES=$(du -sx -B1 -- "$1"); else BYTES=$(stat -c %s -- "$1"); fi
  BYTES=${BYTES%%[!0-9]*}
  [ -n "$BYTES" ] || fail "the size of \`$1\` cannot be read"
}
