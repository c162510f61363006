# Prints the time and the path of what may be snapshots or data directories, the newest first.
timeout 8 find /etc/kubernetes/tmp /backup* /var/backup* /var/lib/*etcd* /root /home /tmp /var/tmp /opt /srv /data /mnt -maxdepth 6 \
  \( -name '.*' -o -name 'runbook-*' -o -name '*[0-9]T[0-9]*Z-[a-z]*' -o -name 'etcd-v*' -o -name 'etcd-3.*' -o -name containerd -o -name docker \) -prune -o \
  -type f -size +1 \( -ipath '*etcd*' -o -ipath '*snap*' -o -ipath '*backup*' \) ! -path "$DATA_DIR/member/*" \
  \( -name db -o -iregex '.*\.\(db\|snap\|snapshot\|bak\|backup\|tar\|tgz\|zip\|zlib\)\(\.\(gz\|xz\|bz2\|zst\)\)?' -o -iregex '.*/[^/]*\(snap\|etcd.*backup\)[^/.]*\(\.\(gz\|xz\|bz2\|zst\)\)?' \) \
  ! -path '*/member/snap/*.*' ! -name 'alternatives.*' -printf '%Ts %p\n' 2>/dev/null | sort -rn | head -n 12 | head -c 4000
