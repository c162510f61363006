# Reports the state of the control plane on this host. It only reads. The first line says whether the
# API server is `ready`, `unready`, `forbidden` or `absent`; anything else says why that is unknown.
# `Node::parse` in `engine/diagnosis` reads the other lines.
manifest=/etc/kubernetes/manifests/kube-apiserver.yaml
flag() { sed -n "s/.*--$1=\([0-9a-fA-F.:]*\).*/\1/p" "$manifest" | head -n 1; }
say() {
  echo "$1"
  exit 0
}

[ -e "$manifest" ] || [ ! -e /etc/systemd/system/kube-apiserver.service ] || say 'only API servers in static pods are checked'
if [ ! -e "${manifest%/*}" ] && { [ ! -e /etc/kubernetes ] || [ -x /etc/kubernetes ]; }; then say absent; fi
[ -x "${manifest%/*}" ] || say "${manifest%/*} can't be read"
[ -e "$manifest" ] || say absent
[ -r "$manifest" ] || say "$manifest can't be read"
address=$(flag bind-address)
port=$(flag secure-port)
case $address in
  '' | 0.0.0.0 | ::) address=127.0.0.1 ;;
  *:*) address="[$address]" ;;
esac
server=$address:${port:-6443}

# The request has no credentials, so the server's identity doesn't matter.
if command -v openssl >/dev/null; then
  answer=$(printf 'GET /readyz HTTP/1.0\r\n\r\n' | timeout 5 openssl s_client -quiet -connect "$server" 2>/dev/null)
elif command -v curl >/dev/null; then
  answer=$(curl -gski --http1.1 --noproxy '*' -m 5 "https://$server/readyz")
else
  say 'the host has neither openssl nor curl'
fi
case $answer in
  HTTP/1.?' 200'*) state=ready ;;
  HTTP/1.?' 401'*) state='it refuses anonymous requests for /readyz' ;;
  HTTP/1.?' 403'*) state=forbidden ;;
  *) state=unready ;;
esac
echo "$state"
printf '%s\n' "$answer" | sed -n 's|^\[-\]\([a-z0-9/-]*\) failed.*|failed-check \1|p'
for pod in kube-apiserver kube-controller-manager kube-scheduler; do
  [ ! -e "${manifest%/*}/$pod.yaml" ] || grep -qsxF "$(printf '%.15s' "$pod")" /proc/[0-9]*/comm || echo "idle $pod"
done

# What `kubectl` would do with kubeadm's admin.conf. Nodes needn't have `kubectl`.
cd /etc/kubernetes || exit 0
[ "$state" != unready ] && command -v openssl >/dev/null || exit 0
[ "$(grep -csE '^ *(server|proxy-url|tls-server-name|client-key-data):' admin.conf)" = 2 ] || exit 0
embedded() { sed -n "s/^ *$1-data: *//p" admin.conf | base64 -d; }
# request HOST:PORT: asks for a Secret that doesn't exist. An API server has a connection to etcd for each
# kind of object, and may still be waiting for that one. The key only passes through a file descriptor.
request() {
  host=$(printf %s "${1%:*}" | tr -d '[]')
  case $host in *:*) check=ip ;; *[!0-9.]*) check=hostname ;; *) check=ip ;; esac
  printf 'GET /api/v1/namespaces/default/secrets/runbook-probe HTTP/1.0\r\n\r\n' | timeout 4 openssl s_client -quiet -connect "$1" \
    -verify_return_error "-verify_$check" "$host" -CAfile /dev/fd/3 -cert /dev/fd/4 -key /dev/fd/5 2>&1
} 3<<CA 4<<CERTIFICATE 5<<KEY
$(embedded certificate-authority)
CA
$(embedded client-certificate)
CERTIFICATE
$(embedded client-key)
KEY

tried=' '
for file in admin.conf super-admin.conf kubelet.conf controller-manager.conf scheduler.conf; do
  endpoint=$(sed -n 's|^ *server: https://\([][a-zA-Z0-9.:-]*:[0-9]*\)$|\1|p' "$file" 2>/dev/null | head -n 1)
  [ -n "$endpoint" ] || continue
  echo "kubeconfig $file $endpoint"
  case $tried in *" $endpoint "*) continue ;; esac
  tried="$tried$endpoint "
  case $(request "$endpoint") in
    *HTTP/1.?' 200'* | *HTTP/1.?' 404'*) ;;
    *HTTP/1.?' 401'*) echo "refusal $endpoint unauthorized" ;;
    *HTTP/1.?' 403'*) echo "refusal $endpoint forbidden" ;;
    *HTTP/1.?' '*) echo "refusal $endpoint error" ;;
    *'verify error'*) echo "refusal $endpoint certificate" ;;
    *'verify return'*) echo "refusal $endpoint slow" ;;
    *) echo "refusal $endpoint unreachable" ;;
  esac
done
echo "advertised $(flag advertise-address)"
[ ! -e pki/ca.key ] || echo ca-key
openssl x509 -in pki/apiserver.crt -noout -text 2>/dev/null | grep -oE '(DNS|IP Address):[^, ]*' | sed 's/^[^:]*:/name /'
