# Tells a static pod from the host's other pods, which may run an etcd, too. It only reads.

# kubelet_flag NAME: prints its value, if the kubelet has that flag. It fails if the kubelet's command
# line can't be read.
kubelet_flag() {
  kubelet=$(systemctl show -p MainPID kubelet) && flags=$(tr '\0' ' ' 2>/dev/null <"/proc/${kubelet#*=}/cmdline") || return 1
  case $flags in *" --$1"[=\ ]*) flags=${flags#* --"$1"?} && printf %s "${flags%% *}" ;; esac
}

# Prints the name under which the kubelet registers.
kubelet_node() {
  override=$(kubelet_flag hostname-override) || return 1
  if [ -n "$override" ]; then printf %s "$override"; else cat /proc/sys/kernel/hostname; fi
}

# identify_pod NAME MANIFEST: sets POD_NAMESPACE and POD_NAME to shell patterns. The kubelet appends its
# node's name to the pod's, and only that tells `etcd` from `etcd-0` or `etcd-events`.
identify_pod() {
  POD_NAME=$(metadata_of name "$2") POD_NAMESPACE=$(metadata_of namespace "$2")
  : "${POD_NAME:=$1}" "${POD_NAMESPACE:=*}"
  node=$({ kubelet_node || cat /proc/sys/kernel/hostname; } 2>/dev/null | tr '[:upper:]' '[:lower:]')
  for pod_dir in /var/log/pods/*-"$node"_*; do
    [ -e "$pod_dir" ] || continue
    POD_NAME=$POD_NAME-$node
    return 0
  done
  # The node has another name, or no static pod has started yet.
  POD_NAME="$POD_NAME-*"
}

# metadata_of KEY MANIFEST
metadata_of() {
  sed -n "/^metadata:/,/^[a-z]/s/^ \{1,4\}$1: *[\"']\{0,1\}\([a-z0-9.-]*\).*/\1/p" -- "$2" 2>/dev/null | head -n 1
}

# pod_logs CONTAINER: the logs of the pod that `identify_pod` has found, the newest first. Each start has
# its own. Only the UID of a static pod has no dashes.
pod_logs() {
  # shellcheck disable=SC2010,SC2086 # The kubelet chooses these names, and the variables are patterns.
  ls -t -- /var/log/pods/${POD_NAMESPACE}_${POD_NAME}_*/"$1"/*.log 2>/dev/null | grep -E '_[0-9a-f]+/[^/]*/[^/]*$'
}
