# Prints how many seconds ago the file JOURNAL was last written, and then how many seconds ago the
# process PID started. Each is `-` if it isn't there. Both are measured by this host's clocks.
written=- started=-
if at=$(stat -c %Y -- "$JOURNAL" 2>/dev/null); then
  written=$(($(date +%s) - at))
fi
# The start, in ticks since boot, is the 20th field after the last parenthesis.
start_of() {
  [ -r "/proc/$1/stat" ] && read -r line <"/proc/$1/stat" || return
  # shellcheck disable=SC2086
  set -- ${line##*) }
  echo "${20}"
}
# A new process starts now, by the same clock. In LXC, /proc/uptime counts from another time.
if start=$(start_of "$PID") && now=$(start_of self); then
  started=$(((now - start) / $(getconf CLK_TCK 2>/dev/null || echo 100)))
fi
echo "$written $started"
