# SELinux labels. A new file gets the label of its directory, and with that a confined etcd may not
# be able to use it. So whatever replaces a file or a directory gets the label of the old one.

has_selinux() { [ -e /sys/fs/selinux/enforce ] || command -v restorecon >/dev/null; }

# label_of PATH: sets LABEL; fails if the path has none.
label_of() { LABEL=$(stat -c %C -- "$1" 2>/dev/null) && [ -n "$LABEL" ] && [ "$LABEL" != '?' ]; }

# set_label LABEL PATH: for a directory, also for its content.
set_label() {
  if label_of "$2" && [ "$LABEL" = "$1" ]; then return 0; fi
  chcon -R -h -- "$1" "$2"
}

# label_like OLD NEW: gives a file the label of the one that it will replace.
label_like() {
  has_selinux && [ ! -L "$1" ] && label_of "$1" || return 0
  set_label "$LABEL" "$2" || fail "\`$2\` cannot get the SELinux label of \`$1\`"
}

# note_label DIR: remembers the label of a directory that is about to be moved away.
note_label() {
  has_selinux && label_of "$1" || return 0
  printf '%s %s\n' "$LABEL" "$1" >>"$S/runs/$RUN/labels" || fail "cannot write in $S/runs/$RUN"
}

# relabel DIR: gives a new directory the label that the run's first DIR had. Fails if there
# was none, or if it cannot be set.
relabel() {
  [ -e "$S/runs/$RUN/labels" ] || return 1
  while read -r old_label labeled; do
    [ "$labeled" != "$1" ] || { set_label "$old_label" "$1"; return; }
  done <"$S/runs/$RUN/labels"
  return 1
}

# label_dir DIR: labels a new directory like its predecessor, or else as the host's policy says.
label_dir() {
  has_selinux || return 0
  relabel "$1" || restorecon -R "$1" 2>/dev/null || :
}
