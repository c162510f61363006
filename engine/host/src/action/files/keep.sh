# shellcheck shell=sh disable=SC2154
# Keeps what a step replaces or removes, so that its undo can restore it.
#
# An action calls `keep FILE` before it replaces or creates a file. An existing file is copied to the
# run's directory with its owner, mode and times; a new one is noted. `put_back FILE` restores the
# state before the step. Only the first attempt of a step keeps a file: later ones would find what
# that one wrote. Only this shell's user can enter the directory with the copies, so keys stay secret.
# The copies are deleted with the run's receipts (see `prune`), or when they are restored.
# Both functions refuse a database or WAL that etcd has open, which the plan can't always foresee.
#
# Two kinds of files stay next to the original, and the run's directory only has a note:
# - A file with secrets from a template stays there until another run replaces the file.
# - A file whose copy wouldn't leave etcd enough room is set aside until the run succeeds.

# Sets KEPT to the copy of a file, and MADE to the list of files that the step created.
kept_as() {
  step=${D##*/}
  MADE=${D%/*}/kept/${step%%-*}.made
  KEPT=${D%/*}/kept/${step%%-*}$1
  NOTE=$KEPT.runbook-secret
  OLD_ACCESS=$KEPT.runbook-access
  NEARBY=${1%/*}/.${1##*/}.before-run-$RUN.${step%%-*}
  if [ -e "$NOTE" ] || [ -e "$NEARBY" ]; then KEPT=$NEARBY; fi
}

is_kept() { [ -e "$KEPT" ] || [ -L "$KEPT" ]; }
is_made() { [ -e "$MADE" ] && grep -qxF -- "$1" "$MADE"; }
is_secret() { [ -e "${S%/*/*}/secret-files" ] && grep -qxF -- "$1" "${S%/*/*}/secret-files"; }

# note_secret FILE: records its path, so that no later plan shows its content. Other users must not
# see its digest.
note_secret() {
  is_secret "$1" || printf '%s\n' "$1" >>"${S%/*/*}/secret-files" || fail "\`${S%/*/*}\` cannot be written"
  must touch -- "${S%/*/*}/written"
  must chmod 600 -- "${S%/*/*}/written"
}

# write_note PATH TEXT
write_note() {
  (umask 077 && mkdir -p -- "${1%/*}" && printf %s "$2" >"$1") || fail "\`$1\` cannot be written"
  must sync -- "$1"
}

# keep FILE [CHANGE]: CHANGE is `removal`, or `access` if only the mode or the owner changes.
keep() {
  spare_open_data "$1"
  kept_as "$1"
  ! is_kept || return 0
  [ -d "${MADE%/*}" ] || must mkdir -m 700 -- "${MADE%/*}"
  if [ ! -e "$1" ] && [ ! -L "$1" ]; then
    printf '%s\n' "$1" >>"$MADE" || fail "\`$MADE\` cannot be written"
  elif is_made "$1"; then
    return 0
  elif is_secret "$1"; then
    keep_secret "$1"
  elif make_undo_copy "$1" "$D/kept" "${2-}"; then
    [ -L "$D/kept" ] || must sync -- "$D/kept"
    (umask 077 && mkdir -p -- "${KEPT%/*}" && mv -T -- "$D/kept" "$KEPT") || fail "\`$1\` cannot be kept in \`${MADE%/*}\`"
  else
    keep_without_copy "$1" "${2-}"
  fi
}

keep_secret() {
  for older in "${1%/*}/.${1##*/}.before-run-"*; do
    case $older in "${NEARBY%.*}".*) ;; *) rm -f -- "$older" ;; esac
  done
  copy_to "$1" "$NEARBY.part"
  must mv -fT -- "$NEARBY.part" "$NEARBY"
  write_note "$NOTE" ''
}

# make_undo_copy PATH COPY [CHANGE]: fails if there is no room for the copy.
make_undo_copy() {
  size_of "$1"
  remove_on_failure "$2"
  if [ -e "$2" ] || [ -L "$2" ]; then must rm -rf -- "$2"; fi
  if is_large "$BYTES"; then
    # Hard links take no room, but they keep a removal from freeing any.
    if [ "$3" = removal ] && leaves_room 0 "$D"; then
      ! cp -al -- "$1" "$2" 2>/dev/null || return 0
      must rm -rf -- "$2"
    fi
    leaves_room "$BYTES" "$D" || return 1
  fi
  cp -a -- "$1" "$2" || fail "\`$1\` cannot be copied to \`$2\` (is the disk full?)" $?
}

