# shellcheck shell=sh disable=SC2154
# Changes a directory with everything in it, and copies files within the host. What an undo needs
# lies next to the step's other copies.

# Sets TREE to the undo copy of a removed directory, SET_ASIDE to its name if there is no room for that
# copy, and HIDDEN to its name while it comes or goes.
tree_kept_as() {
  kept_as "$1"
  TREE=${MADE%.made}.tree-$(printf %s "$1" | sha256sum | cut -c1-32)
  SET_ASIDE=$NEARBY.d
  HIDDEN=${1%/*}/.runbook-$RUN.${1##*/}
  [ -d "${TREE%/*}" ] || must mkdir -m 700 -- "${TREE%/*}"
}

# remove_tree DIR KEEP: an empty KEEP means that there is no undo.
remove_tree() {
  tree_kept_as "$1"
  must rm -rf -- "$HIDDEN"
  [ -e "$1" ] || [ -L "$1" ] || return 0
  if [ ! -d "$1" ] || [ -L "$1" ]; then fail "\`$1\` is not a directory"; fi
  ! has_etcd_data "$1" || fail "\`$1\` has etcd's data"
  ! has_mount "$1" || fail "a file system is mounted at or within \`$1\`"
  case $(readlink -f -- "$D")/ in "$(readlink -f -- "$1")"/*) fail "\`$1\` has the records of this run" ;; esac
  if [ -z "$2" ] || [ -e "$TREE" ] || [ -e "$SET_ASIDE" ]; then
    must mv -T -- "$1" "$HIDDEN"
  elif make_undo_copy "$1" "$TREE.part" removal; then
    must sync -f -- "$TREE.part"
    must mv -T -- "$TREE.part" "$TREE"
    must sync -- "${TREE%/*}"
    must mv -T -- "$1" "$HIDDEN"
  else
    note_set_aside "$SET_ASIDE"
    must mv -T -- "$1" "$SET_ASIDE"
  fi
  changed
  must rm -rf -- "$HIDDEN"
  settle_later "${1%/*}/"
}

# set_tree_access DIR FILE_MODE DIR_MODE OWNER GROUP: an empty value means no change.
set_tree_access() {
  tree_kept_as "$1"
  if [ ! -d "$1" ] || [ -L "$1" ]; then fail "\`$1\` is not a directory"; fi
  t_dir=$1 t_files=$2 t_dirs=$3 t_owner=$4 t_group=$5
  set -- -false
  [ -z "$t_owner" ] || set -- "$@" -o ! -user "$t_owner"
  [ -z "$t_group" ] || set -- "$@" -o ! -group "$t_group"
  [ -z "$t_files" ] || set -- "$@" -o ! -type d ! -perm "$t_files" -o -type d ! -perm "$t_dirs"
  set -- "$t_dir" -xdev -ignore_readdir_race ! -type l \( "$@" \)
  find "$@" -printf '%U:%G\0%m\0%p\0' >"$TREE.new" || fail "\`$t_dir\` cannot be read, or the owner or group doesn't exist"
  [ -s "$TREE.new" ] || return 0
  # The undo goes through the list in order, so what was noted first comes last.
  [ ! -e "$TREE.access" ] || cat -- "$TREE.access" >>"$TREE.new" || fail "\`$TREE.new\` cannot be written"
  must sync -- "$TREE.new"
  must mv -fT -- "$TREE.new" "$TREE.access"
  changed
  [ -z "$t_owner$t_group" ] || must find "$@" -exec chown -h -- "$t_owner${t_group:+:$t_group}" {} +
  # With five digits, chmod also clears the special bits of a directory.
  [ -z "$t_files" ] || must find "$@" \( -type d -exec chmod -- "0000$t_dirs" {} + -o -exec chmod -- "$t_files" {} + \)
}

put_tree_back() {
  tree_kept_as "$1"
  has_receipts || fail "this host no longer has \`$1\` from before run $RUN"
  if [ -d "$SET_ASIDE" ]; then
    mv -T -- "$SET_ASIDE" "$1" || fail "\`$1\` exists again: move it away, so that \`$SET_ASIDE\` can take its place"
    must sync -- "${1%/*}/"
    changed
  elif [ -d "$TREE" ]; then
    if [ ! -e "$1" ] || rmdir -- "$1" 2>/dev/null; then
      link_or_copy "$TREE" "$HIDDEN"
      must sync -f -- "$HIDDEN"
      must mv -T -- "$HIDDEN" "$1"
      must sync -- "${1%/*}/"
      changed
    elif ! diff -rq --no-dereference -- "$TREE" "$1" >/dev/null; then
      fail "\`$1\` exists again: move it away, so that \`$TREE\` can take its place"
    fi
    must mv -T -- "$TREE" "$TREE.part"
  fi
  must rm -rf -- "$TREE.part"
  [ -e "$TREE.access" ] || return 0
  # shellcheck disable=SC2016 # The inner shell expands them.
  xargs -0 -x -n 90 sh -ec 'while [ $# -gt 0 ]; do
    if [ -e "$3" ] && [ ! -L "$3" ]; then chown -h -- "$1" "$3"; chmod -- "0000$2" "$3"; fi
    shift 3
  done' sh <"$TREE.access" || fail "the modes and owners in \`$1\` cannot be put back"
  must rm -f -- "$TREE.access"
  changed
}

# copy_over SOURCE DEST MODE OWNER GROUP
copy_over() {
  [ -f "$1" ] || fail "\`$1\` is not a file"
  [ ! -d "$2" ] || fail "\`$2\` is a directory"
  ! is_secret "$1" || note_secret "$2"
  c_mode=${3:-$(stat -L -c %a -- "$1")} c_new=${2%/*}/.runbook-$RUN.${2##*/}
  c_sum=$(sha256sum <"$1") || fail "\`$1\` cannot be read"
  if [ -f "$2" ] && [ ! -L "$2" ] && [ "$(sha256sum <"$2")" = "$c_sum" ]; then
    access "$2" "$c_mode" "$4" "$5" keep
    return
  fi
  must rm -f -- "$c_new"
  check_room "$(stat -L -c %s -- "$1")" "$2"
  remove_on_failure "$c_new"
  (umask 077 && set -C && cat -- "$1" >"$c_new") || fail "\`$2\` cannot be written (is the disk full?)"
  access "$c_new" "$c_mode" "$4" "$5"
  wrote "${c_sum%% *}" "$2"
  replace_file "$c_new" "$2"
}
