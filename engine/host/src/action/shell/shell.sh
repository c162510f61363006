# write_script PROGRAM: writes a runbook's own script to a file that can be run.
write_script() {
  (umask 077 && printf '%s\n' "$1" >"$D/$I.sh") || fail "\`$D\` cannot be written"
}

# run_script CREATES READ_ONLY RUNNER: runs $SCRIPT with its variables in the environment, unless
# CREATES exists or $CHECK succeeds. Afterward, both must be true. RUNNER is one of the functions below.
run_script() {
  [ -z "$1" ] || [ ! -e "$1" ] || return 0
  [ -z "$CHECK" ] || ! check_succeeds || return 0
  write_script "$SCRIPT"
  unset SCRIPT
  bounded "$3"
  status=$?
  rm -f "$D/$I.sh"
  [ "$status" = 0 ] || fail "the script exited with status $status" "$status"
  [ -z "$1" ] || [ -e "$1" ] || [ -L "$1" ] || fail "the script succeeded, but didn't create \`$1\`"
  [ -n "$2" ] || [ -z "$CHECK" ] || check_succeeds || fail "the script succeeded, but its \`check\` still fails"
  [ ! -e "$D/$I.long" ] || fail "the script gave more than $VALUE_LIMIT bytes: print only what later steps need"
  [ ! -e "$D/$I.withheld" ] || frame withheld "$I"
  if [ -e "$D/$I.value" ]; then
    frame value "$I"
    cat "$D/$I.value"
  fi
  [ -z "$2" ] || return 0
  changed
}

check_succeeds() {
  write_script "$CHECK"
  /bin/sh "$D/$I.sh" >/dev/null 2>&1 </dev/null
  status=$?
  rm -f "$D/$I.sh"
  return "$status"
}

plain_script() { /bin/sh "$D/$I.sh"; }

secret_script() {
  noting_status 2>&1 | without_secrets
  return "$(cat "$D/$I.own")"
}

giving_script() {
  { read_output && give_output; } 2>&1 | without_secrets
  return "$(cat "$D/$I.own")"
}

# The script's messages may quote its secret output, so they wait until that is known.
withholding_script() {
  said=$({ read_output && withhold_output; printf '%s' "$N$value"; } 2>&1 | tail -c 16384)
  # A line that was cut may begin with half of a secret.
  [ "${#said}" -lt 12288 ] || said=$(printf '%s' "$said" | sed "1{/$N/!d;s/.*$N/$N/;}")
  SECRETS="$SECRETS${said##*"$N"}"
  printf '%s' "${said%"$N"*}" | without_secrets
  return "$(cat "$D/$I.own")"
}

# Sets `value`. The shell would drop a NUL, so it becomes another byte that isn't text.
read_output() {
  value=$(noting_status | { head -c "$((VALUE_LIMIT + 1))" | tr '\000' '\377'; cat >/dev/null; }; echo .)
  value=${value%.}
  [ "${#value}" -gt "$VALUE_LIMIT" ] || return 0
  : >"$D/$I.long"
  return 1
}

give_output() {
  if [ "$(printf '%s' "$value" | without_secrets)" = "$(printf '%s' "$value")" ]; then
    printf '%s' "$value" >"$D/$I.value"
  else
    withhold_output
  fi
}

# A secret output only goes to the pipe that the connection holds open. Without a connection, it's lost.
withhold_output() {
  : >"$D/$I.withheld"
  [ ! -p "$D/secrets" ] || printf '\n%s value %s\n%s' "$N" "$I" "$value" 1<>"$D/secrets"
}

noting_status() {
  plain_script
  echo $? >"$D/$I.own"
}

# Masks each line of $SECRETS before the output reaches the receipt. Only built-in commands see them.
without_secrets() {
  [ -n "$SECRETS" ] || exec cat
  set -f
  IFS=$(printf '\n\r')
  while IFS= read -r line || [ -n "$line" ]; do
    for secret in $SECRETS; do
      masked=
      while :; do
        case $line in *"$secret"*) ;; *) break ;; esac
        masked="$masked${line%%"$secret"*}********" line=${line#*"$secret"}
      done
      line=$masked$line
    done
    printf '%s\n' "$line"
  done
}
