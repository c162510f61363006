# Reads files and directories.

# is_hidden PATH: whether it's below a directory that the user can't enter, and so may exist.
is_hidden() {
  [ "$WHO" != 0 ] && [ ! -e "$1" ] || return 1
  above=$1
  while [ ! -e "$above" ]; do
    [ ! -L "$above" ] || case $(stat -L -- "$above" 2>&1) in *'Permission denied') return 0 ;; esac
    case $above in /*/*) above=${above%/*} ;; *) return 1 ;; esac
  done
  [ -d "$above" ] && [ ! -x "$above" ]
}

is_denied() { if [ -e "$1" ]; then [ ! -r "$1" ]; else is_hidden "$1"; fi; }

# tell_denied PATH [TAG [INDEX]]: reports the path if the user isn't allowed to read it.
# Frames: `denied` or TAG, with the path.
tell_denied() {
  is_denied "$1" || return 1
  frame "${2:-denied}${3:+ $3}"
  printf '%s' "$1"
}

# stats PATH...: for each path that exists, its facts and its name, each followed by a NUL.
# Frames: `stats`, and before it `denied` and `linked-dir`, each with a path.
stats() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    if [ ! -d "$path" ]; then
      tell_denied "$path"
    elif [ -L "$path" ]; then
      frame linked-dir
      printf %s "$path"
    fi
    if [ -e "$path" ] || [ -L "$path" ]; then set -- "$@" "$path"; fi
  done
  frame stats
  [ $# = 0 ] || stat --printf='%f %u %U %g %G %s %Y %m\0%n\0' -- "$@"
}

# targets PATH...: where the paths lead that are symbolic links. Prints their number, then all names,
# then all targets, each followed by a NUL.
# Frames: `targets COUNT`.
targets() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    [ ! -L "$path" ] || set -- "$@" "$path"
  done
  [ $# -gt 0 ] || return 0
  frame targets "$#"
  printf '%s\0' "$@"
  readlink -z -- "$@"
}

# Frames: `hashes`, with the output of sha256sum.
hashes() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    if [ -f "$path" ] && [ ! -L "$path" ] && [ -r "$path" ]; then set -- "$@" "$path"; fi
  done
  frame hashes
  [ $# = 0 ] || sha256sum -- "$@"
}

# contents LIMIT INDEX PATH INDEX PATH...: prints up to LIMIT bytes of each file, one after another.
# The frame's head lists the indexes of the files that are included.
# Frames: `contents INDEX...`.
contents() {
  limit=$1 count=$(($# / 2)) there=''
  shift
  while [ "$count" -gt 0 ]; do
    index=$1 path=$2
    shift 2
    count=$((count - 1))
    if [ -f "$path" ] && [ ! -L "$path" ] && [ -r "$path" ]; then
      set -- "$@" "$path"
      there="$there $index"
    fi
  done
  [ $# -gt 0 ] || return 0
  # shellcheck disable=SC2086 # Indices are ours.
  frame contents $there
  head -q -c "$limit" -- "$@"
}

# tell_unwritable INDEX PATH: reports a directory in which the user can create nothing, and which it
# can't create either.
# Frames: `unwritable INDEX`.
tell_unwritable() {
  [ "$WHO" != 0 ] || return 0
  above=$2
  while [ ! -e "${above:-/}" ] && [ "${above%/*}" != "$above" ]; do above=${above%/*}; done
  [ ! -d "${above:-/}" ] || [ -w "${above:-/}" ] || frame unwritable "$1"
}

# names INDEX PATH: up to 64 names in a directory.
# Frames: `names INDEX`, each name followed by a NUL; or `broken-link INDEX` or `not-a-dir INDEX`, with
# the path that is in the way.
names() {
  tell_unwritable "$@"
  if [ ! -d "$2" ]; then
    path=$2
    while [ "${path%/*}" != "$path" ] && [ ! -e "$path" ] && [ ! -L "$path" ]; do path=${path%/*}; done
    if [ -L "$path" ] && [ ! -e "$path" ]; then
      frame broken-link "$1"
      printf %s "$path"
    elif [ -e "$path" ] && [ ! -d "$path" ]; then
      frame not-a-dir "$1"
      printf %s "$path"
    fi
    return 0
  fi
  frame names "$1"
  seen=0
  for entry in "$2"/* "$2"/.[!.]* "$2"/..?*; do
    [ -e "$entry" ] || [ -L "$entry" ] || continue
    printf '%s\0' "${entry##*/}"
    seen=$((seen + 1))
    [ "$seen" -lt 64 ] || break
  done
}

# certificate INDEX PATH: prints only the certificates, whatever else the file contains.
# Frames: `certificate INDEX`.
certificate() {
  tell_denied "$2"
  if [ -f "$2" ] && [ -r "$2" ]; then
    frame certificate "$1"
    sed -n -e '/^-----BEGIN CERTIFICATE-----/,/^-----END CERTIFICATE-----/p' -e 20000q -- "$2"
  fi
}

# Files that runbook wrote here: SHA-256 and path. Earlier lines for a path count, too: an undo may
# have put that content back.
# Frames: `secret-files` with paths, and `written`.
written() {
  state
  if [ -r "$BOOKS/secret-files" ]; then
    frame secret-files
    cat -- "$BOOKS/secret-files"
  fi
  [ -f "$BOOKS/written" ] && [ -r "$BOOKS/written" ] || return 0
  frame written
  tail -c 1048576 -- "$BOOKS/written"
}

# unlisted PATH...: the files among these that the first release wrote. It kept no list, but a file
# that is unchanged since then has a time between the start and the end of one of its receipts.
# Frames: `unlisted`, with one path on each line.
unlisted() {
  frame unlisted
  for run in "$BOOKS"/*/*/runs/*; do
    may_be_unlisted "$run" || continue
    for receipt in "$run"/*; do
      # Files with their content in the plan, or uploads.
      first=$receipt/started last=$receipt/files
      [ -e "$last" ] || first=$receipt/nonce last=$receipt/live
      [ -e "$first" ] || continue
      for path; do
        [ ! -f "$path" ] || [ "$path" -ot "$first" ] || [ "$path" -nt "$last" ] || printf '%s\n' "$path"
      done
    done
  done
}
