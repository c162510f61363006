# Part of the probe: containers that may run etcd, and what defines them.

ENGINE_LIMIT=10

# Frames: `engines`, with the path of an engine if there is one.
engines() {
  frame engines
  command -v docker || command -v podman || command -v /snap/bin/docker
}

# containers NAME: inspects the containers that mention etcd, and the one with this name.
# Frames: `containers ENGINE`, with the output of `inspect`; `engine-stopped`; `engine-error ENGINE`, with its
# output; `docker-desktop`; `rootless-storage`, with directories; `held-containers`, with `ENGINE-NAME` lines.
containers() {
  has_compose=
  for ENGINE in docker podman; do
    if ! is_in_use; then
      if [ "$ENGINE" = docker ] && grep -qs etcd /var/lib/docker/containers/*/config.v2.json; then frame engine-stopped; fi
    elif listed=$(engine ps -a --no-trunc --format '{{.ID}} {{.Names}} {{.Image}} {{.Command}}' 2>&1); then
      ids=$(printf '%s\n' "$listed" | grep -iF -e etcd -e "${1:-etcd}" | grep -oE '^[0-9a-f]{64}')
      [ -n "$ids" ] || { etcd_images; continue; }
      # shellcheck disable=SC2086 # They are hexadecimal.
      inspected=$(engine container inspect $ids 2>/dev/null)
      frame containers "$ENGINE"
      printf '%s' "$inspected"
      case $inspected in *com.docker.compose.project*) has_compose=1 ;; esac
      [ "$ENGINE" = docker ] || fixed_restart_policy
    else
      frame engine-error "$ENGINE"
      printf '%s' "$listed"
    fi
  done
  [ -z "$has_compose" ] || compose_units
  if [ -d /mnt/wsl/docker-desktop ] || [ -S "$HOME/.docker/desktop/docker.sock" ]; then frame docker-desktop; fi
  frame rootless-storage
  grep -ls etcd /home/*/.local/share/containers/storage/*-containers/containers.json /home/*/.local/share/docker/containers/*/config.v2.json
  state
  frame held-containers
  ls -- "$BOOKS/held" 2>/dev/null
  printf '%s\n' /etc/systemd/system/*.d/zz-runbook-*.conf | sed 's,.*/zz-runbook-,,; s,\.conf$,,'
}

# earlier_member CLUSTER/HOST: the container and the data directory of the member in the last run.
# Frames: `earlier-container`, with both on a line each; or `earlier-member`, with the data directory.
earlier_member() {
  state
  note=$BOOKS/$1/container
  # Backups need no root, so the note may be in the home of the user who has called sudo.
  if [ ! -e "$note" ] && [ -n "$SUDO_USER" ]; then
    note=$(getent passwd "$SUDO_USER" | cut -d: -f6)/.local/state/runbook/$1/container
  fi
  if [ -f "$note" ] && [ ! -L "$note" ] && [ -r "$note" ]; then
    frame earlier-container
    head -n 2 -- "$note"
  elif [ -r "$BOOKS/$1/member" ]; then
    frame earlier-member
    head -n 1 -- "$BOOKS/$1/member"
  fi
}

# Reports if Podman starts containers at boot, and is too old to turn that off for one of them.
# Frames: `fixed-restart-policy`.
fixed_restart_policy() {
  systemctl -q is-enabled podman-restart 2>/dev/null || return 0
  engine update --help 2>&1 | grep -q -e --restart || frame fixed-restart-policy
}

# Reports the loaded units whose commands or scripts mention Compose.
compose_units() {
  [ "$systemd" = 1 ] || return 0
  {
    systemctl show -p Id -p MainPID -p WorkingDirectory -p ExecStartPre -p ExecStart -p ExecStop -p ExecStopPost '*.service'
    echo
  } 2>/dev/null | read_compose_units
}

read_compose_units() {
  unit='' pid=0 dir='' commands=''
  while IFS= read -r line; do
    case $line in
      Id=*) unit=${line#*=} ;;
      MainPID=*) pid=${line#*=} ;;
      WorkingDirectory=*) dir=${line#*=} ;;
      Exec*'argv[]='*) line=${line#*'argv[]='} && commands=$commands${line%% ; ignore_errors=*}$NL ;;
      '') tell_compose_unit && unit='' pid=0 dir='' commands='' ;;
    esac
  done
}

