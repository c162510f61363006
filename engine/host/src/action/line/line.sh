# set_line FILE LINE PATTERN MODE OWNER GROUP: replaces the last line that matches PATTERN or already
# is LINE. If there is none, adds LINE at the end. An empty PATTERN matches nothing. The access is for
# a new file.
set_line() {
  if begin_edit "$1"; then
    last_match -xF "$2" "$1"
    same=$AT
    [ -z "$3" ] || last_match -P "$3" "$1"
    [ "$same" = 0 ] || [ "$same" -lt "$AT" ] || return 0
    # The copy has the file's owner, mode and extended attributes.
    copy_to "$1" "$new"
    with_line "$1" "$2" >"$new"
  else
    make_dir_above "$1"
    rm -f -- "$new"
    (umask 077 && printf '%s\n' "$2" >"$new" && access "$new" "$4" "$5" "$6")
  fi
  finish_edit "$1" $?
}

# remove_lines FILE PATTERN
remove_lines() {
  begin_edit "$1" || return 0
  last_match -P "$2" "$1"
  [ "$AT" != 0 ] || return 0
  copy_to "$1" "$new"
  grep -avP -e "$2" -- "$1" >"$new"
  # 1 means that no line is left.
  finish_edit "$1" $(($? > 1))
}

# begin_edit FILE: whether the file exists. Sets `new` to where the edited one is written.
begin_edit() {
  new=${1%/*}/.runbook-$RUN-$HOST.${1##*/}
  [ -e "$1" ] || [ -L "$1" ] || return 1
  [ -f "$1" ] && [ ! -L "$1" ] || fail "\`$1\` is not a regular file"
}

# finish_edit FILE STATUS: replaces the file, unless writing the edited one has failed.
finish_edit() {
  remove_on_failure "$new"
  [ "$2" = 0 ] || fail "\`$new\` cannot be written"
  replace_file "$new" "$1"
}

# last_match OPTION PATTERN FILE: sets AT to the number of the last line that matches, or to 0.
last_match() {
  AT=$(grep -an "$1" -e "$2" -- "$3")
  [ $? -le 1 ] || fail "\`$3\` cannot be searched for \`$2\`"
  AT=$(printf '%s\n' "${AT:-0}" | tail -n 1)
  AT=${AT%%:*}
}

# with_line FILE LINE: prints the file with LINE in place of line AT, or at the end. `$a\` adds the
# last line break if it's missing.
with_line() {
  if [ "$AT" = 0 ]; then
    sed '$a\' -- "$1" && printf '%s\n' "$2"
  else
    head -n $((AT - 1)) -- "$1" && printf '%s\n' "$2" && sed -e "1,${AT}d" -e '$a\' -- "$1"
  fi
}
