# is_system_dir and is_shared_dir are generated from `system_dirs` in engine/model. SHARED is the
# member's data directory if it may hold other files, too. `mod.rs` describes the MEMBER_ variables.

homes=

# protected DIR: fails if the directory must never be renamed, emptied or removed. Sets REAL to its
# path with all links resolved.
protected() {
  real_path "$1" || fail "\`$1\` cannot be resolved"
  REAL=$REAL_PATH
  case $REAL in
    / | /[!/]*) ;;
    *) fail "\`$1\` is not an absolute path" ;;
  esac
  ! is_system_dir "$REAL" || fail "\`$1\` is $REAL, which no run may touch"
  [ "$1" != "$SHARED" ] || return 0
  ! is_shared_dir "$REAL" || fail "\`$1\` is $REAL, which no run may touch"
  if [ "$1" = "$MEMBER_DIR" ] && has_other_users "$REAL"; then SHARED=$1 && return 0; fi
  # The home of etcd's user is often its data directory.
  [ -d "$REAL" ] && [ ! -d "$REAL/member" ] && ! is_bare "$REAL" || return 0
  [ -n "$homes" ] || homes=$(getent passwd 2>/dev/null || cat /etc/passwd)
  while IFS=: read -r _ _ uid _ _ home _; do
    { [ "$uid" = 0 ] || [ "$uid" -ge 1000 ]; } 2>/dev/null || continue
    case $home in / | '') continue ;; esac
    [ "$REAL" != "$home" ] || fail "\`$1\` is a home directory"
  done <<HOMES
$homes
HOMES
  [ "$REAL" != "${HOME:-/}" ] || fail "\`$1\` is a home directory"
}

# Whether the data directory can't be renamed, because it's a mount point, a link, or shared with other
# files. Its content is then moved within it.
in_place() {
  [ "$1" = "$SHARED" ] || [ "$REAL" != "$1" ] || is_mount_point "$REAL"
}

