# Fails if something is about to stop the member. It gets UNIT, MANIFEST (empty without a static pod),
# and RUN (empty unless the run's programs name the member or a reboot).
pending() {
  echo "$1" >&2
  exit 1
}
# The brackets keep the pattern from finding this program.
stops="[r]eboot|[s]hutdown|[p]oweroff|[k]exec|(restart|stop)[\" ]+$UNIT"

if [ -d /run/systemd/system ]; then
  # A reboot that was scheduled long before isn't this run's.
  [ -z "$(find /run/systemd/shutdown/scheduled -mmin -60 2>/dev/null)" ] || pending 'a reboot is scheduled'
  [ "$(systemctl is-system-running)" != stopping ] || pending 'the host is shutting down'
  ! systemctl list-jobs | grep -qF -e " $UNIT.service " -e ' reboot.target ' ||
    pending "systemd is stopping or starting $UNIT"
  for timer in /run/systemd/transient/*.timer; do
    ! grep -qsE "^ExecStart=.*($stops)" "${timer%.timer}.service" ||
      pending "${timer##*/} will stop the member"
  done
fi

# As after `(sleep 5; reboot) &` and `sh -c 'sleep 5; reboot' &`.
if [ -n "$RUN" ]; then
  ! grep -qszE -e "/runs/$RUN/.*/[0-9]+[.]sh\$" -e "^sleep .*($stops)" /proc/[0-9]*/cmdline ||
    pending 'a part of the program still runs in the background'
fi

# The kubelet reads its manifests at least every 20 s.
if [ -n "$MANIFEST" ]; then
  changed=$(stat -c %Z -- "$MANIFEST" 2>/dev/null) || pending "$MANIFEST is gone"
  age=$(($(date +%s) - changed))
  [ "$age" -lt 0 ] || [ "$age" -ge 25 ] || pending "the kubelet may not have read $MANIFEST yet"
fi
