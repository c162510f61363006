# The functions that package.sh uses on hosts with apt.

deb_list() { dpkg-query -W -f '${binary:Package} ${db:Status-Status} ${Version}\n'; }

# apt marks every package that it is asked for as installed by hand, and `autoremove` would then keep
# it forever.
keep_marks() {
  marked=$(apt-mark showmanual | grep -xFf "$LISTS.auto") || return 0
  # shellcheck disable=SC2086 # Names of packages.
  apt-mark auto $marked >/dev/null
}

deb_install() {
  APT_MAY_REMOVE=false
  install_missing "$@"
}

deb_remove() { ! is_installed "$1" '' || apt_exactly "$1-"; }

# apt_exactly WORD...: installs each NAME=VERSION and removes each NAME-, unless apt would remove
# other packages too.
apt_exactly() {
  for name in $(apt-get -s --no-install-recommends install -- "$@" 2>/dev/null | sed -n 's/^Remv \([^ :]*\).*/\1/p'); do
    case " $* " in
      *" $name- "* | *" $name:"*) ;;
      *) fail "apt would also remove \`$name\`" ;;
    esac
  done
  apt install -- "$@" || fail 'the packages cannot be changed' "$BOUNDED"
  changed
}

deb_restore() {
  new= replaced=
  # Packages that were removed, or that had another version.
  for word in $(grep -vxFf "$LISTS.after" "$LISTS.before" | sed -n 's/ installed /=/p'); do
    set -- "$@" "$word"
    ! is_present "${word%%=*}" || replaced=1
  done
  # Packages that were added. Those that had left their configuration behind keep it.
  for name in $(grep -vxFf "$LISTS.before" "$LISTS.after" | cut -d ' ' -f 1); do
    case $(awk -v name="$name" '$1 == name { print $2 }' "$LISTS.before") in
      '' | not-installed) new="$new $name" ;;
      config-files) ;;
      *) continue ;;
    esac
    ! is_present "$name" || set -- "$@" "$name-"
  done
  # Services stop and start with their packages, but another version doesn't restart them.
  if [ -n "$replaced" ]; then
    forbid_starts
    trap allow_starts EXIT
  fi
  [ $# = 0 ] || apt_exactly "$@"
  # shellcheck disable=SC2086 # Names of packages.
  [ -z "$new" ] || DEBIAN_FRONTEND=noninteractive must dpkg --purge -- $new
  keep_marks
}

# Whether a package is installed, even if only partly.
is_present() {
  case $(dpkg-query -W -f '${db:Status-Status}' -- "$1" 2>/dev/null) in '' | not-installed | config-files) return 1 ;; esac
}