# is_etcds DIR NAME: whether a relative path in a data or WAL directory is the member's. Bitnami's
# scripts keep the member's id next to its data.
is_etcds() {
  case $2/ in .runbook-* | lost+found/*) return 1 ;; esac
  [ -n "$SHARED" ] || return 0
  case ${1##*/} in .runbook-*) return 0 ;; esac
  case $2/ in member/* | member_id/ | new_member_envs/ | "${MEMBER_WAL:-member}"/*) return 0 ;; esac
  # The other names are those in a separate WAL directory.
  [ ! "$1" -ef "$SHARED" ] || return 1
  case $2 in ????????????????-????????????????.wal* | [01].tmp) ;; *) false ;; esac
}

# each_of_etcds FUNCTION DIR [ARGUMENT]: calls `FUNCTION DIR NAME ARGUMENT` for each of the member's
# entries, until it fails.
each_of_etcds() {
  for entry in "$2"/* "$2"/.[!.]* "$2"/..?*; do
    own=${entry##*/}
    # The directories above the WAL may hold that of another etcd, too.
    case $MEMBER_WAL in "$own"/*) is_etcds "$2" "$own" || own=$MEMBER_WAL ;; esac
    [ -e "$2/$own" ] || [ -L "$2/$own" ] || continue
    ! is_etcds "$2" "$own" || "$1" "$2" "$own" "${3-}" || return 1
  done
}

# Whether the directory contains none of etcd's files.
is_bare() { each_of_etcds false "$1"; }

# uses_directory PID DIR
uses_directory() {
  ud_pid=$1 ud_dir=$2
  set --
  # An etcd may have thousands of clients.
  for fd in "/proc/$ud_pid"/fd/*; do [ -S "$fd" ] || set -- "$@" "$fd"; done
  # A file that was closed meanwhile must not hide the others.
  ud_open=$NL$(readlink -- "$@" 2>/dev/null || for fd; do readlink -- "$fd" 2>/dev/null; done)
  while :; do
    case $ud_open in *"$NL$ud_dir/"*) ud_open=${ud_open#*"$NL$ud_dir/"} ;; *) return 1 ;; esac
    # The copy of a rehearsal may be within the directory.
    case $ud_open in .runbook-rehearsal-*) continue ;; .runbook-*) return 0 ;; esac
    ! is_etcds "$ud_dir" "${ud_open%%"$NL"*}" || return 0
  done
}

# Fails if a running etcd has one of the member's files in the directory open.
unused() {
  find_etcds
  for pid in $FOUND_PIDS; do
    ! uses_directory "$pid" "$1" || fail "an etcd (process $pid) still uses \`$1\`"
  done
  is_locked "$1" || return 0
  [ -z "$IN_CONTAINER" ] || fail "the member's container was started, and uses \`$1\`: stop it again"
  fail "a process holds the lock on the database in \`$1\`: is etcd running in a container?"
}

# move_content FROM TO: moves etcd's files to another directory on the same file system.
move_content() { each_of_etcds move_entry "$1" "$2"; }

is_above_wal() { case $MEMBER_WAL in "$1"/*) ;; *) false ;; esac; }

# move_entry FROM NAME TO
move_entry() {
  if is_above_wal "$2" && [ "${2%%/*}" != member ] && [ -d "$3/$2" ]; then
    for below in "$1/$2"/* "$1/$2"/.[!.]*; do
      [ ! -e "$below" ] || move_entry "$1" "$2/${below##*/}" "$3"
    done
    must rmdir -- "$1/$2"
    return
  fi
  case $2 in */*) must mkdir -p -- "$3/${2%/*}" ;; esac
  must mv -nT -- "$1/$2" "$3/$2"
  [ ! -e "$1/$2" ] || fail "\`$1/$2\` cannot be moved: \`$3/$2\` already exists"
}

# reinstate_entry KEPT NAME FAILED: releases up to 0.6 also moved files of other programs, which may
# have created them again.
reinstate_entry() {
  if [ -e "$REAL/$2" ] && ! is_above_wal "$2"; then
    [ -d "$3" ] || must mkdir -m 700 -- "$3"
    move_entry "$1" "$2" "$3"
  else
    move_entry "$1" "$2" "$REAL"
  fi
}

# rename FROM TO: renames within a file system. Never overwrites or copies.
rename() {
  [ ! -e "$2" ] || fail "\`$2\` already exists"
  from_fs=$(stat -c %d -- "$1") to_fs=$(stat -c %d -- "${2%/*}/") || fail "\`${2%/*}\` does not exist"
  [ "$from_fs" = "$to_fs" ] || fail "\`$1\` and \`$2\` are on different file systems"
  must mv -nT -- "$1" "$2"
  if [ -e "$1" ] || [ ! -e "$2" ]; then fail "\`$1\` cannot be renamed to \`$2\`"; fi
}

rename_origin() {
  origin_of "$1"
  set -- "$ORIGIN" "$2"
  origin_of "$2"
  [ ! -e "$1" ] || must mv -fT -- "$1" "$ORIGIN"
}

# A rename takes the mounts below a directory along, and the next boot puts them back.
no_mount_below() {
  while IFS= read -r below; do
    below=${below#/} && below=${below%/}
    [ -n "$below" ] || continue
    if is_etcds "$1" "$below" || is_above_wal "$below"; then fail "\`$1/$below\` is a mount point, so the data cannot be moved"; fi
  done <<MOUNTS
$(mounts_within "$1")
MOUNTS
}

# can_archive DATA_DIR: sets REAL. Whether etcd still uses the data can only be told after its stop.
can_archive() {
  protected "$1"
  [ -e "$1" ] || return 0
  [ -d "$1" ] || fail "\`$1\` is not a directory"
  no_mount_below "$REAL"
  ! is_bare "$REAL" || return 0
  if in_place "$1"; then can_rename "$REAL/member"; else can_rename "$1"; fi
}

# archive DATA_DIR ASIDE: reports where the data is afterwards.
archive() {
  protected "$2"
  can_archive "$1"
  [ -e "$1" ] || return 0
  unused "$REAL"
  if in_place "$1"; then
    kept=$REAL/.runbook-aside-${2##*/}
    if is_bare "$REAL" && [ ! -e "$kept.part" ]; then
      # Where only the content shows that a directory is shared, even an empty aside has a purpose: it
      # tells later probes that a member belongs between these files.
      if [ "$1" = "$SHARED" ] && [ "$1" = "$MEMBER_DIR" ] && ! has_aside "$REAL"; then
        must mkdir -m 700 -- "$kept"
        must sync -- "$REAL"
      fi
      return 0
    fi
    [ ! -e "$kept" ] || fail "\`$kept\` already exists"
    [ -d "$kept.part" ] || must mkdir -m 700 -- "$kept.part"
    move_content "$REAL" "$kept.part"
    must mv -nT -- "$kept.part" "$kept"
    must sync -- "$REAL"
  else
    # Keep an empty directory: etcd's user may not be able to create another one there.
    if is_bare "$1"; then return 0; fi
    note_label "$1"
    rename "$1" "$2"
    must sync -- "${1%/*}/" "${2%/*}/"
    kept=$2
  fi
  rename_origin "$1" "$2"
  frame kept
  printf '%s\n' "$kept"
  changed
}

