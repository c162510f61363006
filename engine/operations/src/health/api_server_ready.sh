# Prints whether the API server on this host is `ready`, `unready` or `absent`. Anything else says why
# that is unknown.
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
  status=$(printf 'GET /readyz HTTP/1.0\r\n\r\n' | timeout 5 openssl s_client -quiet -connect "$server" 2>/dev/null |
    sed -n '1s/^HTTP[^ ]* \([0-9]*\).*/\1/p')
elif command -v curl >/dev/null; then
  status=$(curl -gsk --noproxy '*' -m 5 -o /dev/null -w '%{http_code}' "https://$server/readyz")
else
  say 'the host has neither openssl nor curl'
fi
case $status in
  200) say ready ;;
  401 | 403) say 'it refuses anonymous requests for /readyz' ;;
  *) say unready ;;
esac
