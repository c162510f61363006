# Reads the state of a host. Nothing in this file, or in what is sent with it, writes anything: no
# files, no redirections except to /dev/null, no changes to services. Only a runbook's own programs
# (own_program.sh) can't be vouched for.

# base BOOT_ID CORES COREUTILS SYSTEMD: what an earlier probe of this command has read, or empty words.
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
  known_coreutils=$3 known_systemd=$4 tool_prints=
  frame base
  printf '%s\n' "$machine" "$boot" "$name" "${arch:-$(uname -m)}" "${2:-$(nproc)}" "$memory" "$user" "$systemd" "$kernel"
  frame os
  [ ! -r /etc/os-release ] || while IFS= read -r os_line; do
    case $os_line in ID=* | VERSION_ID=*) printf '%s\n' "$os_line" ;; esac
  done </etc/os-release
}

# is_hidden PATH: whether it's below a directory that the user can't enter, and so may exist.
is_hidden() {
  [ "$WHO" != 0 ] && [ ! -e "$1" ] || return 1
  above=$1
  while [ ! -e "$above" ]; do
    [ ! -L "$above" ] || case $(stat -L -- "$above" 2>&1) in *'Permission denied') return 0 ;; esac
    case $above in /*/*) above=${above%/*} ;; *) return 1 ;; esac
  done
  [ -d "$above" ] && [ ! -x "$above" ]
}

is_denied() { if [ -e "$1" ]; then [ ! -r "$1" ]; else is_hidden "$1"; fi; }

# tell_denied PATH [TAG [INDEX]]: reports the path if the user isn't allowed to read it.
tell_denied() {
  is_denied "$1" || return 1
  frame "${2:-denied}${3:+ $3}"
  printf '%s' "$1"
}

# stats PATH...: for each path that exists, its facts and its name, each followed by a NUL.
stats() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    if [ ! -d "$path" ]; then
      tell_denied "$path"
    elif [ -L "$path" ]; then
      frame linked-dir
      printf %s "$path"
    fi
    if [ -e "$path" ] || [ -L "$path" ]; then set -- "$@" "$path"; fi
  done
  frame stats
  [ $# = 0 ] || stat --printf='%f %u %U %g %G %s %Y %m\0%n\0' -- "$@"
}

# targets PATH...: where the paths lead that are symbolic links. Prints their number, then all names,
# then all targets, each followed by a NUL.
targets() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    [ ! -L "$path" ] || set -- "$@" "$path"
  done
  [ $# -gt 0 ] || return 0
  frame targets "$#"
  printf '%s\0' "$@"
  readlink -z -- "$@"
}

hashes() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    if [ -f "$path" ] && [ ! -L "$path" ] && [ -r "$path" ]; then set -- "$@" "$path"; fi
  done
  frame hashes
  [ $# = 0 ] || sha256sum -- "$@"
}

# contents LIMIT INDEX PATH INDEX PATH...: prints up to LIMIT bytes of each file, one after another.
# The frame's head lists the indexes of the files that are included.
contents() {
  limit=$1 count=$(($# / 2)) there=''
  shift
  while [ "$count" -gt 0 ]; do
    index=$1 path=$2
    shift 2
    count=$((count - 1))
    if [ -f "$path" ] && [ ! -L "$path" ] && [ -r "$path" ]; then
      set -- "$@" "$path"
      there="$there $index"
    fi
  done
  [ $# -gt 0 ] || return 0
  # shellcheck disable=SC2086 # Indices are ours.
  frame contents $there
  head -q -c "$limit" -- "$@"
}

# names INDEX PATH: up to 64 names in a directory.
names() {
  if [ ! -d "$2" ]; then
    path=$2
    while [ "${path%/*}" != "$path" ] && [ ! -e "$path" ] && [ ! -L "$path" ]; do path=${path%/*}; done
    if [ -L "$path" ] && [ ! -e "$path" ]; then
      frame broken-link "$1"
      printf %s "$path"
    elif [ -e "$path" ] && [ ! -d "$path" ]; then
      frame not-a-dir "$1"
      printf %s "$path"
    fi
    return 0
  fi
  frame names "$1"
  seen=0
  for entry in "$2"/* "$2"/.[!.]* "$2"/..?*; do
    [ -e "$entry" ] || [ -L "$entry" ] || continue
    printf '%s\0' "${entry##*/}"
    seen=$((seen + 1))
    [ "$seen" -lt 64 ] || break
  done
}

