# Shared by all programs. N is the nonce of the program's frames. WHO is this shell's numeric user
# id, set by the shell that runs the program.
LC_ALL=C
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export LC_ALL PATH
unset ENV BASH_ENV CDPATH LANGUAGE
umask 022
NL='
'
ELF_FILES=

# Starts a frame with a tag and arguments, which must be our own words and never data.
frame() { printf '\n%s %s\n' "$N" "$*"; }

# is_real PATH: whether it is absolute and normalized, and has no symbolic link in it. Most paths are, and
# this test starts no program.
is_real() {
  case $1 in [!/]* | '' | */ | *//* | */. | */.. | */./* | */../*) return 1 ;; esac
  while [ -n "$1" ]; do
    [ ! -L "$1" ] || return 1
    set -- "${1%/*}"
  done
}

# real_path PATH: sets REAL_PATH to the path with all links resolved. The path needn't exist.
real_path() { if is_real "$1"; then REAL_PATH=$1; else REAL_PATH=$(readlink -m -- "$1"); fi; }

# Sets FOUND_PIDS to the processes that may run etcd.
find_etcds() {
  FOUND_PIDS=
  for fe_dir in /proc/[0-9]*; do
    read -r fe_name <"$fe_dir/comm" || continue
    case $fe_name in etcd | k3s-server) FOUND_PIDS="$FOUND_PIDS ${fe_dir#/proc/}" ;; esac
  done 2>/dev/null
}

# mounts_within DIR: prints `/` if DIR is a mount point, and `/a/b/` for a mount at DIR/a/b. DIR has no
# links. Only the kernel's table shows a bind mount from the same file system.
mounts_within() {
  mw_dir=$1
  case $1 in *[\ \\]*) mw_dir=$(printf '%s\n' "$1" | sed 's/\\/\\134/g; s/ /\\040/g') ;; esac
  [ -e "$1" ] || [ "$WHO" != 0 ] || return 0
  grep -aF -- " $mw_dir" /proc/self/mountinfo | while read -r _ _ _ _ mw_point _; do
    case $mw_point/ in "$mw_dir"/*) printf '%s/\n' "${mw_point#"$mw_dir"}" ;; esac
  done
}

# is_mount_point DIR: a Btrfs subvolume counts, because it has its own device.
is_mount_point() { [ "$(stat -c %m -- "$1")" = "$1" ] || mounts_within "$1" | grep -qx /; }

# Sets BOOKS, the directory for everything that outlives a run, and S, the directory in it for this
# cluster's locks and receipts on this host.
state() {
  if [ -n "$STATE_ROOT" ]; then
    BOOKS=$STATE_ROOT
  elif [ "$WHO" = 0 ]; then
    BOOKS=/var/lib/runbook
  else
    BOOKS=${XDG_STATE_HOME:-$HOME/.local/state}/runbook
  fi
  S=$BOOKS/$CLUSTER/$HOST
}

# is_own_trial DIR: whether a trial restore under this cluster's lock has made it.
is_own_trial() {
  read -r books 2>/dev/null <"$1/.runbook-scratch" && [ "$books" = "$S" ]
}

# origin_of DATA_DIR: sets ORIGIN to the path of its receipt. In a pod, the directory above it may not be on the claim.
origin_of() {
  ORIGIN=$1.runbook.json
  [ -z "$RUNBOOK_ORIGINS" ] || ORIGIN=$RUNBOOK_ORIGINS/${ORIGIN##*/}
}

# may_be_unlisted RUN-DIRECTORY: whether the run may have written files that aren't listed in
# `written`. Only the first release has `made-files`, and later ones create `kept` before any file.
may_be_unlisted() { [ -e "$1/made-files" ] || [ ! -d "$1/kept" ]; }

# Sets START to the time when a process started, in ticks since boot, or to nothing if there is no
# such process. Process id and start time together identify a process for good.
start_of() {
  START=
  [ -r "/proc/$1/stat" ] || return 1
  read -r START_LINE <"/proc/$1/stat" || return 1
  # The fields after the last parenthesis start with the third one.
  set -- ${START_LINE##*) }
  START=${20}
}

# alive PID START: whether that process is still running. Zombies don't count.
alive() {
  start_of "$1" && [ "$START" = "$2" ] || return 1
  case ${START_LINE##*) } in Z* | X*) return 1 ;; esac
}

# is_locked DATA_DIR: whether a process holds the lock on the database. That shows an etcd under any
# name and in any container. An etcd that starts just now waits for this test.
is_locked() {
  [ -f "$1/member/snap/db" ] && [ -r "$1/member/snap/db" ] || return 1
  flock -n -s -E 75 0 2>/dev/null <"$1/member/snap/db"
  [ $? = 75 ]
}

# openssl computes SHA-256 several times faster than coreutils.
digest() {
  if command -v openssl >/dev/null; then sum=$(openssl dgst -sha256 -r); else sum=$(sha256sum); fi
  printf '%s' "${sum%% *}"
}

# stamp_of DATABASE: differs after any write. Every transaction changes one of the first two pages, even
# if the file's times stay the same.
stamp_of() { { stat -L -c '%d %i %y %z' -- "$1"; head -c 131072 -- "$1"; } | cksum | tr ' ' -; }

# is_boot_blocked UNIT: whether a run has disabled it with a drop-in. Sets BOOT_BLOCK to that file.
is_boot_blocked() {
  BOOT_BLOCK=/etc/systemd/system.control/$1.d/runbook-disabled.conf
  [ -s "$BOOT_BLOCK" ] || BOOT_BLOCK=/usr/local/lib/systemd/system/$1.d/runbook-disabled.conf
  [ -s "$BOOT_BLOCK" ]
}

# boot_state UNIT: is-enabled reads the files. systemd's own state may be from before its last reload.
boot_state() { if is_boot_blocked "$1"; then echo disabled; else systemctl is-enabled -- "$1" 2>/dev/null; fi; }

# is_binary FILE: whether running the file runs no script. A snap is a link to `snap`, which starts one in a
# unit of its own. A file that the user can't read can only run as a binary.
is_binary() {
  [ -f "$1" ] && [ -x "$1" ] || return 1
  if [ -L "$1" ]; then case $(readlink -f -- "$1") in */snap) return 1 ;; esac; fi
  [ -r "$1" ] || return 0
  case $ELF_FILES in *"$NL$1$NL"*) return 0 ;; esac
  { ib_magic=$(head -c 4 -- "$1"); } 2>/dev/null
  case $ib_magic in ?ELF) ;; *) return 1 ;; esac
}

# note_binaries FILE...: reads these files for `is_binary` with one program. If any of them isn't a
# binary, none is noted, because a short file shifts the bytes of the later ones.
note_binaries() {
  nb_files=$NL nb_pattern=''
  for nb_file; do
    shift
    case $nb_file in *"$NL"*) continue ;; esac
    if [ ! -f "$nb_file" ] || [ ! -r "$nb_file" ]; then continue; fi
    set -- "$@" "$nb_file"
    nb_files=$nb_files$nb_file$NL nb_pattern="$nb_pattern?ELF"
  done
  [ $# -gt 0 ] || return 0
  { nb_magics=$(head -q -c 4 -- "$@"); } 2>/dev/null
  # shellcheck disable=SC2254 # It is a pattern.
  case $nb_magics in $nb_pattern) ELF_FILES=$nb_files ;; esac
}
