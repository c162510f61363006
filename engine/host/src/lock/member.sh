# Inventories may have different names for a cluster and a host, so one member may have several
# directories like S. Each says in the file `member` which data directory it is about. DATA_DIR is
# the data directory of this program's member, or empty if it knows of none.

resolve_data_dir() {
  [ -n "$RESOLVED" ] || { real_path "$DATA_DIR" && RESOLVED=$REAL_PATH; }
}

# is_same_member DIR. A run that knows of no member may affect any member on its host, and earlier
# releases name none. That doesn't count on the control host, where many clusters may run side by side.
is_same_member() {
  # A rehearsal works on a copy, so it and a real run never block each other.
  case $1$S in *%28rehearsal%29/*) [ "$1" = "$S" ]; return ;; esac
  theirs=
  [ ! -f "$1/member" ] || IFS= read -r theirs <"$1/member"
  if [ -n "$theirs" ] && [ -n "$DATA_DIR" ]; then
    [ "$theirs" = "$DATA_DIR" ] || { resolve_data_dir && [ "$theirs" = "$RESOLVED" ]; }
  else
    [ "$1" = "$S" ] || { [ -n "$theirs$DATA_DIR" ] && [ -z "$IS_LOCAL" ]; }
  fi
}

# Sets OTHER to the lock of another run on this member, if there is one.
find_other_lock() {
  for OTHER in "$S/lock" "$BOOKS"/*/*/lock; do
    if [ ! -f "$OTHER" ] || [ ! -r "$OTHER" ]; then continue; fi
    holder=
    IFS= read -r holder <"$OTHER"
    [ "$holder" != "$RUN" ] || continue
    if [ "$OTHER" = "$S/lock" ] || is_same_member "${OTHER%/lock}"; then return 0; fi
  done
  return 1
}
