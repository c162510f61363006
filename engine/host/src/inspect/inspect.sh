# shellcheck shell=sh disable=SC2154,SC2016,SC2086
# Tries what a running member needs, and what its next start needs. PID is its process, or 0 if it is
# down. CONFINED is set if it is in a container. NEXT_USER is the user that its UNIT names, if any.
#
# A test returns 0 if it passes, 1 if it fails, and anything else if it can't be made. It prints why.

# Fails if the process has ended.
read_account() {
  uid='' gid='' groups='' capabilities=0
  [ "$PID" != 0 ] || return 0
  while read -r key first rest; do
    case $key in
      Uid:) uid=$first ;;
      Gid:) gid=$first ;;
      Groups:) for group in $first $rest; do groups=$groups,$group; done ;;
      CapEff:) capabilities=$first ;;
    esac
  done 2>/dev/null <"/proc/$PID/status"
  [ -n "$uid" ]
}

# take_stamp PATH...: sets STAMP to a text that changes with the process, and with each of these paths.
# It is only ever compared for equality, and is empty if the host can't provide it.
take_stamp() {
  STAMP='' format='%d %i %s %f %u %g %Z %z'
  start_of "$PID" && read -r boot 2>/dev/null </proc/sys/kernel/random/boot_id || return 0
  found=$boot:$START: has_link=
  for path; do
    shift
    locate_file "$path"
    [ ! -L "$AT" ] || has_link=1
    if [ -e "$AT" ]; then found=$found+ && set -- "$@" "$AT"; else found=$found-; fi
  done
  files=$(stat -L -c "$format" -- "$@" && { [ -z "$has_link" ] || stat -c %i:%Z -- "$@"; }) || return 0
  # A question mark stands for a field that this `stat` doesn't know.
  case $files in '' | *'?'*) return 0 ;; esac
  STAMP=$found$NL$files
  frame stamp
  printf %s "$STAMP"
}

# PASSED is the STAMP from when some tests have passed.
is_as_passed() { [ -n "$STAMP" ] && [ "$STAMP" = "$PASSED" ]; }

# answer INDEX TEST...: prints the result with a single write, because tests run at the same time.
answer() {
  index=$1
  shift
  said=$("$@" 2>&1 </dev/null)
  printf '\n%s tested %s %s\n%.400s' "$N" "$index" "$?" "$said"
}

fails() { printf '%s' "$1" && exit 1; }
untestable() { printf '%s' "$1" && exit 2; }
needs_program() { command -v "$1" >/dev/null || untestable "the host has no \`$1\`"; }

# Sets AS to the command that runs another one with the rights of the process.
act_as_process() {
  AS=
  [ "$WHO" != "$uid" ] || return 0
  [ "$WHO" = 0 ] || untestable 'testing the files of its user needs `--become`'
  # CAP_DAC_OVERRIDE and CAP_DAC_READ_SEARCH.
  [ $((0x$capabilities & 6)) = 0 ] || return 0
  needs_program setpriv
  AS="setpriv --reuid $uid --regid $gid --groups $gid$groups"
}

# run_script_as SCRIPT ARGUMENT...: runs it with the rights of AS. Only other rights need another shell.
run_script_as() {
  script=$1
  shift
  if [ -n "$AS" ]; then $AS sh -c "$script" sh "$@"; else (eval "$script"); fi
}

act_as_next_user() {
  case $NEXT_USER in
    '' | "$uid") ;;
    *)
      next=$(id -u -- "$NEXT_USER" 2>/dev/null) || fails "its unit names the user $NEXT_USER, who doesn't exist"
      if [ "$next" != "$uid" ]; then
        uid=$next gid=$(id -g -- "$NEXT_USER") groups=,$(id -G -- "$NEXT_USER" | tr ' ' ,) capabilities=0
        for group in $(systemctl show -p Group -p SupplementaryGroups -- "$UNIT" | sed 's/^[A-Za-z]*=//'); do
          group=$(getent group "$group" | cut -d: -f3)
          groups=$groups${group:+,$group}
        done
      fi
      ;;
  esac
  act_as_process
}

# locate_file PATH: sets AT. A file that isn't on the host may be in the member's image.
locate_file() {
  AT=$1
  [ -e "$AT" ] || [ ! -e "/proc/$PID/root$AT" ] || AT=/proc/$PID/root$AT
}

