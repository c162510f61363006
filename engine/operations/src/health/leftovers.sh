# Prints the snapshots that runs have uploaded, and the directories in which they have tried them out.
# DATA is the member's data directory. Each path ends with a NUL.
for path in /var/tmp/runbook-*/*.db* /var/tmp/runbook-*/.*.db*; do
  if [ -f "$path" ]; then printf '%s\0' "$path"; fi
done
for kind in trial rehearsal; do
  for path in "$DATA.$kind"-* "$DATA/.runbook-$kind"-*; do
    if [ -d "$path/data" ]; then printf '%s\0' "$path"; fi
  done
done
