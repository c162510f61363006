# shellcheck shell=sh disable=SC2154
# Part of the probe: a server of k3s, RKE2 or k0s, whether it runs or not.

# Starts no program on a host that has none of these units.
distribution() {
  [ "$systemd" = 1 ] || return 0
  for ds_unit in k3s rke2-server k0scontroller; do
    for ds_dir in /etc /run /usr/local/lib /usr/lib /lib; do
      [ -f "$ds_dir/systemd/system/$ds_unit.service" ] || continue
      (tell_distribution "$ds_unit") 2>/dev/null
      break
    done
  done
}

# tell_distribution UNIT: one NAME=VALUE on each line, and then the files that describe its etcd.
# Frames: `distribution UNIT`, and `distribution-config UNIT`.
tell_distribution() {
  shown=$(systemctl show -p FragmentPath -p Environment -p EnvironmentFiles -p ExecStart -- "$1.service")
  ds_command=$(printf '%s\n' "$shown" | sed -n 's/^ExecStart=.*argv\[\]=\(.*\) ; ignore_errors=.*/\1/p')
  # An uninstallation may leave the unit and the data behind.
  [ -x "${ds_command%% *}" ] || return 0
  case "$ds_command " in *' server '* | *' controller '*) ;; *) return 0 ;; esac
  case $1 in
    k3s) ds_prefix=K3S ds_home=/var/lib/rancher/k3s ds_config=/etc/rancher/k3s/config.yaml ;;
    rke2-server) ds_prefix=RKE2 ds_home=/var/lib/rancher/rke2 ds_config=/etc/rancher/rke2/config.yaml ;;
    *) ds_prefix=K0S ds_home=/var/lib/k0s ds_config=/etc/k0s/k0s.yaml ;;
  esac
  frame distribution "$1"
  printf '%s\n' "command=$ds_command"
  printf '%s\n' "$shown" | sed -n 's/^FragmentPath=/unit-file=/p'
  read_server_options
  for name in server:s:URL https-listen-port:: cluster-init::CLUSTER_INIT etcd-s3:: disable-etcd:: peerAddress::; do
    short=${name#*:}
    printf '%s=%s\n' "${name%%:*}" "$(server_option "${name%%:*}" "${short%:*}" "${name##*:}")"
  done
  [ -z "$(server_option datastore-endpoint '' DATASTORE_ENDPOINT)" ] || echo external=true
  for path in agent server server/db/etcd/member server/db/state.db server/db/reset-flag server/tls etcd/member pki/etcd/ca.crt db/state.db; do
    [ ! -e "$ds_home/$path" ] || echo "has=$path"
  done
  for path in server/db/etcd/config etcd/member; do
    ! is_denied "$ds_home/$path" || printf 'denied=%s\n' "$ds_home/$path"
  done
  tell_token
  frame distribution-config "$1"
  head -c 65536 -- "$ds_home/server/db/etcd/config" || head -c 65536 -- "$ds_home/pki/etcd/peer.crt"
}

# Sets ds_variables and ds_options, and corrects ds_config and ds_home.
read_server_options() {
  ds_options=
  ds_variables=$(printf '%s\n' "$shown" | sed -n 's/^Environment=//p' | tr ' ' '\n')
  for file in $(printf '%s\n' "$shown" | sed -n 's/^EnvironmentFiles*=\([^ ]*\).*/\1/p'); do
    [ -s "$file" ] || continue
    printf 'environment-file=%s\n' "$file"
    ds_variables=$ds_variables$NL$(cat -- "$file")
  done
  found=$(server_option config c CONFIG_FILE)
  ds_config=${found:-$ds_config}
  ! is_denied "$ds_config" || printf 'denied=%s\n' "$ds_config"
  ds_options=$(for file in "$ds_config" "$ds_config".d/*.y*ml; do cat -- "$file" && echo; done)
  found=$(server_option data-dir d DATA_DIR)
  ds_home=${found:-$ds_home}
  printf '%s\n' "config=$ds_config" "home=${ds_home%/}"
}

# server_option NAME SHORT_FLAG VARIABLE: flags override the configuration, which overrides the environment.
# Rancher writes its configuration as JSON, with one key on each line.
server_option() {
  {
    printf '%s\n' "$ds_variables" | sed -n "s/^${ds_prefix}_$3=//p"
    printf '%s\n' "$ds_options" | sed -nE "s/[[:space:]]+#.*//; s/^ *[\"']?$1[\"']? *: *//p"
    printf '%s\n' "$ds_command -" | sed -nE -e "s/.* --$1 -.*/true/p" -e "s/.* (--$1|-${2:-=})[= ]([^ ]*).*/\\2/p"
  } | sed -nE "\$ { s/^[\"']//; s/[\"']?,?[[:space:]]*\$//; p; }"
}

# Only the digest by which the cluster's data names the token is reported.
tell_token() {
  token=$(server_option token t TOKEN)
  file=$(server_option token-file '' TOKEN_FILE)
  [ -z "$token$file" ] || echo token-is-configured=true
  [ -n "$token" ] || read -r token <"${file:-$ds_home/server/token}"
  case $token in '') return 0 ;; K10*::*:*) token=${token#*::*:} ;; esac
  printf 'token-digest=%.12s\n' "$(printf %s "$token" | sha256sum)"
}
