# Finds etcd's programs, and what they can do. Only binaries are run: a script may do anything.

# find_tool NAME DIR...: sets at to the first tool of that name, and print to a fingerprint of its
# file. The tools of a static pod are in its image.
find_tool() {
  tool=$1
  shift
  ! { find_manifest etcd || find_moved_manifest etcd; } || ! find_in_images || return 0
  find_in_dirs "$@"
}

find_in_dirs() {
  for dir; do
    at=$dir/$tool
    ! is_tool || return 0
  done
  return 1
}

# find_binary [VISIT]: sets binary to the file that may be run for the tool at `at`, and fails if there is
# none. VISIT is called for each script on the way. Each line of `wrappers` has a script, a tab, and the
# program that the control node has found in it.
find_binary() {
  binary=$at
  for _ in 1 2 3; do
    ! is_binary "$binary" || return 0
    [ -f "$binary" ] || return 1
    ${1:-:}
    # Its file says nothing about the binary, so nothing may be remembered: no file has this fingerprint.
    print=script
    case $wrappers in *"$NL$binary	"*) binary=${wrappers#*"$NL$binary	"} ;; *) return 1 ;; esac
    binary=$(command -v -- "${binary%%"$NL"*}") || return 1
  done
  return 1
}

# tool_scripts DIR...: reports the tools that are scripts.
# Frames: `tool-script TOOL`, as in `tell_script`; `wrapped-tool`, with the tool's path on a line, and then
# that of its binary, if it is known.
tool_scripts() {
  for tool in etcd etcdctl etcdutl; do
    find_in_dirs "$@" || continue
    find_binary tell_script || binary=
    [ "$binary" != "$at" ] || continue
    frame wrapped-tool
    printf '%s\n%s' "$at" "$binary"
  done
}

# Prints the script's path and its real path on a line each, and then its text.
tell_script() {
  frame tool-script "$tool"
  printf '%s\n' "$binary" "$(readlink -f -- "$binary")"
  head -c 65536 -- "$binary" | grep -I ''
}

# A host may have images of several versions, so the tag in the manifest decides.
find_in_images() {
  tag=$(sed -n -e '/^ *#/d' -e 's/^.*image"\{0,1\}: *[^ @]*etcd[^ @]*:v\{0,1\}\([0-9]*\.[0-9]*\.[0-9]*\).*/\1/p' -- "$manifest" | head -n 1)
  [ -n "$containerd_root" ] || find_image_roots
  at=$(image_tool "$tool" "$tag")
  is_tool
}

# Sets the directories in which `image_tool` looks, from the runtimes' configuration files.
find_image_roots() {
  # Later tables of containerd's file have keys with the same name.
  containerd_root=$(sed '/^ *\[/q' /etc/containerd/config.toml 2>/dev/null | toml_path root)
  containerd_root=${containerd_root:-/var/lib/containerd}
  cri_o_root=$(toml_path graphroot 2>/dev/null </etc/containers/storage.conf)
  cri_o_root=${cri_o_root:-/var/lib/containers/storage}
}

# toml_path KEY: the first absolute path that its input assigns to that key.
toml_path() { sed -n "s|^[[:blank:]]*$1 *= *[\"']\(/[^\"']*\)[\"'].*|\1|p" | head -n 1; }

is_tool() {
  [ -f "$at" ] && [ -x "$at" ] || return
  case $tool_prints in
    *"$NL$at	"*) print=${tool_prints#*"$NL$at	"} && print=${print%%"$NL"*} ;;
    *) print=$(stat -L -c '%i %s %Y' -- "$at") ;;
  esac
}

# stat_tools DIR...: reads all tools at once, for `is_tool` and `is_binary`.
stat_tools() {
  for dir; do
    shift
    for tool in etcd etcdctl etcdutl; do [ ! -x "$dir/$tool" ] || set -- "$@" "$dir/$tool"; done
  done
  [ $# = 0 ] || tool_prints=$NL$(stat -L -c '%n	%i %s %Y' -- "$@")
  note_binaries "$@"
}

# tell_tool ABILITIES VERSION: reports a tool. ABILITIES is empty if the tool wasn't run because its
# file hasn't changed; otherwise it's `f`, with `r` if it can restore and `b` if it can bump
# revisions. Printed with a single write, because several of these may run at the same time.
# Frames: `tool`, with its name, fingerprint, path and abilities on a line each, and then its version.
tell_tool() { printf '\n%s tool\n%s\n%s\n%s\n%s\n%s' "$N" "$tool" "$print" "$at" "$1" "$2"; }

# server_tool KNOWN DIR...: reports etcd. KNOWN is its last fingerprint and path, as `INODE SIZE
# MTIME PATH`.
server_tool() {
  known=$1
  shift
  find_tool etcd "$@" || return
  if [ "$print $at" = "$known" ]; then
    tell_tool '' ''
  elif find_binary; then
    tell_tool f "$("$binary" --version 2>/dev/null </dev/null)"
  else
    tell_tool f ''
  fi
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
    elif find_binary; then
      usage=$(ETCDCTL_API=3 "$binary" snapshot restore --help 2>&1 </dev/null)
      case $usage in *--initial-cluster-token*) can=${can}r able=1 ;; esac
      case $usage in *--bump-revision*--mark-compacted*) can=${can}b ;; *) version=$(ETCDCTL_API=3 "$binary" version 2>/dev/null </dev/null) ;; esac
    fi
    tell_tool "$can" "$version"
  done
}

# missing_programs NAME...
# Frames: `missing-programs`, with one name on each line.
missing_programs() {
  frame missing-programs
  for program; do command -v "$program" >/dev/null || printf '%s\n' "$program"; done
}

# etcd_files DIR...: each etcd in these directories and the file that it leads to, on a line each.
# Frames: `etcd-files`.
etcd_files() {
  frame etcd-files
  for dir; do
    shift
    [ -x "$dir/etcd" ] || continue
    real=$dir/etcd
    # On most hosts, /bin and /sbin are links into /usr.
    # shellcheck disable=SC3013 # dash, bash and BusyBox all have it.
    if [ -L "$dir" ] && [ "$dir" -ef "/usr$dir" ]; then real=/usr$real; fi
    if is_real "$real"; then printf '%s\n' "$dir/etcd" "$real"; else set -- "$@" "$dir/etcd"; fi
  done
  [ $# -gt 0 ] || return 0
  reals=$(readlink -m -- "$@")
  for file; do
    printf '%s\n' "$file" "${reals%%"$NL"*}"
    reals=${reals#*"$NL"}
  done
}

# etcdutl_version DIR...
# Frames: `etcdutl-version`, with the output of `version`.
etcdutl_version() {
  find_tool etcdutl "$@" && find_binary || return 0
  frame etcdutl-version
  "$binary" version 2>/dev/null </dev/null
}
