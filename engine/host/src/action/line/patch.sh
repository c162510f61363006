# Edits a file whose text isn't in the plan. The action defines `patched_text DIGEST`, which prints
# the result from the version of the file with that digest, and fails for an unknown version.

# patch_file FILE SHA256 MODE OWNER GROUP OWN CONFLICT: CONFLICT is the error for an unknown version.
# If it's empty, such a file is left alone. With OWN, the result is recorded as runbook's file.
patch_file() {
  PATCHED=$1 p_found=
  ! begin_edit "$1" || p_found=$(sha256 "$1") || fail "\`$1\` cannot be read"
  if [ "$p_found" = "$2" ]; then
    access "$1" "$3" "$4" "$5" keep
    return
  fi
  if ! patched_text "$p_found" >/dev/null; then
    [ -z "$7" ] || fail "$7"
    return 0
  fi
  rm -f -- "$new"
  (
    umask 077
    patched_text "$p_found" >"$new" && [ "$(sha256 "$new")" = "$2" ] || exit
    access "$new" "$3" "$4" "$5"
    [ -z "$6" ] || wrote "$2" "$1"
  )
  finish_edit "$1" $?
}

# kept_bytes START END
kept_bytes() { head -c "$2" -- "$PATCHED" | tail -c +$(($1 + 1)); }
