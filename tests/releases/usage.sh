#!/usr/bin/env bash
# What users have besides the defaults: their own runbooks and templates, other layouts, and a cluster
# with a member down. `make` stores it with the release's answers, and `check` asks again.

# layout FILE COUNT VARIABLE...: an inventory without `etcd_cluster`. Its hosts are named after FILE's first directory.
layout() {
  local file=layouts/$1 n host
  mkdir -p "${file%/*}"
  {
    echo '[etcd]'
    for ((n = 1; n <= $2; n++)); do
      host=${1%%/*}$n
      echo "$host etcd_client_port=$((PORT++)) etcd_peer_port=$((PORT++)) etcd_data_dir=$PWD/hosts/$host/data etcd_pki_dir=$PWD/hosts/$host/pki etcd_config=$PWD/hosts/$host/etcd.conf"
    done
    printf '%s\n' '[etcd:vars]' ansible_connection=local etcd_address=127.0.0.1 etcd_service_manager=process etcd_bin_dir=/mnt/etcd "${@:3}"
  } >"$file"
  must deploy exec deploy.etcdrb -i "$file" -e cert_days=3600
}

# own_runbook NAME: reads its steps.
own_runbook() {
  { printf '%s\n' "runbook $1 {" 'about "A runbook of a user."' 'edition 1' 'target members = group(etcd)'; cat; echo '}'; } >"own/$1.etcdrb"
}

write_usage() {
  local name PORT=24401 plain=(etcd_scheme=http etcd_peer_scheme=http)
  mkdir -p hosts own stores/{store,both} variables/group_vars
  layout default/inventories/prod/hosts.ini 1
  layout store/inventories/prod/hosts.ini 1 "backup_store=$PWD/stores/store" "${plain[@]}"
  layout pki/environments/live/hosts.ini 1 "pki_dir=$PWD/ca/pki"
  layout both/clusters/main/hosts.ini 1 "backup_store=$PWD/stores/both" "pki_dir=$PWD/ca/both"
  layout bare/inventory/site/hosts.ini 3 "${plain[@]}"
  for name in default store both; do must backup exec backup.etcdrb -i layouts/$name/*/*/hosts.ini; done

  own_runbook collect <<'END'
step "Collect" on members {
  shell "du -s {member.data_dir} >/var/tmp/done-{host.name}" creates "/var/tmp/done-{host.name}"
}
END
  own_runbook note <<'END'
step "Note" on members parallel {
  shell "echo restart etcd after the reboot >/var/tmp/done-{host.name}"
}
END
  own_runbook agent <<'END'
step "Configure" on members {
  shell "touch /var/tmp/done-{host.name}" creates "/var/tmp/done-{host.name}"
}
END
  own_runbook page <<'END'
step "Look" on members { shell "false" changes nothing }
on failure {
  pause
  step "Page" on first(members) { shell "echo etcd needs help >/var/tmp/done-page" creates "/var/tmp/done-page" }
}
END

  printf '%s\n' '[etcd]' 'one.example ansible_connection=local' >variables/hosts
  cat >variables/group_vars/all.yml <<'END'
a_pattern: "{{ 'srv/etcd/' | regex_replace('^/*|/*$', '') }}"
a_default: "{{ ports[site].client | default(2379) + ansible_forks | default(5) }}"
a_list: "{{ groups.etcd | map('upper') | join(',') }}"
END
  sed 's/^[a-z_]*:/shop_password:/' /mnt/repo/tests/fixtures/vaults/inline.yml >variables/group_vars/etcd.yml
  echo "another team's" >variables/password
}

layout_names() {
  local file
  for file in layouts/*/*/*/hosts.ini; do
    try status status -i "$file" --format prometheus
    sed -n "s|^runbook_etcd_has_quorum.*cluster=\"\([^\"]*\)\".*|$file is called \1 $1|p" /var/tmp/out
  done
}

# A cluster's name locates its stored CA and backups.
cluster_names() {
  layout_names "on its machine"
  RUNBOOK_STATE_DIR=/var/tmp/colleague layout_names "on another machine"
  mv /var/lib/runbook /var/lib/lost
  layout_names "after the loss of its hosts"
  mv -T /var/lib/lost /var/lib/runbook
}

# Prints what works. A refusal is no promise. All members must be stopped.
usage_answers() {
  local file host degraded=(-i layouts/bare/inventory/site/hosts.ini)
  try vars vars one.example -i variables/hosts
  sed -n '/{{/!s/^\(a_[a-z]* = [^ ]*\).*/\1/p' /var/tmp/out
  try vault backups -i variables/hosts --vault-password-file variables/password
  [ "$CODE" != 0 ] || echo "an unused vault value doesn't matter"

  for host in bare1 bare2; do start_member "$host"; done
  for _ in {1..60}; do
    try status status "${degraded[@]}" --format prometheus
    if grep -q '^runbook_etcd_has_quorum.* 1$' /var/tmp/out; then break; fi
    sleep 0.5
  done
  grep -q '^runbook_etcd_has_quorum.* 1$' /var/tmp/out && echo "two of three members have quorum"
  for file in own/*; do
    rm -f /var/tmp/done-*
    try own exec "$file" "${degraded[@]}" --yes
    compgen -G '/var/tmp/done-*' | sed "s|^|with a member down, $file exits with $CODE and writes |" || true
  done
  stop_members
}
