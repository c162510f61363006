# Reads what identifies a host, its accounts, and settings of its kernel.

# base BOOT_ID CORES COREUTILS SYSTEMD: what an earlier probe of this command has read, or empty words.
# Frames: `clock NANOSECONDS`, `base` with one fact on each line, and `os` with lines of os-release.
base() {
  frame clock "$(date +%s%N)"
  machine= boot= name= memory= kernel=
  [ ! -r /etc/machine-id ] || IFS= read -r machine </etc/machine-id
  [ ! -r /proc/sys/kernel/random/boot_id ] || IFS= read -r boot </proc/sys/kernel/random/boot_id
  [ ! -r /proc/sys/kernel/hostname ] || IFS= read -r name </proc/sys/kernel/hostname
  [ ! -r /proc/sys/kernel/osrelease ] || IFS= read -r kernel </proc/sys/kernel/osrelease
  [ ! -r /proc/meminfo ] || read -r _ memory _ </proc/meminfo
  # Starting a program takes longer than all of the above. Only newer kernels have the file.
  arch= user=root
  [ ! -r /proc/sys/kernel/arch ] || IFS= read -r arch </proc/sys/kernel/arch
  [ "$WHO" = 0 ] || user=$(id -un)
  systemd=0
  [ ! -d /run/systemd/system ] || systemd=1
  [ -n "$boot" ] && [ "$boot" = "$1" ] || set -- '' '' '' ''
  known_coreutils=$3 known_systemd=$4 tool_prints= containerd_root=
  frame base
  printf '%s\n' "$machine" "$boot" "$name" "${arch:-$(uname -m)}" "${2:-$(nproc)}" "$memory" "$user" "$systemd" "$kernel"
  frame os
  [ ! -r /etc/os-release ] || while IFS= read -r os_line; do
    case $os_line in ID=* | VERSION_ID=*) printf '%s\n' "$os_line" ;; esac
  done </etc/os-release
}

# versions: of the programs whose age decides whether a host can be changed.
# Frames: `coreutils` and `systemd`, each with the output of `--version`; `units-need-root`.
versions() {
  frame coreutils
  printf '%s\n' "${known_coreutils:-$(stat --version 2>/dev/null)}"
  [ "$systemd" = 1 ] || return 0
  frame systemd
  printf '%s\n' "${known_systemd:-$(systemctl --version)}"
  [ "$WHO" = 0 ] || may_change_units || frame units-need-root
}

# systemd asks polkit about every user but root. A script or a setuid file in place of systemctl may
# get root's permissions in its own way.
may_change_units() {
  [ ! -e /usr/share/dbus-1/system-services/org.freedesktop.PolicyKit1.service ] || return 0
  ! command -v pkcheck >/dev/null || return 0
  control=$(command -v systemctl) || return 0
  [ -u "$control" ] || ! is_binary "$control"
}

# Frames: `users`, with those that exist, each followed by a NUL.
users() {
  frame users
  for user; do id -u -- "$user" >/dev/null 2>&1 && printf '%s\0' "$user"; done
}

# Frames: `groups`, with those that exist on a line each.
user_groups() {
  frame groups
  for group; do
    if getent group "$group" >/dev/null 2>&1 || cut -d: -f1 /etc/group | grep -qxF -- "$group"; then printf '%s\n' "$group"; fi
  done
}

# kernel_setting INDEX FILE
# Frames: `sysctl INDEX`, with the value.
kernel_setting() {
  [ "$WHO" = 0 ] || tell_denied "$2"
  value=$(cat -- "$2" 2>/dev/null) || return 0
  frame sysctl "$1"
  printf '%s' "$value"
}
