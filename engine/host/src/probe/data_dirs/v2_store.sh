# shellcheck shell=sh
# v2_keys SNAP_DIR WAL_DIR: reports whether a member's v2 store has keys, whether or not the v2 API
# is on. The newest `.snap` file has that store as JSON, with the clients' keys below /1. Later writes
# are only in the log. Reports nothing if the files can't be read within a few seconds.
# Frames: `v2-keys HAS_KEYS`.
v2_keys() {
  v2_snap=
  v2_index=0
  for v2_file in "$1"/*.snap; do
    if v2_index_of "$v2_file"; then v2_snap=$v2_file v2_index=$V2_INDEX; fi
  done
  v2_wal=$2
  set --
  for v2_file in "$v2_wal"/*.wal; do
    v2_index_of "$v2_file" || continue
    # The files before this one only have writes that the `.snap` file has, too.
    if [ "$V2_INDEX" -le "$v2_index" ]; then set --; fi
    set -- "$@" "$v2_file"
  done
  [ $# -gt 0 ] || return 0
  v2_status=1
  if [ -n "$v2_snap" ]; then
    grep -q -a -F '"Path":"/1/' -- "$v2_snap" 2>/dev/null
    v2_status=$?
  fi
  if [ "$v2_status" = 1 ]; then
    # A v2 request in protobuf: its method, then the length and the start of its path.
    v2_request=$(printf '\022(\003PUT|\004POST)\032..?/1/')
    timeout 3 grep -q -a -z -E "$v2_request" -- "$@" 2>/dev/null
    v2_status=$?
    # The keys of writes up to the `.snap` file's index have been deleted since, or it would have them.
    if [ "$v2_status" = 0 ] && v2_last_write "$v2_request" "$@" && [ "$V2_LAST" -le "$v2_index" ]; then v2_status=1; fi
  fi
  case $v2_status in 0) frame v2-keys 1 ;; 1) frame v2-keys 0 ;; esac
}

# v2_last_write PATTERN FILE...: sets V2_LAST to the raft index of the last entry that matches. An entry
# has its type, which is a NUL byte, and then its term and its index, each as a tag and a varint.
v2_last_write() {
  v2_pattern=$1
  shift
  # shellcheck disable=SC2046 # one word for each byte
  set -- $({ timeout 3 grep -h -a -z -E "$v2_pattern" -- "$@" || printf '\0x\0'; } 2>/dev/null | tail -z -n 1 | od -An -v -tu1 -N 24)
  [ "${1-}" = 16 ] || return 1
  shift
  while [ "${1:-0}" -ge 128 ]; do shift; done
  [ "${2-}" = 24 ] || return 1
  shift 2
  V2_LAST=0 v2_bits=0
  for v2_byte; do
    V2_LAST=$((V2_LAST + ((v2_byte & 127) << v2_bits)))
    [ "$v2_byte" -ge 128 ] || return 0
    v2_bits=$((v2_bits + 7))
  done
  return 1
}

# Sets V2_INDEX to the raft index in the name of a `.snap` or `.wal` file: HEX-INDEX.EXTENSION.
v2_index_of() {
  V2_INDEX=${1##*-}
  V2_INDEX=${V2_INDEX%.*}
  case $V2_INDEX in *[!0-9a-f]*) return 1 ;; 0???????????????) ;; *) return 1 ;; esac
  V2_INDEX=$((0x$V2_INDEX))
}
