# Reads how Kubernetes' API server is started.

# api_server LIMIT MANIFEST UNIT: prints how the API server is started. The control host keeps only
# its etcd endpoints and the paths of its files.
# Frames: `api-manifest`, `api-unreadable`, or `api-unit` with the output of `systemctl show`.
api_server() {
  if [ -f "$2" ] && [ -r "$2" ]; then
    frame api-manifest
    head -c "$1" -- "$2"
  elif [ -e "$2" ] || is_hidden "$2"; then
    frame api-unreadable
  else
    frame api-unit
    [ "$systemd" = 0 ] || systemctl show -p LoadState -p ExecStart -- "$3.service"
  fi
}
