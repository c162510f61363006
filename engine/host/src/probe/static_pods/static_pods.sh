# Reads the manifests in the kubelet's directory.

# find_manifest NAME: sets manifest to the manifest of a static pod, in the kubelet's directory or
# where a run moved it, and manifests to the kubelet's directory.
find_manifest() {
  [ -d /etc/kubernetes ] || return 1
  manifests=$(sed -n 's/^staticPodPath: *"\{0,1\}\([^" ]*\).*/\1/p' /var/lib/kubelet/config.yaml 2>/dev/null)
  manifests=${manifests:-/etc/kubernetes/manifests} manifest=
  # Run names start with the time, so the last one is the newest.
  for found in "$manifests".runbook-*/"$1.yaml" "$manifests/$1.yaml"; do
    [ ! -f "$found" ] || [ ! -r "$found" ] || manifest=$found
  done
  [ -n "$manifest" ] || find_manifest_by_content "$1"
}

# The kubelet runs every file in its directory, whatever its name.
find_manifest_by_content() {
  manifest=$(grep -lsxE "  name: [\"']?$1[\"']?" -- "$manifests".runbook-*/* "$manifests"/* | tail -n 1)
  [ -z "$manifest" ] || return 0
  [ "$1" = etcd ] || return 1
  # A pod with another name is the member only if no other manifest could be.
  manifest=$(grep -ls -e --listen-peer-urls -e ETCD_LISTEN_PEER_URLS -- "$manifests"/*)
  [ -n "$manifest" ] || manifest=$(grep -ls -e --listen-peer-urls -e ETCD_LISTEN_PEER_URLS -- "$manifests".runbook-*/* | tail -n 1)
  case $manifest in '' | *"$NL"*) manifest= ;; *) [ -z "$(moved_manifests etcd)" ] || manifest= ;; esac
  [ -n "$manifest" ]
}

# Prints the kubelet's directory, the manifest's path, and its mode and owner, on a line each, and then
# the manifest.
tell_manifest() {
  printf '%s\n' "$manifests" "$manifest" "$(stat -c '%a %U %G' -- "$manifest")"
  head -c 65536 -- "$manifest"
}

# static_pods NAME...: prints the manifests of static pods with these names. The frame has the index
# of the name.
# Frames: `static-pod INDEX`, as in `tell_manifest`; `other-manifest INDEX`, with a path on a line and then
# the text; `unreadable-manifest INDEX`, with a path; `idle-pod` after a `static-pod`, if no process has the pod's name;
# `kubelet`, with its directory.
static_pods() {
  index=0
  for name; do
    if find_manifest "$name"; then
      frame static-pod "$index"
      tell_manifest
      grep -qsxF -e "$(printf '%.15s' "$name")" /proc/[0-9]*/comm || frame idle-pod
      # The kubelet also reads files such as etcd.yaml.bak.
      for file in "$manifests"/*; do
        [ "${file##*/}" != "${manifest##*/}" ] && [ -f "$file" ] && grep -qsF -e "$name" -- "$file" || continue
        frame other-manifest "$index"
        printf '%s\n' "$file"
        head -c 65536 -- "$file"
      done
    elif [ -d /etc/kubernetes ]; then
      tell_denied "$manifests/$name.yaml" unreadable-manifest "$index" || tell_moved_manifests "$name"
    fi
    [ "$name" != etcd ] || { moved_control_plane; installation_trace; }
    index=$((index + 1))
  done
  if [ -d /etc/kubernetes ] && systemctl -q is-active kubelet 2>/dev/null; then
    frame kubelet
    printf '%s' "$manifests"
    node_name
  fi
}

# Prints the name under which the kubelet registers, if its command line can be read.
# Frames: `node-name`.
node_name() {
  node=$(kubelet_node) || return 0
  frame node-name
  printf %s "$node"
}
