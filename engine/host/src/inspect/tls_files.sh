# shellcheck shell=sh disable=SC2154,SC2016
# Tests certificates and keys as Go reads them, for inspect.sh. openssl accepts more, such as DER and a
# byte order mark, so it only gets the PEM blocks that Go would find. Nothing of a key leaves the host.

# read_pem PATH: sets BLOCKS to the file's PEM blocks without their headers. A line `?` stands for each
# block that Go skips.
read_pem() {
  locate_file "$1"
  [ -r "$AT" ] || untestable "$1 can't be read"
  BLOCKS=$(sed -nE -e 's/[ \t\r]+$//' -e '/^-----BEGIN .*-----$/{h;d;}' -e '/^-----END /!{/:/d;s/[ \t]//g;H;d;}' -e 'H;s/.*//;x' \
    -e '\,^-----BEGIN [ -~]*-----\n[A-Za-z0-9+/=\n]*-----END [ -~]*-----$,!s/.*/?/' -e p -- "$AT") || untestable "$1 can't be read"
  HAS_SKIPPED=
  case $NL$BLOCKS$NL in *"$NL?$NL"*) HAS_SKIPPED=1 ;; esac
}

# Moves the first of BLOCKS to BLOCK, and sets TYPE and BODY. Fails if there is none.
next_block() {
  case $BLOCKS in *'-----BEGIN '*) ;; *) return 1 ;; esac
  BLOCKS=${BLOCKS#*-----BEGIN }
  TYPE=${BLOCKS%%-----*} BLOCKS=${BLOCKS#*-----}
  BODY=${BLOCKS%%-----END *}
  BLOCK="-----BEGIN $TYPE-----$BODY-----END $TYPE-----"
  case $BLOCKS$NL in "$BODY-----END $TYPE-----$NL"*) return 0 ;; esac
  HAS_SKIPPED=1
  next_block
}

# first_block PATH PATTERN WHAT: sets BLOCK to the first block whose type matches.
first_block() {
  read_pem "$1"
  while next_block; do
    # shellcheck disable=SC2254
    case $TYPE in $2) return 0 ;; esac
  done
  lacks_block "$1" "$3"
}

lacks_block() { fails "$1 has no $2 that etcd can read: it must be complete PEM text, without indentation or a byte order mark"; }

# Otherwise openssl reads all of the system's CAs first, which takes most of its time.
bare_openssl() { SSL_CERT_FILE=/dev/null SSL_CERT_DIR=/dev/null openssl "$@" 2>/dev/null; }

# test_pair CERTIFICATE KEY
test_pair() {
  first_block "$1" CERTIFICATE certificate
  leaf=$BLOCK own_files=$own_files$NL$AT
  first_block "$2" '*PRIVATE KEY' 'private key'
  [ "$TYPE" != 'ENCRYPTED PRIVATE KEY' ] || fails "$2 is encrypted, and etcd has no passphrase"
  [ -n "$has_openssl" ] || return 0
  described=$(printf '%s\n' "$leaf" | bare_openssl x509 -noout -pubkey -text) || lacks_block "$1" certificate
  case $described in
    *'Key Algorithm: rsaEncryption'* | *'Key Algorithm: ED25519'* | *'OID: prime256v1'* | *'OID: secp384r1'* | *'OID: secp521r1'*) ;;
    *) fails "$1 has a kind of key that etcd can't use: use RSA, Ed25519, or the named curve P-256, P-384 or P-521" ;;
  esac
  # Go tries each encoding of a key, whatever the block's type says.
  for type in "$TYPE" 'PRIVATE KEY' 'RSA PRIVATE KEY' 'EC PRIVATE KEY' ''; do
    [ -n "$type" ] || fails "$2 is encrypted or corrupt, so etcd can't read it"
    ! public=$(printf '%s\n' "-----BEGIN $type-----$BODY-----END $type-----" | bare_openssl pkey -pubout -passin pass:) || break
  done
  case $described in *"$public"*) ;; *) fails "$2 isn't the key of $1" ;; esac
}

# test_ca PATH: etcd parses every block as a certificate, whatever its type is.
test_ca() {
  read_pem "$1"
  bundle=
  while next_block; do
    case $TYPE in *KEY | *CRL | *PARAMETERS | *REQUEST | PKCS7) fails "$1 also contains a block \`$TYPE\`, but etcd only accepts certificates there" ;; esac
    BLOCK="-----BEGIN CERTIFICATE-----$BODY-----END CERTIFICATE-----"
    if [ "$TYPE" = 'TRUSTED CERTIFICATE' ] && [ -n "$has_openssl" ] && [ "$(printf '%s\n' "$BLOCK" | bare_openssl x509)" != "$BLOCK" ]; then
      fails "$1 has OpenSSL's trust settings, which etcd can't read"
    fi
    bundle=$bundle$BLOCK$NL
  done
  [ -n "$bundle" ] || lacks_block "$1" certificate
  [ -n "$has_openssl" ] || return 0
  printf %s "$bundle" | bare_openssl crl2pkcs7 -nocrl -certfile /dev/stdin >/dev/null || fails "$1 has a corrupt certificate"
  [ -n "$HAS_SKIPPED" ] || return 0
  # Whether clients need the skipped CA is unknown. The member's own certificates show the usual case.
  doubt="etcd skips a certificate in $1, because of a byte order mark or a malformed line"
  (
    set -f
    IFS=$NL
    for file in $own_files; do
      ! printf %s "$bundle" | bare_openssl verify -partial_chain -CAfile /dev/stdin -untrusted "$file" "$file" >/dev/null || exit 0
    done
    exit 1
  ) || fails "$doubt"
}

