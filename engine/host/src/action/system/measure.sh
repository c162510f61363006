# measure_disk DATA_DIR: measures small synchronous writes like those of etcd's log, one after
# another, into space that is already allocated. dd itself reports how long each took, so its start
# doesn't count. Stops after 500 writes or 10 s.
measure_disk() {
  place=$(readlink -m -- "$1")
  # A mounted data directory is its own file system. Otherwise the file is created next to it, in
  # the first parent that exists.
  [ -d "$place" ] && is_mount_point "$place" || place=${place%/*}
  while [ -n "$place" ] && [ ! -d "$place" ]; do place=${place%/*}; done
  place=${place:-/}
  file=
  trap '[ -z "$file" ] || rm -f -- "$file"' EXIT
  trap 'exit 143' HUP INT TERM
  file=$(mktemp -- "${place%/}/.runbook-fsync-XXXXXXXX") || fail "\`$place\` cannot be written to" $?
  exec 9<>"$file" || fail "\`$file\` cannot be opened"
  # From here on the file has no name, so nothing is left behind, however this program ends.
  rm -f -- "$file"
  file=
  into=/proc/self/fd/9
  command -v fallocate >/dev/null && fallocate -l 2097152 "$into" 2>/dev/null ||
    dd if=/dev/zero of="$into" bs=65536 count=32 conv=notrunc,fsync 2>&1 || fail "2 MiB cannot be written to \`$place\`" $?
  sync -- "$into"
  times=$S/runs/$RUN/fsync
  printf '%s\n' "$place" >"$times.$$" || fail "cannot write in $S/runs/$RUN"
  count=0
  uptime
  last=$((UP + 10))
  while [ "$count" -lt 500 ] && [ "$UP" -lt "$last" ]; do
    said=$(dd if=/dev/zero of="$into" bs=2300 count=1 seek=$((count * 2300)) oflag=dsync,seek_bytes conv=notrunc 2>&1) || {
      status=$?
      printf '%s\n' "$said"
      fail "a write to \`$place\` failed" $status
    }
    took=${said##*copied, }
    took=${took%% s*}
    case $took in '' | *[!0-9.e-]*) fail "dd did not report how long a write to \`$place\` took" ;; esac
    printf '%s\n' "$took" >>"$times.$$"
    count=$((count + 1))
    uptime
  done
  must mv -fT -- "$times.$$" "$times"
}

# Sets UP to the seconds since boot. Needs no program, and isn't affected by clock changes.
uptime() {
  read -r UP _ </proc/uptime
  UP=${UP%%.*}
}
