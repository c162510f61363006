# Reads systemd's units, and services that run as plain processes.

# Frames: `units`, with the output of `systemctl show`, and `at-boot`, with that of `is-enabled` on a line
# for each unit.
units() {
  [ "$systemd" = 1 ] || return 0
  shown=$(systemctl show -p LoadState -p ActiveState -p MainPID -p NRestarts -p FragmentPath -p DropInPaths \
    -p NeedDaemonReload -p CanReload -p User -p DynamicUser -p Environment -p EnvironmentFiles -p ExecStart \
    -p WorkingDirectory -p RootDirectory -- "$@")
  case $shown in *EnvironmentFile*) shown=$(printf '%s\n' "$shown" | one_file_per_line) ;; esac
  frame units
  printf '%s\n' "$shown"
  frame at-boot
  for unit; do printf '%s\n' "$(boot_state "$unit")"; done
  case $shown in *'argv[]='*etcd*) settings_files; removed_files ;; esac
  case $shown in *NeedDaemonReload=yes*) unloaded_files "$@" ;; esac
  addresses
}

# unloaded_files UNIT...: for each unit that has changed on disk, prints its index and the files that
# may have. Each reload creates the generators' directory again.
# Frames: `unloaded-files INDEX`.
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

# Prints the unit files and programs that systemd knows, but that no longer exist.
# Frames: `removed-file`, with a path.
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

# Prints the units, their drop-ins, and the files from which they read settings. A configuration file that
# isn't spelled out in a unit takes another probe.
settings_files() {
  printf '%s\n' "$shown" | sed -n -e 's/^FragmentPath=//p' -e '/^DropInPaths=/{s///;y/ /\n/;p;}' \
    -e 's/^EnvironmentFiles=\(.*\) (ignore_errors=[a-z]*)$/\1/p' -e 's/^Environment=.*ETCD_CONFIG_FILE=\([^ "]*\).*/\1/p' \
    -e 's/^ExecStart=.*[ -]-config-file[= ]["'\'']\{0,1\}\([^ ;"'\'']*\).*/\1/p' | while IFS= read -r file; do
    case $file in /*) settings_file "$file" ;; esac
  done
}

# settings_file PATH
# Frames: `settings-file`, with the path on a line and then the text; or `unreadable-file` or `absent-file`,
# with the path. For a link also `settings-link`, with its path on a line and then the real path.
settings_file() {
  ! tell_denied "$1" unreadable-file || return 0
  if [ ! -f "$1" ]; then
    frame absent-file
    printf '%s' "$1"
    return
  fi
  frame settings-file
  printf '%s\n' "$1"
  head -c 65536 -- "$1"
  [ -L "$1" ] || return 0
  frame settings-link
  printf '%s\n%s' "$1" "$(readlink -f -- "$1")"
}

# plain_process INDEX RUN_DIR UNIT
# Frames: `process INDEX HAS_DIRECTORY IS_RUNNING PID`.
plain_process() {
  pid= start= running=0 there=0
  [ ! -d "$2" ] || there=1
  if [ -r "$2/$3.pid" ] && read -r pid start <"$2/$3.pid" && [ -n "$start" ] && alive "$pid" "$start"; then running=1; fi
  tell_denied "$2/$3.pid"
  frame process "$1" "$there" "$running" "${pid:-0}"
}