# Frames: `compose-unit`, with the unit, its process, its working directory and that process's on a line
# each, and then its commands.
tell_compose_unit() {
  set -f
  for word in $commands; do
    case $word in /*.sh | /*.bash | /usr/local/* | /opt/* | /srv/* | /root/* | /home/*) ;; *) continue ;; esac
    if [ -f "$word" ] && [ -r "$word" ] && [ "$(head -c 2 -- "$word" | tr -d '\0')" = '#!' ]; then
      commands=$commands$(head -c 65536 -- "$word")$NL
    fi
  done
  set +f
  case $commands in *[Cc]ompose* | *COMPOSE*) ;; *) return 0 ;; esac
  frame compose-unit
  printf '%s\n' "$unit" "$pid" "$dir" "$(readlink -- "/proc/$pid/cwd")" "$commands"
  # systemd shows the commands with their variables, and the process has their values.
  [ ! -r "/proc/$pid/cmdline" ] || tr '\0' ' ' <"/proc/$pid/cmdline"
  return 0
}

# `docker compose down` removes a container, and leaves its image and its data.
# Frames: `etcd-images`, with their names.
etcd_images() {
  frame etcd-images
  engine images --format '{{.Repository}}' 2>/dev/null | grep etcd
}

# container_units UNIT: the state and the text of this unit, and of the others that may start etcd
# in a container.
# Frames: `container-unit`, with the name, the state and the state at boot on a line each, and then the text.
container_units() {
  seen=' '
  {
    grep -lsi etcd /etc/systemd/system/*.service /run/systemd/generator/*.service
    printf '%s\n' /etc/systemd/system/"$1" /run/systemd/generator/"$1" /lib/systemd/system/"$1" /lib/systemd/system/*etcd*.service
  } | while IFS= read -r file; do
    unit=${file##*/}
    case $seen in *" $unit "*) continue ;; esac
    # An alias is a link with another name.
    case $(readlink -e -- "$file") in */"$unit") ;; *) continue ;; esac
    seen="$seen$unit "
    case $unit in *@.service) continue ;; "$1" | *etcd*) ;; *) grep -qE 'docker|podman' -- "$file" || continue ;; esac
    frame container-unit
    printf '%s\n' "${unit%.service}" "$(systemctl is-active -- "$unit")" "$(boot_state "$unit")"
    grep -hs '' -- "$file" /etc/systemd/system/"$unit".d/*.conf
  done 2>/dev/null
}

# referenced_file INDEX PATH: prints nothing of a binary file.
# Frames: `referenced INDEX`, with the text.
referenced_file() {
  [ -f "$2" ] && [ -r "$2" ] || return 0
  frame referenced "$1"
  head -c 65536 -- "$2" | grep -I ''
}

# referenced_database INDEX DATA_DIR
# Frames: `referenced INDEX`, if there is a database.
referenced_database() { [ ! -f "$2/member/snap/db" ] || frame referenced "$1"; }

# referenced_object INDEX ENGINE KIND NAME
# Frames: `referenced INDEX`, with the output of `inspect`.
referenced_object() {
  ENGINE=$2
  is_in_use || return 0
  frame referenced "$1"
  engine "$3" inspect -- "$4" 2>/dev/null
}

# tools_of_image ENGINE CONTAINER IMAGE DIR KNOWN...: KNOWN are the tools that needn't be run again.
tools_of_image() {
  ENGINE=$1 container=$2 dir=$4 print=image
  is_in_use && image=$(engine image inspect -f '{{.Id}}' -- "$3" 2>/dev/null) || return 0
  shift 4
  for tool in etcd etcdctl etcdutl; do
    at=$ENGINE:$(printf %.12s "${image#*:}"):$dir$tool
    case " $* " in *" $at "*) tell_tool '' '' ;; *) describe_image_tool & ;; esac
  done
  wait
}

describe_image_tool() {
  ask=version can=f
  [ "$tool" != etcd ] || ask=--version
  runs_as=$(engine container inspect -f '{{.State.Status}} {{.Image}} {{.State.Pid}}' -- "$container" 2>/dev/null)
  may_exec=
  if [ "${runs_as% *}" = "running $image" ] && has_binary "/proc/${runs_as##* }" "$dir$tool"; then may_exec=1; fi
  version=$(ask_image_tool "$ask") || return 0
  if [ "$tool" != etcd ]; then
    usage=$(ask_image_tool snapshot restore --help) || return 0
    case $usage in *--initial-cluster-token*) can=${can}r ;; esac
    case $usage in *--bump-revision*--mark-compacted*) can=${can}b ;; esac
  fi
  tell_tool "$can" "$version"
}

# has_binary PROCESS PROGRAM: whether the program is known to be a binary, in the container of the process
# with that directory. A link may lead elsewhere in the container than it does from here.
has_binary() {
  case $2 in
    /*) [ ! -L "$1/root$2" ] && [ -r "$1/root$2" ] && is_binary "$1/root$2"; return ;;
  esac
  for hb_dir in $(tr '\0' '\n' 2>/dev/null <"$1/environ" | sed -n 's/^PATH=//p' | tr : ' '); do
    [ -e "$1/root$hb_dir/$2" ] || [ -L "$1/root$hb_dir/$2" ] || continue
    has_binary "$1" "/${hb_dir#/}/$2"
    return
  done
  return 1
}

# In the member's container, a script could reach the member's data and the network. A temporary container
# has neither, and also serves a member that doesn't run.
ask_image_tool() {
  if [ -n "$may_exec" ] && said=$(engine exec -e ETCDCTL_API=3 "$container" "$dir$tool" "$@" 2>/dev/null); then
    printf '%s' "$said"
  else
    launcher_of "$at"
    sh -c "$LAUNCHER" "$at" "$@" 2>/dev/null </dev/null
  fi
}

# read_container_log ENGINE CONTAINER: sets container_log, which `logs` and `evidence` prefer to the journal.
read_container_log() {
  ENGINE=$1
  is_in_use && container_log=$(engine logs --timestamps --tail 3000 -- "$2" 2>&1) || container_log=
}

# locate_container NAME: the process, the network and the addresses of a container.
# Frames: `place`, and `end`.
locate_container() {
  for ENGINE in docker podman; do
    is_in_use || continue
    if place=$(engine container inspect -f '{{.State.Pid}} {{.HostConfig.NetworkMode}}{{range .NetworkSettings.Networks}} {{.IPAddress}}{{end}}' -- "$1" 2>&1); then
      frame place
      printf '%s' "$place" | tail -n 1
    fi
  done
  frame end
}