# try_files BASE DATA_DIR WAL_DIR FILE...: the paths are below the working directory, whose name is BASE.
try_files() {
  run_script_as '
    base=$1 data=$2 log=$3
    shift 3
    lacks() { printf "etcd can\047t %s %s" "$1" "$base$2"; exit 9; }
    for file; do [ -r ".$file" ] || lacks read "$file"; done
    [ -n "$data" ] || exit 0
    data=${data%/}
    for dir in "$data" "$data/member" "$data/member/snap" ${log:+"$log"}; do
      [ -r ".$dir" ] && [ -w ".$dir" ] && [ -x ".$dir" ] || lacks "write in" "$dir"
    done
    [ -f ".$data/member/snap/db" ] && [ -s ".$data/member/snap/db" ] || lacks find "$data/member/snap/db"
    for file in ".$data/member/snap/db" ${log:+".$log"/*.wal}; do
      [ -r "$file" ] && [ -w "$file" ] || [ ! -e "$file" ] || lacks write "${file#.}"
    done
  ' "$@"
  case $? in 0) ;; 9) exit 1 ;; *) exit 2 ;; esac
}

# test_files DATA_DIR WAL_DIR FILE...: the first two may be empty.
test_files() {
  act_as_process
  data=$1 log=$2
  shift 2
  if [ -z "$CONFINED" ]; then
    # systemd may give the process other mounts than the host has.
    cd "/proc/$PID/root" 2>/dev/null || cd / || exit 2
    try_files '' "$data" "${log:-$data/member/wal}" "$@"
    return
  fi
  for file; do
    locate_file "$file"
    # A link may only lead somewhere within the container.
    [ ! -L "$AT" ] || continue
    cd "${AT%/*}/" 2>/dev/null || untestable "$file isn't on the host"
    try_files "${file%/*}" '' '' "/${file##*/}"
  done
  [ -n "$data" ] || return 0
  locate_file "$data/member"
  { [ -e "$AT" ] && cd "${AT%/*}"; } || untestable "$data isn't on the host"
  if [ -n "$log" ]; then log=; else log=/member/wal; fi
  try_files "$data" / "$log"
}

test_start_files() {
  act_as_next_user
  test_files "$@"
}

# test_parents DIR...: the directories above a data directory, the highest first. A run creates those
# that are missing.
test_parents() {
  act_as_next_user
  run_script_as '
    for dir; do
      [ -x "$dir" ] || [ ! -e "$dir" ] || { printf "etcd\047s user can\047t enter %s" "$dir"; exit 9; }
    done
  ' "$@"
  case $? in 0) ;; 9) exit 1 ;; *) exit 2 ;; esac
}

# Tests the unit as it is on the disk. Complaints about other units don't count.
test_unit() {
  needs_program systemd-analyze
  set -- timeout 10 systemd-analyze --man=no verify -- "$UNIT"
  # It writes to /tmp, so it gets its own. The unit may need the real one, so only a success counts.
  unshare --mount sh -c 'mount -n -t tmpfs tmpfs /tmp && exec "$@"' verify "$@" >/dev/null 2>&1 && return 0
  said=$("$@" 2>&1) && return 0
  why=$(printf '%s\n' "$said" | grep -F -- "$UNIT" | grep -vi 'ignoring' | head -n 1)
  # It doesn't see a unit that a generator makes, as for a script in /etc/init.d.
  for generated in /run/systemd/generator*/"$UNIT"; do [ ! -e "$generated" ] || why=; done
  { [ -n "$why" ] && [ "$WHO" = 0 ]; } || untestable "\`systemd-analyze verify $UNIT\` fails"
  fails "systemd wouldn't start it: $why"
}

# test_program PATH FLAG...: etcd ignores a variable that it doesn't know, but not such a flag.
test_program() {
  program=$1
  shift
  act_as_next_user
  locate_file "$program"
  # A shell would run a file of an unknown format as a script, which systemd doesn't.
  { [ -r "$AT" ] && is_binary "$AT"; } || case $(head -c 4 -- "$AT" 2>/dev/null | tr -d '\0') in
    ?ELF) [ ! -x "$AT" ] || untestable "$program is a snap" ;;
    '#!'*) untestable "$program is a script" ;;
    *) fails "$program isn't a program" ;;
  esac
  while :; do
    # setpriv keeps root's rights until it has started a program, so that must not be etcd.
    said=$($AS timeout 10 "$AT" --version "$@" 2>&1)
    case $?:$said in
      0:*'etcd Version'*) return 0 ;;
      124:* | *UNSUPPORTED_ARCH*) untestable "$program doesn't print its version" ;;
    esac
    said=${said%%"$NL"*} count=$#
    unknown=${said#flag provided but not defined: }
    for flag; do
      shift
      [ "${flag%%=*}" = "-$unknown" ] || set -- "$@" "$flag"
    done
    [ $# != "$count" ] || fails "$program doesn't run as etcd: $said"
    case $(systemctl show -p ExecStart -- "$UNIT") in *[-\ ]"$unknown"[=\ ]*) fails "$program has no flag -$unknown" ;; esac
  done
}

# test_handshake PEER ENDPOINT CERTIFICATE KEY: etcd checks the address in a peer's certificate after the
# handshake, so only an answer shows that it accepts it. `-CAfile` makes openssl send the file's chain.
# The request lacks its `Host`, because etcd keeps the connection open for seconds after a valid one.
test_handshake() {
  needs_program openssl
  locate_file "$3"
  chain=$AT
  locate_file "$4"
  said=$(printf 'GET /version HTTP/1.1\r\n\r\n' |
    timeout 3 openssl s_client -quiet -connect "$2" -cert "$chain" -CAfile "$chain" -key "$AT" -pass pass: 2>&1)
  case $?:$said in
    *HTTP/1.*) return 0 ;;
    124:*) ;;
    *depth=*) fails "$3 is refused by the etcd that runs on $1" ;;
  esac
  untestable "openssl completes no handshake with its peers"
}
