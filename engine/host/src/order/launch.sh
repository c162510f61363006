# Starts PROGRAM detached from this connection, but only once, and follows it. If it was started
# before, only follows it.

launch() {
  frame hello
  state
  fence
  D=$S/runs/$RUN/$KEY
  [ -z "$STEP" ] || await_forward
  if [ ! -e "$D/started" ]; then
    umask 077
    fresh=
    [ -d "$S/runs/$RUN" ] || fresh=1
    mkdir -p "$D" && printf '%s' "$PROGRAM" >"$D/program.$$" && : >>"$D/live" || cannot_write "$D"
    [ -z "$fresh" ] || prune
    open_pipe
    setsid /bin/sh "$D/program.$$" outer "$S" "$D" </dev/null >/dev/null 2>&1 9>&- &
    child=$!
    follow_live
    wait "$child"
  else
    open_pipe
    follow_live
  fi
  await
  kill "$tail" 2>/dev/null
  wait "$tail" 2>/dev/null
  status=
  [ ! -s "$D/exit" ] || read -r status <"$D/exit"
  frame receipt "${status:-dead}"
  cat "$D/live"
  [ -z "$piped" ] || dd iflag=nonblock bs=65536 <&9 2>/dev/null
  frame end
}

# Secret outputs wait in a pipe, so that they never reach the disk.
open_pipe() {
  piped=
  [ -n "$MAY_WITHHOLD" ] || return 0
  [ -p "$D/secrets" ] || mkfifo -m 600 "$D/secrets" || return 0
  exec 9<>"$D/secrets"
  piped=1
}

# Streams the output while the program runs. This is only for display: the complete receipt follows
# at the end.
follow_live() {
  if [ -e "$D/started" ]; then
    read -r pid start boot nonce <"$D/started"
    [ "${nonce:-$N}" = "$N" ] || frame nonce "$nonce"
  fi
  frame live
  tail -s 0.1 -c +1 -f --pid=$$ "$D/live" 2>/dev/null &
  tail=$!
}

# Waits for the exit status, or until the process that should write it is gone.
await() {
  while [ ! -s "$D/exit" ]; do
    if [ -e "$D/started" ]; then
      read -r pid start boot nonce <"$D/started"
      [ "${nonce:-$N}" = "$N" ] || frame nonce "$nonce"
      read -r now </proc/sys/kernel/random/boot_id
      if [ "$boot" != "$now" ] || ! alive "$pid" "$start"; then return; fi
    else
      return
    fi
    while [ ! -s "$D/exit" ] && alive "$pid" "$start"; do sleep 0.1; done
  done
}

# Keeps the receipts of the last 20 runs, and those that alone show which files runbook wrote.
prune() {
  set -- "$S/runs"/*
  [ $# -gt 20 ] || return 0
  ls -1t "$S/runs" | tail -n +21 | while IFS= read -r old; do
    case $old in */* | .* | '' | "$RUN") continue ;; esac
    old=$S/runs/$old
    if may_be_unlisted "$old"; then
      [ ! -e "$old/made-files" ] && ! grep -qs ' new$' "$old"/*/files || continue
    fi
    delete_set_aside "$old"
    rm -rf -- "$old"
  done
}
