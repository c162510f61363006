# Stops and starts a member's container. A stop outlasts a reboot: what it turns off is noted in
# HELD, and the next start turns it on again, whichever run that start belongs to.

# use_container ENGINE NAME UNIT DATA_DIR WAIT COMPOSE_UNITS: UNIT is empty if the engine starts the
# container.
use_container() {
  ENGINE=$1 CONTAINER=$2 OWNER_UNIT=$3 DATA=$4 WAIT_S=$5 COMPOSE_UNITS=$6
  HELD=${S%/*/*}/held/$ENGINE-$CONTAINER TWIN=$CONTAINER-runbook-join
  [ -z "$OWNER_UNIT" ] || finish_disabling "$OWNER_UNIT"
  read_container
}

# Sets STATUS, STARTED and POLICY. They are empty if the unit has removed its container.
read_container() {
  STATUS='' STARTED='' POLICY=''
  format='{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}:{{.HostConfig.RestartPolicy.MaximumRetryCount}} {{.State.StartedAt}}'
  if shown=$(engine container inspect -f "$format" -- "$CONTAINER" 2>"$D/$I.asked"); then
    STATUS=${shown%% *} shown=${shown#* }
    POLICY=${shown%% *} STARTED=${shown#* }
    POLICY=${POLICY%:0}
  elif [ -z "$OWNER_UNIT" ] || ! grep -qi 'no such \(container\|object\)' "$D/$I.asked"; then
    cat -- "$D/$I.asked"
    fail "$ENGINE doesn't show the container \`$CONTAINER\`"
  fi
}

# note_held WORD...: comes before the change, so that a power cut can't lose the old value.
note_held() {
  { mkdir -p -- "${HELD%/*}" && printf '%s\n' "$*" >>"$HELD" && sync -- "$HELD" "${HELD%/*}"; } || fail "\`$HELD\` cannot be written"
  changed
}

hold_container() {
  [ -e "$HELD" ] || note_held stopped
  # Podman has no daemon that would start containers at boot, only this unit.
  if [ "${POLICY:-no}" != no ] && { [ "$ENGINE" = docker ] || systemctl -q is-enabled podman-restart 2>/dev/null; }; then
    note_held policy "$POLICY"
    engine update --restart no -- "$CONTAINER" >/dev/null || fail "the restart policy of \`$CONTAINER\` cannot be turned off"
  fi
  [ -n "$OWNER_UNIT" ] || return 0
  [ "$(boot_state "$OWNER_UNIT")" = enabled ] || return 0
  note_held enable
  disable_unit "$OWNER_UNIT"
  must systemctl daemon-reload
}

# Quadlet's units can't be disabled. A masked unit has lost its ExecStop, so this comes after the stop.
mask_generated_unit() {
  [ -n "$OWNER_UNIT" ] && [ "$(boot_state "$OWNER_UNIT")" = generated ] || return 0
  note_held unmask
  ! systemctl -q mask -- "$OWNER_UNIT" || return 0
  note_held enable
  block_boot "$OWNER_UNIT" || fail "\`$OWNER_UNIT\` cannot be kept from starting at boot"
}

release_container() {
  [ -e "$HELD" ] || return 0
  policy=
  while read -r what value; do
    case $what in
      policy) policy=$value ;;
      enable) [ -z "$OWNER_UNIT" ] || { enable_unit "$OWNER_UNIT" && must systemctl daemon-reload; } ;;
      unmask) [ -z "$OWNER_UNIT" ] || must systemctl -q unmask -- "$OWNER_UNIT" ;;
    esac
  done <"$HELD"
  # A container that was created anew has its policy from its definition.
  if [ -n "$policy" ] && [ "$POLICY" = no ]; then
    engine update --restart "$policy" -- "$CONTAINER" >/dev/null || fail "\`$CONTAINER\` cannot get its restart policy back"
  fi
  must rm -f -- "$HELD"
  changed
}

stop_container() {
  [ ! -e "$DATA/.runbook-joining" ] || remove_twin
  if [ -n "$OWNER_UNIT" ]; then
    unit_state "$OWNER_UNIT"
    unit_stop "$OWNER_UNIT" $((WAIT_S > 0 ? WAIT_S : 90))
    read_container
  fi
  case $STATUS in '' | exited | created | stopped) return 0 ;; esac
  changed
  engine stop -- "$CONTAINER" >/dev/null || fail "the container \`$CONTAINER\` did not stop"
  read_container
}

# Stops the container in a way that no unit of Compose undoes.
halt_container() {
  suspend_compose_units
  stop_container
  end_idle_compose_units
}

container_failed() {
  engine logs --tail 20 -- "$CONTAINER" 2>&1
  [ -z "$OWNER_UNIT" ] || journalctl --unit="$OWNER_UNIT" --lines=20 --no-pager --output=cat 2>&1
  fail "the container \`$CONTAINER\` $1"
}

# Waits until etcd has opened its database. It gets a leader only once enough others run.
start_container() {
  [ "$STATUS" != running ] || return 0
  changed
  if [ -n "$OWNER_UNIT" ]; then
    unit_start restart "$OWNER_UNIT" "$WAIT_S"
  else
    # `start` leaves a container alone that waits for its next attempt.
    stop_container
    engine start -- "$CONTAINER" >/dev/null || fail "the container \`$CONTAINER\` did not start"
  fi
  [ "$WAIT_S" != 0 ] || return 0
  until=$(($(date +%s) + WAIT_S)) first=''
  until is_locked "$DATA"; do
    read_container
    [ "$STATUS" != running ] || first=${first:-$STARTED}
    if [ -n "$OWNER_UNIT" ]; then
      unit_state "$OWNER_UNIT"
      unit_watch "$OWNER_UNIT" 1
    elif [ "$STATUS $STARTED" != "running $first" ]; then
      container_failed 'exited right after it started'
    fi
    [ "$(date +%s)" -lt "$until" ] || container_failed "did not open the database in \`$DATA\` within $WAIT_S s"
    sleep 0.1
  done
}

remove_twin() { engine rm -f -v -- "$TWIN" >/dev/null 2>&1; }

# Whether the member has no data, or only that of an interrupted join.
needs_twin() { [ "$STATUS" != running ] && { [ -e "$DATA/.runbook-joining" ] || [ ! -d "$DATA/member" ]; }; }

# create_twin ARGUMENT...
create_twin() {
  hold_container
  halt_container
  mask_generated_unit
  make_dir_above "$DATA"
  [ -d "$DATA" ] || must mkdir -m 700 -- "$DATA"
  must touch -- "$DATA/.runbook-joining"
  changed
  trap remove_twin EXIT
  trap 'exit 143' TERM INT HUP
  engine create --name "$TWIN" --pull never --user 0 --userns host --label runbook.temporary=join --no-healthcheck \
    --security-opt label=disable "$@" >/dev/null || fail "the temporary container \`$TWIN\` cannot be created"
}

connect_twin() { engine network connect "$@" "$TWIN" || fail "the temporary container \`$TWIN\` cannot join a network"; }

# run_twin OWNER WAL_DIR: runs the twin until the cluster has accepted its name.
run_twin() {
  data_owner "$DATA" "$1"
  engine start -- "$TWIN" >/dev/null || fail "the temporary container \`$TWIN\` did not start"
  until engine logs -- "$TWIN" 2>&1 | grep -q 'ready to serve client requests'; do
    if [ "$(engine container inspect -f '{{.State.Status}}' -- "$TWIN")" != running ]; then
      engine logs --tail 20 -- "$TWIN" 2>&1
      fail 'etcd exited before it had joined the cluster'
    fi
    sleep 0.3
  done
  engine stop -- "$TWIN" >/dev/null || fail "the temporary container \`$TWIN\` did not stop"
  remove_twin
  trap - EXIT
  must chown -- "$IDS" "$DATA"
  give "$DATA/member" "$IDS"
  [ -z "$2" ] || give "$2" "$IDS"
  must rm -f -- "$DATA/.runbook-joining"
}
