# Trial restores. A result that is kept becomes the data directory later, by a rename.

# remove_scratch DIR: the mark goes last, so that an interrupted removal can be repeated.
remove_scratch() {
  [ -e "$1" ] || return 0
  if [ ! -L "$1" ] && [ -e "$1/.runbook-scratch" ]; then
    must rm -rf -- "$1/data" "$1/seal" "$1/.runbook-scratch" "$1"
  else
    rmdir -- "$1" 2>/dev/null || fail "\`$1\` exists, but was not created by a trial restore"
  fi
}

# differs_from_upload FILE: an upload isn't hashed if its trial checks the hash. If that fails, the
# operator has to know whether the backup or the transfer is at fault.
differs_from_upload() {
  sent=$(grep -sF -- " $1" "${S%/*/*}/written") && [ -r "$1" ] || return 1
  case $sent in *"$(digest <"$1") $1"*) return 1 ;; esac
}

# has_own_hash FILE BYTES: whether the file ends with the SHA-256 of everything before it.
has_own_hash() {
  h_found=$(dd if="$1" bs=1M iflag=count_bytes count=$(($2 - 32)) status=none | digest)
  [ -n "$h_found" ] && [ "$h_found" = "$(tail -c 32 -- "$1" | od -An -v -tx1 | tr -d ' \n')" ]
}

# restore_checked BYTES TOOL SNAPSHOT DATA_DIR ARGUMENTS...: like restore_tool. etcd's tool hashes a snapshot
# before it restores it. To save that time, openssl checks the hash of a large snapshot while the tool
# restores it. If openssl fails or finds a difference, the tool runs again with its own check.
restore_checked() {
  c_bytes=$1
  shift
  case " $* " in *' --skip-hash-check=true '*) c_bytes=0 ;; esac
  if [ "$c_bytes" -ge 16777216 ] && [ $((c_bytes % 512)) = 32 ] && command -v openssl >/dev/null; then
    has_own_hash "$2" "$c_bytes" </dev/null >/dev/null 2>&1 &
    c_pid=$!
    restore_tool "$@" --skip-hash-check=true
    ! wait "$c_pid" || return 0
    must rm -rf -- "$3"
  fi
  restore_tool "$@"
}

# trial_restore TOOL SNAPSHOT SCRATCH ARGUMENTS...
trial_restore() {
  t_tool=$1 t_snapshot=$2 scratch=$3
  shift 3
  protected "$scratch"
  [ ! -e "$scratch" ] || [ -e "$scratch/.runbook-scratch" ] || fail "\`$scratch\` exists, but was not created by a trial restore"
  remove_scratch "$scratch"
  make_dir_above "$scratch"
  must mkdir -m 700 -- "$scratch"
  trap 'rm -rf -- "$scratch"' EXIT
  trap 'exit 143' TERM INT HUP
  printf '%s\n' "$S" >"$scratch/.runbook-scratch" || fail "\`$scratch\` cannot be written (is the disk full?)"
  t_bytes=$(stat -L -c %s -- "$t_snapshot" 2>/dev/null) || t_bytes=0
  flushing "$scratch/data/member/snap/db" "$t_bytes" restore_checked "$t_bytes" "$t_tool" "$t_snapshot" "$scratch/data" "$@" ||
    fail "\`$scratch\` cannot be synced to disk"
  [ "$RESTORED" != 254 ] || fail "the trial restore created no \`member/snap/db\`" 0
  [ "$RESTORED" != 0 ] || return 0
  ! differs_from_upload "$t_snapshot" || fail "\`$t_snapshot\` arrived damaged, or was changed on this host" "$RESTORED"
  fail "the snapshot \`$t_snapshot\` cannot be restored on this host" "$RESTORED"
}

# find_trial SCRATCH: sets TRIAL to where the result is, BESIDE to the data directory, and WITHIN to
# the result's place if the data directory can't be renamed.
find_trial() {
  BESIDE=${1%.trial-*}
  WITHIN=$BESIDE/.runbook-trial-${1##*.trial-}
  if [ -e "$WITHIN" ]; then TRIAL=$WITHIN; else TRIAL=$1; fi
}

# trial_seal TOOL SNAPSHOT ARGUMENTS...: describes the result and what it was made from. Every write
# changes a file's ctime, so no data has to be read during the outage.
trial_seal() {
  printf '%s\n' "$@"
  # A tool of an image has the image's id in its name.
  case $1 in /*) stat -L -c '%s %y' -- "$1" ;; esac && find "$2" "$TRIAL/data" -exec stat -c '%n %i %s %y %z' -- {} +
}

# is_sealed TOOL SNAPSHOT ARGUMENTS...: whether the result is as the trial left it. Reports it if not.
is_sealed() {
  [ -e "$TRIAL/seal" ] || return 1
  if [ -O "$TRIAL" ] && seal=$(trial_seal "$@" 2>/dev/null) && [ "$seal" = "$(cat -- "$TRIAL/seal")" ]; then return 0; fi
  frame stale-trial
  return 1
}

# keep_trial TOOL SNAPSHOT SCRATCH ARGUMENTS...: always starts over, so that the snapshot's hash is
# checked again. Replacing an intact result with its equal is no change.
keep_trial() {
  k_tool=$1 k_snapshot=$2 k_scratch=$3
  shift 3
  find_trial "$k_scratch"
  is_sealed "$k_tool" "$k_snapshot" "$@" || changed
  protected "$BESIDE"
  # This run holds the lock, so the results of other runs with the same lock are leftovers.
  for old in "$BESIDE".trial-* "$BESIDE"/.runbook-trial-*; do
    if is_own_trial "$old"; then remove_scratch "$old"; fi
  done
  if [ -d "$BESIDE" ] && in_place "$BESIDE"; then TRIAL=$WITHIN; else TRIAL=$k_scratch; fi
  trial_restore "$k_tool" "$k_snapshot" "$TRIAL" "$@"
  find "$TRIAL/data" -exec sync {} + || fail "\`$TRIAL\` cannot be synced to disk"
  trial_seal "$k_tool" "$k_snapshot" "$@" >"$TRIAL/seal" || fail "\`$TRIAL\` cannot be written (is the disk full?)"
  trap - EXIT
}

# use_trial SCRATCH TOOL SNAPSHOT DIR ARGUMENTS...: moves the result to DIR if it's intact, and removes
# whatever is left.
use_trial() {
  find_trial "$1"
  u_tool=$2 u_snapshot=$3 u_dir=$4
  shift 4
  if is_sealed "$u_tool" "$u_snapshot" "$@"; then must mv -T -- "$TRIAL/data" "$u_dir"; fi
  remove_scratch "$TRIAL"
}

# undo_trial SCRATCH
undo_trial() {
  find_trial "$1"
  protected "$TRIAL"
  [ ! -e "$TRIAL" ] || changed
  remove_scratch "$TRIAL"
  remove_made "$(readlink -f -- "${1%/*}/")"
}
