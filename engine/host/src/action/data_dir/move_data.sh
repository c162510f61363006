# Moves a stopped member's data to another directory. etcd must never find it in both places: a
# member that starts with the older copy has forgotten its votes. So the copy stays hidden until the
# old directory is gone.

# finish_move DIR: reveals a complete copy.
finish_move() {
  [ -d "$1/.runbook-copied" ] || return 0
  move_content "$1/.runbook-copied" "$1"
  must rmdir -- "$1/.runbook-copied"
  must sync -- "$1"
  changed
}

# content_digest DIR NAME
content_digest() { (cd "$1" && find "./$2" -type f -exec sha256sum {} + | sort); }

# copy_entry FROM NAME TO
copy_entry() {
  (cd "$1" && cp -a --parents -- "$2" "$3/") || fail "\`$1\` cannot be copied to \`${3%/*}\`: is that disk full?"
  must sync -f -- "$3"
  [ "$(content_digest "$1" "$2")" = "$(content_digest "$3" "$2")" ] || fail "the copy in \`${3%/*}\` differs from \`$1\`"
}

# copy_data FROM TO
copy_data() {
  make_dir_above "$2"
  [ -d "$2" ] || must mkdir -m 700 -- "$2"
  copying=$2/.runbook-copying
  must rm -rf -- "$copying" "$2/.runbook-copied"
  trap 'rm -rf -- "$copying"' EXIT
  trap 'exit 143' TERM INT HUP
  must mkdir -m 700 -- "$copying"
  each_of_etcds copy_entry "$1" "$copying"
  # A static pod finds these through the same volume as its data.
  [ "$1" != "$SHARED" ] || while IFS= read -r own; do
    [ -z "$own" ] || [ ! -e "$1/$own" ] || copy_entry "$1" "$own" "$copying"
  done <<FILES
$MEMBER_FILES
FILES
  if [ "$2" != "$SHARED" ]; then
    must chown --reference="$1/." -- "$2/."
    must chmod --reference="$1/." -- "$2/."
    label_like "$1/." "$2/."
  fi
  [ ! -f "$1.runbook.json" ] || must cp -p -- "$1.runbook.json" "$2.runbook.json"
  must mv -T -- "$copying" "$2/.runbook-copied"
  must sync -- "$2"
}

# move_data FROM TO ASIDE: may follow an interrupted move in either direction.
move_data() {
  protected "$2"
  new_place=$REAL
  protected "$1"
  old_place=$REAL
  case $new_place/ in "$REAL"/*) fail "\`$2\` is within \`$1\`" ;; esac
  if [ ! -d "$1/member" ] && [ ! -d "$2/member" ]; then finish_move "$1"; fi
  if [ -d "$1/member" ]; then
    unused "$REAL"
    is_bare "$2" || fail "\`$2\` is not empty"
    old_name=$3 number=1
    while [ -e "$old_name" ] || [ -e "$1/.runbook-aside-${old_name##*/}" ]; do
      number=$((number + 1))
      old_name=$3.$number
    done
    copy_data "$1" "$2"
    archive "$1" "$old_name"
  fi
  finish_move "$2"
  [ -d "$2/member" ] || fail "neither \`$1\` nor \`$2\` has a member's data"
  must rm -rf -- "$1/.runbook-copying" "$1/.runbook-copied"
  # A unit doesn't start without its `WorkingDirectory`, which kubeasz sets to the data directory.
  if [ ! -d "$1" ]; then
    must mkdir -m 700 -- "$old_place"
    must chown --reference="$2" -- "$old_place"
  fi
}
