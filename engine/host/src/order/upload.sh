# Receives files on standard input, one after another. Each is read with its exact length.

begin_uploads() {
  frame hello
  state
  fence
  D=$S/runs/$RUN/$KEY
  [ -z "$STEP" ] || await_forward
  (umask 077 && mkdir -p "$D") || cannot_write "$D"
  # If a power cut has torn the receipt, the files are compared again.
  if [ -s "$D/exit" ] && [ -s "$D/live" ] && read -r _ _ _ nonce <"$D/started"; then
    frame nonce "$nonce"
    read -r status <"$D/exit"
    frame receipt "$status"
    cat "$D/live"
    frame end
    exit 0
  fi
  # So that the receipt can be read even if the connection ends.
  (umask 077 && printf '%s\n' "$N" >"$D/nonce" && : >"$D/live")
  [ ! -e "$D/started" ] || rm -f -- "$D/started" "$D/exit"
}

# upload_step INDEX FUNCTION
upload_step() { run "$1" "$2" record_step; }

# The receipt comes before the answer, because writing to a lost connection ends the program.
record_step() {
  frame 'end' "$I" "$rc" >>"$D/live"
  [ "$rc" = 0 ] || [ -e "$D/$I.put" ] || sync_receipt
}

end_uploads() {
  printf '0 0 0 %s\n' "$N" >"$D/started"
  end_receipt 0
  frame stopped
  frame end
  exit 0
}

part_of() {
  [ ! -d "$1" ] || fail "\`$1\` is a directory"
  make_dir_above "$1"
  PART=${1%/*}/.runbook-$RUN.${1##*/}.part
}

# put PART DEST MODE OWNER GROUP: moves a complete file to its final name.
put() {
  remove_on_failure "$1"
  # Some file systems refuse even a chmod that changes nothing.
  { [ -z "$4$5" ] && chmod -- "$3" "$1" 2>/dev/null; } || access "$1" "$3" "$4" "$5"
  label_like "$2" "$1"
  keep "$2"
  [ -e "$MADE" ] || MADE=$1
  # If the connection ends before this is reported, the file must not look as if it had been there
  # before.
  : >"$D/$I.put"
  sync_receipt "$1" "$MADE" || fail "\`$2\` cannot be synced to disk" $?
  must mv -fT -- "$1" "$2"
  must sync -- "${2%/*}/"
  changed
}

# The file exists. It may have been sent by this order over an earlier connection, and then counts
# as changed.
found() { [ ! -e "$D/$I.put" ] || changed; }

# A directory that this run created counts as changed, since this order may have created it over an
# earlier connection.
sent_directory() {
  directory "$@"
  real_path "$1"
  [ "$C" = 1 ] || [ ! -e "$S/runs/$RUN/made" ] || ! grep -qxF -- "$REAL_PATH" "$S/runs/$RUN/made" || changed
}

# is_there DEST SHA256 SIZE: whether the file exists with this content. If so, nothing is written
# next to it, either.
is_there() {
  [ -f "$1" ] && [ ! -L "$1" ] && [ "$(stat -c %s -- "$1")" = "$3" ] && [ "$(digest <"$1")" = "$2" ]
}

# take_small DEST SHA256 SIZE MODE OWNER GROUP: receives a small file, which is sent even if it
# isn't needed.
take_small() {
  if is_there "$@"; then
    head -c "$3" >/dev/null
    found
    access "$1" "$4" "$5" "$6" keep
    return
  fi
  part_of "$1"
  remove_on_failure "$PART"
  if [ -e "$PART" ] || [ -L "$PART" ]; then rm -f -- "$PART"; fi
  (umask 077 && head -c "$3" >"$PART") || fail "\`$PART\` cannot be written"
  sum=$(sha256sum <"$PART")
  if [ "${sum%% *}" != "$2" ]; then
    [ "$(stat -c %s -- "$PART")" = "$3" ] || fail "the connection ended inside \`$1\`"
    fail "\`$1\` arrived damaged"
  fi
  wrote "$2" "$1"
  put "$PART" "$1" "$4" "$5" "$6"
}

# take_secret DEST SHA256 SIZE MODE OWNER GROUP: receives a file with secrets.
take_secret() {
  note_secret "$1"
  trap 'rm -f -- "${PART-}"' EXIT
  take_small "$@"
}

# Gives this connection a PART of its own, with what an earlier one has received. The programs of a
# lost connection may live for minutes, and write what they still hold when they end.
own_part() {
  stem=${PART%.part}
  PART=$stem.$$.part
  for earlier in "$stem".*part; do
    [ -e "$earlier" ] && [ "$earlier" != "$PART" ] || continue
    # Without room for a copy, the upload starts over.
    if [ -f "$earlier" ] && [ ! -L "$earlier" ] && size_of "$earlier" && leaves_room "$BYTES" "${PART%/*}"; then
      (umask 077 && set -C && cat -- "$earlier" >"$PART") 2>/dev/null
    fi
    rm -f -- "$earlier"
  done
}

# Passes on blocks, each after a line with its length, up to a length of 0.
read_blocks() {
  while read -r length; do
    case $length in 0 | '' | *[!0-9]*) return 0 ;; esac
    dd bs=256K iflag=fullblock,count_bytes count="$length" status=none || return
  done
  : >"$D/$I.cut.$$"
}

