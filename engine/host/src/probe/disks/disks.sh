# Reads file systems, and the disks below them.

# Frames: `disks`, with the output of df.
disks() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    while [ -n "$path" ] && [ ! -e "$path" ]; do path=${path%/*}; done
    set -- "$@" "${path:-/}"
  done
  frame disks
  df -B1 --output=avail,size,target -- "$@"
}

# media INDEX PATH: the disks below a path's file system. File systems without their own device
# (tmpfs, btrfs, overlay) report none.
# Frames: `media INDEX`, with a line `NAME ROTATES` for each disk.
media() {
  path=$2
  while [ -n "$path" ] && [ ! -e "$path" ]; do path=${path%/*}; done
  number=$(stat -L -c %d -- "${path:-/}") || return 0
  frame media "$1"
  disk_below "/sys/dev/block/$((number / 256 % 4096)):$((number % 256 + number / 1048576 * 256))"
}

# disk_below DEVICE: its name, and whether it rotates. For stacked devices (LVM, RAID, dm-crypt),
# the disks at the bottom.
disk_below() {
  [ -e "$1" ] || return 0
  device=$(readlink -f -- "$1")
  # The disk that contains the partition.
  [ ! -e "$device/partition" ] || device=${device%/*}
  set -- "$device"/slaves/*
  if [ -e "$1" ]; then
    for below; do disk_below "$below"; done
    return 0
  fi
  spins=
  [ ! -r "$device/queue/rotational" ] || read -r spins <"$device/queue/rotational"
  printf '%s %s\n' "${device##*/}" "$spins"
}

# measured RUN: the result of that run's `measure-disk`.
# Frames: `fsync`, with the directory, and then the seconds of each write.
measured() {
  state
  [ -f "$S/runs/$1/fsync" ] && [ -r "$S/runs/$1/fsync" ] || return 0
  frame fsync
  head -c 65536 -- "$S/runs/$1/fsync"
}
