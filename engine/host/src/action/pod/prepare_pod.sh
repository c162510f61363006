# Prepares a maintenance pod. $1 is where the claim is mounted, and $2 is the run that holds the Lease.
# Prints `ids USER GROUP` and does nothing else if the member's image has another user than this shell.

set -e
idle=
for process in /proc/[0-9]*; do
  case $(tr '\0' ' ' 2>/dev/null <"$process/cmdline") in *' gateway start --listen-addr=127.0.0.1:0 ') idle=$process ;; esac
done
[ -n "$idle" ] || { echo "etcd doesn't run in the member's image" >&2; exit 1; }
ids=$(sed -n 's/^[UG]id:[[:space:]]*\([0-9]*\).*/\1/p' "$idle/status" | tr '\n' ' ')
[ "$ids" = "$(id -u) $(id -g) " ] || { echo "ids $ids"; exit; }

for tool in flock setsid timeout sha256sum gzip find; do
  command -v "$tool" >/dev/null || { echo "the image lacks \`$tool\`" >&2; exit 1; }
done
if [ ! -d /runbook/bin ]; then
  program=$(readlink "$idle/exe")
  mkdir -p /runbook/bin.part
  for tool in etcd etcdutl etcdctl; do
    file=$idle/root${program%/*}/$tool
    [ ! -f "$file" ] || cp "$file" /runbook/bin.part
  done
  # Before 3.5, etcdctl restores snapshots.
  [ -e /runbook/bin.part/etcdutl ] || [ ! -e /runbook/bin.part/etcdctl ] || ln -s etcdctl /runbook/bin.part/etcdutl
  mv -T /runbook/bin.part /runbook/bin
fi

# Uploads and records outlive this pod.
umask 077
mkdir -p "$1/.runbook-state" "$1/.runbook-tmp"
ln -sfT "$1/.runbook-state" /runbook/state
ln -sfT "$1/.runbook-tmp" /var/tmp
# The Lease decides who holds the lock.
for lock in /runbook/state/*/*/lock; do
  [ ! -f "$lock" ] || [ "$(head -n 1 "$lock")" = "$2" ] || rm -f "$lock"
done
