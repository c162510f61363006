# Part of the probe: the certificates with which Kubernetes' API servers connect to the member.

# api_clients CA CA_KEY SERVER_CERTIFICATE: the member's files. If the host's API server trusts that CA, it
# names its certificate. Otherwise, kubespray keeps those of other hosts next to the member's.
api_clients() {
  has_ca_key=0
  [ ! -f "$2" ] || has_ca_key=1
  for definition in /etc/kubernetes/manifests/kube-apiserver.yaml /etc/systemd/system/kube-apiserver.service; do
    if [ ! -f "$definition" ] || [ ! -r "$definition" ] || [ ! -r "$1" ]; then continue; fi
    trusted=$(api_flag etcd-cafile)
    if [ ! -f "$trusted" ] || [ "$(cat -- "$trusted" 2>/dev/null)" != "$(cat -- "$1")" ]; then continue; fi
    tell_api_client 1 "$(api_flag etcd-certfile)"
    return 0
  done
  case ${3##*/} in member-*.pem) ;; *) return 0 ;; esac
  # The first etcd host of a large cluster has one for each worker, too.
  left=50
  for file in "${3%/*}"/node-*.pem; do
    case $file in *-key.pem) continue ;; esac
    [ "$((left -= 1))" -ge 0 ] || break
    tell_api_client 0 "$file"
  done
}

# api_flag NAME: the path that this flag has in `definition`.
api_flag() { sed -n "/^ *#/!s/.*--$1=\(\/[^\"' \\\\]*\).*/\1/p" -- "$definition" | head -n 1; }

# tell_api_client IS_USED_HERE PATH: the path on a line, and then only the certificates in the file.
# Frames: `api-client IS_USED_HERE HAS_CA_KEY`.
tell_api_client() {
  [ -f "$2" ] && [ -r "$2" ] || return 0
  frame api-client "$1" "$has_ca_key"
  printf '%s\n' "$2"
  sed -n -e '/^-----BEGIN CERTIFICATE-----/,/^-----END CERTIFICATE-----/p' -e 20000q -- "$2"
}
