# Downloads package lists into a temporary directory, for package_lists.sh to ask.

# If the download fails, FRESH names no directory, so that no answer comes from outdated lists.
fetch_fresh_lists() {
  if FRESH=$(mktemp -d /var/tmp/runbook-lists.XXXXXX); then
    { chmod 755 "$FRESH" && "${PACKAGE_MANAGER}_download" </dev/null >/dev/null 2>&1; } || drop_fresh_lists
  else
    FRESH=/nonexistent
  fi
}

drop_fresh_lists() { case $FRESH in /var/tmp/runbook-lists.*) rm -rf -- "$FRESH" ;; esac; }

# apt's hooks would record that the host's own lists are up to date.
apt_download() {
  mkdir -p "$FRESH/lists/partial" "$FRESH/cache/archives/partial" || return
  find /var/lib/apt/lists -maxdepth 1 -type f -name '*_*' -exec cp -p -t "$FRESH/lists" {} +
  {
    printf '%s "%s";\n' Dir::State::lists "$FRESH/lists" Dir::Cache "$FRESH/cache" APT::Update::Error-Mode any
    printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success Post-Invoke-Stats
  } >"$FRESH/apt.conf"
  apt-get -c "$FRESH/apt.conf" -q update
}

dnf_download() { quiet_dnf -y makecache; }

zypper_download() { zypper -n -q --cache-dir "$FRESH" refresh; }
