# shellcheck shell=sh
# Reads a directory with everything in it.

# has_etcd_data DIR: whether it has a member's database or log, or lies in a directory with them.
has_etcd_data() {
  find "$1" -xdev -type f \( -path '*/snap/db' -o -name '????????????????-????????????????.wal' \) -print -quit | grep -q .
}

has_mount() { [ -n "$(mounts_within "$(readlink -f -- "$1")")" ]; }

# tree_facts INDEX DIR
# Frames: `tree INDEX`.
tree_facts() {
  [ -d "$2" ] && [ ! -L "$2" ] || return 0
  frame tree "$1"
  ! has_etcd_data "$2" || echo data
  ! has_mount "$2" || echo mount
  used=$(du -sx -B1 -- "$2")
  echo "bytes:${used%%[!0-9]*}"
  { find "$2" -xdev -ignore_readdir_race ! -type l -printf ':%y:%m:%u:%U:%g:%G\n' || echo unread; } | sort | uniq -c
}
