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

# content_digest DIR
content_digest() {
  (cd "$1" && find . \( -path './.runbook-*' -o -path ./lost+found \) -prune -o -type f -exec sha256sum {} + | sort)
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
  for entry in "$1"/* "$1"/.[!.]* "$1"/..?*; do
    [ -e "$entry" ] || [ -L "$entry" ] || continue
    case ${entry##*/} in .runbook-* | lost+found) continue ;; esac
    cp -a -- "$entry" "$copying/" || fail "\`$1\` cannot be copied to \`$2\`: is that disk full?"
  done
  must sync -f -- "$copying"
  [ "$(content_digest "$1")" = "$(content_digest "$copying")" ] || fail "the copy in \`$2\` differs from \`$1\`"
  must chown --reference="$1/." -- "$2/."
  must chmod --reference="$1/." -- "$2/."
  label_like "$1/." "$2/."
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