disks() {
  count=$#
  while [ "$count" -gt 0 ]; do
    path=$1
    shift
    count=$((count - 1))
    while [ -n "$path" ] && [ ! -e "$path" ]; do path=${path%/*}; done
    set -- "$@" "${path:-/}"
  done
  frame disks
  df -B1 --output=avail,size,target -- "$@"
}

# media INDEX PATH: the disks below a path's file system. File systems without their own device
# (tmpfs, btrfs, overlay) report none.
media() {
  path=$2
  while [ -n "$path" ] && [ ! -e "$path" ]; do path=${path%/*}; done
  number=$(stat -L -c %d -- "${path:-/}") || return 0
  frame media "$1"
  disk_below "/sys/dev/block/$((number / 256 % 4096)):$((number % 256 + number / 1048576 * 256))"
}

# disk_below DEVICE: its name, and whether it rotates. For stacked devices (LVM, RAID, dm-crypt),
# the disks at the bottom.
disk_below() {
  [ -e "$1" ] || return 0
  device=$(readlink -f -- "$1")
  # The disk that contains the partition.
  [ ! -e "$device/partition" ] || device=${device%/*}
  set -- "$device"/slaves/*
  if [ -e "$1" ]; then
    for below; do disk_below "$below"; done
    return 0
  fi
  spins=
  [ ! -r "$device/queue/rotational" ] || read -r spins <"$device/queue/rotational"
  printf '%s %s\n' "${device##*/}" "$spins"
}

# card INDEX ADDRESS: the interface with that address (or with the first address of a name), and its
# speed if it's a physical card.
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
route_to() {
  r_address=$(timeout "$limit" getent ahosts "$2" 2>/dev/null | sed -n '1s/ .*//p')
  r_address=${r_address:-$2}
  r_route=$(ip -o route get "$r_address" 2>/dev/null)
  r_times=$(timeout "$limit" bash -c 'TIMEFORMAT="took %3R"; for try in 1 2 3; do time (: 3<"/dev/tcp/$1/$2"); done' dial "$r_address" "$3" 2>&1 </dev/null)
  printf '\n%s route %s\nresolved %s %s\n%s' "$N" "$1" "$r_address" "$r_route" "$r_times"
}

# api_server LIMIT MANIFEST UNIT: prints how the API server is started. The control host keeps only
# its etcd endpoints and the paths of its files.
api_server() {
  if [ -f "$2" ] && [ -r "$2" ]; then
    frame api-manifest
    head -c "$1" -- "$2"
  elif [ -e "$2" ] || is_hidden "$2"; then
    frame api-unreadable
  else
    frame api-unit
    [ "$systemd" = 0 ] || systemctl show -p LoadState -p ExecStart -- "$3.service"
  fi
}

# measured RUN: the result of that run's `measure-disk`.
measured() {
  state
  [ -f "$S/runs/$1/fsync" ] && [ -r "$S/runs/$1/fsync" ] || return 0
  frame fsync
  head -c 65536 -- "$S/runs/$1/fsync"
}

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

units() {
  [ "$systemd" = 1 ] || return 0
  shown=$(systemctl show -p LoadState -p ActiveState -p MainPID -p NRestarts -p FragmentPath -p DropInPaths \
    -p NeedDaemonReload -p CanReload -p User -p DynamicUser -p Environment -p EnvironmentFiles -p ExecStart -- "$@")
  case $shown in *EnvironmentFile*) shown=$(printf '%s\n' "$shown" | one_file_per_line) ;; esac
  frame units
  printf '%s\n' "$shown"
  # is-enabled reads the files. systemd's own state may be from before its last reload.
  frame at-boot
  for unit; do printf '%s\n' "$(systemctl is-enabled -- "$unit" 2>/dev/null)"; done
  case $shown in *'argv[]='*etcd*) settings_files; removed_files ;; esac
  case $shown in *NeedDaemonReload=yes*) unloaded_files "$@" ;; esac
  addresses
}

