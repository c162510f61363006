# Searches a host for copies of etcd's data. It only reads, and follows no links. A name decides where
# it looks first, but never what a file is. The answer is one frame with these lines:
#
#   KIND PATH                          a copy, followed by a line for each of its parts
#   part SIZE TIME MODE USER:GROUP     the database or the file comes first
#   stopped WHY PATH                   a place that wasn't searched to its end

# search_copies DATA_DIR WAL_DIR PLACES CLASSIFIER: PLACES has one directory per line. Without a
# CLASSIFIER, which is the text of classify.sh, it only takes a quick look for data directories.
# Frames: `copies`.
search_copies() {
  frame copies
  (tell_copies "$@") 2>/dev/null </dev/null
}

tell_copies() {
  own=$1 own_log=$2 classifier=$4 IFS=$NL
  set -f
  has_programs find timeout || return 0
  skip_places
  roots=$(for place in "${own%/*}" $3; do roots_in "${place%/}"; done)
  [ -n "$roots" ] || return 0
  dirs=$(walk 4 32k | head -n 2000)
  [ -z "$classifier" ] || search_everything
  for dir in $(printf '%s\n' "$dirs" | sed -nE 's#^[^/]*(/.*)/(snap|wal)$#\1#p' | sort -u); do tell_directory "$dir"; done
}

has_programs() {
  for program; do
    command -v "$program" >/dev/null && continue
    echo "stopped program $program"
    return 1
  done
}

# Sets `skipped`: programs, images and logs, and the network mounts that don't answer.
skip_places() {
  skipped=$NL
  for dir in bin boot dev lib lib32 lib64 nix proc run sbin snap sys usr/bin usr/include usr/lib usr/lib64 usr/libexec usr/local/lib \
    usr/sbin usr/share usr/src var/cache var/log var/lib/apt var/lib/containerd var/lib/containers/storage/overlay \
    var/lib/docker/overlay2 var/lib/docker/rootfs var/lib/dpkg var/lib/kubelet var/lib/runbook; do
    skipped=$skipped/$dir$NL
  done
  remote=$(sed -nE 's/^[^ ]* ([^ ]{2,}) (9p|afs|autofs|ceph|cifs|fuse|fuse\.[^ ]*|gpfs|lustre|nfs4?|smb3) .*/\1/; T; s/\\040/ /g; p' /proc/self/mounts)
  if [ -n "$classifier" ]; then
    remote=$(
      for mount in $remote; do is_skipped "$mount" || { timeout -s KILL 1 stat -f -- "$mount/." >/dev/null || printf '%s\n' "$mount"; } & done
      wait
    )
    for mount in $remote; do printf 'stopped mount %s\n' "$mount"; done
  fi
  skipped=$skipped${remote:+$remote$NL}
}

is_skipped() {
  for dir in $skipped; do
    case $1/ in "$dir"/*) return 0 ;; esac
  done
  return 1
}

# roots_in DIR: where `find` can start without meeting a skipped place. Its `-prune` would hang on a dead mount.
roots_in() {
  case $1 in *"$NL"*) return 0 ;; esac
  case $skipped in
    *"$NL$1$NL"*) ;;
    *"$NL$1/"*)
      [ ! -L "$1" ] || return 0
      set +f
      set -- "$1"/* "$1"/.[!.]*
      set -f
      for entry; do roots_in "$entry"; done
      ;;
    *) printf '%s\n' "$1" ;;
  esac
}

# walk DEPTH SIZE: prints `DEPTH LINKS BYTES PATH` for each directory, and doesn't enter one that is larger
# than SIZE. LINKS is only a hint: on SMB and Btrfs, it doesn't count the subdirectories. What a run has
# moved away has the run's ID in its name, and was given up with that run.
walk() {
  # shellcheck disable=SC2086 # One path per line.
  within 4 find $roots -noleaf -maxdepth "$1" -type d \( \
    \( -name "*$NL*" -o -name .git -o -name '*.runbook-*' -o -name '*[0-9]T??????Z-*-[0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f]*' \) -prune -o \
    -printf '%d %n %s %p\n' -size "+$2" -prune \)
}

# within SECONDS COMMAND...: its last line is `.` if the command got to its end.
within() {
  timeout -s KILL "$@"
  [ $? -ge 124 ] || echo .
}

# note_stop WHY LINES: reports the last path in these lines, unless they are complete.
note_stop() {
  case $NL$2 in *"$NL.") return 0 ;; esac
  last=$(printf '%s\n' "$2" | tail -n 1)
  case $last in */*) printf 'stopped %s /%s\n' "$1" "${last#*/}" ;; *) echo "stopped $1 /" ;; esac
}

