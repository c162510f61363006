# Keeps the units in COMPOSE_UNITS, which run `compose up`, from reacting to the stop of a container.
#
# Stopping such a unit would stop the whole application, and often removes its containers. So each
# stopped container gives the unit a drop-in instead: the unit then neither starts nor restarts, and
# removes nothing. The file `runbook-was-running` next to it says that the unit has to run again.

suspend_compose_units() {
  [ -n "$COMPOSE_UNITS" ] || return 0
  for unit in $COMPOSE_UNITS; do
    drop_ins=/etc/systemd/system/$unit.d
    must mkdir -p -- "$drop_ins"
    unit_state "$unit"
    case $ACTIVE in active | activating | reloading) must touch -- "$drop_ins/runbook-was-running" ;; esac
    text=$(compose_drop_in "$unit") file=$drop_ins/zz-runbook-$ENGINE-$CONTAINER.conf
    { printf '%s\n' "$text" >"$file" && sync -- "$file" "$drop_ins"; } || fail "\`$file\` cannot be written"
  done
  must systemctl daemon-reload
  for unit in $COMPOSE_UNITS; do
    unit_state "$unit"
    # A restart that is already scheduled may skip the condition.
    [ "$ACTIVE" != activating ] || unit_stop "$unit" 90
  done
}

# compose_drop_in UNIT
compose_drop_in() {
  printf '%s\n' "# runbook has stopped the container $CONTAINER. Its next start by a run removes this file." \
    '[Unit]' "ConditionPathExists=!$HELD" '[Service]' Restart=no ExecStop= ExecStopPost=
  if systemctl cat -- "$1" | grep -Eq '^ExecStartPre=.*(compose.* (down|rm)|(docker|podman) (volume )?rm)'; then
    echo ExecStartPre=
  fi
}

# Compose exits with its last container. That has to be over before the drop-in can go.
end_idle_compose_units() {
  [ -n "$COMPOSE_UNITS" ] || return 0
  unknown="$ENGINE doesn't show the project of the container \`$CONTAINER\`"
  project=$(engine container inspect -f '{{index .Config.Labels "com.docker.compose.project"}}' -- "$CONTAINER") || fail "$unknown"
  running=$(engine ps -q --filter "label=com.docker.compose.project=$project") || fail "$unknown"
  [ -z "$running" ] || return 0
  for unit in $COMPOSE_UNITS; do
    unit_state "$unit"
    [ "$SUB" = exited ] || unit_stop "$unit" 90
  done
}

# resume_compose_units VERB: removes the container's drop-ins, whichever run wrote them. If VERB is
# `start`, it first starts the units that were running. systemd skips that as long as another of
# their containers is held.
resume_compose_units() {
  for file in /etc/systemd/system/*.d/zz-runbook-"$ENGINE-$CONTAINER".conf; do
    [ -e "$file" ] || return 0
    drop_ins=${file%/*}
    unit=${drop_ins##*/}
    unit=${unit%.d}
    if [ "$1" = start ] && [ -e "$drop_ins/runbook-was-running" ]; then
      systemctl reset-failed -- "$unit" 2>/dev/null
      timeout 90 systemctl start -- "$unit" || unit_failed "$unit" 'did not start' $?
    fi
    must rm -f -- "$file"
    has_drop_in "$drop_ins"/zz-runbook-*.conf || rm -f -- "$drop_ins/runbook-was-running"
    rmdir -- "$drop_ins" 2>/dev/null
  done
  must systemctl daemon-reload
}

has_drop_in() { [ -e "$1" ]; }