# reinstate DATA_DIR ASIDE FAILED
reinstate() {
  protected "$2"
  protected "$3"
  protected "$1"
  unused "$REAL"
  kept=$REAL/.runbook-aside-${2##*/} failed=$REAL/.runbook-aside-${3##*/}
  # Other programs may have come or gone since, so the data's place tells how it was moved.
  if [ -d "$kept" ]; then
    if ! is_bare "$REAL"; then
      [ -d "$failed" ] || must mkdir -m 700 -- "$failed"
      move_content "$REAL" "$failed"
      rename_origin "$1" "$3"
    fi
    each_of_etcds reinstate_entry "$kept" "$failed"
    must rmdir -- "$kept"
    must sync -- "$REAL"
  else
    [ -d "$2" ] || return 0
    if [ -e "$1" ] && ! rmdir -- "$1" 2>/dev/null; then
      rename "$1" "$3"
      rename_origin "$1" "$3"
    fi
    rename "$2" "$1"
    must sync -- "${1%/*}/" "${2%/*}/"
  fi
  rename_origin "$2" "$1"
  changed
}

# restore_tool TOOL SNAPSHOT DATA_DIR ARGUMENTS...: restores a snapshot. Sets RESTORED to the exit
# status, or to 254 if the tool succeeded but created no database.
restore_tool() {
  tool=$1 from=$2 into=$3
  shift 3
  launcher_of "$tool" || fail "there is no tool \`$tool\`"
  [ -r "$from" ] || fail "there is no snapshot \`$from\`"
  export ETCDCTL_API=3 TOOL_FILE="$from" TOOL_DIR="${into%/*}"
  bounded /bin/sh -c "$LAUNCHER" "$tool" snapshot restore "$from" --data-dir="$into" "$@"
  RESTORED=$?
  [ "$RESTORED" != 0 ] || [ -s "$into/member/snap/db" ] || RESTORED=254
}

# give DIR IDS
give() { [ -z "$2" ] || [ "$(id -u)" = "${2%:*}" ] || must chown -R -- "$2" "$1"; }

# data_owner DATA_DIR OWNER: sets IDS. Without an OWNER, systemd creates the user at each start. It
# then only changes the owner of all files if the directory itself has another one.
data_owner() {
  if [ -n "$2" ]; then
    ids_of "$2" "$1" "$1".*/
  elif [ -n "$RUNBOOK_ORIGINS" ]; then
    # A maintenance pod runs as the member's user.
    IDS=
  elif [ ! -e "$1" ] && [ -d "/var/lib/private/${1#/var/lib/}" ]; then
    fail "the link \`$1\` is gone, but \`/var/lib/private/${1#/var/lib/}\` may have data: link it again"
  else
    IDS=$(stat -L -c %u:%g -- "$1" 2>/dev/null || stat -L -c %u:%g -- "${1%/*}/" 2>/dev/null)
  fi
}

# place_wal FROM WAL_DIR IDS ORIGIN: moves a restored log to a directory of its own, which may be
# on another disk.
place_wal() {
  protected "$2"
  unused "$REAL"
  make_dir_above "$2"
  [ -d "$REAL" ] || { must mkdir -m 700 -- "$REAL" && label_dir "$REAL"; }
  if ! is_bare "$REAL"; then
    # An interrupted restore of this run may have left a part of the log.
    [ "$(cat -- "$REAL/.runbook-restored" 2>/dev/null)" = "$4" ] || fail "\`$2\` is not empty: archive it first"
    must rm -f -- "$REAL"/????????????????-????????????????.wal
  fi
  printf '%s\n' "$4" >"$REAL/.runbook-restored" || fail "\`$2\` cannot be written"
  give "$1" "$3"
  must cp -p -- "$1"/*.wal "$REAL"
  must rm -rf -- "$1"
  [ -z "$3" ] || [ "$(id -u)" = "${3%:*}" ] || must chown -- "$3" "$REAL" "$REAL/.runbook-restored"
  find "$REAL" -exec sync {} + || fail "\`$2\` cannot be synced to disk"
}

# restore TOOL SNAPSHOT DATA_DIR WAL_DIR OWNER ORIGIN SCRATCH ARGUMENTS... WAL_DIR is empty if the log
# is in the data directory, and SCRATCH if no trial has kept its result.
restore() {
  r_tool=$1 r_snapshot=$2 data_dir=$3 wal_dir=$4 owner=$5 origin=$6 r_scratch=$7
  shift 7
  protected "$data_dir"
  origin_of "$data_dir"
  place=$REAL receipt=$ORIGIN
  # A link may outlive its directory.
  [ ! -L "$data_dir" ] || [ -e "$place" ] || must mkdir -m 700 -- "$place"
  data_owner "$data_dir" "$owner"
  owner=$IDS
  if [ -d "$data_dir" ] && in_place "$data_dir"; then inside=1 fresh=$place/.runbook-new; else inside= fresh=$data_dir.runbook-new; fi
  if [ -d "$data_dir" ] && ! is_bare "$place"; then
    # A power cut may have come between moving the new data into place and removing its directory.
    [ ! -d "$fresh" ] || rmdir -- "$fresh" 2>/dev/null
    if [ -f "$receipt" ] && [ "$(cat -- "$receipt")" = "$origin" ] && [ -s "$place/member/snap/db" ] && [ ! -e "$fresh" ]; then
      [ -n "$inside" ] || label_dir "$data_dir"
      return 0
    fi
    fail "\`$data_dir\` is not empty: archive it first"
  fi
  unused "$place"
  if [ -e "$fresh" ] || [ -L "$fresh" ]; then must rm -rf -- "$fresh"; fi
  make_dir_above "$data_dir"
  [ -z "$r_scratch" ] || use_trial "$r_scratch" "$r_tool" "$r_snapshot" "$fresh" "$@"
  RESTORED=0
  [ -d "$fresh" ] || restore_tool "$r_tool" "$r_snapshot" "$fresh" "$@"
  [ "$RESTORED" != 254 ] || fail "the restore created no \`member/snap/db\`" 0
  [ "$RESTORED" = 0 ] || { rm -rf -- "$fresh"; fail "the snapshot \`$r_snapshot\` cannot be restored" "$RESTORED"; }
  case $wal_dir in
    '') ;;
    "$data_dir"/*)
      wal_dir=$fresh${wal_dir#"$data_dir"}
      make_dir_above "$wal_dir"
      must mv -nT -- "$fresh/member/wal" "$wal_dir"
      ;;
    *) place_wal "$fresh/member/wal" "$wal_dir" "$owner" "$origin" ;;
  esac
  give "$fresh" "$owner"
  find "$fresh" -exec sync {} + || fail "\`$fresh\` cannot be synced to disk"
  # Write the origin first. If only the origin exists after a crash, the restore is repeated; if
  # only the data existed, no one would know where it came from.
  printf '%s\n' "$origin" >"$receipt.part" && sync -- "$receipt.part" && mv -fT -- "$receipt.part" "$receipt" || fail "\`$receipt\` cannot be written"
  if [ -n "$inside" ]; then
    # On a host, other programs must keep their access to a shared directory.
    if [ "$data_dir" = "$SHARED" ] && [ -z "$IN_CONTAINER" ]; then
      [ "$(stat -c %u -- "$place")" = 0 ] && ! is_shared_dir "$place" || owner=
      case $(stat -c %A -- "$place") in *rw[xt]) owner= ;; esac
    fi
    if [ -n "$owner" ] && [ "$(id -u)" != "${owner%:*}" ]; then must chown -- "$owner" "$place"; fi
    move_content "$fresh" "$place"
    rm -rf -- "$fresh"
  else
    [ ! -d "$data_dir" ] || { note_label "$data_dir" && must rmdir -- "$data_dir"; }
    rename "$fresh" "$data_dir"
    label_dir "$data_dir"
  fi
  must sync -- "${data_dir%/*}/" "$data_dir"
  changed
}
