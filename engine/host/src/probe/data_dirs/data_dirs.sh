# Reads a member's data directory, and what runs have left beside it.

# data_dir INDEX PATH
# Frames: `used INDEX BYTES`, with the size of its database;
# `data-dir INDEX HAS_MEMBER IS_EMPTY`, with its owner and its real path on a line each;
# `unreadable-dir INDEX`; `locked-dir INDEX`; `origin INDEX MODIFIED`, with the receipt of a restore;
# `old-trial INDEX`, with a path; `aside INDEX`, with `MODIFIED PATH` and a NUL for each old directory;
# `aside-sizes INDEX`, with its bytes, a tab, its path and a NUL for each.
data_dir() {
  member=0
  if [ -d "$2" ]; then
    used=$(du -sxD -B1 -- "$2" 2>/dev/null) || used=
    frame used "$1" "${used%%	*}"
    [ ! -f "$2/member/snap/db" ] || stat -L -c %s -- "$2/member/snap/db"
    bare=1
    [ ! -d "$2/member" ] || member=1
    for entry in "$2"/* "$2"/.[!.]* "$2"/..?*; do
      [ -e "$entry" ] || [ -L "$entry" ] || continue
      case ${entry##*/} in .runbook-* | lost+found) ;; *) bare=0 ;; esac
    done
    frame data-dir "$1" "$member" "$bare"
    stat -L -c %U -- "$2"
    real_path "$2"
    printf '%s\n' "$REAL_PATH"
    [ "$member" = 1 ] || { [ -x "$2" ] && ls -- "$2" >/dev/null 2>&1; } || frame unreadable-dir "$1"
    ! has_other_users "$REAL_PATH" || shared_dir "$1" "$2"
    ! is_locked "$2" || frame locked-dir "$1"
  elif is_hidden "$2"; then
    frame unreadable-dir "$1"
  fi
  missing_mounts "$1" "$2" "$member"
  origin_of "$2"
  if [ -f "$ORIGIN" ] && [ -r "$ORIGIN" ]; then
    frame origin "$1" "$(stat -L -c %Y -- "$ORIGIN")"
    head -c 65536 -- "$ORIGIN"
  fi
  index=$1 path=$2
  state
  for entry in "$path".trial-* "$path"/.runbook-trial-*; do
    is_own_trial "$entry" || continue
    frame old-trial "$index"
    printf %s "$entry"
  done
  set --
  for entry in "$path".* "$path"/.runbook-aside-*; do
    case ${entry##*/} in *.runbook-new | *.part | *.trial-*) continue ;; esac
    if [ -d "$entry" ] && [ ! -L "$entry" ]; then set -- "$@" "$entry"; fi
  done
  if [ $# -gt 0 ]; then
    frame aside "$index"
    stat --printf='%Y %n\0' -- "$@"
    frame aside-sizes "$index"
    du -0sx -B1 -- "$@" 2>/dev/null || true
  fi
}

# shared_dir INDEX PATH
# Frames: `shared-dir INDEX BYTES`, with the size of etcd's entries.
shared_dir() {
  own_bytes=0
  for entry in "$2"/*; do
    looks_like_etcds "$entry" && used=$(du -sx -B1 -- "$entry" 2>/dev/null) || continue
    own_bytes=$((own_bytes + ${used%%[!0-9]*}))
  done
  frame shared-dir "$1" "$own_bytes"
}