# unloaded_files UNIT...: for each unit that has changed on disk, prints its index and the files that
# may have. Each reload creates the generators' directory again.
unloaded_files() {
  index=-1
  for unit; do
    index=$((index + 1))
    [ "$(systemctl show -p NeedDaemonReload -- "$unit")" = NeedDaemonReload=yes ] || continue
    files=$({
      systemctl show -p FragmentPath -p DropInPaths -- "$unit" | sed 's/^[A-Za-z]*=//' | tr ' ' '\n'
      for file in /etc/systemd/system/"$unit" /etc/systemd/system/"$unit".d/*.conf; do
        [ ! -e "$file" ] || printf '%s\n' "$file"
      done
    } | sed '/^$/d' | sort -u)
    newer=$(printf '%s\n' "$files" | while IFS= read -r file; do
      if [ ! -e "$file" ] || [ "$file" -nt /run/systemd/generator ]; then printf '%s\n' "$file"; fi
    done)
    # After any unit was enabled or disabled, newer versions of systemd say it of all units.
    if [ "$(systemctl show -p NeedDaemonReload basic.target)" = NeedDaemonReload=yes ]; then
      [ -d /run/systemd/generator ] && [ -n "$newer" ] || continue
    fi
    frame unloaded-files "$index"
    printf '%s' "${newer:-$files}"
  done
}

# Prints the host's IPv4 addresses, and its IPv6 addresses as 32 digits, unless programs may listen
# on any address.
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

# Copies the output of `systemctl show`, with a line `EnvironmentFiles=` for each file that a pattern
# matches, in systemd's order. Before version 238, the lines start with `EnvironmentFile=`.
one_file_per_line() {
  while IFS= read -r line; do
    case $line in
      EnvironmentFile=/*' (ignore_errors='* | EnvironmentFiles=/*' (ignore_errors='*) ;;
      *) printf '%s\n' "$line" && continue ;;
    esac
    pattern=${line#*=} optional=${line##*=} IFS=
    pattern=${pattern% (ignore_errors=*}
    for file in $pattern; do
      # An optional pattern without a match names no file that could be created.
      case $optional$file in yes*[*?[]*) [ -e "$file" ] || is_denied "${file%/*}" || continue ;; esac
      printf 'EnvironmentFiles=%s (ignore_errors=%s\n' "$file" "$optional"
    done
  done
}

# versions: of the programs whose age decides whether a host can be changed.
versions() {
  frame coreutils
  printf '%s\n' "${known_coreutils:-$(stat --version 2>/dev/null)}"
  [ "$systemd" = 1 ] || return 0
  frame systemd
  printf '%s\n' "${known_systemd:-$(systemctl --version)}"
}

# Prints the unit files and programs that systemd knows, but that no longer exist.
removed_files() {
  # Other users may not see them.
  [ "$WHO" = 0 ] || return 0
  printf '%s\n' "$shown" | while IFS= read -r file; do
    case $file in
      FragmentPath=/*) file=${file#*=} ;;
      'ExecStart={ path=/'*) file=${file#*path=} && file=${file%% ; *} ;;
      *) continue ;;
    esac
    [ ! -e "$file" ] || continue
    frame removed-file
    printf '%s' "$file"
  done
}

# find_manifest NAME: sets manifest to the manifest of a static pod, in the kubelet's directory or
# where a run moved it, and manifests to the kubelet's directory.
find_manifest() {
  [ -d /etc/kubernetes ] || return 1
  manifests=$(sed -n 's/^staticPodPath: *"\{0,1\}\([^" ]*\).*/\1/p' /var/lib/kubelet/config.yaml 2>/dev/null)
  manifests=${manifests:-/etc/kubernetes/manifests} manifest=
  # Run names start with the time, so the last one is the newest.
  for found in "$manifests".runbook-*/"$1.yaml" "$manifests/$1.yaml"; do
    [ ! -f "$found" ] || [ ! -r "$found" ] || manifest=$found
  done
  [ -n "$manifest" ] || find_manifest_by_content "$1"
}

# The kubelet runs every file in its directory, whatever its name.
find_manifest_by_content() {
  manifest=$(grep -lsxE "  name: [\"']?$1[\"']?" -- "$manifests".runbook-*/* "$manifests"/* | tail -n 1)
  [ -z "$manifest" ] || return 0
  [ "$1" = etcd ] || return 1
  # A pod with another name is the member only if no other manifest could be.
  manifest=$(grep -ls -e --listen-peer-urls -e ETCD_LISTEN_PEER_URLS -- "$manifests"/*)
  [ -n "$manifest" ] || manifest=$(grep -ls -e --listen-peer-urls -e ETCD_LISTEN_PEER_URLS -- "$manifests".runbook-*/* | tail -n 1)
  case $manifest in '' | *"$NL"*) manifest= ;; *) [ -z "$(moved_manifests etcd)" ] || manifest= ;; esac
  [ -n "$manifest" ]
}

