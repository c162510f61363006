# Finds the manifests that people have moved. It only reads.

# Where people put such things. The directories in these places are searched, too.
PLACES='/root /tmp /var/tmp /home/* /opt /backup /backups /var/backups'

# moved_manifests NAME: prints the files outside of the kubelet's directory that define this pod.
# The kubelet would run them as root, so a file that any user could have written doesn't count.
moved_manifests() {
  [ -d /etc/kubernetes ] || return 0
  case $1 in etcd | kube-apiserver | kube-controller-manager | kube-scheduler) ;; *) return 0 ;; esac
  if [ -f "$manifests.chosen/$1.yaml" ]; then
    printf '%s\n' "$manifests.chosen/$1.yaml"
    return 0
  fi
  for place in /etc/kubernetes $PLACES; do
    for file in "$place"/*"$1"* "$place"/*/*"$1"* "$place"/*/."$1"* "$place"/*/manifests/"$1"*; do
      case $file in "$manifests"/[!.]* | *.runbook-* | *"$NL"*) continue ;; esac
      [ -f "$file" ] || continue
      [ -n "$(find "$file" -type f -user root ! -perm -o+w -size -64k)" ] || continue
      if grep -qsx "  name: $1" "$file" && grep -qx 'kind: Pod' "$file" && grep -q hostPath "$file"; then printf '%s\n' "$file"; fi
    done
  done
}

# find_moved_manifest NAME: like find_manifest, on a host without a unit of that name.
find_moved_manifest() {
  [ -d /etc/kubernetes ] && ! systemctl cat -- "$1" >/dev/null 2>&1 || return 1
  manifest=$(moved_manifests "$1" | head -n 1)
  [ -n "$manifest" ]
}

# tell_moved_manifests NAME
# Frames: `moved-manifest NAME MODIFIED`, as in `tell_manifest`.
tell_moved_manifests() {
  ! systemctl -q is-active -- "$1" 2>/dev/null || return 0
  moved_manifests "$1" | while IFS= read -r manifest; do
    frame moved-manifest "$1" "$(stat -c %Y -- "$manifest")"
    tell_manifest
  done
}

# Tutorials stop the whole control plane, not only etcd.
moved_control_plane() {
  [ -e /etc/kubernetes/pki/apiserver.crt ] || return 0
  for pod in kube-apiserver kube-controller-manager kube-scheduler; do
    [ -e "$manifests/$pod.yaml" ] || find_manifest "$pod" || tell_moved_manifests "$pod"
  done
}

# Reports a file that kubeadm, kubespray or kubeasz leaves on a member's host.
# Frames: `installation-trace`, with the path.
installation_trace() {
  for file in /etc/kubernetes/pki/etcd/server.crt /etc/kubernetes/pki/etcd/peer.crt /var/log/pods/kube-system_etcd-* \
    /etc/kubernetes/tmp/kubeadm-backup-etcd-* /etc/etcd.env /etc/ssl/etcd/ssl/member-* /etc/kubernetes/ssl/etcd.pem; do
    [ -e "$file" ] || continue
    frame installation-trace
    printf '%s' "$file"
    break
  done
}
