# Changes files. keep.sh keeps what a step replaces, so that its undo can restore it.

# flushing FILE BYTES COMMAND...: syncs a large file while the command writes it. Otherwise the disk
# would only begin when the processor is done. The kernel reports a write error only once, so the
# error of any sync counts.
flushing() {
  f_file=$1 f_bytes=$2 f_mark=$D/$I.flushing.$$
  shift 2
  [ "$f_bytes" -ge 100000000 ] && touch -- "$f_mark" || { "$@"; return; }
  while [ -e "$f_mark" ] && kill -0 $$; do
    [ ! -e "$f_file" ] || sync -- "$f_file" || exit
    sleep 0.2
  done </dev/null >/dev/null 2>&1 &
  f_pid=$!
  "$@"
  f_status=$?
  rm -f -- "$f_mark"
  wait "$f_pid" && return "$f_status"
}

# ids_of OWNER PATH...: sets IDS to `UID:GID`. An owner that is a number without a name gets the group
# of the first of these files that it owns.
ids_of() {
  if IDS=$(id -u -- "$1" 2>/dev/null); then
    IDS=$IDS:$(id -g -- "$1")
    return 0
  fi
  case $1 in '' | *[!0-9]*) fail "there is no user \`$1\`" ;; esac
  i_uid=$1
  shift
  for IDS in $(stat -L -c %u:%g -- "$@" 2>/dev/null) "$i_uid:$i_uid"; do
    [ "${IDS%:*}" != "$i_uid" ] || return 0
  done
}

