# Calls Docker and Podman, and runs etcd's tools from an image.

# Sets HOST_ENGINE to the words that make a client ask this host's own engine.
host_engine() {
  HOST_ENGINE="env -u DOCKER_CONTEXT -u DOCKER_TLS_VERIFY -u CONTAINER_HOST -u CONTAINER_CONNECTION"
  HOST_ENGINE="$HOST_ENGINE DOCKER_HOST=unix:///run/docker.sock PODMAN_IGNORE_CGROUPSV1_WARNING=1 PATH=$PATH:/snap/bin"
}

# engine ARGUMENT...: calls ENGINE, for at most ENGINE_LIMIT seconds if that is set.
engine() {
  host_engine
  # shellcheck disable=SC2086 # These words are ours.
  ${ENGINE_LIMIT:+timeout $ENGINE_LIMIT} $HOST_ENGINE "$ENGINE" "$@" </dev/null
}

# Whether ENGINE can be asked without effects. A question would start Docker through its socket, and
# make Podman create its storage.
is_in_use() {
  case $ENGINE in
    docker) grep -qsx dockerd /proc/[0-9]*/comm ;;
    podman) [ "$WHO" = 0 ] && { [ -d /run/libpod ] || [ -d /var/lib/containers/storage/libpod ] || [ -f /var/lib/containers/storage/db.sql ]; } ;;
  esac
}

# launcher_of TOOL: sets LAUNCHER to the script for `sh -c "$LAUNCHER" TOOL ARGUMENT...`. TOOL is a path,
# or ENGINE:IMAGE:PROGRAM. A tool of an image has no network, and sees only TOOL_DIR and TOOL_FILE.
# shellcheck disable=SC2016 # The other shell expands them.
launcher_of() {
  LAUNCHER='exec "$0" "$@"'
  case $1 in /*) [ -x "$1" ]; return ;; esac
  host_engine
  LAUNCHER='image=${0#*:}
    set -- --entrypoint "${image#*:}" "${image%%:*}" "$@"
    [ -z "$TOOL_FILE" ] || set -- -v "$TOOL_FILE:$TOOL_FILE:ro" "$@"
    [ -z "$TOOL_DIR" ] || set -- -v "$TOOL_DIR:$TOOL_DIR" "$@"
    [ -z "$TOOL_CWD" ] || set -- -w "$TOOL_CWD" "$@"
    [ -z "$ETCD_DATA_DIR" ] || set -- --oom-score-adj 1000 "$@"
    for name in $(env | sed -n "s/^\(ETCD_[A-Z_]*\)=.*/\1/p"); do set -- -e "$name" "$@"; done
    exec '$HOST_ENGINE' "${0%%:*}" run --rm --pull never --network none --user 0 --userns host --label runbook.temporary=tool \
      --no-healthcheck --security-opt label=disable -e ETCDCTL_API=3 -e ETCD_CONFIG_FILE= "$@"'
}