# Prints the kubelet's directory, the manifest's path, and its mode and owner, on a line each, and then
# the manifest.
tell_manifest() {
  printf '%s\n' "$manifests" "$manifest" "$(stat -c '%a %U %G' -- "$manifest")"
  head -c 65536 -- "$manifest"
}

# static_pods NAME...: prints the manifests of static pods with these names. The frame has the index
# of the name.
static_pods() {
  index=0
  for name; do
    if find_manifest "$name"; then
      frame static-pod "$index"
      tell_manifest
      # The kubelet also reads files such as etcd.yaml.bak.
      for file in "$manifests"/*; do
        [ "${file##*/}" != "${manifest##*/}" ] && [ -f "$file" ] && grep -qsF -e "$name" -- "$file" || continue
        frame other-manifest "$index"
        printf '%s\n' "$file"
        head -c 65536 -- "$file"
      done
    elif [ -d /etc/kubernetes ]; then
      tell_denied "$manifests/$name.yaml" unreadable-manifest "$index" || tell_moved_manifests "$name"
    fi
    [ "$name" != etcd ] || { moved_control_plane; installation_trace; }
    index=$((index + 1))
  done
  if [ -d /etc/kubernetes ] && systemctl -q is-active kubelet 2>/dev/null; then
    frame kubelet
    printf '%s' "$manifests"
    node_name
  fi
}

# Prints the name under which the kubelet registers, if its command line can be read.
node_name() {
  node=$(kubelet_node) || return 0
  frame node-name
  printf %s "$node"
}

# Prints the units, their drop-ins, and the files from which they read settings.
settings_files() {
  printf '%s\n' "$shown" | sed -n -e 's/^FragmentPath=//p' -e '/^DropInPaths=/{s///;y/ /\n/;p;}' \
    -e 's/^EnvironmentFiles=\(.*\) (ignore_errors=[a-z]*)$/\1/p' -e 's/^Environment=.*ETCD_CONFIG_FILE=\([^ "]*\).*/\1/p' \
    -e 's/^ExecStart=.*[ -]-config-file[= ]["'\'']\{0,1\}\([^ ;"'\'']*\).*/\1/p' | while IFS= read -r file; do
    ! tell_denied "$file" unreadable-file || continue
    [ -f "$file" ] || continue
    frame settings-file
    printf '%s\n' "$file"
    head -c 65536 -- "$file"
  done
}

# plain_process INDEX RUN_DIR UNIT
plain_process() {
  pid= start= running=0 there=0
  [ ! -d "$2" ] || there=1
  if [ -r "$2/$3.pid" ] && read -r pid start <"$2/$3.pid" && [ -n "$start" ] && alive "$pid" "$start"; then running=1; fi
  tell_denied "$2/$3.pid"
  frame process "$1" "$there" "$running" "${pid:-0}"
}

# find_tool NAME DIR...: sets at to the first tool of that name, and print to a fingerprint of its
# file. The tools of a static pod are in its image.
find_tool() {
  tool=$1
  shift
  ! { find_manifest etcd || find_moved_manifest etcd; } || ! find_in_images || return 0
  for dir; do
    at=$dir/$tool
    ! is_tool || return 0
  done
  return 1
}

# A host may have images of several versions, so the tag in the manifest decides.
find_in_images() {
  tag=$(sed -n -e '/^ *#/d' -e 's/^.*image"\{0,1\}: *[^ @]*etcd[^ @]*:v\{0,1\}\([0-9]*\.[0-9]*\.[0-9]*\).*/\1/p' -- "$manifest" | head -n 1)
  at=$(image_tool "$tool" "$tag")
  is_tool
}

is_tool() {
  [ -f "$at" ] && [ -x "$at" ] || return
  case $tool_prints in
    *"$NL$at	"*) print=${tool_prints#*"$NL$at	"} && print=${print%%"$NL"*} ;;
    *) print=$(stat -L -c '%i %s %Y' -- "$at") ;;
  esac
}