# access PATH MODE OWNER GROUP [KEEP]: sets permission bits, owner and group. An empty name means no
# change, but a new owner brings its group. With KEEP, a copy of the file is kept first.
access() {
  case $3 in '' | *[!0-9]*) a_format=%U ;; *) a_format=%u ;; esac
  case $4 in '' | *[!0-9]*) a_format=$a_format:%G ;; *) a_format=$a_format:%g ;; esac
  have=$(stat -c "%a $a_format" -- "$1") || fail "\`$1\` cannot be inspected"
  a_now=${have#* } a_group=$4
  if [ "$a_now" != "${3:-${a_now%:*}}:${4:-${a_now#*:}}" ]; then
    [ -n "$a_group" ] || { ids_of "$3" "$1".* "${1%/*}/" && a_group=${IDS#*:}; }
    [ -z "${5-}" ] || keep "$1" access
    must chown -- "$3:$a_group" "$1"
    changed
    # Changing the owner may clear permission bits.
    have=
  fi
  if [ "${have%% *}" != "$2" ]; then
    [ -z "${5-}" ] || keep "$1" access
    must chmod -- "$2" "$1"
    changed
  fi
}

# set_access PATH MODE OWNER GROUP: changes an existing path. An empty value means no change.
set_access() {
  [ ! -L "$1" ] || fail "\`$1\` is a symbolic link"
  before=$(stat -c '%a %u %g' -- "$1" 2>/dev/null) || fail "\`$1\` doesn't exist"
  [ -z "$3$4" ] || must chown -h -- "$3${4:+:$4}" "$1"
  # A new owner may clear permission bits. With five digits, chmod clears those of a directory, too.
  mode=${2:-${before%% *}}
  [ "$(stat -c %a -- "$1")" = "$mode" ] || must chmod -- "$(printf %05o "0$mode")" "$1"
  [ "$(stat -c '%a %u %g' -- "$1")" = "$before" ] || changed
}

# Creates a directory and its missing parents. Records them, because a run may only remove
# directories that it created.
make_dir() {
  [ -d "$1" ] && return
  case $1 in */*) make_dir_above "$1" ;; esac
  if ! mkdir -- "$1" 2>/dev/null; then
    # Another host of the run may be the same machine, and have been faster.
    [ -d "$1" ] && return
    must mkdir -- "$1"
  fi
  label_dir "$1"
  real_path "$1"
  printf '%s\n' "$REAL_PATH" >>"$S/runs/$RUN/made"
  changed
}

make_dir_above() {
  above=${1%/*}
  [ -z "$above" ] || [ -d "$above" ] || make_dir "$above"
}

# remove_created DIR: removes a directory if this run created it and it's empty, and then the
# parents that were created for it.
remove_created() {
  [ -d "$1" ] && [ -e "$S/runs/$RUN/made" ] && grep -qxF -- "$(readlink -f -- "$1")" "$S/runs/$RUN/made" || return 0
  made=$(readlink -f -- "$1")
  rmdir -- "$1" 2>/dev/null || return 0
  remove_made "${made%/*}"
  changed
}

# remove_created_file FILE: removes a file if this run created it. The first release listed those in
# `made-files`; if its run was resumed, they are in the step's own list.
remove_created_file() {
  [ -f "$1" ] || return 0
  kept_as "$1"
  is_made "$1" || grep -qsxF -- "$1" "$S/runs/$RUN/made-files" || return 0
  must rm -f -- "$1"
  changed
}

# wrote SHA256 FILE: records a file that runbook wrote, so that it can tell its own files from
# others.
wrote() { printf '%s %s\n' "$1" "$2" >>"${S%/*/*}/written" || fail "\`${S%/*/*}/written\` cannot be written"; }

# replace_file NEW FILE: puts a complete file in the place of one that may exist.
replace_file() {
  label_like "$2" "$1"
  must sync -- "$1"
  keep "$2"
  must mv -fT -- "$1" "$2"
  settle_later "${2%/*}/"
  changed
}

# copy_file FILE COPY: creates a permanent copy, unless it exists.
copy_file() {
  [ ! -e "$2" ] || return 0
  keep "$2"
  copy_to "$1" "${2%/*}/.runbook-$RUN.${2##*/}"
  must mv -T -- "${2%/*}/.runbook-$RUN.${2##*/}" "$2"
  settle_later "${2%/*}/"
  changed
}

# link_to LINK TARGET: creates a symbolic link, or changes where it leads.
link_to() {
  [ ! -L "$1" ] || [ "$(readlink -n -- "$1" && echo .)" != "$2." ] || return 0
  [ -L "$1" ] || [ ! -d "$1" ] || fail "\`$1\` is a directory"
  [ -e "$1" ] || [ -L "$1" ] || make_dir_above "$1"
  keep "$1"
  must ln -sfT -- "$2" "${1%/*}/.runbook-$RUN.${1##*/}"
  must mv -fT -- "${1%/*}/.runbook-$RUN.${1##*/}" "$1"
  settle_later "${1%/*}/"
  changed
}

directory() {
  can_make_dir "$1"
  make_dir "$1"
  access "$@"
}

# write_files INDEX...: writes several files, starting as few programs as possible. Each file has a
# function f<INDEX>, which calls its argument with PATH SHA256 SIZE MODE OWNER GROUP CONTENT EDITED.
# With `edited`, the file stays that of whoever wrote it. All files are first written to a temporary
# directory next to their destination, then synced together, and then renamed in order, with one `mv`
# per directory.
write_files() {
  I=$1
  frame begin "$I"
  printf '' >"$D/files"
  (
    trap 'rc=$?; [ "$rc" = 0 ] || printf "%s %s\n" "$I" "$rc" >>"$D/files"' EXIT
    look_at_files "$@"
    keep_files "$@"
    for next do
      I=$next C=0
      "f$I" prepare_file
    done
    exit 0
  )
  (
    trap 'rc=$?; [ "$rc" = 0 ] || ended "$rc"' EXIT
    rename_files "$@"
    exit 0
  ) || stop_here
}

# Sets kind_<INDEX>, size_<INDEX> and access_<INDEX> for existing files, and sum_<INDEX> for those
# that have the expected size.
look_at_files() {
  list=$* there=
  set --
  for I in $list; do
    "f$I" file_words
    if [ -e "$P" ] || [ -L "$P" ]; then
      set -- "$@" "$P"
      there="$there $I"
    fi
  done
  [ $# -gt 0 ] || return 0
  # If a file disappears in the meantime, the lines can't be assigned to files. Then all files are
  # written.
  seen=$(stat -c '%F|%s|%a %U %G' -- "$@" 2>/dev/null) || return 0
  set -- $there
  while [ $# -gt 0 ] && IFS='|' read -r kind size use; do
    eval "kind_$1=\$kind size_$1=\$size access_$1=\$use"
    shift
  done <<SEEN
$seen
SEEN
  like=
  for I in $there; do
    "f$I" file_words
    eval "kind=\$kind_$I size=\$size_$I"
    case $kind in "regular"*) ;; *) continue ;; esac
    if [ "$size" = "$SIZE" ]; then
      set -- "$@" "$P"
      like="$like $I"
    fi
  done
  [ $# -gt 0 ] || return 0
  seen=$(sha256sum -- "$@" 2>/dev/null) || return 0
  set -- $like
  while [ $# -gt 0 ] && read -r sum _; do
    # sha256sum puts a backslash before the line if the name contains one.
    eval "sum_$1=\${sum#\\\\}"
    shift
  done <<SEEN
$seen
SEEN
}

file_words() { P=$1 SUM=$2 SIZE=$3; }

# Keeps the files that will be replaced, with one program for all of them. Only for the first files
# of a step: `keep` adds the others.
keep_files() {
  kept_as
  [ ! -e "$KEPT" ] && [ ! -e "$MADE" ] || return 0
  list=$*
  set --
  for next in $list; do
    "f$next" file_words
    eval "sum=\${sum_$next:-} kind=\${kind_$next:-} size=\${size_$next:-}"
    case $kind in "regular"*) [ "$sum" = "$SUM" ] || is_large "$size" || is_secret "$P" || is_open_data "$P" || set -- "$@" "$P" ;; esac
  done
  [ $# -gt 1 ] || return 0
  copies=$D/kept
  remove_on_failure "$copies"
  [ ! -e "$copies" ] || must rm -rf -- "$copies"
  must mkdir -p -m 700 -- "${KEPT%/*}" "$copies"
  # Elsewhere, cp of coreutils 9.1 doesn't find the parents.
  (cd / && exec cp -a --parents -t "$copies" -- "$@") || fail "files cannot be copied to \`$copies\` (is the disk full?)" $?
  for P do
    shift
    set -- "$@" "$copies$P"
  done
  must sync -- "$@"
  must mv -T -- "$copies" "$KEPT"
}

aside_of() { ASIDE=${1%/*}/.runbook-$RUN-$HOST.d/${1##*/}; }

prepare_file() {
  umask 022
  [ ! -d "$1" ] || fail "\`$1\` is a directory"
  eval "sum=\${sum_$I:-} use=\${access_$I:-}"
  if [ "$sum" = "$2" ]; then
    case $use in
      "$4 $5 $6") use=0 ;;
      "$4 "*) use=$5$6 use=${use:+access} ;;
      *) use=access ;;
    esac
    printf '%s %s\n' "$I" "${use:-0}" >>"$D/files"
    return
  fi
  can_replace "$1"
  [ -e "$1" ] || [ -L "$1" ] || make_dir_above "$1"
  keep "$1"
  check_room "$3" "$1"
  aside_of "$1"
  remove_on_failure "$ASIDE"
  [ -d "${ASIDE%/*}" ] || must mkdir -m 700 -- "${ASIDE%/*}"
  [ ! -e "$ASIDE" ] && [ ! -L "$ASIDE" ] || rm -f -- "$ASIDE"
  # Creating a file with its final mode saves a chmod.
  case $4 in 644) umask 022 ;; 640) umask 027 ;; *) umask 077 ;; esac
  printf '%s' "$7" >"$ASIDE" || fail "\`$ASIDE\` cannot be written"
  fresh_access "$ASIDE" "$4" "$5" "$6"
  label_like "$1" "$ASIDE"
  [ "$8" = edited ] || wrote "$2" "$1"
  printf '%s new\n' "$I" >>"$D/files"
  # The file is complete, and is renamed even if a later one fails.
  UNFINISHED=
}

rename_files() {
  list=$* first=$1 renamed= synced=0
  set --
  while read -r I what; do
    if [ "$what" = new ]; then
      "f$I" aside_of
      set -- "$@" "$ASIDE"
    fi
  done <"$D/files"
  # Sync the list of new files together with the files.
  kept_as
  [ -e "$MADE" ] || MADE=$1
  [ $# = 0 ] || sync -- "$@" "$MADE" || synced=$?
  exec 3<"$D/files"
  for I in $list; do
    [ "$I" = "$first" ] || frame begin "$I"
    read -r at what <&3 && [ "$at" = "$I" ] || fail "\`$D\` cannot be written"
    case $what in
      new)
        [ "$synced" = 0 ] || fail 'written files cannot be synced to disk' "$synced"
        case " $renamed " in *" $I "*) ;; *) rename_from "$I" ;; esac
        what=10
        ;;
      access)
        C=0
        "f$I" file_access
        what=$((C * 10))
        ;;
      0) ;;
      *) exit "$what" ;;
    esac
    frame 'end' "$I" "$what"
  done
  while [ $# -gt 0 ]; do
    [ ! -d "${1%/*}" ] || rmdir -- "${1%/*}"
    shift
  done
}

# rename_from INDEX: renames that file, and the new files after it in the same directory. `mv`
# continues after a file that it can't rename, so files after a failed one may have been renamed,
# and are reported.
rename_from() {
  at=$1 place= others=
  set --
  while read -r I what; do
    [ "$I" = "$at" ] || [ -n "$place" ] || continue
    [ "$what" = new ] || break
    "f$I" aside_of
    [ -n "$place" ] || place=${ASIDE%/*}
    [ "$place" = "${ASIDE%/*}" ] || break
    set -- "$@" "$ASIDE"
    others="$others $I"
  done <"$D/files"
  I=$at
  mv -f -t "${place%/*}/" -- "$@"
  status=$?
  if [ "$status" = 0 ]; then
    renamed="$renamed $others"
    settle_later "${place%/*}/"
    return
  fi
  failed=
  for I in $others; do
    "f$I" aside_of
    if [ -e "$ASIDE" ] || [ -L "$ASIDE" ]; then
      failed=${failed:-$I}
    else
      settle_later "${place%/*}/"
      frame 'end' "$I" 10
    fi
  done
  I=${failed:-$at}
  fail '`mv` failed on this host' "$status"
}

file_access() { access "$1" "$4" "$5" "$6" keep; }

# fresh_access FILE MODE OWNER GROUP: sets owner and mode of a file that was just created. The modes
# 644, 640 and 600 are already set then.
fresh_access() {
  IDS=$3:$4
  case $IDS in [0-9]*:) ids_of "$3" "${1%/*}/" ;; esac
  [ -z "$3$4" ] || must chown -- "$IDS" "$1"
  case $2 in 644 | 640 | 600) ;; *) must chmod -- "$2" "$1" ;; esac
}

# settle_later DIR: notes a directory to be synced at the end of the order, since many files may
# share it.
settle_later() { printf '%s\n' "$1" >>"$D/settle"; }

# remove_file FILE KEEP: an empty KEEP means that there is no undo.
remove_file() {
  [ -e "$1" ] || [ -L "$1" ] || return 0
  [ -L "$1" ] || [ -f "$1" ] || fail "\`$1\` is not a regular file"
  can_replace "$1"
  if [ -n "$2" ]; then keep "$1" removal; else spare_open_data "$1"; fi
  must rm -f -- "$1"
  settle_later "${1%/*}/"
  changed
}

remove_upload() {
  [ -e "$1" ] || [ -L "$1" ] || return 0
  above=$(readlink -f -- "${1%/*}/") || fail "\`${1%/*}\` cannot be resolved"
  ours=
  if [ -e "$S/runs/$RUN/made" ]; then
    while IFS= read -r made; do
      case $above/ in "$made"/*) ours=$made ;; esac
    done <"$S/runs/$RUN/made"
  fi
  [ -n "$ours" ] || fail "\`$1\` is not in a directory that this run created"
  [ ! -d "$1" ] || fail "\`$1\` is a directory"
  must rm -f -- "$1"
  changed
}

# remove_made DIR: removes the directory and its parents, as long as they are empty and this run
# created them.
remove_made() {
  above=$1
  while [ "${above:-/}" != / ] && [ -e "$S/runs/$RUN/made" ] && grep -qxF -- "$above" "$S/runs/$RUN/made"; do
    rmdir -- "$above" 2>/dev/null || break
    above=${above%/*}
  done
}
