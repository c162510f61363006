# Reads a host's addresses and ports, and tries connections.

# card INDEX ADDRESS: the interface with that address (or with the first address of a name), and its
# speed if it's a physical card.
# Frames: `card INDEX`, with a line `NAME MBIT`.
card() {
  command -v ip >/dev/null || return 0
  index=$1 address=$2
  case $address in
    *:*) ;;
    *[!0-9.]*)
      address=$(getent ahosts "$address" 2>/dev/null | head -n 1)
      address=${address%% *}
      ;;
  esac
  [ -n "$address" ] || return 0
  # shellcheck disable=SC2046 # Numbers and names of the kernel's.
  set -- $(ip -o addr show to "$address" 2>/dev/null | head -n 1)
  [ -n "$2" ] || return 0
  name=$2 looks=4
  set -- "/sys/class/net/$name"
  # For a VLAN or a bridge, use the card below it.
  while [ "$looks" -gt 0 ] && [ ! -e "$1/device" ] && [ ! -d "$1/bonding" ]; do
    looks=$((looks - 1))
    set -- "$1"/lower_*
    [ -e "$1" ] || break
  done
  speed=
  if [ -e "$1/device" ] || [ -d "$1/bonding" ]; then speed=$(cat "$1/speed" 2>/dev/null); fi
  frame card "$index"
  printf '%s %s\n' "$name" "$speed"
}

# The program that bash runs to connect to ADDRESS PORT. Of the tools that every host has, only bash
# can open sockets. A closed port answers with a reset. bash reports a firewall's ICMP error in the
# same way, but the kernel counts those. It also counts ICMP errors of other connections, so the
# attempt is repeated.
DIAL='
unreachables() {
  local at all names=() words
  count=0
  while read -ra words; do
    [[ ${words[0]} = Icmp: ]] || continue
    for at in "${!names[@]}"; do [[ ${names[at]} != InDestUnreachs ]] || count=${words[at]}; done
    names=("${words[@]}")
  done </proc/net/snmp
  [[ ! -r /proc/net/snmp6 ]] || read -rd "" all </proc/net/snmp6
  [[ ! $all =~ Icmp6InDestUnreachs[[:space:]]+([0-9]+) ]] || count=$((count + BASH_REMATCH[1]))
}
for try in 1 2 3; do
  unreachables
  before=$count
  said=$(exec 2>&1 3<"/dev/tcp/$1/$2") && exit 0
  [[ $said = *"Connection refused"* ]] || { printf "%s" "$said"; exit 1; }
  unreachables
  [[ $count != "$before" ]] || exit 3
  printf "icmp "
done
exit 4
'

# connects LIMIT INDEX ADDRESS PORT...: tries all connections at the same time.
# Frames: `connects-none` if the host lacks the programs for that.
connects() {
  limit=$1
  shift
  if ! command -v bash >/dev/null || ! command -v timeout >/dev/null; then
    frame connects-none
    return 0
  fi
  while [ $# -gt 0 ]; do
    connect "$1" "$2" "$3" &
    shift 3
  done
  wait
}

# connect INDEX ADDRESS PORT: the exit status, and bash's message. Printed with a single write,
# because several of these run at the same time.
# Frames: `connect INDEX STATUS`.
connect() {
  said=$(timeout "$limit" bash -c "$DIAL" dial "$2" "$3" 2>&1 </dev/null)
  dialed=$?
  # A name server that doesn't answer looks like a firewall that drops packets.
  case $dialed:$2 in
    *:*:*) ;;
    1:*[a-zA-Z]* | 124:*[a-zA-Z]*)
      timeout "$limit" getent ahosts "$2" >/dev/null 2>&1
      case $? in 2 | 124) dialed=5 ;; esac
      ;;
  esac
  printf '\n%s connect %s %s\n%s' "$N" "$1" "$dialed" "$said"
}

# routes LIMIT INDEX ADDRESS PORT...: measures the way to all endpoints at the same time.
routes() {
  limit=$1
  shift
  while [ $# -gt 0 ]; do
    route_to "$1" "$2" "$3" &
    shift 3
  done
  wait
}

# route_to INDEX ADDRESS PORT: a closed port answers as fast as an open one.
# Frames: `route INDEX`, with the resolved address, its route, and the time of each attempt.
route_to() {
  r_address=$(timeout "$limit" getent ahosts "$2" 2>/dev/null | sed -n '1s/ .*//p')
  r_address=${r_address:-$2}
  r_route=$(ip -o route get "$r_address" 2>/dev/null)
  r_times=$(timeout "$limit" bash -c 'TIMEFORMAT="took %3R"; for try in 1 2 3; do time (: 3<"/dev/tcp/$1/$2"); done' dial "$r_address" "$3" 2>&1 </dev/null)
  printf '\n%s route %s\nresolved %s %s\n%s' "$N" "$1" "$r_address" "$r_route" "$r_times"
}

# Frames: `ss` with the output of that program, or else `proc-net` with lines of /proc/net/tcp.
listeners() {
  # Old versions of ss can't leave out the header.
  if sockets=$(ss -ltnp 2>/dev/null); then
    frame ss
    printf '%s\n' "$sockets"
  else
    frame proc-net
    grep -h ' 0A ' /proc/net/tcp /proc/net/tcp6
  fi
}

# Prints the host's IPv4 addresses, and its IPv6 addresses as 32 digits, unless programs may listen
# on any address.
# Frames: `addresses`.
addresses() {
  for file in /proc/sys/net/ipv4/ip_nonlocal_bind /proc/sys/net/ipv6/ip_nonlocal_bind; do
    any=0
    [ ! -r "$file" ] || read -r any <"$file"
    [ "$any" != 1 ] || return 0
  done
  [ -r /proc/net/fib_trie ] || return 0
  frame addresses
  sed -n -e '/|-- /{s/.*-- //;h;}' -e '\,/32 host LOCAL,{g;p;}' /proc/net/fib_trie
  [ ! -r /proc/net/if_inet6 ] || while read -r address _; do printf '%s\n' "$address"; done </proc/net/if_inet6
}