# stat_tools DIR...: reads the fingerprints for `is_tool` with one program.
stat_tools() {
  for dir; do
    shift
    for tool in etcd etcdctl etcdutl; do [ ! -x "$dir/$tool" ] || set -- "$@" "$dir/$tool"; done
  done
  [ $# = 0 ] || tool_prints=$NL$(stat -L -c '%n	%i %s %Y' -- "$@")
}

# tell_tool ABILITIES VERSION: reports a tool. ABILITIES is empty if the tool wasn't run because its
# file hasn't changed; otherwise it's `f`, with `r` if it can restore and `b` if it can bump
# revisions. Printed with a single write, because several of these may run at the same time.
tell_tool() { printf '\n%s tool\n%s\n%s\n%s\n%s\n%s' "$N" "$tool" "$print" "$at" "$1" "$2"; }

# server_tool KNOWN DIR...: reports etcd. KNOWN is its last fingerprint and path, as `INODE SIZE
# MTIME PATH`.
server_tool() {
  known=$1
  shift
  find_tool etcd "$@" || return
  if [ "$print $at" = "$known" ]; then tell_tool '' ''; else tell_tool f "$("$at" --version 2>/dev/null </dev/null)"; fi
}

# restore_tools KNOWN-ETCDUTL KNOWN-ETCDCTL ABLE DIR...: reports etcdutl and etcdctl. Running a tool
# takes a while, so etcdctl isn't run if etcdutl can restore, and only a tool that can't bump
# revisions is asked for its version. ABLE is set if the known etcdutl can restore.
restore_tools() {
  known_etcdutl=$1 known_etcdctl=$2 known_able=$3 able=
  shift 3
  for tool in etcdutl etcdctl; do
    find_tool "$tool" "$@" || continue
    eval "known=\$known_$tool"
    if [ "$print $at" = "$known" ]; then
      [ "$tool" != etcdutl ] || able=$known_able
      tell_tool '' ''
      continue
    fi
    can=f version=
    if [ -n "$able" ]; then
      # The tool wasn't run, so nothing may be remembered: no file has this fingerprint.
      print=unasked
    else
      usage=$(ETCDCTL_API=3 "$at" snapshot restore --help 2>&1 </dev/null)
      case $usage in *--initial-cluster-token*) can=${can}r able=1 ;; esac
      case $usage in *--bump-revision*--mark-compacted*) can=${can}b ;; *) version=$(ETCDCTL_API=3 "$at" version 2>/dev/null </dev/null) ;; esac
    fi
    tell_tool "$can" "$version"
  done
}

# missing_programs NAME...
missing_programs() {
  frame missing-programs
  for program; do command -v "$program" >/dev/null || printf '%s\n' "$program"; done
}