# append_segments CODEC: appends the blocks of each segment to PART, and confirms samples, which the
# sender times. Fails if a block can't be unpacked or written, but not if the connection ends.
append_segments() {
  [ ! -e "$D/$I.cut.$$" ] || rm -f -- "$D/$I.cut.$$"
  while read -r encoding role; do
    if [ "$encoding" = packed ]; then read_blocks | "$1" -dc 2>/dev/null; else read_blocks; fi >>"$PART"
    appended=$?
    [ ! -e "$D/$I.cut.$$" ] || break
    [ "$appended.$role" = 0.sample ] || return "$appended"
    frame sampled
  done
  return 0
}

# copy_own SIZE HEAD STAMP FILE...: starts PART as a copy of the file of this host whose first 128 KiB have
# the digest HEAD. Sets IS_EXACT if that file still has the STAMP with which the control host fetched it.
copy_own() {
  bytes=$1 first=$2 stamp=$3
  shift 3
  for own; do
    [ -f "$own" ] && [ "$(head -c 131072 -- "$own" | digest)" = "$first" ] || continue
    rm -f -- "$PART"
    if flushing "$PART" "$bytes" copy_to_part "$own" "$bytes"; then
      [ "$(stamp_of "$own")" != "$stamp" ] || IS_EXACT=1
      return 0
    fi
    rm -f -- "$PART"
  done
  return 1
}

# copy_to_part FILE SIZE
copy_to_part() {
  (umask 077 && cp --reflink=auto --no-preserve=mode -- "$1" "$PART" && truncate -s "$2" -- "$PART") 2>/dev/null
}

# take_own DEST SHA256 SIZE MODE OWNER GROUP TRAILING_HASH HEAD STAMP FILE...: makes PART of one of the FILEs
# and its changes. Fails, and leaves no PART, if the result isn't the upload.
take_own() {
  o_dest=$1 o_sha256=$2 o_size=$3 o_hash=$7 IS_EXACT=
  shift 7
  copy_own "$o_size" "$@" || return 1
  read_changes || { rm -f -- "$PART"; fail "\`$o_dest\` arrived incomplete, or cannot be written (is the disk full?)"; }
  # Any other copy may differ for a harmless reason, and is then replaced. A failed trial would end the run.
  if [ -z "$o_hash" ] || [ -z "$IS_EXACT" ]; then
    has_digest "$o_sha256"
  elif ! ends_with "$o_hash"; then
    rm -f -- "$PART"
    return 1
  fi
}

# Writes blocks into PART, each after a line with its length and offset, up to a length of 0.
read_changes() {
  frame want-changes "$I"
  while read -r length at; do
    [ "$length" != 0 ] || return 0
    dd bs=256K iflag=fullblock,count_bytes count="$length" oflag=seek_bytes seek="$at" conv=notrunc of="$PART" status=none || break
  done
  return 1
}

# has_digest SHA256: also syncs PART. Hashing it from the page cache while it's written to disk costs
# half as much as passing it through pipes on its way in.
has_digest() {
  sync -- "$PART" &
  got=$(digest <"$PART")
  wait $! || fail "\`$PART\` cannot be synced to disk" $?
  [ "$got" != "$1" ] || return 0
  rm -f -- "$PART"
  return 1
}

# ends_with HASH: also syncs PART. A trial restore compares a snapshot with its last 32 bytes, so those
# identify its content.
ends_with() {
  sync -- "$PART" || fail "\`$PART\` cannot be synced to disk" $?
  [ "$(tail -c 32 -- "$PART" | od -An -v -tx1 | tr -d ' \n')" = "$1" ]
}

# take_large DEST SHA256 SIZE MODE OWNER GROUP TRAILING_HASH [HEAD STAMP FILE...]: requests the missing
# part of a large file, or only how it differs from one of the FILEs. TRAILING_HASH is empty unless
# a trial restore verifies the file next.
take_large() {
  if is_there "$@"; then
    frame have "$I"
    found
    access "$1" "$4" "$5" "$6" keep
    return
  fi
  part_of "$1"
  own_part
  BYTES=0
  [ ! -f "$PART" ] || size_of "$PART"
  check_room $(($3 - BYTES)) "$1"
  if [ $# -gt 7 ] && take_own "$@"; then
    frame have "$I"
    wrote "$2" "$1"
    put "$PART" "$1" "$4" "$5" "$6"
    return
  fi
  offset=0 prefix=none
  if [ -f "$PART" ] && [ ! -L "$PART" ]; then
    offset=$(stat -c %s -- "$PART")
    if [ "$offset" -le "$3" ]; then prefix=$(digest <"$PART"); else offset=0; fi
  fi
  for codec in zstd gzip plain; do
    ! command -v "$codec" >/dev/null || break
  done
  frame want "$I" "$offset" "$prefix" "$codec"
  # The sender replies with its start position. `read` consumes no more than that line.
  read -r offset || fail "the connection ended inside \`$1\`"
  umask 077
  [ "$offset" != 0 ] || { rm -f -- "$PART"; : >"$PART" || fail "\`$PART\` cannot be written"; }
  if ! flushing "$PART" "$3" append_segments "$codec"; then
    free=$(stat -f -c %a -- "$PART")
    rm -f -- "$PART"
    [ "$free" -gt 256 ] || fail "\`$1\` cannot be written: the disk is full"
    fail "\`$1\` arrived damaged, or cannot be written"
  fi
  umask 022
  size=$(stat -c %s -- "$PART")
  [ "$size" = "$3" ] || fail "\`$1\` arrived incomplete: $size of $3 bytes"
  remove_on_failure "$PART"
  if [ -n "$7" ]; then ends_with "$7"; else has_digest "$2"; fi || fail "\`$1\` arrived damaged, or the file changed while it was sent"
  wrote "$2" "$1"
  put "$PART" "$1" "$4" "$5" "$6"
}
