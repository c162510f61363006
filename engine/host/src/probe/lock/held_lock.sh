# Reads what other runs have recorded on a host.

# Frames: `lock`, with another run's lock; `last-run`, with a summary as JSON.
held_lock() {
  state
  if find_other_lock; then
    frame lock
    # Every probe of a run finds that run's lock. It has two short lines, so no program is started for it.
    while IFS= read -r line || [ -n "$line" ]; do printf '%.65536s\n' "$line"; done <"$OTHER"
  fi
  for last in "$BOOKS"/*/*/last; do
    if [ -f "$last" ] && [ -r "$last" ] && is_same_member "${last%/last}"; then
      IFS= read -r summary <"$last"
      frame last-run
      printf '%s' "$summary"
    fi
  done
}