# etcd_files DIR...: each etcd in these directories and the file that it leads to, on a line each.
etcd_files() {
  frame etcd-files
  for dir; do
    shift
    [ -x "$dir/etcd" ] || continue
    if is_real "$dir/etcd"; then printf '%s\n' "$dir/etcd" "$dir/etcd"; else set -- "$@" "$dir/etcd"; fi
  done
  [ $# -gt 0 ] || return 0
  reals=$(readlink -m -- "$@")
  for file; do
    printf '%s\n' "$file" "${reals%%"$NL"*}"
    reals=${reals#*"$NL"}
  done
}

# etcdutl_version DIR...
etcdutl_version() {
  find_tool etcdutl "$@" || return 0
  frame etcdutl-version
  "$at" version 2>/dev/null </dev/null
}

users() {
  frame users
  for user; do id -u -- "$user" >/dev/null 2>&1 && printf '%s\0' "$user"; done
}

user_groups() {
  frame groups
  for group; do
    if getent group "$group" >/dev/null 2>&1 || cut -d: -f1 /etc/group | grep -qxF -- "$group"; then printf '%s\n' "$group"; fi
  done
}

# certificate INDEX PATH: prints only the certificates, whatever else the file contains.
certificate() {
  tell_denied "$2"
  if [ -f "$2" ] && [ -r "$2" ]; then
    frame certificate "$1"
    sed -n -e '/^-----BEGIN CERTIFICATE-----/,/^-----END CERTIFICATE-----/p' -e 20000q -- "$2"
  fi
}

# data_dir INDEX PATH
data_dir() {
  member=0
  if [ -d "$2" ]; then
    frame used "$1" "$(used=$(du -sxD -B1 -- "$2" 2>/dev/null) && printf '%s' "${used%%	*}")"
    bare=1
    [ ! -d "$2/member" ] || member=1
    for entry in "$2"/* "$2"/.[!.]* "$2"/..?*; do
      [ -e "$entry" ] || [ -L "$entry" ] || continue
      case ${entry##*/} in .runbook-* | lost+found) ;; *) bare=0 ;; esac
    done
    frame data-dir "$1" "$member" "$bare"
    stat -L -c %U -- "$2"
    real_path "$2"
    printf '%s\n' "$REAL_PATH"
    [ "$member" = 1 ] || { [ -x "$2" ] && ls -- "$2" >/dev/null 2>&1; } || frame unreadable-dir "$1"
    ! is_locked "$2" || frame locked-dir "$1"
  elif is_hidden "$2"; then
    frame unreadable-dir "$1"
  fi
  missing_mounts "$1" "$2" "$member"
  origin_of "$2"
  if [ -f "$ORIGIN" ] && [ -r "$ORIGIN" ]; then
    frame origin "$1" "$(stat -L -c %Y -- "$ORIGIN")"
    head -c 65536 -- "$ORIGIN"
  fi
  index=$1 path=$2
  state
  for entry in "$path".trial-* "$path"/.runbook-trial-*; do
    is_own_trial "$entry" || continue
    frame old-trial "$index"
    printf %s "$entry"
  done
  set --
  for entry in "$path".* "$path"/.runbook-aside-*; do
    case ${entry##*/} in *.runbook-new | *.part | *.trial-*) continue ;; esac
    if [ -d "$entry" ] && [ ! -L "$entry" ]; then set -- "$@" "$entry"; fi
  done
  if [ $# -gt 0 ]; then
    frame aside "$index"
    stat --printf='%Y %n\0' -- "$@"
  fi
}

engines() {
  frame engines
  command -v docker || command -v podman || command -v /snap/bin/docker
}

# kernel_setting INDEX FILE
kernel_setting() {
  [ "$WHO" = 0 ] || tell_denied "$2"
  value=$(cat -- "$2" 2>/dev/null) || return 0
  frame sysctl "$1"
  printf '%s' "$value"
}

# Files that runbook wrote here: SHA-256 and path. Earlier lines for a path count, too: an undo may
# have put that content back.
written() {
  state
  if [ -r "$BOOKS/secret-files" ]; then
    frame secret-files
    cat -- "$BOOKS/secret-files"
  fi
  [ -f "$BOOKS/written" ] && [ -r "$BOOKS/written" ] || return 0
  frame written
  tail -c 1048576 -- "$BOOKS/written"
}

# unlisted PATH...: the files among these that the first release wrote. It kept no list, but a file
# that is unchanged since then has a time between the start and the end of one of its receipts.
unlisted() {
  frame unlisted
  for run in "$BOOKS"/*/*/runs/*; do
    may_be_unlisted "$run" || continue
    for receipt in "$run"/*; do
      # Files with their content in the plan, or uploads.
      first=$receipt/started last=$receipt/files
      [ -e "$last" ] || first=$receipt/nonce last=$receipt/live
      [ -e "$first" ] || continue
      for path; do
        [ ! -f "$path" ] || [ "$path" -ot "$first" ] || [ "$path" -nt "$last" ] || printf '%s\n' "$path"
      done
    done
  done
}

held_lock() {
  state
  if find_other_lock; then
    frame lock
    # Every probe of a run finds that run's lock. It has two short lines, so no program is started for it.
    while IFS= read -r line || [ -n "$line" ]; do printf '%.65536s\n' "$line"; done <"$OTHER"
  fi
  for last in "$BOOKS"/*/*/last; do
    if [ -f "$last" ] && [ -r "$last" ] && is_same_member "${last%/last}"; then
      IFS= read -r summary <"$last"
      frame last-run
      printf '%s' "$summary"
    fi
  done
}
