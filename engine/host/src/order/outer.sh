# A detached program runs itself twice. As `outer`, it creates the receipt, runs itself as `inner`
# within the time limit, and writes the exit status.
S=$2
D=$3
outer() {
  start_of $$
  read -r boot </proc/sys/kernel/random/boot_id
  umask 077
  printf '%s %s %s %s\n' $$ "$START" "$boot" "$N" >"$D/started.$$"
  if ! ln "$D/started.$$" "$D/started" 2>/dev/null; then
    # Another connection was faster.
    rm -f "$D/started.$$" "$0"
    exit 0
  fi
  # From here on, the receipt shows that the program was started, even after a power cut.
  sync_receipt
  timeout -k 3 "$LIMIT" /bin/sh "$0" inner "$S" "$D" </dev/null >>"$D/live" 2>&1 &
  group=$!
  wait "$group"
  status=$?
  case $status in 124 | 137) end_group ;; esac
  end_receipt "$status"
  rm -f "$D/started.$$" "$0"
}

# `timeout` leads the process group, and exits once its child has. Other processes of the group may
# have ignored the signal.
end_group() {
  looks=30
  while kill -s 0 -- "-$group" 2>/dev/null; do
    if [ "$looks" = 0 ]; then
      kill -s KILL -- "-$group" 2>/dev/null
      return
    fi
    looks=$((looks - 1))
    sleep 0.1
  done
}
