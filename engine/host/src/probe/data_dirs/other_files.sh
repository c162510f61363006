# Tells from a data directory's content whether other programs use it, too. Probes and actions share
# these functions, so that a run moves what its plan says.

any_exists() {
  for ae_path; do [ ! -e "$ae_path" ] || return 0; done
  return 1
}

# has_aside DIR: whether a run has moved etcd's entries aside within the directory.
has_aside() { any_exists "$1"/.runbook-aside-*; }

# looks_like_etcds ENTRY: whether it may be a member's data or WAL, or an operator's copy of them.
looks_like_etcds() {
  case ${1##*/} in member | member[._-]* | new_member_envs) return 0 ;; esac
  any_exists "$1"/????????????????-????????????????.wal "$1"/*/????????????????-????????????????.wal
}

# has_other_users DIR: a directory that is named after etcd is the member's with all that is in it,
# unless a second etcd has its data there. DIR has no links.
has_other_users() {
  for ou_entry in "$1"/*; do
    if [ ! -e "$ou_entry" ] || [ "${ou_entry##*/}" = lost+found ]; then continue; fi
    if [ -d "$ou_entry/member/snap" ]; then
      # On its own and unused, it's more likely the member's data from an earlier installation.
      if [ -d "$1/member" ] || has_aside "$1" || is_locked "$ou_entry"; then return 0; fi
    fi
    case $1 in *etcd*) ;; *) looks_like_etcds "$ou_entry" || return 0 ;; esac
  done
  return 1
}