search_everything() {
  # Huge directories take long to read, so they must not use up the time of the others.
  all=$(walk 13 999999c | head -n 100000)
  if printf '%s\n' "$all" | grep -qE '^[0-9]+ [0-9]+ [0-9]{7}'; then
    dirs=$dirs$NL$all
    all=$(walk 13 9999999G | head -n 100000)
  fi
  note_stop directories "$all"
  case $all in *"${NL}13 "*) printf '%s\n' "$all" | sed -n '/^13 /{s#^[^/]*\(.*\)/.*#stopped depth \1#p;q}' ;; esac
  dirs=$dirs$NL$all
  has_programs awk xargs || return 0
  # shellcheck disable=SC2086
  places=$(find $roots -maxdepth 0 -type f; printf '%s\n' "$dirs" | cheapest_first)
  likely=$(files_in_places 10000 '( -iname *etcd* -o -iname *snap* -o -iname *backup* -o -iname *.bak* -o -iname *.db* -o -name db* )')
  others=$(files_in_places 30000 -true)
  note_stop files "$others"
  kinds=$(printf '%s\n' "$likely" "$others" | awk '/^\// && !seen[$0]++' | classify 3 by_head)
  note_stop files "$kinds"
  inside=.
  case $NL$kinds in *"${NL}packed "*) inside=$(search_archives "$kinds") ;; esac
  note_stop archives "$inside"
  printf '%s\n' "$kinds" "$inside" | grep -avE '^(\.|at |packed )'
}

# search_archives KINDS: those with a likely name come first, and then the newest.
search_archives() {
  packed=$(printf '%s\n' "$1" | sed -n 's/^packed //p' | xargs -rd '\n' ls -dt --quoting-style=literal --)
  for flags in -iE -viE; do printf %s "$packed" | grep -a "$flags" 'etcd|snap|\.db'; done | classify 2 by_content
}

# One of thousands of sibling directories, a hidden one or a huge one rarely has a backup, and must not use up the limits.
cheapest_first() {
  awk '/\// {
    path = substr($0, index($0, "/"))
    rarity = ($1 ? below[$1 - 1] : 1) * (path ~ /\/\.[^\/]*$/ ? 8 : 1)
    below[$1] = rarity * ($2 ~ /^[0-3]$/ ? 1 : $2 - 2)
    if (!seen[path]++) printf "%.0f %s\n", rarity * ($3 + 4096) / (tolower(path) ~ /etcd|snap|backup/ ? 64 : 1), path
  }' | sort -sn | cut -d' ' -f2-
}

# files_in_places COUNT TESTS: even an empty database packs to more than 264 bytes.
files_in_places() {
  # shellcheck disable=SC2016
  printf '%s\n' "$places" | TESTS=$2 NL=$NL within 2 xargs -rd '\n' sh -fc \
    'exec find "$@" -maxdepth 1 -type f $TESTS ! -name "*$NL*" ! -path "*/snap/db" ! -path "*/wal/*.wal" -size +264c' sh | head -n "$1"
}

# classify SECONDS FUNCTION
classify() { within "$1" xargs -rd '\n' -n 500 sh -c "$classifier" sh "$2"; }

# tell_directory MEMBER_DIR: unless it is the member's own, or an etcd has it open.
tell_directory() {
  # shellcheck disable=SC3013 # dash, bash and BusyBox all have it.
  if [ "$1" -ef "$own/member" ] || [ "$1/wal" -ef "$own_log" ] || [ "$1/snap/db" -ef "$own/member/snap/db" ]; then return 0; fi
  member=$1
  set +f
  set -- "$1"/wal/????????????????-????????????????.wal
  set -f
  if [ -L "$member/snap/db" ] || [ -L "$member/snap" ] || is_locked "${member%/member}"; then return 0; fi
  if [ -f "$member/snap/db" ]; then kind=directory; elif [ -f "$1" ]; then kind=log-directory; else return 0; fi
  printf '%s %s\n' "$kind" "${member%/member}"
  find "$member/snap/db" "$@" "$member/snap" "$member/wal" "$member" -maxdepth 0 ! -type l -printf 'part %s %Ts %m %u:%g\n'
}
