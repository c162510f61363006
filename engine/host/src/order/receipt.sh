# Reports the receipt of a part. Starts nothing, and waits for nothing.

receipt() {
  frame hello
  state
  D=$S/runs/$RUN/$KEY
  if [ -d "$D" ] && [ ! -e "$D/nonce" ]; then
    # The program may have been sent just now. It creates its receipt immediately, or never.
    looks=20
    while [ ! -e "$D/started" ] && [ "$looks" -gt 0 ]; do
      looks=$((looks - 1))
      sleep 0.05
    done
  fi
  if [ -e "$D/started" ]; then
    read -r pid start boot nonce <"$D/started"
    if [ ! -s "$D/exit" ] && runs "$D"; then
      frame running
    else
      status=dead
      [ ! -s "$D/exit" ] || read -r status <"$D/exit"
      tell_receipt "${status:-dead}"
    fi
  elif [ -e "$D/nonce" ]; then
    # An incomplete upload. `broken` means that the files without a record weren't touched.
    if read -r nonce <"$D/nonce" && has_recorded_each_file; then tell_receipt broken; else tell_receipt dead; fi
  else
    frame never
  fi
  frame end
}

# tell_receipt STATUS: without its nonce, a torn receipt can't be read, and all outcomes are unknown.
tell_receipt() {
  [ -z "$nonce" ] || frame nonce "$nonce"
  frame receipt "$1"
  [ -z "$nonce" ] || cat "$D/live"
}

has_recorded_each_file() {
  for mark in "$D"/*.put; do
    index=${mark##*/}
    [ ! -e "$mark" ] || grep -qsE " end ${index%.put} 1?0$" "$D/live" || return 1
  done
}