# find_loader PROGRAM FILES: opens the etcd of the next start as descriptor 9, and sets `godebug` to that
# start's GODEBUG. PROGRAM is the unit's, and FILES define the start, one on each line. Fails if etcd is part
# of another program, as in k3s.
find_loader() {
  process_name=
  read -r process_name 2>/dev/null <"/proc/$PID/comm"
  locate_file "$1"
  if [ ! -r "$AT" ] || ! is_binary "$AT"; then
    AT=/proc/$PID/exe
    [ "$process_name" = etcd ] || return 1
  fi
  [ -r "$AT" ] || untestable 'letting etcd load its certificates needs `--become`'
  exec 9<"$AT"
  godebug=$(
    set -f
    IFS=$NL
    # shellcheck disable=SC2086 # It is split into lines.
    if [ -n "$2" ]; then cat -- $2; else tr '\0' '\n' <"/proc/$PID/environ"; fi 2>/dev/null |
      sed -n 's/^[^#]*GODEBUG=[^a-z]\{0,1\}\([a-z0-9=,]*\).*/:\1/p'
  )
  # The last value counts, even if it's empty.
  godebug=${godebug##*:}
  AS=
  [ "$WHO" != 0 ] || act_as_next_user
  # A file that already runs as etcd is only asked for its version if it fails to load a certificate.
  # shellcheck disable=SC3013 # dash, bash and BusyBox all have it.
  { [ "$process_name" = etcd ] && [ "$AT" -ef "/proc/$PID/exe" ]; } || check_loader
}

check_loader() {
  case $($AS timeout 10 /proc/self/fd/9 --version 2>&1) in
    'etcd Version'*) ;;
    *) untestable "its etcd doesn't run here, so it can't load its certificates" ;;
  esac
}

# try_loading NAME CERTIFICATE KEY [CA]: etcd loads the files of its peer listener first. It then exits,
# because it can't create its client socket in /proc, and so it never gets to a data directory. Run through a
# descriptor, it has another name, so that nobody takes it for a member.
try_loading() {
  said=$(
    locate_file "$2" && exec 6<"$AT" && locate_file "$3" && exec 7<"$AT" && locate_file "${4:-$2}" && exec 8<"$AT" && cd /proc &&
      $AS timeout 10 env -i GODEBUG="$godebug" /proc/self/fd/9 --data-dir=/proc/none --listen-peer-urls=https://127.0.0.1:0 \
        --listen-client-urls=unix://none:0 --advertise-client-urls=http://127.0.0.1:1 --peer-cert-file=/proc/self/fd/6 \
        --peer-key-file=/proc/self/fd/7 ${4:+--peer-trusted-ca-file=/proc/self/fd/8} 2>&1
  )
  case $said in *'listen unix '*) return 0 ;; esac
  check_loader
  why=$(printf '%s\n' "$said" | grep -oE '(x509|tls|asn1): ([^"\]|\\.)*' | tail -n 1)
  [ -n "$why" ] || untestable "etcd ends before it has loaded $1"
  # The error names no file. The CA is only at fault if the pair loads without it.
  [ -z "$4" ] || (try_loading "$2" "$2" "$3") || exit
  fails "etcd can't load $1: $why"
}

# test_loading CERTIFICATE KEY...: which certificates Go refuses depends on the Go that etcd was built
# with, and on how it was built. So only that etcd can tell.
test_loading() {
  certificate='' key=''
  while [ $# -gt 0 ]; do
    if [ -n "$2" ]; then
      certificate=$1 key=$2
      # If a CA follows, the same start of etcd loads both.
      { [ $# -gt 2 ] && [ -z "$4" ]; } || try_loading "$1" "$1" "$2"
    elif [ -n "$key" ]; then
      try_loading "$1" "$certificate" "$key" "$1"
    fi
    shift 2
  done
}

test_formats() {
  while [ $# -gt 0 ]; do
    if [ -n "$2" ]; then test_pair "$1" "$2"; else test_ca "$1"; fi
    shift 2
  done
}

# test_keys PROGRAM FILES CERTIFICATE KEY...: a CA has no key. The CAs come last. See `find_loader`.
test_keys() {
  has_openssl=$(command -v openssl) own_files='' doubt='' program=$1 definition=$2
  shift 2
  test_formats "$@"
  if find_loader "$program" "$definition"; then test_loading "$@"; fi
  needs_program openssl
  [ -z "$doubt" ] || untestable "$doubt"
}
