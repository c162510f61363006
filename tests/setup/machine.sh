#!/usr/bin/env bash
# What this machine can do. Sourced by the scripts that decide what to run or fetch.

# A version manager's `python3` is a script that takes longer to start than Python, and tests start thousands.
skip_python_shim() {
  local real
  real=$(python3 -c 'import sys; print(sys.executable)' 2>/dev/null) || return 0
  [ "$real" = "$(type -P python3)" ] || PATH=${real%/*}:$PATH
}

# install.sh fetches protoc into this directory's `bin` if the machine has none.
FETCHED_PROTOC=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/runbook-protoc
use_fetched_protoc() { PATH=$FETCHED_PROTOC/bin:$PATH; }

# download URL FILE SHA256: the checksum may be `any`.
download() {
  python3 - "$@" <<'END'
import hashlib, pathlib, sys, urllib.request
url, file, expected = sys.argv[1:]
try:
    content = urllib.request.urlopen(url, timeout=60).read()
except OSError as error:
    sys.exit(f"{url} can't be downloaded: {error}")
if expected != "any" and hashlib.sha256(content).hexdigest() != expected:
    sys.exit(f"{url} doesn't have the SHA-256 {expected}")
pathlib.Path(file).write_bytes(content)
END
}

has_program() { type -P "$1" >/dev/null; }

# Whether apt can fetch from Debian's archive. On Ubuntu, it needs to be given a mirror.
has_debian_archive() {
  has_program apt-get && has_program dpkg-deb || return
  [ -n "${RUNBOOK_LAB_MIRROR:-}" ] || grep -qsx 'ID=debian' /etc/os-release
}

lack_for_namespaces() {
  if [ "$(id -u)" != 0 ]; then
    echo root
  elif ! unshare --mount --net --pid --fork --mount-proc true 2>/dev/null; then
    echo "namespaces, which a container only has with --privileged"
  fi
}

# Prints what tests/gate/isolate needs and this machine lacks, or nothing.
lack_for_isolation() { lack_for_namespaces | grep . || has_program ip || echo ip; }

# Prints what tests/lifetimes needs and this machine lacks, or nothing.
lack_for_lifetimes() {
  lack_for_namespaces | grep . && return
  ! has_program python3 || python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' || echo "Python 3.15 or later"
}

# Prints what the lab needs and this machine lacks, or nothing.
lack_for_lab() {
  lack_for_lifetimes | grep . || has_debian_archive || echo "Debian, or Ubuntu with RUNBOOK_LAB_MIRROR"
}
