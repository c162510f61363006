# Finds the volumes above, at and below a data directory.

# missing_mounts INDEX PATH HAS_MEMBER: reports the deepest volume at or above PATH that fstab or a mount
# unit names, unless it or a deeper one is mounted. Where there is data, only those count that a boot
# would mount. Also reports what is mounted within PATH, or will be after a boot.
# Frames: `mounts-within INDEX`, with paths below PATH; `missing-mount INDEX`, with the mount point.
missing_mounts() {
  real_path "$2"
  m_index=$1 m_path=$2 m_real=$REAL_PATH m_missing=
  frame mounts-within "$1"
  mounts_within "$m_real"
  if [ -r /etc/fstab ]; then
    while read -r m_device m_point _ m_options _ || [ -n "$m_device" ]; do
      case $m_device in '#'*) continue ;; esac
      case $3,$m_options, in 1*,noauto,*) continue ;; esac
      check_mount "$m_point"
    done </etc/fstab
  fi
  for m_unit in /etc/systemd/system/*.mount /etc/systemd/system/*.wants/*.mount /etc/systemd/system/*.requires/*.mount; do
    case $3${m_unit%/*} in 1/etc/systemd/system) continue ;; esac
    [ -r "$m_unit" ] || continue
    while read -r m_line; do
      case $m_line in Where=*) check_mount "${m_line#Where=}" ;; esac
    done <"$m_unit"
  done
  [ -n "$m_missing" ] || return 0
  frame missing-mount "$1"
  printf '%s' "$m_missing"
}

# Frames: `mounts-within INDEX`.
check_mount() {
  case $1 in /?*) ;; *) return ;; esac
  for m_dir in "$m_path" "$m_real"; do
    case $1 in "$m_dir"/?*) frame mounts-within "$m_index" && printf '%s\n' "${1#"$m_dir"}" ;; esac
  done
  case $m_path/ in "${1%/}"/*) ;; *) case $m_real/ in "${1%/}"/*) ;; *) return ;; esac ;; esac
  m_wanted=$(readlink -m -- "$1")
  while read -r _ m_mounted _; do
    [ "$m_mounted" != "$m_wanted" ] || return 0
    # PATH is on that file system, and the volume wouldn't be mounted within it.
    case $m_real/ in "$m_mounted"/*) case $m_wanted in "$m_mounted"/*) ;; *) return 0 ;; esac ;; esac
  done </proc/self/mounts
  [ "${#1}" -le "${#m_missing}" ] || m_missing=$1
}