# keep_without_copy FILE CHANGE
keep_without_copy() {
  if [ "$2" = access ]; then
    [ -s "$OLD_ACCESS" ] || write_note "$OLD_ACCESS" "$(stat -c '%a %u %g' -- "$1")"
    return
  fi
  note_set_aside "$NEARBY"
  # With a hard link, the file stays in use until its replacement is complete.
  ln -T -- "$1" "$NEARBY" 2>/dev/null || must mv -T -- "$1" "$NEARBY"
  must sync -- "${1%/*}/"
  write_note "$NOTE" ''
}

# note_set_aside PATH: `delete_set_aside` reads this list.
note_set_aside() {
  printf '%s\n' "$1" >>"${D%/*}/set-aside" || fail "\`${D%/*}\` cannot be written"
  must sync -- "${D%/*}/set-aside" "${D%/*}"
}

# copy_to PATH TEMPORARY: copies a file or a directory with its owner, mode and times, and syncs it.
copy_to() {
  must rm -rf -- "$2"
  size_of "$1"
  check_room "$BYTES" "$2"
  remove_on_failure "$2"
  cp -a -- "$1" "$2" || fail "\`$1\` cannot be copied to \`$2\` (is the disk full?)" $?
  [ -L "$2" ] || must sync -- "$2"
}

# link_or_copy PATH TEMPORARY: uses hard links where the file system allows it.
link_or_copy() {
  must rm -rf -- "$2"
  cp -al -- "$1" "$2" 2>/dev/null || copy_to "$1" "$2"
}

put_back() {
  # An interrupted upload leaves its part for `resume`, and a power cut may leave any temporary file.
  for part in "${1%/*}/.runbook-$RUN.${1##*/}".*part "${1%/*}/.runbook-$RUN.${1##*/}"; do
    [ ! -f "$part" ] || must rm -f -- "$part"
  done
  kept_as "$1"
  if is_kept; then
    spare_open_data "$1"
    restore_kept "$1"
  elif is_made "$1"; then
    [ -e "$1" ] || [ -L "$1" ] || return 0
    spare_open_data "$1"
    must rm -f -- "$1"
    changed
  elif [ -e "$NOTE" ] || ! has_receipts; then
    # With receipts but without a copy or a note, the step never touched the file.
    fail "this host no longer has a copy of \`$1\` from before run $RUN"
  fi
  # shellcheck disable=SC2046 # Three numbers.
  [ ! -s "$OLD_ACCESS" ] || set_access "$1" $(cat -- "$OLD_ACCESS")
}

restore_kept() {
  [ -L "$1" ] || [ ! -d "$1" ] || fail "\`$1\` is a directory"
  # shellcheck disable=SC3013 # dash, bash and BusyBox all have it.
  if [ ! -L "$1" ] && [ ! -L "$KEPT" ] && [ "$KEPT" -ef "$1" ]; then
    # The step has made a hard link, and then failed.
    must rm -f -- "$NOTE" "$KEPT"
    return
  fi
  if [ "$KEPT" = "$NEARBY" ]; then
    must rm -f -- "$NOTE"
    [ ! -d "${NOTE%/*}" ] || must sync -- "${NOTE%/*}"
    must mv -fT -- "$KEPT" "$1"
  else
    link_or_copy "$KEPT" "${1%/*}/.runbook-$RUN.${1##*/}"
    must mv -fT -- "${1%/*}/.runbook-$RUN.${1##*/}" "$1"
  fi
  must sync -- "${1%/*}/"
  rm -f -- "$KEPT"
  changed
}

# Whether the host still has the receipts of the step that is being undone.
has_receipts() {
  step=${D##*/}
  for receipt in "${D%/*}/${step%%-*}"-*; do
    case $receipt in *-undo*) ;; *) [ ! -d "$receipt" ] || return 0 ;; esac
  done
  return 1
}
