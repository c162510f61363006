# Reboots the host. No program survives that, so the receipt is a file with the boot id from before.
# All attempts of a step share it: a reboot that has happened isn't repeated. I is the action's index.

# reboot_host look|start CONTROL_BOOT_ID: reports how far the reboot is. With `start`, begins it if
# necessary.
reboot_host() {
  frame hello
  state
  [ "$1" = look ] || fence
  marks=$S/runs/$RUN/reboots
  case $KEY in *-undo*) way=undo other=forward ;; *) way=forward other=undo ;; esac
  mark=$marks/${KEY%%-*}-$way-$I
  read -r now </proc/sys/kernel/random/boot_id
  boot= by=
  [ ! -s "$mark" ] || read -r boot by <"$mark"
  system=$(systemctl is-system-running 2>/dev/null)
  if [ -n "$boot" ] && [ "$boot" != "$now" ]; then
    case $system in running | degraded) reboot_ended 10 ;; *) frame running ;; esac
  elif [ "$by" = "$KEY" ]; then
    frame running
  elif [ "$way" = undo ] && [ -d "${marks%/*}" ] && [ ! -d "$marks" ]; then
    # The host never booted with the changes that were undone.
    reboot_ended 0
  elif [ "$1" = look ]; then
    frame never
  elif [ "$now" = "$2" ]; then
    frame error
    printf '%s' 'the host is this machine: a reboot would end the run'
  else
    start_reboot
  fi
  frame end
}

reboot_ended() {
  frame receipt 0
  frame end "$I" "$1"
}

start_reboot() {
  umask 077
  # What was undone may be done again, and the other way around.
  rm -f -- "$marks/${KEY%%-*}-$other"-*
  said=$(exec 2>&1 </dev/null && mkdir -p -- "$marks" && printf '%s %s\n' "$now" "$KEY" >"$mark" &&
    sync -- "$mark" "$marks" && systemctl reboot)
  status=$?
  # The shutdown may kill systemctl, or cut it off from systemd.
  case $status.$(systemctl is-system-running 2>/dev/null) in
    0.* | *.stopping | *.) frame running ;;
    *)
      rm -f -- "$mark"
      rmdir -- "$marks" 2>/dev/null
      frame error
      printf '%s' "the host cannot be rebooted: $said"
      ;;
  esac
}
